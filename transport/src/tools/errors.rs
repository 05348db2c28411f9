//! A report of a driver's distinct errors, in the format of Aeron's `ErrorStat` (spec 04 §5.1).

use std::fmt::Write as _;

use taranis_runtime::mem::error_log::ErrorLogReader;

use super::{date, printable};

/// An entry of an error log.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DistinctError {
    /// The number of times that the error was observed.
    pub count: i32,
    /// The time of the first observation, in epoch milliseconds.
    pub first_ms: i64,
    /// The time of the last observation, in epoch milliseconds.
    pub last_ms: i64,
    /// The error message.
    pub text: String,
}

impl DistinctError {
    /// Returns all errors in `log`, in order of first observation.
    pub fn all_of(log: &ErrorLogReader) -> Vec<Self> {
        let mut errors = Vec::new();
        log.read(0, |seen| {
            errors.push(Self {
                count: seen.count,
                first_ms: seen.first_ms,
                last_ms: seen.last_ms,
                text: seen.lossy_text(),
            });
        });
        errors
    }
}

/// Returns a report that lists each of `errors` with its count and times.
pub fn text(errors: &[DistinctError]) -> String {
    let mut report = String::new();
    for seen in errors {
        let (first, last) = (date::text(seen.first_ms), date::text(seen.last_ms));
        // Writing to a `String` cannot fail.
        let _ = writeln!(
            report,
            "***\n{} observations from {first} to {last} for:\n {}",
            seen.count,
            printable::lines(&seen.text)
        );
    }
    let _ = writeln!(report, "\n{} distinct errors observed.", errors.len());
    report
}
