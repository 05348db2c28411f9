//! Checks periodically that the node's services are alive and make progress (09 §10.1).

use crate::module::{
    component::{Component, Due, needs},
    control::Activity,
    error::ModuleError,
};

/// How many leader heartbeat timeouts a service in Aeron's container may spend neither joining nor
/// reading a log, after a log that it was asked to join has closed. The service then counts as
/// stuck.
const SERVICE_TIMEOUT: i64 = 3;

needs! {
    struct ServiceWatchNeeds;
    mut: services, requests, faults;
    ref: context, now, control;
}

/// The component that stops the node if a service is gone or stuck.
#[derive(Debug, Default)]
pub(crate) struct ServiceWatch;

impl Component for ServiceWatch {
    type Needs<'a> = ServiceWatchNeeds<'a>;

    #[inline]
    fn due(&self, _: &ServiceWatchNeeds<'_>) -> Due {
        Due::Periodic
    }

    fn poll(&mut self, needs: &mut ServiceWatchNeeds<'_>) -> Result<usize, ModuleError> {
        needs.services.find_readers();
        // A node that is shutting down closes its services first, so their absence is no error.
        if needs.control.has(Activity::Leaving) || needs.control.has(Activity::Terminated) {
            return Ok(0);
        }
        let (services, now_ns) = (&mut *needs.services, needs.now.mono_ns);
        let timeout_ns = SERVICE_TIMEOUT * needs.context.leader_heartbeat_timeout.0;
        services.check_alive(needs.requests)?;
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
