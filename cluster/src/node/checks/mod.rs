//! The checks of a node's settings against its machine.
//!
//! A starting node, `taranis doctor` and `taranis cluster install` run the same list, `CHECKS`. A check
//! refuses only what cannot work, and then names the setting. It warns about whatever may work, and
//! reports `Unknown` if it cannot tell.

mod cgroup;
pub(super) mod channels;
pub mod example;
mod exposure;
pub mod file_systems;
pub mod finding;
pub mod host;
pub mod limits;
pub(crate) mod listeners;
pub(crate) mod mtu;
mod network;
pub(super) mod open_archive;
pub mod own_node;
pub(crate) mod safety;
pub(super) mod session_capacity;
pub(super) mod shared_driver;
pub(crate) mod space;

use std::sync::Once;

use self::{
    Part::{Archive, Backup, Member},
    finding::{Finding, Status},
    host::Host,
    network::Endpoints,
    own_node::OwnNode,
};
use super::{
    environment::{Environment, Network},
    error::NodeError,
    settings::{NodeSettings, ProcessRole, process::Process},
};

/// A component that has its own settings to check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Part {
    Archive,
    Member,
    Backup,
}

/// When a starting node runs a check.
#[derive(Clone, Copy)]
enum When {
    /// Before each of these components.
    Before(&'static [Part]),
    /// Once for the process.
    Once,
    /// When it loads its settings.
    Loading,
    /// When its builder, which knows the application's authenticators, adds a component.
    Adding,
}

type Check = fn(&Subject<'_>) -> Finding;

const EACH: When = When::Before(&[Archive, Member, Backup]);
const CHECKS: [(&str, When, Check); 15] = [
    ("settings", When::Loading, contradictions),
    ("channels", EACH, network::channels),
    ("names", EACH, network::names),
    ("addresses", EACH, network::addresses),
    ("encryption", EACH, exposure::encryption),
    ("archive-users", When::Adding, open_archive::of_settings),
    ("ports", EACH, network::ports),
    ("mtu", When::Before(&[Member]), network::mtu),
    ("directories", EACH, file_systems::directories),
    (
        "direct-writes",
        When::Before(&[Archive]),
        file_systems::direct_writes,
    ),
    (
        "disk-space",
        When::Before(&[Member]),
        file_systems::disk_space,
    ),
    (
        "shared-memory",
        When::Before(&[Member, Backup]),
        file_systems::shared_memory,
    ),
    ("memory-limit", When::Once, limits::memory),
    ("cpu-quota", When::Once, limits::cpu_quota),
    ("task-limit", When::Once, limits::tasks),
];

/// What the checks examine.
struct Subject<'a> {
    settings: &'a NodeSettings,
    role: ProcessRole,
    parts: &'a [Part],
    node: OwnNode,
    host: Host,
    /// The endpoints that the parts listen on, or `None` if their driver may have another network.
    endpoints: Option<Endpoints>,
}

impl<'a> Subject<'a> {
    fn new(settings: &'a NodeSettings, parts: &'a [Part], node: OwnNode, is_local: bool) -> Self {
        Self {
            settings,
            role: role_of(settings),
            parts,
            node,
            host: Host::new("/"),
            endpoints: is_local.then(|| Endpoints::of(settings, parts)),
        }
    }

    fn has(&self, part: Part) -> bool {
        self.parts.contains(&part)
    }
}

/// Returns the kind of process that the settings describe.
pub(crate) fn role_of(settings: &NodeSettings) -> ProcessRole {
    let (backup, default) = (&settings.backup, NodeSettings::default().backup);
    if !backup.consensus_endpoints.is_empty() || backup.endpoint != default.endpoint {
        ProcessRole::Backup
    } else if settings.cluster.context.members.is_some() {
        ProcessRole::Node
    } else if settings.archive.server.control_channel.is_empty() {
        ProcessRole::Driver
    } else {
        ProcessRole::Archive
    }
}

/// Runs all checks for a node in another process, and returns the findings with the checks' names. This
/// blocks while it resolves names.
pub fn check_machine(
    settings: &NodeSettings,
    role: ProcessRole,
    node: OwnNode,
) -> Vec<(&'static str, Finding)> {
    let mut settings = settings.clone();
    let parts: &[Part] = match role {
        ProcessRole::Driver => &[],
        ProcessRole::Archive => &[Archive],
        ProcessRole::Node => &[Archive, Member],
        ProcessRole::Backup => {
            settings.fill_for_backup();
            &[Archive, Backup]
        }
    };
    let settings = settings.filled();
    let subject = Subject {
        role,
        ..Subject::new(&settings, parts, node, !node.has_another_network())
    };
    Vec::from(CHECKS.map(|(name, _, check)| (name, check(&subject))))
}

/// Runs the checks of a component that is about to start. It logs what they find, and fails at a refusal.
/// A simulated node has none, and so can also write the data of earlier releases, which lacks checksums.
pub(super) fn at_start(
    part: Part,
    settings: &NodeSettings,
    environment: &Environment,
) -> Result<(), NodeError> {
    if environment.network == Network::Simulated {
        return Ok(());
    }
    let (parts, is_local) = ([part], environment.network == Network::Own);
    let subject = Subject::new(settings, &parts, OwnNode::Starting, is_local);
    settings.require_checksums(match part {
        Member => ProcessRole::Node,
        Archive | Backup => subject.role,
    })?;
    for (name, when, check) in CHECKS {
        if matches!(when, When::Before(parts) if parts.contains(&part)) {
            log(name, check(&subject))?;
        }
    }
    check_limits(settings);
    Ok(())
}

/// Logs the limits of this process's cgroup that may harm it. Only the first call has an effect.
pub(crate) fn check_limits(settings: &NodeSettings) {
    static CHECKED: Once = Once::new();
    CHECKED.call_once(|| {
        let subject = Subject::new(settings, &[], OwnNode::Starting, false);
        for (name, when, check) in CHECKS {
            if matches!(when, When::Once) {
                // No limit is a reason to refuse a start.
                let _ = log(name, check(&subject));
            }
        }
    });
}

fn log(name: &str, finding: Finding) -> Result<(), NodeError> {
    match finding.status {
        _ if finding.refusal.is_some() => {}
        Status::Ok => {}
        Status::Unknown => tracing::info!("the check {name} is left out: {}", finding.found),
        Status::Warn | Status::Fail => tracing::warn!("{finding}"),
    }
    finding.refusal.map_or(Ok(()), Err)
}

/// Checks the settings against each other. The cores are left out, because this process may have others.
fn contradictions(subject: &Subject<'_>) -> Finding {
    let mut settings = subject.settings.clone();
    settings.process = Process::default();
    Finding::of(settings.check(subject.role), "they fit each other")
}
