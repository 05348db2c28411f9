//! A report of a driver's distinct errors, in the format of Aeron's `ErrorStat` (spec 04 §5.1).

use std::{fmt::Write as _, path::Path};

use taranis_runtime::mem::{RegionMapper, error_log::ErrorLogReader};

use super::{
    date, printable,
    stat::{StatError, driver_in},
};

/// How many errors the driver in a directory has recorded, and all of them, each with how often and when it was seen. The driver need not
/// live any more.
///
/// # Errors
/// [`StatError`].
pub fn report(names: &RegionMapper, aeron_dir: &Path) -> Result<(usize, String), StatError> {
    let (_, cnc) = driver_in(names, aeron_dir)?;
    Ok(report_of(&ErrorLogReader::new(cnc.error_log().clone())))
}

/// The same for an error log.
pub(crate) fn report_of(log: &ErrorLogReader) -> (usize, String) {
    let errors = DistinctError::all_of(log);
    (errors.len(), text(&errors))
}

/// An entry of an error log.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DistinctError {
    /// How often it was seen.
    pub count: i32,
    /// When it was seen first, epoch ms.
    pub first_ms: i64,
    /// When it was seen last, epoch ms.
    pub last_ms: i64,
    /// What it was.
    pub text: String,
}

impl DistinctError {
    /// All of a log, in the order in which they were first seen.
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

/// Errors as [`report`] has them.
pub fn text(errors: &[DistinctError]) -> String {
    let mut report = String::new();
    for seen in errors {
        let (first, last) = (date::text(seen.first_ms), date::text(seen.last_ms));
        // Writing into a string does not fail.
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
