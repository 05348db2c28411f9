//! Equivalents of Aeron's monitoring tools. They read a driver's files and send it no commands
//! (spec 04 §5).
//!
//! ```text
//!   cnc.dat ──► Stat ──► Sample (all counters at one moment) ──┬─► Stream (backlog per consumer)
//!          └──► errors                                         └─► prometheus
//! ```

#[cfg_attr(not(clippy), doc(hidden))]
pub mod date;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod errors;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod log_file;
#[doc(hidden)]
pub mod printable;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod prometheus;
pub mod sample;
pub mod stat;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod streams;
