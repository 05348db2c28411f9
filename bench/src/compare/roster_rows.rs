//! The scenarios with learners and membership changes.

use super::{
    outcome::Column::Reference,
    rows::{Metric, Row, Stage},
    system::Entrant,
    target::{
        Against::The,
        Bound::AtMost,
        Figure::{P50, P99},
        Target,
    },
};

const FLOOR: Option<&str> = Some("rtt rate=1000 steady_ms=2000");

/// Returns a scenario that compares round trips beside a learner with those without one.
pub(super) const fn learner(name: &'static str, title: &'static str, command: &'static str) -> Row {
    Row {
        floor: FLOOR,
        further: &[Entrant {
            column: Reference,
            label: "taranis with no learner",
            command: "learner case=none rate=1000 size=32 steady_ms=4000",
        }],
        // The bounds allow for the noise between two clusters.
        targets: &[
            Target(P50, AtMost(1.15), The(Reference)),
            Target(P99, AtMost(1.5), The(Reference)),
        ],
        options: "three voters with a roster; a relay in user space delays the link",
        metric: Metric::Time,
        has_peers: false,
        ..Row::new(name, title, Stage::Roster, command)
    }
}

/// Returns a scenario that compares a client's longest wait during a membership change with that
/// during a leadership transfer.
pub(super) const fn change(name: &'static str, title: &'static str, command: &'static str) -> Row {
    Row {
        floor: FLOOR,
        further: &[Entrant {
            column: Reference,
            label: "taranis during a transfer",
            command: "change case=transfer rate=1000 size=32",
        }],
        targets: &[Target(P50, AtMost(1.0), The(Reference))],
        options: "three voters with a roster",
        metric: Metric::Time,
        has_peers: false,
        ..Row::new(name, title, Stage::Roster, command)
    }
}
