//! Spare threads for hostname resolution. A lookup cannot be interrupted, so a slow one occupies a
//! whole thread.

use taranis_runtime::{idle::IdleStrategy, io::ChoreCounter, layout::ThreadSpec};

use super::process::Crew;

const ROLE: &str = "spare-resolver";
/// Between two looks for names that lie waiting.
const IDLE: IdleStrategy = IdleStrategy::Sleeping {
    park_ns: 50_000_000,
};

/// Adds that many beside the thread that looks up names, where there is one for that.
pub(super) fn add_spares(crews: &mut Vec<Crew>, chores: &ChoreCounter, count: u8) {
    let Some(first) = crews.iter().find(|it| it.thread.name == "name-resolver") else {
        return;
    };
    let thread = ThreadSpec {
        name: ROLE.to_owned(),
        roles: vec![ROLE.to_owned()],
        core: first.thread.core,
        idle: IDLE,
    };
    let desks = (0..count).filter_map(|_| chores.spare_resolver());
    crews.extend(desks.map(|desk| Crew {
        thread: thread.clone(),
        agents: vec![(ROLE, Box::new(desk))],
    }));
}
