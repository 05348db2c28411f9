//! Benchmarks that measure the latency and throughput of Taranis against the machine's baseline
//! (its "floor").
//!
//! ```text
//!   Settings ─► Floor: raw cache lines, raw UDP sockets ──────────┐
//!          └──► Rig: a driver and a client ─► AeronWire ─► Pair ──┴─► Report ─► table, JSON, .hgrm
//! ```
//!
//! Every measurement uses a `Pair` of threads connected by a transport (`Wire`). The *near* thread
//! sends and keeps time, and the *far* thread echoes or only receives. Each result is reported next
//! to a baseline from the same run, measured within minutes on the same cores and with the same
//! idle strategy. Read [`Settings`] first, then [`run`]. [`Compare`] compares Taranis with other
//! implementations of the driver and the cluster, each in its own processes ([`part`]). The module
//! [`load`] measures a user's own service.
#![forbid(unsafe_code)]

mod aeron_wire;
mod affinity;
mod chart;
mod compare;
mod error;
mod floor;
mod hgrm;
mod json;
pub mod load;
mod measured;
mod pair;
pub mod part;
mod pauses;
mod picture;
mod report;
mod rig;
mod round_trip;
mod run;
mod settings;
mod stopwatch;
mod throughput;
mod wire;

pub use compare::Compare;
pub use error::BenchError;
pub use load::{command::Load, plot::Plot};
pub use measured::Trips;
pub use run::run;
pub use settings::{Program, Settings};
