//! The distinct error log, which stores each error once, with its count and the times of its first
//! and last occurrence (spec 01 §6, 02 §8.2).
//!
//! ```
//! use taranis_runtime::mem::{Region, error_log::{DistinctErrorLog, ErrorLogReader}};
//!
//! let region = Region::heap(4096);
//! let mut log = DistinctErrorLog::new(region.clone())?;
//! log.record(1_000, 98, "(98) Address already in use")?;
//! log.record(2_000, 98, "(98) Address already in use")?;
//!
//! let mut seen = Vec::new();
//! ErrorLogReader::new(region).read(0, |error| seen.push((error.count, error.text.to_vec())));
//! assert_eq!(seen, [(2, b"(98) Address already in use".to_vec())]);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod layout;
mod reader;
mod writer;

pub use reader::{ErrorLogReader, Observation};
pub use writer::{DistinctErrorLog, ErrorLogFull, Recorded};

/// The prefix of an entry that is only a warning, as in Aeron.
pub const WARNING_PREFIX: &str = "WARN - ";

/// The prefixes of a driver's warnings, and of its notices, which need no operator.
pub const DRIVER_PREFIXES: [&str; 2] = ["WARNING: ", "NOTICE: "];

/// Returns whether an entry of an error log is neither a warning nor a notice. Java writes the name of an
/// exception class before the category.
pub fn is_error(entry: &str) -> bool {
    let message = match entry.split_once(": ") {
        Some((class, message)) if class.starts_with("io.aeron.") => message,
        _ => entry,
    };
    let mut prefixes = DRIVER_PREFIXES.iter().chain([&WARNING_PREFIX]);
    !prefixes.any(|it| message.starts_with(it))
}
