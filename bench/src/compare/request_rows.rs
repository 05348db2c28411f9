//! The scenarios with reads and with exactly-once requests. Each is compared with plain writes,
//! which is also what Aeron does in these rows.

use super::{
    rows::{Row, Stage::Cluster, reference},
    system::Entrant,
};
use crate::part::guarantees::Guarantees::Unsynced;

pub(super) const WRITES_1000: &str = "rtt rate=1000 size=32 steady_ms=2000";
pub(super) const WRITE_FLOOD: &str = "throughput size=32 steady_ms=1000";
pub(super) const PLAIN_WRITES: &str = "taranis with plain writes";

pub(super) static ROWS: [Row; 4] = [
    at_1000(
        "reads-1000",
        "linearizable reads on the leader, 32 B, 1,000/s",
        "rtt access=read rate=1000 size=32 steady_ms=2000",
    ),
    in_flood(
        "reads-flood",
        "linearizable reads on the leader, 32 B, flood",
        "throughput access=read size=32 steady_ms=1000",
    ),
    at_1000(
        "exactly-once-1000",
        "cluster, 32 B, 1,000/s, exactly once",
        "rtt access=exactly-once rate=1000 size=32 steady_ms=2000",
    )
    .alone(),
    in_flood(
        "exactly-once-flood",
        "cluster, 32 B, flood, exactly once",
        "throughput access=exactly-once size=32 steady_ms=1000",
    )
    .alone(),
];

const fn at_1000(name: &'static str, title: &'static str, command: &'static str) -> Row {
    const REFERENCE: &[Entrant] = &[reference(PLAIN_WRITES, WRITES_1000)];
    let row = Row::new(name, title, Cluster(Unsynced), command);
    row.for_others(WRITES_1000)
        .with_further(REFERENCE)
        .with_floor("rtt rate=1000 steady_ms=2000")
}

const fn in_flood(name: &'static str, title: &'static str, command: &'static str) -> Row {
    const REFERENCE: &[Entrant] = &[reference(PLAIN_WRITES, WRITE_FLOOD)];
    let row = Row::new(name, title, Cluster(Unsynced), command);
    row.for_others(WRITE_FLOOD).with_further(REFERENCE)
}
