//! The scenarios of the comparison, one for each row of its table.

use super::{
    default_rows, encryption_rows, gateway_rows, latency_rows as latency,
    outcome::Column::{self, Machine, Reference},
    production::{self, Deployment},
    request_rows as requests, roster_rows, scale_rows,
    system::Entrant,
    target::{
        Against::The,
        Bound::{AtLeast, AtMost},
        Figure::{P50, Rate},
        Target,
    },
};
use crate::part::guarantees::Guarantees::{self, Level2, Synced, Unsynced};

/// A scenario, which produces one row of the comparison table.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Row {
    /// The scenario's name on the command line.
    pub(super) name: &'static str,
    /// The scenario's title in the table.
    pub(super) title: &'static str,
    pub(super) stage: Stage,
    /// The command for the benchmark clients. Default durations are added if it specifies none.
    pub(super) command: &'static str,
    /// The command for Aeron's implementations, if they lack something that `command` uses.
    pub(super) others: Option<&'static str>,
    /// The command that does the same work on the bare machine, in the same layout.
    pub(super) floor: Option<&'static str>,
    /// Further measurements of this build or of the bare machine.
    pub(super) further: &'static [Entrant],
    pub(super) targets: &'static [Target],
    /// What Taranis uses in this scenario besides its defaults, for the table of targets.
    pub(super) options: &'static str,
    pub(super) setup: Setup,
    pub(super) metric: Metric,
    /// Whether the C and Java implementations also run this scenario.
    pub(super) has_peers: bool,
    /// Whether the client needs the benchmark's own service, which a baseline's `taranis` lacks.
    pub(super) needs_own_service: bool,
    /// Whether the drivers of this build require encryption. The reference is then this build
    /// without it.
    pub(super) is_encrypted: bool,
}

/// How a scenario starts its systems, if not like the others of its stage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Setup {
    /// The further settings of this build and of the baseline.
    pub(super) settings: &'static [&'static str],
    /// The settings of the reference, if they are others.
    pub(super) reference: Option<&'static [&'static str]>,
    /// Whether the members' endpoints have hostnames instead of addresses.
    pub(super) has_hostnames: bool,
    /// The guarantees of Java's members, if they are not those of the stage.
    pub(super) java: Option<Guarantees>,
}

impl Setup {
    pub(super) const COMMON: Self = Self {
        settings: &[],
        reference: None,
        has_hostnames: false,
        java: None,
    };

    pub(super) fn of(self, column: Column) -> Self {
        let own = self.reference.filter(|_| column == Reference);
        Self {
            settings: own.unwrap_or(self.settings),
            ..self
        }
    }
}

/// The server processes that a scenario needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// None: the client process embeds the drivers or nodes, and invokes them.
    Embedded,
    Drivers,
    Archives,
    /// A cluster of one node, whose thread spins.
    SpinningNode,
    /// A three-node cluster.
    Cluster(Guarantees),
    /// A cluster with a roster, which the client starts again for each measurement.
    Roster,
    /// A cluster at production size, which the client starts for one measurement.
    Scale,
    /// A cluster with the generated production settings.
    Production(Deployment),
}

/// The kind of result that a scenario reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Metric {
    /// The throughput or latency that the client measures.
    Result,
    /// A time that the client measures. System calls are not counted, because they belong to the
    /// set-up or to no message.
    Time,
    /// Such a time, after a set-up that may take minutes.
    Growth,
    /// The flushes of the members' disks for each message.
    Flushes,
    /// The CPU usage of the servers.
    Cpu,
    /// The outage that the client measures when the leader is killed.
    Outage,
    /// The rare stalls of a whole minute, which only the first round measures.
    Stalls,
    /// The CPU time and the memory of a whole procedure, against those of a smaller one. Only the first
    /// round measures them.
    Usage,
}

