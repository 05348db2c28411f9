//! The rows of each production cluster: round trips at fixed rates, a flood, and the flushes of a commit.

use super::{
    Deployment,
    FileSystem::{self, Ext4, Xfs},
};
use crate::compare::{
    outcome::Column::{Baseline, Reference},
    rows::{Metric, Row, Stage, reference},
    target::{
        Against::{Nothing, The},
        Bound::AtMost,
        Figure::{Flushes, P50},
        Target,
    },
};

/// The command for a typed service, and the same work for Java's echo service and for the floor.
type Commands = [&'static str; 2];

const AT_1000: Commands = [
    "rtt access=gateway case=typed rate=1000 size=32 warmup_ms=1000 steady_ms=2000",
    "rtt rate=1000 size=32 warmup_ms=1000 steady_ms=2000",
];
const AT_20K: Commands = [
    "rtt access=gateway case=typed rate=20000 size=32 warmup_ms=1000 steady_ms=2000",
    "rtt rate=20000 size=32 warmup_ms=1000 steady_ms=2000",
];
const AT_500K: Commands = [
    "rtt access=gateway case=typed rate=500000 size=32 warmup_ms=1000 steady_ms=2000",
    "rtt rate=500000 size=32 warmup_ms=1000 steady_ms=2000",
];
const LONG_AT_300K: &str = "rtt rate=300000 size=288 warmup_ms=1000 steady_ms=2000";
/// Each request awaits the response to the last one, and so is a commit of its own.
const SHORT_COMMITS: &str = "throughput batch=1 size=32 warmup_ms=1000 steady_ms=2000";
const FLOOD: Commands = [
    "throughput access=gateway case=typed size=32 steady_ms=1000",
    "throughput size=32 steady_ms=1000",
];

pub(in crate::compare) static ROWS: [Row; 17] = [
    row(
        "synced-1-1000-ext4",
        "one production member on ext4, 1,000/s",
        stage(1, Ext4),
        AT_1000,
    ),
    row(
        "synced-1-20k-ext4",
        "one production member on ext4, 20,000/s",
        stage(1, Ext4),
        AT_20K,
    ),
    Row::new(
        "synced-1-300k-ext4",
        "one production member on ext4, 288 B, 300,000/s",
        stage(1, Ext4),
        LONG_AT_300K,
    )
    .with_floor(LONG_AT_300K)
    .with_further(&[reference(
        "taranis at 10,000/s",
        "rtt rate=10000 size=288 warmup_ms=1000 steady_ms=2000",
    )])
    .with_targets("", &[Target(P50, AtMost(1.6), The(Reference))])
    .alone(),
    flushes(
        "flushes-32",
        "flushes per commit on ext4, 32 B",
        [SHORT_COMMITS; 2],
    ),
    flushes(
        "flushes-20k",
        "flushes per commit on ext4, 20,000 B",
        ["throughput batch=1 size=20000 warmup_ms=1000 steady_ms=2000"; 2],
    ),
    flushes(
        "flushes-output",
        "flushes per commit on ext4, 32 B, one output message each",
        [
            "throughput access=gateway case=publish batch=1 size=32 warmup_ms=1000 steady_ms=2000",
            SHORT_COMMITS,
        ],
    ),
    row(
        "synced-1-flood-ext4",
        "one production member on ext4, flood",
        stage(1, Ext4),
        FLOOD,
    ),
    row(
        "synced-3-1000-ext4",
        "three production members on ext4, 1,000/s",
        stage(3, Ext4),
        AT_1000,
    ),
    row(
        "synced-3-20k-ext4",
        "three production members on ext4, 20,000/s",
        stage(3, Ext4),
        AT_20K,
    ),
    row(
        "synced-3-500k-ext4",
        "three production members on ext4, 500,000/s",
        stage(3, Ext4),
        AT_500K,
    )
    .with_targets("", &[Target(P50, AtMost(0.5), The(Baseline))]),
    row(
        "synced-3-flood-ext4",
        "three production members on ext4, flood",
        stage(3, Ext4),
        FLOOD,
    ),
    row(
        "synced-1-1000-xfs",
        "one production member on XFS, 1,000/s",
        stage(1, Xfs),
        AT_1000,
    ),
    row(
        "synced-1-20k-xfs",
        "one production member on XFS, 20,000/s",
        stage(1, Xfs),
        AT_20K,
    ),
    row(
        "synced-1-flood-xfs",
        "one production member on XFS, flood",
        stage(1, Xfs),
        FLOOD,
    ),
    row(
        "synced-3-1000-xfs",
        "three production members on XFS, 1,000/s",
        stage(3, Xfs),
        AT_1000,
    ),
    row(
        "synced-3-20k-xfs",
        "three production members on XFS, 20,000/s",
        stage(3, Xfs),
        AT_20K,
    ),
    row(
        "synced-3-flood-xfs",
        "three production members on XFS, flood",
        stage(3, Xfs),
        FLOOD,
    ),
];

pub(in crate::compare) const STAGES: [Stage; 4] =
    [stage(1, Ext4), stage(3, Ext4), stage(1, Xfs), stage(3, Xfs)];

const fn stage(members: usize, file_system: FileSystem) -> Stage {
    Stage::Production(Deployment {
        members,
        file_system,
    })
}

const fn flushes(name: &'static str, title: &'static str, commands: Commands) -> Row {
    row(name, title, stage(1, Ext4), commands)
        .with_metric(Metric::Flushes)
        .with_targets("", &[Target(Flushes, AtMost(1.1), Nothing)])
        .alone()
}

const fn row(name: &'static str, title: &'static str, stage: Stage, commands: Commands) -> Row {
    let [typed, plain] = commands;
    Row::new(name, title, stage, typed)
        .for_others(plain)
        .with_floor(plain)
}
