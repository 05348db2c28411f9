//! Decides which faults stop the node, and which are only warnings: clients' mistakes, events that
//! need no operator, and events for which Aeron logs a warning or nothing. A service that fails
//! logs the error itself.
//!
//! Warnings in the error log begin with `WARN - `, as those of Aeron's category `WARN` do.

use std::fmt::Display;

pub(crate) use taranis_runtime::mem::error_log::WARNING_PREFIX;

use super::ModuleError;

impl ModuleError {
    /// Returns whether the error must stop the node, because a retry would fail in the same way.
    pub(in crate::module) const fn ends_node(&self) -> bool {
        matches!(
            self,
            Self::AckOutOfSequence { .. }
                | Self::OldBuild { .. }
                | Self::ServiceTwice { .. }
                | Self::PendingMessagesFull { .. }
                | Self::ServiceDiffers { stops: true, .. }
        )
    }

    /// Returns the text of this fault for the error log.
    pub(in crate::module) fn log_entry(&self) -> String {
        let is_warning = matches!(
            self,
            Self::JoinedElsewhere { .. }
                | Self::ReplayEnded { .. }
                | Self::Malformed { .. }
                | Self::UnknownService { .. }
                | Self::ServiceGone { .. }
                | Self::ServiceFailed { .. }
                | Self::ServiceStopped { .. }
                | Self::ServicesAwaited { .. }
                | Self::RecordingStopped
                | Self::SnapshotLost { .. }
        );
        entry(self, is_warning)
    }
}

/// Returns the text of a fault for the error log.
pub(in crate::module) fn entry(fault: &dyn Display, is_warning: bool) -> String {
    let category = if is_warning { WARNING_PREFIX } else { "" };
    format!("{category}{fault}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::module::sessions::SessionFault;

    #[test]
    fn only_faults_that_need_no_operator_are_warnings() {
        let (join, expected) = (64, 32);
        assert_eq!(
            ModuleError::JoinedElsewhere { join, expected }.log_entry(),
            "WARN - joinPosition=64 expected startPosition=32"
        );
        assert!(SessionFault::Flood.log_entry().starts_with("WARN - "));
        assert!(
            !ModuleError::ServiceTwice { service_id: 0 }
                .log_entry()
                .contains("WARN")
        );
    }

    #[test]
    fn an_event_for_which_aeron_logs_no_error_is_a_warning() {
        let service_id = 0;
        for event in [
            ModuleError::ServiceGone { service_id },
            ModuleError::ServiceFailed { service_id },
            ModuleError::RecordingStopped,
        ] {
            assert_eq!(event.log_entry(), format!("WARN - {event}"));
        }
    }
}
