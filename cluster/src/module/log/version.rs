//! The service version that is in force in the log.

/// The version at the applied position, and an activation that a leader has appended.
#[derive(Debug)]
pub(super) struct LogVersion {
    applied: u16,
    /// The position after the leader's activation, and its version.
    appended: Option<(i64, u16)>,
}

impl LogVersion {
    pub(super) const fn new(applied: u16) -> Self {
        Self {
            applied,
            appended: None,
        }
    }

    /// Returns the version once the log is applied up to `position`.
    #[inline]
    pub(super) const fn at(&self, position: i64) -> u16 {
        match self.appended {
            Some((end, version)) if end <= position => version,
            _ => self.applied,
        }
    }

    /// Notes an activation that ends at `end`, in a log that is applied up to `position`.
    pub(super) const fn on_appended(&mut self, position: i64, end: i64, version: u16) {
        self.applied = self.at(position);
        self.appended = Some((end, version));
    }
}
