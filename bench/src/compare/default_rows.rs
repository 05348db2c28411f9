//! The scenarios in which members and archives sync and have checksums, as Taranis does by default. Java's do
//! the same, except in the scenario that leaves each side its own defaults.

use super::{
    latency_rows::{AT_10K, AT_100K, AT_300K, FAILOVER},
    outcome::Column::{Java, Machine, Reference},
    request_rows::WRITE_FLOOD,
    rows::{
        Metric, Row, Setup,
        Stage::{self, Archives},
        reference,
    },
    target::{
        Against::The,
        Bound::{AtLeast, AtMost, Below},
        Figure::{Cpu, P50, Rate},
        Target,
    },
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

const FAR_AHEAD: Target = Target(Rate, AtLeast(1.3), The(Java));
/// Either one suffices, because the disk may allow no more than the second.
const OF_ONE_RECORDING: &[Target] = &[FAR_AHEAD, Target(Rate, AtLeast(0.9), The(Machine))];

/// The scenarios of an archive outside a cluster. Java's verifies its checksums in each replay.
pub(super) static OF_ARCHIVES: [Row; 8] = [
    Row::new(
        "archive-record",
        "archive: recording, 1,344 B",
        Archives,
        "throughput size=1344 steady_ms=1000",
    )
    .with_floor("bare-writes size=1344")
    .with_targets("", OF_ONE_RECORDING),
    Row::new(
        "archive-record-32",
        "archive: recording, 32 B",
        Archives,
        "throughput size=32 steady_ms=1000",
    )
    .with_floor("bare-writes size=32")
    .with_targets("", OF_ONE_RECORDING),
    Row::new(
        "archive-record-100",
        "archive: 100 recordings at once, 1,344 B",
        Archives,
        "throughput size=1344 amount=100 warmup_ms=500 steady_ms=1500",
    )
    .with_floor("bare-writes size=1344")
    .with_targets("", &[Target(Rate, AtLeast(1.0), The(Java))]),
    Row::new(
        "archive-1000",
        "archive: from an offer to its recorded position, 32 B, 1,000/s",
        Archives,
        "rtt rate=1000 size=32 warmup_ms=1000 steady_ms=2000",
    )
    .with_floor("bare-appends rate=1000 size=32 steady_ms=2000")
    .with_targets("", &[Target(P50, Below(1.0), The(Java))]),
    Row::new(
        "archive-replay",
        "archive: replay from the page cache, 1,344 B",
        Archives,
        "replay size=1344",
    )
    .with_floor("bare-reads size=1344")
    .with_targets("", &[FAR_AHEAD]),
    Row::new(
        "archive-replay-disk",
        "archive: replay from the disk, 1,344 B",
        Archives,
        "replay case=disk size=1344",
    ),
    Row::new(
        "archive-in-place",
        "archive: reading in place, 1,344 B",
        Archives,
        "replay-in-place size=1344",
    )
    .for_others("replay size=1344")
    .with_floor("bare-mapped-reads size=1344"),
    Row::new(
        "archive-names",
        "archive: starting a named recording after 10,000 others",
        Archives,
        "names amount=10000",
    )
    .with_further(&[reference("taranis after 20", "names amount=20")])
    .with_floor("bare-appends rate=1000 size=32")
    .with_setup(Setup {
        settings: &["archive.segment_file_length=64k"],
        ..Setup::COMMON
    })
    .with_metric(Metric::Growth)
    .with_targets(
        "segments of 64 KiB",
        &[
            Target(P50, AtMost(3.0), The(Reference)),
            Target(Cpu, AtMost(3.0), The(Reference)),
        ],
    )
    .alone(),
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
