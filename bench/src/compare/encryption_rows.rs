//! The scenarios with encryption. Each is compared with this build without encryption. Aeron has
//! none, so it runs unencrypted.

use super::rows::{
    Row,
    Stage::{Cluster, Drivers, Embedded},
};
use crate::part::guarantees::Guarantees::Unsynced;

pub(super) static ROWS: [Row; 5] = [
    Row::new(
        "encrypted-1344",
        "encrypted UDP, 1,344 B",
        Drivers,
        "throughput channel=aeron:udp?endpoint=127.0.0.1:0|so-sndbuf=2m|so-rcvbuf=2m|rcv-wnd=2m size=1344",
    )
    .with_floor("bare-throughput size=1344 window=2097152 seal=true")
    .encrypted(),
    // On one thread, no system call is spent on waiting for the other side. The run is long, so that
    // it includes the periodic work, and the calls of the set-up hardly count.
    Row::new(
        "encrypted-1344-one-thread",
        "encrypted UDP, 1,344 B, both drivers on one thread",
        Embedded,
        "one-thread-throughput channel=aeron:udp?endpoint=127.0.0.1:0|so-sndbuf=2m|so-rcvbuf=2m|rcv-wnd=2m size=1344 spin=true warmup_ms=1500 steady_ms=2500",
    )
    .with_floor("bare-one-thread-throughput size=1344 window=2097152 seal=true spin=true")
    .encrypted(),
    Row::new(
        "encrypted-rtt",
        "encrypted UDP round trip, 64 B",
        Drivers,
        "rtt channel=aeron:udp?endpoint=127.0.0.1:0 size=64",
    )
    .with_floor("bare-rtt size=64")
    .encrypted()
    .alone(),
    Row::new(
        "encrypted-cluster-1000",
        "encrypted cluster, 32 B, 1,000/s",
        Cluster(Unsynced),
        "rtt rate=1000 size=32 steady_ms=2000",
    )
    .with_floor("rtt rate=1000 steady_ms=2000")
    .encrypted()
    .alone(),
    Row::new(
        "encrypted-cluster-flood",
        "encrypted cluster, 32 B, flood",
        Cluster(Unsynced),
        "throughput size=32 steady_ms=1000",
    )
    .encrypted()
    .alone(),
];
