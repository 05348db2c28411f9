//! The archive's heartbeat and error log, which are both in its mark file.

use taranis_runtime::{
    clock::Now,
    log_limiter::LogLimiter,
    mem::error_log::WARNING_PREFIX,
    readiness::{Due, Readiness, Schedule},
};

use crate::mark::ArchiveMark;

/// Keeps the heartbeat going, and logs and counts errors.
pub(crate) struct Health {
    mark: ArchiveMark,
    errors: i64,
    limiter: LogLimiter,
    /// The time with which errors are logged.
    now: Now,
}

impl Health {
    /// Marks the archive as running.
    pub(super) fn new(mark: ArchiveMark, archive_id: i64, now: Now) -> Self {
        mark.signal_ready(archive_id, now);
        Self {
            mark,
            errors: 0,
            limiter: LogLimiter::default(),
            now,
        }
    }

    /// Takes the time of a new duty cycle, and writes the heartbeat if it is due. Returns the work
    /// count.
    pub(super) fn turn(&mut self, now: Now) -> usize {
        self.now = now;
        usize::from(self.mark.beat(now))
    }

    pub(super) fn signal_terminated(&self) {
        self.mark.signal_terminated();
    }

    /// Returns the number of errors, including warnings.
    pub(super) fn errors(&self) -> i64 {
        self.errors
    }

    /// Logs and counts a warning about a client's mistake, or about a problem that needs no
    /// operator.
    pub(super) fn warn(&mut self, text: &str) {
        self.count_warning(text);
        self.log(text);
    }

    /// Reports a failure of the archive or its disk.
    pub(super) fn report_error(&mut self, text: &str) {
        self.count_error(text);
        self.log(text);
    }

    /// Adds an entry of Aeron's category `WARN` to the error log.
    pub(super) fn count_warning(&mut self, text: &str) {
        self.count_error(&format!("{WARNING_PREFIX}{text}"));
    }

    /// Adds an error to the error counter and to the error log in the mark file.
    pub(super) fn count_error(&mut self, text: &str) {
        self.errors += 1;
        self.mark.record(text, self.now);
    }

    /// Logs a message at a limited rate, because clients may repeat a request many times.
    fn log(&mut self, text: &str) {
        if let Some(again) = self.limiter.admit(text, self.now.mono_ns) {
            tracing::warn!("{text}{again}");
        }
    }
}

impl Readiness for Health {
    fn add_deadlines(&self, schedule: &mut Schedule) {
        schedule.add(Due::At(self.mark.next_beat_ns()));
    }
}
