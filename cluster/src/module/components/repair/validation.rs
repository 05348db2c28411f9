//! Invalidates the snapshots whose recordings are missing, on an operator's command (09 §17.6).

use std::task::Poll;

use super::RepairNeeds;
use crate::{
    archive_ops::link::Request,
    module::{
        commands::{outcome::CommandOutcome, toggles::NodeToggle},
        components::node_commands,
        error::ModuleError,
        events::Event,
    },
    storage::{file_writer::AsyncFile as _, recording_log::SnapshotSet},
};

/// The validation of the recording log against the archive.
#[derive(Debug, Default)]
pub(crate) struct Validation {
    /// The snapshots still to check, which are taken from the end of the list.
    sets: Option<Vec<SnapshotSet>>,
    request: Request,
    /// Whether the toggle accepts commands, as it does after the first election.
    is_activated: bool,
}

impl Validation {
    pub(super) const fn is_busy(&self) -> bool {
        self.sets.is_some()
    }

    #[inline]
    pub(super) fn is_requested(needs: &RepairNeeds<'_>) -> bool {
        node_commands::is_requested(
            NodeToggle::ValidateRecordingLog,
            needs.counters,
            needs.election,
            needs.control,
        )
    }

    pub(super) fn poll(&mut self, needs: &mut RepairNeeds<'_>) -> usize {
        if let Some(sets) = &mut self.sets {
            if !Self::validate(sets, &mut self.request, needs) {
                return 0;
            }
            self.sets = None;
            needs.counters.set_node_toggle(NodeToggle::Neutral);
            return 1;
        }
        let begins = Self::is_requested(needs);
        if begins {
            needs.counters.set_validation_outcome(CommandOutcome::Done);
            self.sets = Some(needs.recording_log.snapshots(needs.context.service_count));
            self.request = Request::Unsent;
        }
        begins.into()
    }

    /// The command stays in the toggle, and restarts after the election.
    pub(super) fn on_election(&mut self) {
        self.sets = None;
    }

    /// Activates the toggle after the first election. Standby snapshots are copied only from then
    /// on, so that startup never waits for an archive that may be gone.
    pub(super) fn on_elected(&mut self, needs: &RepairNeeds<'_>) {
        if !self.is_activated {
            self.is_activated = true;
            let toggle = if needs.context.accept_standby_snapshots {
                NodeToggle::ReplicateStandbySnapshot
            } else {
                NodeToggle::Neutral
            };
            needs.counters.set_node_toggle(toggle);
        }
    }

    /// Checks the next snapshot recording against the archive, and returns whether the validation
    /// is complete. It completes at least one duty cycle after the last problem was found, so that
    /// the error has been counted and the recording log written by then.
    fn validate(
        sets: &mut Vec<SnapshotSet>,
        request: &mut Request,
        needs: &mut RepairNeeds<'_>,
    ) -> bool {
        sets.pop_if(|set| set.parts.is_empty());
        let Some((part, set)) = sets
            .last_mut()
            .and_then(|set| Some((*set.parts.last()?, set)))
        else {
            return needs.recording_log.is_idle();
        };
        match needs.archive.describe(request, part.recording_id) {
            Ok(Poll::Pending) => return false,
            Ok(Poll::Ready(Some(it)))
                if it.stop_position < 0 || part.end.is_none_or(|end| it.stop_position >= end) =>
            {
                set.parts.pop();
            }
            Ok(Poll::Ready(_)) => {
                needs.recording_log.invalidate_snapshot(set.at);
                needs.outbox.publish(Event::SnapshotLost);
                needs.faults.report(ModuleError::SnapshotLost {
                    log_position: set.at.log_position,
                    recording_id: part.recording_id,
                });
                set.parts.clear();
            }
            Err(error) => {
                needs.faults.report(error);
                needs
                    .counters
                    .set_validation_outcome(CommandOutcome::Failed);
                sets.clear();
            }
        }
        *request = Request::Unsent;
        false
    }
}