impl Row {
    pub(super) const fn new(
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
            others: None,
            floor: None,
            further: &[],
            targets: &[],
            options: "",
            setup: Setup::COMMON,
            metric: Metric::Result,
            has_peers: true,
            needs_own_service: false,
            is_encrypted: false,
        }
    }

    pub(super) const fn with_floor(self, floor: &'static str) -> Self {
        Self {
            floor: Some(floor),
            ..self
        }
    }

    pub(super) const fn for_others(self, command: &'static str) -> Self {
        Self {
            others: Some(command),
            ..self
        }
    }

    pub(super) const fn with_further(self, further: &'static [Entrant]) -> Self {
        Self { further, ..self }
    }

    pub(super) const fn with_targets(
        self,
        options: &'static str,
        targets: &'static [Target],
    ) -> Self {
        Self {
            targets,
            options,
            ..self
        }
    }

    pub(super) const fn alone(self) -> Self {
        Self {
            has_peers: false,
            ..self
        }
    }

    pub(super) const fn encrypted(self) -> Self {
        Self {
            is_encrypted: true,
            ..self
        }
    }

    pub(super) const fn with_setup(self, setup: Setup) -> Self {
        Self { setup, ..self }
    }

    pub(super) const fn with_metric(self, metric: Metric) -> Self {
        Self { metric, ..self }
    }

    /// Returns whether the scenario's archives sync.
    pub(super) fn syncs(&self) -> bool {
        matches!(
            self.stage,
            Archives | Cluster(Synced | Level2) | Stage::Production(_)
        ) || self.setup.settings == Synced.settings()
    }
}

/// Returns a further measurement of this build, with which a scenario is compared.
pub(super) const fn reference(label: &'static str, command: &'static str) -> Entrant {
    Entrant {
        column: Reference,
        label,
        command,
    }
}

use Stage::{Archives, Cluster, Drivers, Embedded, SpinningNode};

const NO_OTHER_SESSION: &[Entrant] = &[reference(
    "taranis with no other session",
    "sessions spin=true size=32 steady_ms=2000",
)];
const SPINNING: &str = "invoked, spinning";
const UNSYNCED_SPINNING: &str = "unsynced, invoked, spinning";
const IN_PLACE: &str = "taranis with poll_fragments";

/// Returns all scenarios.
pub(super) fn all() -> impl Iterator<Item = &'static Row> {
    [
        &ROWS[..],
        &requests::ROWS,
        &gateway_rows::ROWS,
        &CPU_AND_FAILOVER,
        &roster_rows::ROWS,
        &scale_rows::ROWS,
        &encryption_rows::ROWS,
        &AT_LEVEL_2,
        &default_rows::OF_ARCHIVES,
        &default_rows::ROWS,
        &production::rows::ROWS,
    ]
    .into_iter()
    .flatten()
}

