//! What the driver's sender and receiver do with a log buffer.

pub(super) mod filler;
pub mod gap;
pub mod insert;
pub(super) mod origin;
pub mod scan;
