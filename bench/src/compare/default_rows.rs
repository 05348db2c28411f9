//! The scenarios in which members sync and have checksums, as Taranis does by default. Java's members do
//! the same, except in the scenario that leaves each side its own defaults.

use super::{
    latency_rows::{AT_10K, AT_100K, AT_300K, FAILOVER},
    request_rows::WRITE_FLOOD,
    rows::{Row, Setup, Stage},
};
use crate::part::guarantees::Guarantees::{Synced, Unsynced};

/// The scenarios at 10,000, 100,000 and 300,000 messages per second.
pub(super) const AT_RATES: [Row; 3] = [
    synced("default-10k", "synced cluster, 288 B, 10,000/s", AT_10K),
    synced("default-100k", "synced cluster, 288 B, 100,000/s", AT_100K),
    synced("default-300k", "synced cluster, 288 B, 300,000/s", AT_300K),
];

const FLOOD: Row = Row::new(
    "default-flood",
    "synced cluster, 32 B, flood",
    Stage::Cluster(Synced),
    WRITE_FLOOD,
)
.with_floor(WRITE_FLOOD);

pub(super) static ROWS: [Row; 7] = [
    Row::new(
        "default-member-ipc",
        "one synced member on one core, IPC client on the other",
        Stage::Embedded,
        "one-member spin=true size=32",
    )
    .with_setup(Setup {
        settings: Synced.settings(),
        ..Setup::COMMON
    })
    .with_floor("bare-one-member case=synced spin=true size=32"),
    AT_RATES[0],
    AT_RATES[1],
    AT_RATES[2],
    FLOOD,
    Row {
        name: "each-default-flood",
        title: "synced Taranis against unsynced Java, 32 B, flood",
        setup: Setup {
            java: Some(Unsynced),
            ..Setup::COMMON
        },
        ..FLOOD
    },
    synced(
        "default-failover",
        "from kill -9 to the next answer, synced, 1,000/s",
        FAILOVER,
    ),
];

/// Returns the synced form of a scenario. It has none of that one's targets.
const fn synced(name: &'static str, title: &'static str, unsynced: Row) -> Row {
    Row {
        name,
        title,
        stage: Stage::Cluster(Synced),
        ..unsynced.with_targets("", &[])
    }
}
