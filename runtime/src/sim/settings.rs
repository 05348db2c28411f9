//! The settings of a simulation, including the behaviour of its links, sockets and disks.

use super::random::Delay;

/// The settings of a simulation: the seed, and the ranges and probabilities that it draws from.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The seed of all random decisions.
    pub seed: u64,
    /// The default link between two hosts.
    pub link: Link,
    /// The link between sockets on the same host.
    pub loopback: Link,
    /// The sockets of all hosts.
    pub sockets: Sockets,
    /// The disks of all hosts.
    pub disk: Disk,
    /// The duration of one blocking operation, such as opening a file or binding a socket. A
    /// thread's blocking operations run in order, except that name lookups run concurrently.
    pub blocking_op: Delay,
    /// The duration of a lookup of an unknown host name. A name server may answer these slowly or
    /// not at all.
    pub unknown_name: Delay,
    /// The duration of one duty cycle of an agent.
    pub turn: Delay,
    /// The longest jump of virtual time while all threads are idle, in nanoseconds. The default of
    /// 1 ms is the longest that a thread parks, because shared memory does not wake it.
    pub longest_idle_ns: u64,
    /// Whether the threads of a process wake each other ([`crate::wakers`]). If so, an idle thread
    /// does not run until it is woken, receives I/O, or `longest_idle_ns` has passed. A missed
    /// wake-up therefore stalls it for that long.
    pub wakers: bool,
    /// How long an agent's callback may keep waiting in an idle loop after the end of a run before
    /// it is considered stuck, in virtual nanoseconds.
    pub stall_timeout_ns: u64,
    /// Nanoseconds since the Unix epoch at the start.
    pub epoch_ns: i64,
}

impl Settings {
    /// Returns the default settings, which model a quiet data centre with lossless links of 20 to
    /// 30 µs.
    pub fn seeded(seed: u64) -> Self {
        Self {
            seed,
            link: Link::between_hosts(),
            loopback: Link::loopback(),
            sockets: Sockets::default(),
            disk: Disk::default(),
            blocking_op: Delay::between(1_000, 200_000),
            unknown_name: Delay::between(1_000, 200_000),
            turn: Delay::between(20, 400),
            longest_idle_ns: 1_000_000,
            wakers: false,
            stall_timeout_ns: 60_000_000_000,
            epoch_ns: 1_750_000_000_000_000_000,
        }
    }
}

/// The behaviour of one direction of a link between two hosts, or within one host. Probabilities
/// are in parts per million.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    /// The one-way latency.
    pub delay: Delay,
    /// The probability that a datagram is lost.
    pub loss_ppm: u32,
    /// The probability that a datagram is duplicated. The copy has its own delay.
    pub duplicate_ppm: u32,
    /// The probability that later datagrams may overtake a datagram. All others arrive in order.
    pub reorder_ppm: u32,
    /// The extra delay of a reordered or duplicated datagram.
    pub reorder: Delay,
}

impl Link {
    fn between_hosts() -> Self {
        Self {
            delay: Delay::between(20_000, 30_000),
            ..Self::loopback()
        }
    }

    fn loopback() -> Self {
        Self {
            delay: Delay::between(2_000, 6_000),
            loss_ppm: 0,
            duplicate_ppm: 0,
            reorder_ppm: 0,
            reorder: Delay::between(10_000, 500_000),
        }
    }
}

/// The behaviour of a host's sockets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sockets {
    /// The default size of a socket's send and receive buffers, in bytes.
    pub default_buffer_bytes: usize,
    /// Largest buffer granted (`net.core.rmem_max`, `wmem_max`), in bytes.
    pub largest_buffer_bytes: usize,
    /// How long a byte occupies the send buffer, in picoseconds (800: a 10 Gbit/s device).
    pub(crate) byte_ps: u64,
    /// The probability that a send fails with `EAGAIN` despite free space, in parts per million.
    pub refused_ppm: u32,
    /// The probability that a socket lacks `UDP_SEGMENT`, so that a send of several datagrams may
    /// be partial, in parts per million.
    pub without_segments_ppm: u32,
    /// The probability that a receive coalesces datagrams where `UDP_GRO` could, in parts per
    /// million.
    pub joined_ppm: u32,
    /// The delay until a send completes.
    pub completion: Delay,
}

impl Default for Sockets {
    fn default() -> Self {
        Self {
            default_buffer_bytes: 212_992,
            largest_buffer_bytes: 8 << 20,
            byte_ps: 800,
            refused_ppm: 0,
            without_segments_ppm: 100_000,
            joined_ppm: 700_000,
            completion: Delay::between(0, 2_000),
        }
    }
}

/// The behaviour of a host's disk. Probabilities are in parts per million.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Disk {
    /// The latency of a read.
    pub(crate) read: Delay,
    /// The latency of a buffered write.
    pub buffered_write: Delay,
    /// The latency of a direct or durable write.
    pub direct_write: Delay,
    /// The latency of an fsync.
    pub sync: Delay,
    /// The probability that an operation is slow.
    pub slow_ppm: u32,
    /// The extra latency of a slow operation.
    pub slow: Delay,
    /// The probability of a short write.
    pub short_ppm: u32,
    /// The probability that a read, write or fsync fails with `EIO` and has no effect.
    pub(crate) failing_ppm: u32,
    /// The disk's capacity in bytes. Beyond it, allocations and writes fail with `ENOSPC`.
    pub capacity_bytes: u64,
}

impl Default for Disk {
    fn default() -> Self {
        Self {
            read: Delay::between(5_000, 100_000),
            buffered_write: Delay::between(1_000, 20_000),
            direct_write: Delay::between(80_000, 200_000),
            sync: Delay::between(200_000, 600_000),
            slow_ppm: 10_000,
            slow: Delay::between(1_000_000, 5_000_000),
            short_ppm: 0,
            failing_ppm: 0,
            capacity_bytes: u64::MAX,
        }
    }
}
