//! The timestamped progress messages that the demo prints while it runs.

use std::io::Write;

use taranis_runtime::clock::Now;

use super::error::DemoError;
use crate::admin::output::write_and_flush;

/// A printer of progress messages with the elapsed time.
pub(crate) struct Narrator<'a> {
    output: &'a mut dyn Write,
    began_ns: i64,
}

impl<'a> Narrator<'a> {
    /// Creates a printer that measures elapsed time from now.
    pub(super) fn new(output: &'a mut dyn Write) -> Self {
        Self {
            output,
            began_ns: Now::read().mono_ns,
        }
    }

    /// Prints `text` as a line without a timestamp.
    pub(super) fn print_line(&mut self, text: &str) -> Result<(), DemoError> {
        Ok(write_and_flush(self.output, &format!("{text}\n"))?)
    }

    /// Prints `text` as a line that starts with the elapsed time.
    pub(super) fn event(&mut self, text: &str) -> Result<(), DemoError> {
        let tenths = (Now::read().mono_ns - self.began_ns) / 100_000_000;
        let (seconds, tenth) = (tenths / 10, tenths % 10);
        self.print_line(&format!("{seconds:>4}.{tenth} s  {text}"))
    }
}
