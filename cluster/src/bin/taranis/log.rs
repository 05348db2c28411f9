//! What a process tells of itself on standard error.

use std::io;

use taranis_cluster::NOTICE;
use tracing_appender::non_blocking::{NonBlockingBuilder, WorkerGuard};
use tracing_subscriber::{
    filter::{LevelFilter, Targets},
    layer::SubscriberExt as _,
    util::SubscriberInitExt as _,
};

/// Lines that wait for a slow reader. Those beyond are lost.
const LINES_WAITING: usize = 4_096;

/// Begins to log. No agent waits for whoever reads, and a full disk ends nobody: a thread of its own writes, and loses what
/// can't be written. Dropping the guard has the last lines written, where that takes no more than a moment.
pub(crate) fn begin(level: Option<LevelFilter>) -> WorkerGuard {
    let (writer, guard) = NonBlockingBuilder::default()
        .lossy(true)
        .buffered_lines_limit(LINES_WAITING)
        .thread_name("log")
        .finish(io::stderr());
    let wanted = Targets::new()
        .with_default(level.unwrap_or(LevelFilter::WARN))
        .with_target(NOTICE, level.unwrap_or(LevelFilter::INFO));
    tracing_subscriber::fmt()
        .with_max_level(level.unwrap_or(LevelFilter::INFO))
        .with_writer(writer)
        .with_target(false)
        .finish()
        .with(wanted)
        .init();
    guard
}