static ROWS: [Row; 32] = [
    Row::new(
        "udp-1344",
        "UDP, 1,344 B",
        Drivers,
        "throughput channel=aeron:udp?endpoint=127.0.0.1:0 size=1344",
    )
    .with_further(&[reference(
        IN_PLACE,
        "throughput case=in-place channel=aeron:udp?endpoint=127.0.0.1:0 size=1344",
    )])
    .with_floor("bare-throughput size=1344 window=131072"),
    Row::new(
        "udp-1344-2m",
        "UDP, 1,344 B, windows and buffers of 2 MiB",
        Drivers,
        "throughput channel=aeron:udp?endpoint=127.0.0.1:0|so-sndbuf=2m|so-rcvbuf=2m|rcv-wnd=2m size=1344",
    )
    .with_floor("bare-throughput size=1344 window=2097152"),
    Row::new(
        "udp-1344-invoked",
        "UDP, 1,344 B, a driver on each core",
        Embedded,
        "invoked-throughput channel=aeron:udp?endpoint=127.0.0.1:0|so-sndbuf=2m|so-rcvbuf=2m|rcv-wnd=2m size=1344 spin=true",
    )
    .with_floor("bare-invoked-throughput size=1344 window=2097152 spin=true")
    .with_targets(
        "invoked, spinning; windows and buffers of 2 MiB",
        &[Target(Rate, AtLeast(0.85), The(Machine))],
    ),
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
        "throughput channel=aeron:udp?endpoint=127.0.0.1:0 size=32..1376 pad=true",
    )
    .for_others("throughput channel=aeron:udp?endpoint=127.0.0.1:0 size=32..1376")
    .with_floor("bare-throughput size=32..1376 window=131072"),
    Row::new(
        "udp-rtt",
        "UDP round trip, 64 B",
        Drivers,
        "rtt channel=aeron:udp?endpoint=127.0.0.1:0 size=64",
    )
    .with_floor("bare-rtt size=64"),
    Row::new(
        "udp-rtt-invoked",
        "UDP round trip, 64 B, drivers invoked",
        Embedded,
        "invoked-rtt channel=aeron:udp?endpoint=127.0.0.1:0 size=64 spin=true",
    )
    .with_floor("bare-invoked-rtt size=64 spin=true")
    .with_targets(SPINNING, &[Target(P50, AtMost(1.6), The(Machine))]),
    Row::new(
        "udp-rtt-idle-streams",
        "UDP round trip beside 1,000 idle streams",
        Embedded,
        "one-thread-rtt channel=aeron:udp?endpoint=127.0.0.1:0 size=64 spin=true idle=1000",
    )
    .with_further(&[reference(
        "taranis with one stream",
        "one-thread-rtt channel=aeron:udp?endpoint=127.0.0.1:0 size=64 spin=true",
    )])
    .with_floor("bare-one-thread-rtt size=64 spin=true"),
    Row::new(
        "udp-rtt-10000",
        "UDP round trip, 64 B, 10,000/s",
        Drivers,
        "rtt channel=aeron:udp?endpoint=127.0.0.1:0 size=64 rate=10000",
    )
    .with_floor("bare-rtt size=64 rate=10000"),
    Row::new(
        "udp-gaps",
        "20 gaps at a round trip of 250 ms",
        Drivers,
        "gaps channel=aeron:udp?endpoint=127.0.0.1:0|term-length=4m|so-rcvbuf=2m|rcv-wnd=1m size=1344 warmup_ms=500",
    )
    .with_floor("bare-gaps size=1344")
    .with_metric(Metric::Time)
    .alone(),
    Row::new(
        "ipc-32",
        "IPC, 32 B",
        Drivers,
        "throughput channel=aeron:ipc size=32",
    )
    .with_further(&[reference(
        IN_PLACE,
        "throughput case=in-place channel=aeron:ipc size=32",
    )])
    .with_floor("bare-lines size=32 window=33554432"),
    Row::new(
        "ipc-32-1m",
        "IPC, 32 B, terms of 1 MiB",
        Drivers,
        "throughput channel=aeron:ipc?term-length=1m size=32",
    )
    .with_floor("bare-lines size=32 window=524288"),
    Row::new(
        "ipc-32-64k",
        "IPC, 32 B, terms of 64 KiB",
        Drivers,
        "throughput channel=aeron:ipc?term-length=64k size=32",
    )
    .with_floor("bare-lines size=32 window=32768"),
    Row::new(
        "ipc-batch",
        "IPC, 32 B, batched",
        Drivers,
        "batch-throughput channel=aeron:ipc size=32",
    )
    .for_others("throughput channel=aeron:ipc size=32")
    .with_floor("bare-batches size=32 window=33554432"),
    Row::new(
        "ipc-batch-1m",
        "IPC, 32 B, batched, terms of 1 MiB",
        Drivers,
        "batch-throughput channel=aeron:ipc?term-length=1m size=32",
    )
    .for_others("throughput channel=aeron:ipc?term-length=1m size=32")
    .with_floor("bare-batches size=32 window=524288"),
    Row::new(
        "ipc-batch-64k",
        "IPC, 32 B, batched, terms of 64 KiB",
        Drivers,
        "batch-throughput channel=aeron:ipc?term-length=64k size=32",
    )
    .for_others("throughput channel=aeron:ipc?term-length=64k size=32")
    .with_floor("bare-batches size=32 window=32768"),
    Row::new(
        "node-cycle",
        "empty cycle of a spinning node",
        SpinningNode,
        "node-cycles",
    )
    .with_floor("bare-cycles spin=true")
    .with_metric(Metric::Time),
    Row::new(
        "driver-cycle",
        "empty cycle of a driver, 1,000 idle streams",
        Embedded,
        "driver-cycles channel=aeron:udp?endpoint=127.0.0.1:0 spin=true idle=999",
    )
    .with_further(&[reference(
        "taranis with one stream",
        "driver-cycles channel=aeron:udp?endpoint=127.0.0.1:0 spin=true",
    )])
    .with_floor("bare-cycles spin=true")
    .with_metric(Metric::Time),
    Row::new(
        "member-ipc",
        "one member on one core, IPC client on the other",
        Embedded,
        "one-member spin=true size=32",
    )
    .with_floor("bare-one-member spin=true size=32")
    .with_targets(UNSYNCED_SPINNING, &[Target(P50, AtMost(1.5), The(Machine))]),
    latency::MEMBER_IPC,
    latency::STALLS,
    // It adds up work that separate hosts do side by side.
    Row::new(
        "members-one-thread",
        "three members on one thread",
        Embedded,
        "three-members spin=true size=32",
    )
    .with_floor("bare-three-members spin=true size=32"),
    // The pause lets the second follower finish, so that it does not delay the next message.
    Row::new(
        "leader-own-core",
        "leader on its own core",
        Embedded,
        "leader-apart spin=true size=32 pause_us=30",
    )
    .with_floor("bare-leader-apart spin=true size=32 pause_us=30")
    .with_targets(UNSYNCED_SPINNING, &[Target(P50, AtMost(1.6), The(Machine))]),
    Row::new(
        "sessions-1000",
        "three members on one thread, 1,000 open sessions",
        Embedded,
        "sessions spin=true size=32 idle=1000 warmup_ms=1500 steady_ms=2000",
    )
    .with_further(NO_OTHER_SESSION)
    .with_floor("bare-three-members spin=true size=32")
    .with_metric(Metric::Time),
    Row::new(
        "sessions-5000",
        "three members on one thread, 5,000 open sessions",
        Embedded,
        "sessions spin=true size=32 idle=5000 warmup_ms=1500 steady_ms=2000",
    )
    .with_further(NO_OTHER_SESSION)
    .with_floor("bare-three-members spin=true size=32")
    .with_metric(Metric::Time),
    Row::new(
        "cluster-1000",
        "cluster, 32 B, 1,000/s",
        Cluster(Unsynced),
        "rtt rate=1000 size=32 steady_ms=2000",
    )
    .with_floor("rtt rate=1000 steady_ms=2000"),
    Row::new(
        "cluster-5000",
        "cluster, 32 B, 5,000/s",
        Cluster(Unsynced),
        "rtt rate=5000 size=32 steady_ms=2000",
    ),
    latency::AT_10K,
    latency::AT_100K,
    latency::AT_300K,
    latency::TAIL,
    Row::new(
        "cluster-flood",
        "cluster, 32 B, flood",
        Cluster(Unsynced),
        requests::WRITE_FLOOD,
    )
    .with_floor(requests::WRITE_FLOOD),
];

