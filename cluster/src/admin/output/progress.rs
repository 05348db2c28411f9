//! The progress of a long operation (`Progress`), which is shown on standard error.

use std::io::{self, IsTerminal as _, Write as _};

use taranis_runtime::clock::Now;

const SECOND: i64 = 1_000_000_000;
/// The interval between updates of the line on a terminal.
const REDRAW_NS: i64 = SECOND / 10;
/// The time before the first line in a file or a pipe, and the interval between further lines.
const FIRST_LINE_NS: i64 = 2 * SECOND;
const NEXT_LINE_NS: i64 = 5 * SECOND;
/// Moves the cursor to the start of the line, and erases the line.
const ERASE: &str = "\r\x1b[K";

/// Shows how far an operation has come. On a terminal it updates one line, which is erased on drop.
/// Elsewhere it prints a line every few seconds, and nothing for a short operation.
#[derive(Debug)]
pub struct Progress {
    is_terminal: bool,
    is_in_log: bool,
    began_ns: i64,
    next_ns: i64,
}

impl Progress {
    /// Notes the start of an operation.
    pub fn start() -> Self {
        let (is_terminal, began_ns) = (io::stderr().is_terminal(), Now::read().mono_ns);
        Self {
            is_terminal,
            is_in_log: false,
            began_ns,
            next_ns: began_ns + if is_terminal { 0 } else { FIRST_LINE_NS },
        }
    }

    /// Like [`Self::start`], for a process whose standard error is its log. Each line is a notice.
    #[cfg(feature = "cli")]
    pub(crate) fn start_in_log() -> Self {
        let mut progress = Self::start();
        progress.is_in_log = true;
        progress
    }

    /// Shows the text that `describe` returns and the elapsed time, if an update is due.
    pub fn update(&mut self, describe: impl FnOnce() -> String) {
        let now_ns = Now::read().mono_ns;
        if now_ns < self.next_ns {
            return;
        }
        let seconds = (now_ns - self.began_ns) / SECOND;
        let text = format!("[{seconds} s] {}", describe()).replace(char::is_control, " ");
        let (line, interval_ns) = if self.is_terminal {
            // Wrapping is turned off meanwhile, because a wrapped line could not be erased.
            (format!("{ERASE}\x1b[?7l{text}\x1b[?7h\r"), REDRAW_NS)
        } else if self.is_in_log {
            tracing::info!(target: crate::NOTICE, "{text}");
            (String::new(), NEXT_LINE_NS)
        } else {
            (text + "\n", NEXT_LINE_NS)
        };
        self.next_ns = now_ns + interval_ns;
        // If standard error fails, there is nowhere to report that.
        let _ = io::stderr().write_all(line.as_bytes());
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.is_terminal && self.next_ns > self.began_ns {
            let _ = io::stderr().write_all(ERASE.as_bytes());
        }
    }
}
