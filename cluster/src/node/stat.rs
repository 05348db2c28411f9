//! Printing a driver's counters, either once or periodically.

use std::{
    io::{self, Write},
    thread,
    time::Duration,
};

use super::error::NodeError;

/// The escape sequence that clears the screen and moves the cursor to the top left.
const CLEAR: &str = "\x1b[2J\x1b[H";

/// How often a report is printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StatView {
    /// Print the report once.
    Once,
    /// Clear the screen and print the report at this interval, until a signal stops the process or
    /// the output is closed.
    Every(Duration),
}

impl StatView {
    /// Writes the text that `report` returns, once or periodically.
    ///
    /// # Errors
    /// The error of `report`, or [`NodeError::System`] if writing fails.
    pub(crate) fn show(
        self,
        output: &mut dyn Write,
        report: &dyn Fn() -> Result<String, NodeError>,
    ) -> Result<(), NodeError> {
        loop {
            let report = report()?;
            let clear = if self == Self::Once { "" } else { CLEAR };
            let written = write!(output, "{clear}{report}").and_then(|()| output.flush());
            match written {
                // The reader has exited, as in `taranis stat | head`.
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
