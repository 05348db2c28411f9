//! Baseline ("floor") benchmarks, which measure the machine without Aeron, in the same run and with
//! the same cores and idle strategy.
//!
//! The baseline for IPC throughput is the cost of moving a message's bytes from one core to
//! another, by writing and reading as many cache lines as the message needs. Its two threads run
//! the same loops as the driver benchmark. They poll, spin, yield and make system calls at the same
//! points, so the ratio of the results reflects only the transports.

mod cache_line;
mod udp_socket;

pub(crate) use cache_line::{Ring, ping_pong, ring_throughput};
pub(crate) use udp_socket::{UdpWire, datagrams};
