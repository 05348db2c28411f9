//! Load, measurement and reports: Taranis beside the machine's floor.
//!
//! ```text
//!   Settings ─► Floor: the bare cache line, the bare UDP socket ──┐
//!          └──► Rig: a driver and a client ─► AeronWire ─► Pair ──┴─► Report ─► table, JSON, .hgrm
//! ```
//!
//! Every measurement is a `Pair` of threads: one near, which sends and takes the time, and one far, which
//! sends back or only takes. What lies between them is a `Wire`. A number stands beside the floor of the same
//! run: of the same machine, cores and idling, minutes apart. Read [`Settings`] first, then [`run`]. [`Comparison`] sets drivers
//! and clusters of other makes beside ours, each in processes of its own ([`part`]).
#![forbid(unsafe_code)]

mod aeron_wire;
mod compare;
mod error;
mod floor;
mod hgrm;
mod measured;
mod pair;
pub mod part;
mod picture;
mod report;
mod rig;
mod round_trip;
mod run;
mod settings;
mod stopwatch;
mod throughput;
mod wire;

pub use compare::{Comparison, Options as CompareOptions, row_names};
pub use error::BenchError;
pub use measured::{Allocated, Flow, Trips};
pub use report::{Measurement, Report, Row};
pub use run::run;
pub use settings::{Channel, IDLE_NAMES, MESSAGE_MAX, MESSAGE_MIN, Program, Settings};
