//! Printing a driver's counters, either once or periodically.

use std::{
    io::{self, Write},
    path::Path,
    thread,
    time::Duration,
};

use taranis_runtime::{clock::Now, mem::RegionMapper};
use taranis_transport::tools::stat::Stat;

use super::error::NodeError;

/// Clears the screen, and puts the cursor in its corner.
const CLEAR: &str = "\x1b[2J\x1b[H";

/// How often to show them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatView {
    /// Once.
    Once,
    /// On a cleared screen each time, until a signal ends the process or nobody reads any more.
    Every(Duration),
}

/// Writes the counters of the driver in `aeron_dir`. The file is opened anew each time, so that a restarted driver
/// is followed; one that has removed its directory ends it.
///
/// # Errors
/// [`NodeError::Stat`] when there is no driver, [`NodeError::System`] when the output fails.
pub fn show_counters(
    aeron_dir: &Path,
    view: StatView,
    output: &mut dyn Write,
) -> Result<(), NodeError> {
    view.show(output, &|| {
        Ok(Stat::open(&RegionMapper::of_files_to_read(), aeron_dir)?.report(Now::read()))
    })
}

impl StatView {
    /// Writes any report that often.
    ///
    /// # Errors
    /// The report's; [`NodeError::System`] when the output fails.
    pub fn show(
        self,
        output: &mut dyn Write,
        report: &dyn Fn() -> Result<String, NodeError>,
    ) -> Result<(), NodeError> {
        loop {
            let report = report()?;
            let clear = if self == Self::Once { "" } else { CLEAR };
            let written = write!(output, "{clear}{report}").and_then(|()| output.flush());
            match written {
                // As of `taranis stat | head`.
                Err(error) if error.kind() == io::ErrorKind::BrokenPipe => return Ok(()),
                Err(cause) => {
                    let what = "output".to_owned();
                    return Err(NodeError::System { what, cause });
                }
                Ok(()) => {}
            }
            let Self::Every(interval) = self else {
                return Ok(());
            };
            thread::park_timeout(interval);
        }
    }
}
