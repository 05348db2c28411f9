//! Constructors of a [`LogBuffer`] for the tests of this crate and of dependent crates. They are
//! the only way to obtain one outside the client and the driver.
//!
//! The holder of a log buffer controls both its producer and its consumer side, and can break the
//! soundness rules of the parent module without writing `unsafe`. Tests must follow those rules
//! themselves. Production code must not use this module, which `runtime/tests/house_rules.rs`
//! checks.

use taranis_runtime::mem::Region;

use super::{Constants, LogBuffer, LogError};

/// A new log in zeroed memory (see [`layout::log_length`](super::layout::log_length)), whose stream begins at `position`.
///
/// # Errors
/// [`LogError`] when a constant or the memory's length is none of a log's, or the position none of its stream's.
pub fn create(region: Region, constants: Constants, position: i64) -> Result<LogBuffer, LogError> {
    LogBuffer::create(region, constants, position)
}

/// A log that another made. Once per role: two attachments don't know of each other.
///
/// # Errors
/// [`LogError`]: what is wrong, with the value and the limit.
pub fn attach(region: Region) -> Result<LogBuffer, LogError> {
    LogBuffer::attach(region)
}
