//! The timestamped progress messages that the demo prints while it runs.

use std::io::Write;

use taranis_runtime::clock::Now;

use super::error::DemoError;
use crate::command_line::tell;

/// Tells people what happens, and when.
pub(super) struct Narrator<'a> {
    output: &'a mut dyn Write,
    began_ns: i64,
}

impl<'a> Narrator<'a> {
    /// Whose time begins now.
    pub(super) fn new(output: &'a mut dyn Write) -> Self {
        Self {
            output,
            began_ns: Now::read().mono_ns,
        }
    }

    /// A line of its own.
    pub(super) fn say(&mut self, text: &str) -> Result<(), DemoError> {
        Ok(tell(self.output, &format!("{text}\n"))?)
    }

    /// Something that happened just now.
    pub(super) fn event(&mut self, text: &str) -> Result<(), DemoError> {
        let tenths = (Now::read().mono_ns - self.began_ns) / 100_000_000;
        let (seconds, tenth) = (tenths / 10, tenths % 10);
        self.say(&format!("{seconds:>4}.{tenth} s  {text}"))
    }
}