static CPU_AND_FAILOVER: [Row; 8] = [
    Row::new(
        "cluster-cpu-idle",
        "CPU of a node without messages",
        Cluster(Unsynced),
        "rtt rate=1 size=32 steady_ms=3000",
    )
    .with_floor("rtt rate=1 steady_ms=1000")
    .with_metric(Metric::Cpu),
    Row::new(
        "cluster-cpu-1000",
        "CPU of a node at 1,000/s",
        Cluster(Unsynced),
        "rtt rate=1000 size=32 steady_ms=2000",
    )
    .with_metric(Metric::Cpu),
    Row::new(
        "cluster-outage",
        "cluster without answers after kill -9, time-out 1 s",
        Cluster(Unsynced),
        "outage rate=1000 size=32 steady_ms=2000",
    )
    .with_metric(Metric::Outage),
    latency::LARGE_FLOOD,
    latency::FAILOVER,
    latency::FAILOVER_NAMES,
    latency::FAILOVER_IDLE,
    latency::FAILOVER_IDLE_NAMES,
];

static AT_LEVEL_2: [Row; 4] = [
    Row::new(
        "durable-1000",
        "cluster on disk (level 2), 32 B, 1,000/s",
        Cluster(Level2),
        "rtt rate=1000 size=32 steady_ms=2000",
    )
    .with_floor("rtt rate=1000 steady_ms=2000"),
    Row::new(
        "durable-flood",
        "cluster on disk (level 2), 32 B, flood",
        Cluster(Level2),
        requests::WRITE_FLOOD,
    )
    .with_floor(requests::WRITE_FLOOD),
    latency::DIRECT_1000,
    latency::DIRECT_FLOOD,
];
