//! The service version and the packing that are in force in the log.

use crate::consensus::versions::LogFormat;

/// The format at the applied position, and the changes that a leader has appended.
#[derive(Debug)]
pub(super) struct LogVersion {
    applied: LogFormat,
    /// The position after each of the leader's activations, and its format.
    appended: Vec<(i64, LogFormat)>,
}

impl LogVersion {
    pub(super) const fn new(applied: LogFormat) -> Self {
        Self {
            applied,
            appended: Vec::new(),
        }
    }

    /// Returns the format once the log is applied up to `position`.
    #[inline]
    pub(super) fn at(&self, position: i64) -> LogFormat {
        let last = self.appended.iter().rfind(|(end, _)| *end <= position);
        last.map_or(self.applied, |(_, format)| *format)
    }

    /// Notes an activation that ends at `end`.
    pub(super) fn on_appended(&mut self, end: i64, format: LogFormat) {
        self.appended.push((end, format));
    }
}
