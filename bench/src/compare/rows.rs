//! The scenarios of the comparison, one for each row of its table.

/// A scenario, which produces one row of the comparison table.
#[derive(Clone, Copy, Debug)]
pub(super) struct Row {
    /// The scenario's name on the command line.
    pub(super) name: &'static str,
    /// The scenario's title in the table.
    pub(super) title: &'static str,
    pub(super) stage: Stage,
    /// The command for the benchmark clients. Default durations are added if it specifies none.
    pub(super) command: &'static str,
    /// The command that measures the machine's baseline for this scenario, such as raw sockets
    /// without Aeron, if there is one.
    pub(super) floor: Option<&'static str>,
    pub(super) metric: Metric,
    /// Whether the C and Java implementations also run this scenario.
    pub(super) has_peers: bool,
}

/// The server processes that a scenario needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Drivers,
    Archives,
    /// A three-node cluster with the given archive file sync level.
    Cluster(u32),
}

/// The kind of result that a scenario reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Metric {
    /// The throughput or latency that the client measures.
    Result,
    /// The CPU usage of the servers.
    Cpu,
    /// The outage that the client measures when the leader is killed.
    Outage,
}

impl Row {
    const fn new(
        name: &'static str,
        title: &'static str,
        stage: Stage,
        command: &'static str,
    ) -> Self {
        Self {
            name,
            title,
            stage,
            command,
            floor: None,
            metric: Metric::Result,
            has_peers: true,
        }
    }

    const fn with_baseline(self, floor: &'static str) -> Self {
        Self {
            floor: Some(floor),
            ..self
        }
    }

    const fn alone(self) -> Self {
        Self {
            has_peers: false,
            ..self
        }
    }

    const fn with_metric(self, metric: Metric) -> Self {
        Self { metric, ..self }
    }
}

use Stage::{Archives, Cluster, Drivers};

/// All scenarios. The scenario that kills a node must be the last one for its cluster.
pub(super) const ROWS: [Row; 20] = [
    Row::new(
        "udp-1344",
        "UDP, 1,344 B",
        Drivers,
        "throughput channel=aeron:udp?endpoint=127.0.0.1:0 size=1344",
    )
    .with_baseline("bare-throughput size=1344"),
    Row::new(
        "udp-1344-2m",
        "UDP, 1,344 B, windows and buffers of 2 MiB",
        Drivers,
        "throughput channel=aeron:udp?endpoint=127.0.0.1:0|so-sndbuf=2m|so-rcvbuf=2m|rcv-wnd=2m size=1344",
    )
    .with_baseline("bare-throughput size=1344"),
    Row::new(
        "udp-32",
        "UDP, 32 B",
        Drivers,
        "throughput channel=aeron:udp?endpoint=127.0.0.1:0 size=32",
    ),
    Row::new(
        "udp-sizes",
        "UDP, 32 to 1,376 B at random",
        Drivers,
        "throughput channel=aeron:udp?endpoint=127.0.0.1:0 size=32..1376",
    ),
    Row::new(
        "udp-rtt",
        "UDP round trip, 64 B",
        Drivers,
        "rtt channel=aeron:udp?endpoint=127.0.0.1:0 size=64",
    )
    .with_baseline("bare-rtt size=64"),
    Row::new(
        "udp-rtt-invoked",
        "UDP round trip, 64 B, drivers invoked",
        Drivers,
        "invoked-rtt channel=aeron:udp?endpoint=127.0.0.1:0 size=64",
    )
    .with_baseline("bare-rtt size=64")
    .alone(),
    Row::new(
        "udp-rtt-10000",
        "UDP round trip, 64 B, 10,000/s",
        Drivers,
        "rtt channel=aeron:udp?endpoint=127.0.0.1:0 size=64 rate=10000",
    )
    .with_baseline("bare-rtt size=64 rate=10000"),
    Row::new(
        "ipc-32",
        "IPC, 32 B",
        Drivers,
        "throughput channel=aeron:ipc size=32",
    )
    .with_baseline("bare-lines size=32 window=33554432"),
    Row::new(
        "ipc-32-1m",
        "IPC, 32 B, terms of 1 MiB",
        Drivers,
        "throughput channel=aeron:ipc?term-length=1m size=32",
    )
    .with_baseline("bare-lines size=32 window=524288"),
    Row::new(
        "ipc-32-64k",
        "IPC, 32 B, terms of 64 KiB",
        Drivers,
        "throughput channel=aeron:ipc?term-length=64k size=32",
    )
    .with_baseline("bare-lines size=32 window=32768"),
    Row::new(
        "archive-record",
        "archive: recording, 1,344 B",
        Archives,
        "throughput size=1344",
    )
    .with_baseline("bare-writes size=1344"),
    Row::new(
        "archive-replay",
        "archive: replay, 1,344 B",
        Archives,
        "replay size=1344",
    )
    .with_baseline("bare-reads size=1344"),
    Row::new(
        "cluster-1000",
        "cluster, 32 B, 1,000/s",
        Cluster(0),
        "rtt rate=1000 size=32 steady_ms=2000",
    )
    .with_baseline("hops rate=1000 size=64"),
    Row::new(
        "cluster-5000",
        "cluster, 32 B, 5,000/s",
        Cluster(0),
        "rtt rate=5000 size=32 steady_ms=2000",
    ),
    Row::new(
        "cluster-flood",
        "cluster, 32 B, flood",
        Cluster(0),
        "throughput size=32 steady_ms=1000",
    ),
    Row::new(
        "cluster-cpu-idle",
        "CPU of a node without messages",
        Cluster(0),
        "rtt rate=1 size=32 steady_ms=4000",
    )
    .with_metric(Metric::Cpu),
    Row::new(
        "cluster-cpu-1000",
        "CPU of a node at 1,000/s",
        Cluster(0),
        "rtt rate=1000 size=32 steady_ms=2000",
    )
    .with_metric(Metric::Cpu),
    Row::new(
        "cluster-outage",
        "cluster without answers after kill -9, time-out 1 s",
        Cluster(0),
        "outage rate=1000 size=32 steady_ms=2000",
    )
    .with_metric(Metric::Outage),
    Row::new(
        "durable-1000",
        "cluster on disk (level 2), 32 B, 1,000/s",
        Cluster(2),
        "rtt rate=1000 size=32 steady_ms=2000",
    )
    .with_baseline("flushes"),
    Row::new(
        "durable-flood",
        "cluster on disk (level 2), 32 B, flood",
        Cluster(2),
        "throughput size=32 steady_ms=1000",
    ),
];
