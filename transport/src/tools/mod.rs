//! Equivalents of Aeron's monitoring tools. They read a driver's files and send it no commands
//! (spec 04 §5).
//!
//! ```text
//!   cnc.dat ──► Stat ──► Sample (all counters at one moment) ──┬─► Stream (backlog per consumer)
//!          └──► errors                                         └─► prometheus
//! ```

pub mod date;
pub mod errors;
pub mod log_file;
pub mod printable;
pub mod prometheus;
pub mod sample;
pub mod stat;
pub mod streams;
