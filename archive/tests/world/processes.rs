//! Starts the processes of the simulated machine, and connects to them.

use std::path::Path;

use taranis_archive::{
    client::{ArchiveContext, Connect, Session},
    conductor::{
        ArchiveConfig, ArchiveSettings, ArchiveSetup,
        inspector::{RecoveredEnd, RepairLink, Report, ScrubSettings},
    },
    context::Context as Storage,
};
use taranis_runtime::{
    agent::Agent,
    config::{Bytes, Nanos},
    invoker::Invoker,
    mem::dir_lock::{Owner, Predecessors},
    sim::{HostId, ProcessId, Simulation},
};
use taranis_transport::{
    client::{self, Aeron, ClientConductor, Handlers},
    driver::{DriverSettings, MediaDriver, SendHold},
};

use crate::{
    tool::FailingDisk,
    world::{AERON, CONTROL, TIMEOUT_NS},
};

pub(crate) fn start_driver(simulation: &mut Simulation, host: HostId) -> (ProcessId, SendHold) {
    let settings = DriverSettings {
        conductor_buffer_length: Bytes(1 << 20),
        counters_buffer_length: Bytes(1 << 20),
        term_buffer_length: Bytes(1 << 16),
        ..DriverSettings::default()
    };
    let mut hold = None;
    let process = simulation.start("driver", host, |place| {
        let (now, rng) = (place.now(), place.rng());
        let names = place.name_source();
        let driver = MediaDriver::new(settings, Path::new(AERON), &*names, now, rng);
        let driver = driver.unwrap();
        hold = Some(SendHold::of(&driver.sender));
        let agents: Vec<Box<dyn Agent>> = vec![
            Box::new(driver.sender),
            Box::new(driver.receiver),
            Box::new(driver.conductor),
        ];
        vec![Invoker::new(
            agents,
            place.backend(),
            place.rng(),
            place.halt(),
            place.fault_handler(),
        )]
    });
    (process, hold.unwrap())
}

fn next_owner(
    simulation: &Simulation,
    host: HostId,
    previous_owners: &mut Vec<Owner>,
) -> (Owner, Predecessors) {
    let previous = previous_owners.iter().copied().collect();
    let me = Owner {
        pid: previous_owners.len() as u32 + 1,
        start_ms: simulation.now_of(host).epoch_ms(),
    };
    previous_owners.insert(0, me);
    (me, previous)
}

/// Returns the configuration of an archive on the simulated driver.
pub(crate) fn archive_config(storage: &Storage, settings: &ArchiveSettings) -> ArchiveConfig {
    ArchiveConfig {
        storage: storage.clone(),
        server: settings.clone(),
        client: client::Context::new(AERON),
    }
}

/// Runs an archive's recovery for at most this many changes of files, and returns whether it has finished.
pub(crate) fn recover_partly(
    simulation: &mut Simulation,
    host: HostId,
    config: ArchiveConfig,
    previous_owners: &mut Vec<Owner>,
    changes: usize,
) -> bool {
    let (owner, previous) = next_owner(simulation, host, previous_owners);
    let place = simulation.place("recovery", host);
    let (names, now, mut disk) = (place.name_source(), place.now(), place.disk());
    let mut disk = FailingDisk(&mut *disk, changes);
    ArchiveSetup::open(config, &mut disk, &names, now, owner, previous).is_ok()
}

/// What a node gives its archive beside the settings.
#[derive(Default)]
pub(crate) struct Extras<'a> {
    pub(crate) scrub_rate: Option<u64>,
    pub(crate) open_links: Option<&'a mut Vec<RepairLink>>,
    pub(crate) send_hold: Option<SendHold>,
}

/// Starts an archive, which keeps checksums if it has a `scrub_rate`. It then also reports where its
/// recordings end.
pub(crate) fn start_archive(
    simulation: &mut Simulation,
    host: HostId,
    config: ArchiveConfig,
    previous_owners: &mut Vec<Owner>,
    Extras {
        scrub_rate,
        open_links,
        send_hold,
    }: Extras<'_>,
) -> (ProcessId, Vec<RecoveredEnd>) {
    let (owner, previous) = next_owner(simulation, host, previous_owners);
    let mut ends = Vec::new();
    let process = simulation.start("archive", host, |place| {
        let (names, now) = (place.name_source(), place.now());
        let setup = ArchiveSetup::open(config, &mut *place.disk(), &names, now, owner, previous);
        let mut setup = setup.unwrap();
        if let Some(hold) = send_hold {
            setup.stop_with_driver(hold);
        }
        if let Some(rate) = scrub_rate {
            setup.zero_where_safe(&mut *place.disk(), true);
            let link = setup.enable_checksums(ScrubSettings {
                interval_ns: 0,
                rate,
            });
            if let Some(Report::Recovered(reported)) = link.receive() {
                ends = reported;
            }
            if let Some(links) = open_links {
                links.push(link);
            }
        }
        let thread = |(_, agent)| {
            let (backend, rng, halt) = (place.backend(), place.rng(), place.halt());
            let agent = Box::new(crate::idle::Counted(agent));
            Invoker::new(vec![agent], backend, rng, halt, place.fault_handler())
        };
        let agents = setup.into_agents();
        agents.into_iter().map(thread).collect()
    });
    (process, ends)
}

pub(crate) fn connect_client(
    simulation: &mut Simulation,
    host: HostId,
) -> (Aeron, ClientConductor) {
    let context = client::Context::new(AERON);
    let now = simulation.now_of(host);
    let mut connect = client::Connect::new(context, Handlers::default(), now).unwrap();
    let mut connected = None;
    let reached = simulation.run_until(TIMEOUT_NS, |simulation| {
        let (now, names) = (simulation.now_of(host), simulation.names(host));
        connected = connect.poll(now, &names).unwrap();
        connected.is_some()
    });
    reached.unwrap();
    connected.unwrap()
}

pub(crate) fn connect_archive(
    simulation: &mut Simulation,
    host: HostId,
    aeron: &Aeron,
    conductor: &mut ClientConductor,
    response_channel: &str,
) -> Session {
    let context = ArchiveContext {
        control_channel: CONTROL.to_owned(),
        control_response_channel: response_channel.to_owned(),
        message_timeout: Nanos(TIMEOUT_NS as i64),
        ..ArchiveContext::default()
    };
    let mut connect = Connect::new(context, aeron, simulation.now_of(host)).unwrap();
    let mut session = None;
    let reached = simulation.run_until(TIMEOUT_NS, |simulation| {
        let (now, names) = (simulation.now_of(host), simulation.names(host));
        conductor.do_cycle(now, &names);
        session = connect.poll(aeron, now).unwrap();
        session.is_some()
    });
    reached.unwrap();
    session.unwrap()
}
