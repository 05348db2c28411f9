//! Checks periodically that the node's services are alive and make progress (09 §10.1).

use std::path::Path;

use taranis_runtime::{
    io::ProcessWatch,
    mem::{
        RegionMapper,
        mark_file::{Kind, MarkFileReader, layout::PID},
    },
};
use taranis_transport::client::aeron::is_simulated;

use crate::{
    module::{
        component::{Component, Due, needs},
        control::Activity,
        error::ModuleError,
    },
    service::mark_name,
};

/// How many leader heartbeat timeouts a service in Aeron's container may spend neither joining nor
/// reading a log, after a log that it was asked to join has closed. The service then counts as
/// stuck.
const SERVICE_TIMEOUT: i64 = 3;

needs! {
    struct ServiceWatchNeeds;
    mut: services, requests, faults;
    ref: aeron, context, now, control;
}

/// The component that stops the node if a service is gone or stuck.
#[derive(Debug, Default)]
pub(crate) struct ServiceWatch {
    /// The process of each service that has started, if it is another one and the kernel can tell.
    processes: Vec<Option<ProcessWatch>>,
}

impl ServiceWatch {
    /// Returns the id of a service whose process has ended. Its driver would take seconds to notice.
    fn find_ended(&mut self, needs: &ServiceWatchNeeds<'_>) -> Option<i32> {
        let started = needs.services.acks().clients().take_while(Option::is_some);
        for (service_id, _) in (0..).zip(started).skip(self.processes.len()) {
            let watch = || watch_process(&needs.context.dir.join(mark_name(service_id) + ".dat"));
            let is_real = !is_simulated(needs.aeron);
            self.processes.push(is_real.then(watch).flatten());
        }
        let has_ended =
            |it: &Option<ProcessWatch>| it.as_ref().is_some_and(ProcessWatch::has_ended);
        let found = (0..).zip(&self.processes).find(|(_, it)| has_ended(it));
        // In a shutdown, a service may exit before the module has read its last ack.
        let is_expected = needs.control.has(Activity::Termination);
        found.filter(|_| !is_expected).map(|(id, _)| id)
    }
}

fn watch_process(mark_file: &Path) -> Option<ProcessWatch> {
    let region = RegionMapper::of_files_to_read().open(mark_file).ok()?;
    let pid = MarkFileReader::open(region, Kind::Cluster)
        .ok()?
        .get64(PID)?;
    ProcessWatch::of_writer(pid, mark_file)
}

impl Component for ServiceWatch {
    type Needs<'a> = ServiceWatchNeeds<'a>;

    #[inline]
    fn due(&self, _: &ServiceWatchNeeds<'_>) -> Due {
        Due::Periodic
    }

    fn poll(&mut self, needs: &mut ServiceWatchNeeds<'_>) -> Result<usize, ModuleError> {
        needs.services.find_readers(needs.now.mono_ns);
        // A node that is shutting down closes its services first, so their absence is no error.
        if needs.control.has(Activity::Leaving) || needs.control.has(Activity::Terminated) {
            return Ok(0);
        }
        let ended = self.find_ended(needs);
        let (services, now_ns) = (&mut *needs.services, needs.now.mono_ns);
        let timeout_ns = SERVICE_TIMEOUT * needs.context.leader_heartbeat_timeout.0;
        services.check_alive(ended, needs.requests)?;
        needs
            .faults
            .check(services.check_awaited(now_ns, needs.context));
        services.look(now_ns, needs.requests);
        services.check_joining(now_ns, timeout_ns)?;
        Ok(0)
    }

    /// Services are watched through elections too.
    fn on_election(&mut self, _: i64, _: &mut ServiceWatchNeeds<'_>) {}
}
