//! Diagnostic logging to standard error. A dedicated thread writes the lines, so that a slow reader
//! cannot block an agent.

use std::{io, sync::OnceLock};

use crate::{NOTICE, node::NodeSettings};
use taranis_runtime::pin::{self, Core, keep_off_cores};
use taranis_transport::tools::printable;
use tracing_appender::non_blocking::{NonBlocking, NonBlockingBuilder, WorkerGuard};
use tracing_subscriber::{
    filter::{LevelFilter, Targets},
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
        io::stderr().write_all(printable::lines(&String::from_utf8_lossy(line)).as_bytes())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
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
pub(crate) fn begin_logging(level: Option<LevelFilter>) -> WorkerGuard {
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
