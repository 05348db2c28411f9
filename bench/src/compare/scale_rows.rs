//! The scenarios at production size, with the default term and segment lengths.

use super::{
    outcome::Column::Machine,
    request_rows::WRITE_FLOOD,
    rows::{Metric, Row, Stage, reference},
    system::Entrant,
};

const TENTH: &str = "taranis with a tenth";

pub(super) static ROWS: [Row; 7] = [
    Row::new(
        "follower-returns",
        "a follower catches up 1 GiB, under a third of the flood",
        Stage::Scale,
        "scale case=return amount=1024 size=32",
    )
    .with_floor(WRITE_FLOOD)
    .with_metric(Metric::Time),
    // An election fails the measurement.
    Row::new(
        "large-snapshot",
        "cluster, 288 B, 10,000/s, during a snapshot of 1 GiB",
        Stage::Scale,
        "scale case=snapshot amount=1024 rate=10000 size=288 warmup_ms=1000 steady_ms=1000",
    )
    .with_floor("rtt case=snapshot rate=10000 size=288 warmup_ms=0 steady_ms=32000")
    .with_further(&[
        reference(
            "taranis without a snapshot",
            "scale case=no-snapshot amount=1024 rate=10000 size=288 warmup_ms=2000 steady_ms=15000",
        ),
        Entrant {
            column: Machine,
            label: "bare machine without a snapshot",
            command: "rtt case=no-snapshot rate=10000 size=288 warmup_ms=2000 steady_ms=15000",
        },
    ])
    .with_metric(Metric::Time)
    .alone(),
    usage(
        "new-member",
        "a new member, after 1,000 snapshots and 500 terms",
        "scale case=long-history amount=1000 size=288",
        &[reference(
            "taranis with one of each",
            "scale case=short-history amount=1000 size=288",
        )],
    ),
    usage(
        "tenfold-state",
        "restarts and a snapshot, with 1,000 MiB of state",
        "scale case=state amount=1000",
        &[reference(TENTH, "scale case=state amount=100")],
    ),
    usage(
        "tenfold-log",
        "restarts and a snapshot, with 1,000 MiB of log",
        "scale case=log amount=1000 size=288",
        &[reference(TENTH, "scale case=log amount=100 size=288")],
    ),
    usage(
        "tenfold-sessions",
        "restarts and a snapshot, with 1,000 sessions",
        "scale case=sessions amount=1000",
        &[reference(TENTH, "scale case=sessions amount=100")],
    ),
    usage(
        "tenfold-terms",
        "restarts and a snapshot, with 500 terms",
        "scale case=terms amount=500",
        &[reference(TENTH, "scale case=terms amount=50")],
    ),
];

const fn usage(
    name: &'static str,
    title: &'static str,
    command: &'static str,
    smaller: &'static [Entrant],
) -> Row {
    Row::new(name, title, Stage::Scale, command)
        .with_further(smaller)
        .with_metric(Metric::Usage)
        .alone()
}
