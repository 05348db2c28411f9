//! The scenarios for the low-latency profile, the tail of the latency, direct writes, and failovers.

use super::{
    outcome::{
        Column::{Java, Taranis},
        Outcome,
    },
    request_rows::{WRITE_FLOOD, WRITES_1000},
    rows::{Metric, Row, Setup, Stage, reference},
    target::{
        Against::{Nothing, The},
        Bound::{AtMost, Below},
        Figure::{MostRounds, P50, P99, P999},
        Target,
    },
};
use crate::{
    chart::Chart,
    part::guarantees::Guarantees::{Level2, Unsynced},
};

const PROFILE: Setup = Setup {
    settings: &["tuning.low_latency=true"],
    ..Setup::COMMON
};
const DEFAULT_TIMEOUTS: Setup = Setup {
    settings: &[
        "cluster.leader_heartbeat_timeout=10s",
        "cluster.election_timeout=1s",
        "cluster.startup_canvass_timeout=60s",
    ],
    ..Setup::COMMON
};
const WITH_HOSTNAMES: Setup = Setup {
    has_hostnames: true,
    ..DEFAULT_TIMEOUTS
};

pub(super) const MEMBER_IPC: Row = Row::new(
    "member-ipc-profile",
    "one member, IPC client, low-latency profile",
    Stage::Embedded,
    "one-member spin=true size=32",
)
.with_setup(PROFILE)
.with_floor("bare-one-member spin=true size=32");

pub(super) const STALLS: Row = Row::new(
    "member-stalls",
    "CPU time of a member's duty cycles, in a minute with everything that could stall it",
    Stage::Embedded,
    "stalls spin=true rate=20000 size=288 warmup_ms=1000 steady_ms=60000",
)
.with_setup(PROFILE)
.with_floor("bare-stalls spin=true rate=20000 size=32 warmup_ms=1000 steady_ms=60000")
.with_metric(Metric::Stalls);

pub(super) const LARGE_FLOOD: Row = Row::new(
    "cluster-flood-64k",
    "cluster, 64 KiB, flood, low-latency profile",
    Stage::Cluster(Unsynced),
    "throughput size=65536 steady_ms=1000",
)
.with_setup(PROFILE);

pub(super) const AT_10K: Row = at_rate(
    "cluster-10k",
    "cluster, 288 B, 10,000/s",
    "rtt rate=10000 size=288 warmup_ms=1000 steady_ms=2000",
)
.with_targets(
    "three unsynced nodes that sleep",
    &[
        Target(P50, Below(1.0), The(Java)),
        Target(P99, Below(1.0), The(Java)),
        Target(P999, Below(1.0), The(Java)),
    ],
);
pub(super) const AT_100K: Row = at_rate(
    "cluster-100k",
    "cluster, 288 B, 100,000/s",
    "rtt rate=100000 size=288 warmup_ms=500 steady_ms=2000",
);
pub(super) const AT_300K: Row = at_rate(
    "cluster-300k",
    "cluster, 288 B, 300,000/s",
    "rtt rate=300000 size=288 warmup_ms=500 steady_ms=2000",
);

const MINUTE: &str = "rtt rate=100000 size=288 warmup_ms=1000 steady_ms=60000";

pub(super) const TAIL: Row = Row::new(
    "cluster-tail",
    "cluster, 288 B, 100,000/s for a minute, default terms and segments",
    Stage::Cluster(Unsynced),
    MINUTE,
)
.with_setup(Setup {
    settings: &[
        "cluster.log_channel=aeron:udp?term-length=64m",
        "archive.segment_file_length=128m",
    ],
    // A segment holds at least one term.
    reference: Some(&["archive.segment_file_length=4m"]),
    ..Setup::COMMON
})
.with_floor(MINUTE)
.with_further(&[reference("taranis with segments of 4 MiB", MINUTE)])
.with_metric(Metric::Stalls)
.alone();

const DIRECT: Setup = Setup {
    settings: &["archive.write_mode=direct"],
    reference: Some(&["archive.write_mode=buffered"]),
    ..Setup::COMMON
};
const BUFFERED: &str = "taranis with buffered writes";

pub(super) const DIRECT_1000: Row = Row::new(
    "direct-1000",
    "cluster on disk (level 2), direct writes, 32 B, 1,000/s",
    Stage::Cluster(Level2),
    WRITES_1000,
)
.with_setup(DIRECT)
.with_further(&[reference(BUFFERED, WRITES_1000)])
.alone();
pub(super) const DIRECT_FLOOD: Row = Row::new(
    "direct-flood",
    "cluster on disk (level 2), direct writes, 32 B, flood",
    Stage::Cluster(Level2),
    WRITE_FLOOD,
)
.with_setup(DIRECT)
.with_further(&[reference(BUFFERED, WRITE_FLOOD)])
.alone();

pub(super) const AT_RATES: [Row; 3] = [AT_10K, AT_100K, AT_300K];

/// Draws the p50 and the p99 of three rows like [`AT_RATES`] against their rates, if any of them was measured.
pub(super) fn chart_by_rate(outcomes: &[Outcome], rows: &[Row; 3]) -> Option<String> {
    let curve = |(label, column, figure)| {
        let point = |(row, rate): (&Row, f64)| {
            let outcome = outcomes.iter().find(|it| it.row.name == row.name)?;
            let entry = outcome.entries.iter().find(|it| it.column == column)?;
            Some((rate, Some(entry.figure(figure)?.median as u64)))
        };
        let points: Vec<_> = rows.iter().zip([1e4, 1e5, 3e5]).filter_map(point).collect();
        (!points.is_empty()).then_some((label, points))
    };
    let curves = [
        ("Taranis p50", Taranis, 0),
        ("Taranis p99", Taranis, 1),
        ("Java p50", Java, 0),
        ("Java p99", Java, 1),
    ];
    Chart::by_rate(curves.into_iter().filter_map(curve).collect(), Vec::new()).svg()
}

const LOADED: &str = "outage rate=1000 size=32 steady_ms=400";
const IDLE: &str = "outage case=idle rate=1000 size=32 warmup_ms=1200 steady_ms=400";

pub(super) const FAILOVER: Row = failover(
    "failover",
    "from kill -9 to the next answer, 1,000/s",
    LOADED,
)
.with_targets(
    "unsynced; the default timeouts",
    &[Target(MostRounds, AtMost(0.3e9), Nothing)],
);
pub(super) const FAILOVER_NAMES: Row = failover(
    "failover-names",
    "from kill -9 to the next answer, 1,000/s, hostnames",
    LOADED,
)
.with_setup(WITH_HOSTNAMES);
pub(super) const FAILOVER_IDLE: Row = failover(
    "failover-idle",
    "from kill -9 to the next answer, idle",
    IDLE,
);
pub(super) const FAILOVER_IDLE_NAMES: Row = failover(
    "failover-idle-names",
    "from kill -9 to the next answer, idle, hostnames",
    IDLE,
)
.with_setup(WITH_HOSTNAMES);

const fn at_rate(name: &'static str, title: &'static str, command: &'static str) -> Row {
    Row::new(name, title, Stage::Cluster(Unsynced), command)
        .with_floor(command)
        .with_metric(Metric::Time)
}

const fn failover(name: &'static str, title: &'static str, command: &'static str) -> Row {
    Row::new(name, title, Stage::Cluster(Unsynced), command)
        .with_setup(DEFAULT_TIMEOUTS)
        .with_floor("rtt rate=1000 steady_ms=400")
        .with_metric(Metric::Outage)
        .alone()
}
