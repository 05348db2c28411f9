//! Spare threads for hostname resolution. A lookup cannot be interrupted, so a slow one occupies a
//! whole thread.

use taranis_runtime::{idle::IdleStrategy, io::BlockingOpCounter, layout::ThreadSpec};

use super::settings::process::AgentGroup;

const ROLE: &str = "spare-resolver";
/// The number of slow lookups that can be in progress without delaying others.
const COUNT: usize = 4;
const IDLE: IdleStrategy = IdleStrategy::Sleeping {
    park_ns: 50_000_000,
};

/// Adds spare resolver threads, if the layout has a separate thread for name resolution.
pub(super) fn add_spares(groups: &mut Vec<AgentGroup>, blocking_ops: &BlockingOpCounter) {
    let Some(first) = groups.iter().find(|it| it.thread.name == "name-resolver") else {
        return;
    };
    let thread = ThreadSpec {
        name: ROLE.to_owned(),
        roles: vec![ROLE.to_owned()],
        core: first.thread.core,
        idle: IDLE,
    };
    let workers = (0..COUNT).filter_map(|_| blocking_ops.spare_resolver());
    groups.extend(workers.map(|worker| AgentGroup {
        thread: thread.clone(),
        agents: vec![(ROLE, Box::new(worker))],
    }));
}
