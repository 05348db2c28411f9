//! Diagnostic logging to standard error. A dedicated thread writes the lines, so that a slow reader
//! cannot block an agent.

use std::{io, process::ExitCode, sync::OnceLock};

use super::CLI;
use crate::{
    NOTICE,
    node::{NodeError, NodeSettings},
};
use taranis_runtime::{
    halt::HaltReason,
    pin::{self, Core, keep_off_cores},
};
use taranis_transport::tools::printable;
use tracing::Level;
use tracing_appender::non_blocking::{NonBlocking, NonBlockingBuilder, WorkerGuard};
use tracing_subscriber::{
    filter::{LevelFilter, Targets},
    fmt::{
        format::Writer,
        time::{FormatTime as _, SystemTime},
    },
    layer::SubscriberExt as _,
    util::SubscriberInitExt as _,
};

/// The maximum number of lines queued for a slow reader. Further lines are dropped.
const LINES_WAITING: usize = 4_096;

/// The queue of the `log` thread.
static QUEUE: OnceLock<NonBlocking> = OnceLock::new();
/// The core for the `log` thread, and the cores of other threads. They are known only after the thread has
/// started.
static CORES: OnceLock<(Option<Core>, Vec<Core>)> = OnceLock::new();

/// The writer through which the `log` thread writes to standard error. It also pins that thread
/// once the core is known.
struct Output {
    is_pinned: bool,
}

impl io::Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        io::stderr().write(bytes)
    }

    fn write_all(&mut self, line: &[u8]) -> io::Result<()> {
        if let Some((core, taken)) = CORES.get().filter(|_| !self.is_pinned) {
            self.is_pinned = true;
            keep_off_cores(taken);
            // Ignore the error, because the node itself reports a core that the process may not
            // use.
            let _ = core.map(pin::pin_current_thread);
        }
        // A line may quote a service or a peer.
        let text = printable::lines(&String::from_utf8_lossy(line));
        io::stderr().write_all(stamp_continuations(&text).as_bytes())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}

/// Repeats the time and the level, with which a message begins, on each of its further lines.
fn stamp_continuations(message: &str) -> String {
    let rest = message.split_once(' ').map(|(_, rest)| rest.trim_start());
    let text = rest
        .and_then(|it| it.split_once(' '))
        .map_or("", |(_, text)| text);
    let stamp = message.strip_suffix(text).unwrap_or_default();
    text.lines().flat_map(|line| [stamp, line, "\n"]).collect()
}

/// Returns a message as the log would show it.
fn stamped(level: Level, text: &str) -> String {
    let mut time = String::new();
    // Writing to a `String` cannot fail.
    let _ = SystemTime.format_time(&mut Writer::new(&mut time));
    stamp_continuations(&format!("{time} {:>5} {text}", level.as_str()))
}

/// Prints to standard output, at any log level, that a process starts or ends.
pub(crate) fn announce(text: &str) {
    CLI.print_info(&stamped(Level::INFO, text));
}

/// Announces why the process `name` has ended as planned.
pub(crate) fn announce_end(name: &str, HaltReason { by, why }: &HaltReason) {
    announce(&format!("{name} ended: {by} {why}"));
}

/// Turns a fault that has stopped a running process into the last line of its log. Call it after the log is
/// flushed: it writes directly, so that no queue or filter can lose that line.
pub(crate) fn log_fault(done: Result<ExitCode, NodeError>) -> Result<ExitCode, NodeError> {
    let Err(fault @ NodeError::Fault { .. }) = done else {
        return done;
    };
    CLI.note(stamped(Level::ERROR, &format!("the process stops: {fault}")).trim_end());
    Ok(ExitCode::FAILURE)
}

/// Pins the `log` thread to the core of `process.helper_core`, or else keeps it off the pinned ones.
pub(super) fn place(settings: &NodeSettings) {
    let Ok(threading) = settings.process.resolve_here() else {
        return;
    };
    let core = threading.process.helper_core.try_into().ok().map(Core);
    if CORES.set((core, threading.pinned_cores())).is_ok()
        && let Some(queue) = QUEUE.get()
    {
        // An empty line wakes the thread. If the queue is full, the thread is awake anyway.
        let _ = io::Write::write(&mut queue.clone(), &[]);
    }
}

/// Starts logging. A dedicated thread writes the lines and drops those that it cannot write, so
/// neither a slow reader nor a full disk affects the agents.
///
/// Dropping the returned guard flushes the remaining lines, with a short timeout.
pub fn begin_logging(level: Option<LevelFilter>) -> WorkerGuard {
    let (writer, guard) = NonBlockingBuilder::default()
        .lossy(true)
        .buffered_lines_limit(LINES_WAITING)
        .thread_name("log")
        .finish(Output { is_pinned: false });
    QUEUE.get_or_init(|| writer.clone());
    let wanted = Targets::new()
        .with_default(level.unwrap_or(LevelFilter::WARN))
        .with_target(NOTICE, level.unwrap_or(LevelFilter::INFO));
    // An application may have installed a subscriber of its own.
    let _ = tracing_subscriber::fmt()
        .with_max_level(level.unwrap_or(LevelFilter::INFO))
        .with_writer(writer)
        .with_target(false)
        .finish()
        .with(wanted)
        .try_init();
    guard
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_line_of_a_message_has_its_time_and_level() {
        let lines = stamp_continuations("12:00Z  WARN one\n two\n");
        assert_eq!(lines, "12:00Z  WARN one\n12:00Z  WARN  two\n");
        assert_eq!(stamp_continuations(""), "");
    }
}
