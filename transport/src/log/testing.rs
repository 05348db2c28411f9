//! Constructors of a [`LogBuffer`] for the tests of this crate and of dependent crates. They are
//! the only way to obtain one outside the client and the driver.
//!
//! The holder of a log buffer controls both its producer and its consumer side, and can break the
//! soundness rules of the parent module without writing `unsafe`. Tests must follow those rules
//! themselves. Production code must not use this module, which `runtime/tests/house_rules`
//! checks.

use taranis_runtime::mem::Region;

use super::{Constants, LogBuffer, LogError};

/// Creates a log in zeroed memory of exactly [`layout::log_length`](super::layout::log_length)
/// bytes, with a stream that starts at `position`.
///
/// # Errors
/// [`LogError`] if a constant, the length of the memory or the position is invalid.
pub fn create(region: Region, constants: Constants, position: i64) -> Result<LogBuffer, LogError> {
    LogBuffer::create(region, constants, position)
}

/// Attaches to an existing log. Attach only once per role, such as publisher or driver, because
/// each attachment provides its own exclusive handles.
///
/// # Errors
/// [`LogError`] if the region is too short or a metadata field is invalid. The error gives the
/// value and its limit.
pub fn attach(region: Region) -> Result<LogBuffer, LogError> {
    LogBuffer::attach(region)
}
