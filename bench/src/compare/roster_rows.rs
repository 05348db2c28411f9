//! The scenarios with learners and membership changes.

use super::{
    outcome::Column::Reference,
    rows::{Metric, Row, Stage},
    system::Entrant,
};

const FLOOR: Option<&str> = Some("rtt rate=1000 steady_ms=2000");

pub(super) static ROWS: [Row; 9] = [
    learner(
        "learner-far",
        "cluster, 1,000/s, beside a learner 100 ms away",
        "learner case=far rate=1000 size=32 steady_ms=4000",
    ),
    learner(
        "learner-stopped",
        "cluster, 1,000/s, beside a stopped learner",
        "learner case=stopped rate=1000 size=32 steady_ms=4000",
    ),
    change(
        "change-add",
        "longest wait while a learner is added",
        "change case=add rate=1000 size=32",
    ),
    change(
        "change-promote",
        "longest wait while a learner is promoted",
        "change case=promote rate=1000 size=32",
    ),
    change(
        "change-demote",
        "longest wait while a follower is demoted",
        "change case=demote rate=1000 size=32",
    ),
    change(
        "change-remove",
        "longest wait while a follower is removed",
        "change case=remove rate=1000 size=32",
    ),
    change(
        "change-replace",
        "longest wait while a follower is replaced",
        "change case=replace rate=1000 size=32",
    ),
    change(
        "change-replace-leader",
        "longest wait while the leader is replaced",
        "change case=replace-leader rate=1000 size=32",
    ),
    change(
        "change-move",
        "longest wait while a follower is moved",
        "change case=move rate=1000 size=32",
    ),
];

/// Returns a scenario that compares round trips beside a learner with those without one.
const fn learner(name: &'static str, title: &'static str, command: &'static str) -> Row {
    Row {
        floor: FLOOR,
        further: &[Entrant {
            column: Reference,
            label: "taranis with no learner",
            command: "learner case=none rate=1000 size=32 steady_ms=4000",
        }],
        metric: Metric::Time,
        has_peers: false,
        ..Row::new(name, title, Stage::Roster, command)
    }
}

/// Returns a scenario that compares a client's longest wait during a membership change with that
/// during a leadership transfer.
const fn change(name: &'static str, title: &'static str, command: &'static str) -> Row {
    Row {
        floor: FLOOR,
        further: &[Entrant {
            column: Reference,
            label: "taranis during a transfer",
            command: "change case=transfer rate=1000 size=32",
        }],
        metric: Metric::Time,
        has_peers: false,
        ..Row::new(name, title, Stage::Roster, command)
    }
}
