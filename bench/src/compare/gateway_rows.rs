//! The scenarios with a window of exactly-once offers, with a slow client, and with an output stream.

use super::{
    outcome::Column::Reference,
    request_rows::{PLAIN_WRITES, WRITE_FLOOD},
    rows::{Metric, Row, Setup, Stage::Cluster, reference},
    system::Entrant,
    target::{Against::The, Bound::AtLeast, Figure::Rate, Target},
};
use crate::part::guarantees::Guarantees::{Synced, Unsynced};

const FLOOD: &[Entrant] = &[reference(PLAIN_WRITES, WRITE_FLOOD)];
const RESPONSES: &[Entrant] = &[reference(
    "taranis with responses only",
    "rtt access=gateway case=send rate=1000 size=32 steady_ms=2000",
)];
const MANY_SESSIONS: Setup = Setup {
    settings: &["cluster.max_sessions=200"],
    ..Setup::COMMON
};

pub(super) static ROWS: [Row; 8] = [
    row(
        "window-flood",
        "cluster, 32 B, flood, exactly once with a window",
        "throughput access=gateway case=window size=32 steady_ms=1000",
        FLOOD,
    ),
    row(
        "slow-client",
        "cluster, 32 B, 1,000/s, beside a client that does not read",
        "rtt access=gateway case=slow-client rate=1000 size=32 steady_ms=2000",
        RESPONSES,
    ),
    row(
        "output-flood",
        "cluster, 32 B, flood, one output message each",
        "throughput access=gateway case=publish size=32 steady_ms=1000",
        FLOOD,
    ),
    row(
        "output-live",
        "from an offer to a consumer at the leader, 32 B, 1,000/s",
        "rtt access=gateway case=consumer rate=1000 size=32 steady_ms=2000",
        RESPONSES,
    ),
    row(
        "output-catch-up",
        "a consumer that catches up, 32 B",
        "throughput access=gateway case=catch-up size=32 steady_ms=1000",
        FLOOD,
    ),
    Row {
        setup: MANY_SESSIONS,
        ..row(
            "output-consumers",
            "cluster, 32 B, 1,000/s, 50 consumers of which 10 do not read",
            "rtt access=gateway case=consumers rate=1000 size=32 steady_ms=2000",
            &[reference(
                "taranis without consumers",
                "rtt access=gateway case=publish rate=1000 size=32 steady_ms=2000",
            )],
        )
    },
    Row::new(
        "gateways-connect",
        "100 gateways connect at once",
        Cluster(Synced),
        "connects amount=100",
    )
    .with_further(&[reference("taranis with ten", "connects amount=10")])
    .with_setup(MANY_SESSIONS)
    .with_metric(Metric::Time)
    .alone(),
    row(
        "typed-flood",
        "cluster, 32 B, flood with a window, to a typed service",
        "throughput access=gateway case=typed size=32 steady_ms=1000",
        &[reference(
            "taranis with bytes",
            "throughput access=gateway case=untyped size=32 steady_ms=1000",
        )],
    )
    .with_targets(
        "typed, unsynced",
        &[Target(Rate, AtLeast(0.85), The(Reference))],
    ),
];

/// Neither Aeron nor a baseline has the service for these features. The floor runs the plain form.
const fn row(
    name: &'static str,
    title: &'static str,
    command: &'static str,
    reference: &'static [Entrant],
) -> Row {
    let plain = match command.as_bytes() {
        [b'r', ..] => super::request_rows::WRITES_1000,
        _ => WRITE_FLOOD,
    };
    let row = Row {
        needs_own_service: true,
        ..Row::new(name, title, Cluster(Unsynced), command)
    };
    row.with_floor(plain).with_further(reference).alone()
}
