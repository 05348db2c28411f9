//! A report of a driver's distinct errors, in the format of Aeron's `ErrorStat` (spec 04 §5.1).

use std::{fmt::Write as _, path::Path};

use taranis_runtime::mem::{RegionMapper, error_log::ErrorLogReader};

use super::{
    date, printable,
    stat::{StatError, driver_in},
};

/// Returns the number of distinct errors of the driver in `aeron_dir`, and a report that lists each
/// with its count and times. The driver does not have to be running.
///
/// # Errors
/// Returns [`StatError`] if the driver's CnC file cannot be read.
pub fn report(names: &RegionMapper, aeron_dir: &Path) -> Result<(usize, String), StatError> {
    let (_, cnc) = driver_in(names, aeron_dir)?;
    Ok(report_of(&ErrorLogReader::new(cnc.error_log().clone())))
}

/// Returns the number of distinct errors in `log`, and a report that lists them.
pub(crate) fn report_of(log: &ErrorLogReader) -> (usize, String) {
    let errors = DistinctError::all_of(log);
    (errors.len(), text(&errors))
}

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

/// Formats `errors` in the same way as [`report`].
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
