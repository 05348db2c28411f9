//! What Aeron's tools show of a driver, read from its files without asking it (spec 04 §5).
//!
//! ```text
//!   cnc.dat ──► Stat ──► Sample (all counters at one moment) ──┬─► Stream (who is behind, and how far)
//!          └──► errors                                         └─► prometheus
//! ```

pub mod date;
pub mod errors;
pub mod log_file;
pub(crate) mod printable;
pub mod prometheus;
pub mod sample;
pub mod stat;
pub mod streams;
