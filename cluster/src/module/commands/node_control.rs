//! Admin commands for a single node, whether leader or follower. They arrive through the node
//! control toggle (09 §4.3, §17.6).

use taranis_runtime::clock::Now;

use super::outcome::OrderOutcome;
use crate::{
    archive_ops::link::Request,
    module::{
        component::{Component, Due, needs},
        control::Control,
        election_state::Election,
        error::ModuleError,
        events::Event,
        monitoring::counters::ModuleCounters,
    },
    storage::recording_log::SnapshotSet,
};

/// The values of the node control toggle (counter type 233).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NodeToggle {
    /// The node accepts no commands, because its first election is not over or the node has
    /// stopped.
    Inactive = 0,
    Neutral = 1,
    ReplicateStandbySnapshot = 2,
    ValidateRecordingLog = 3,
}

impl NodeToggle {
    /// Returns whether the toggle holds this command, and the node may start it. The toggle keeps
    /// its value until the command is done, so that the tool knows when to read the outcome.
    #[inline]
    pub(crate) fn is_ordered(
        self,
        counters: &ModuleCounters,
        election: &Election,
        control: &Control,
    ) -> bool {
        counters.node_toggle() == self as i64 && election.is_closed() && control.is_active()
    }
}

needs! {
    struct ValidationNeeds;
    mut: archive, recording_log, faults, outbox;
    ref: context, now, counters, control, election;
}

/// The component that validates the recording log against the archive on an operator's command.
#[derive(Debug, Default)]
pub(crate) struct Validation {
    /// The snapshots still to check, which are taken from the end of the list.
    sets: Option<Vec<SnapshotSet>>,
    request: Request,
    /// Whether the toggle accepts commands, as it does after the first election.
    is_activated: bool,
}

impl Component for Validation {
    type Needs<'a> = ValidationNeeds<'a>;

    fn due(&self, _: &ValidationNeeds<'_>) -> Due {
        Due::busy_if(self.sets.is_some())
    }

    #[inline]
    fn has_input(&mut self, needs: &mut ValidationNeeds<'_>, _: Now) -> bool {
        NodeToggle::ValidateRecordingLog.is_ordered(needs.counters, needs.election, needs.control)
    }

    fn poll(&mut self, needs: &mut ValidationNeeds<'_>) -> Result<usize, ModuleError> {
        if let Some(sets) = &mut self.sets {
            if !Self::validate(sets, &mut self.request, needs) {
                return Ok(0);
            }
            self.sets = None;
            needs.counters.set_node_toggle(NodeToggle::Neutral);
            return Ok(1);
        }
        let now = *needs.now;
        let begins = self.has_input(needs, now);
        if begins {
            needs.counters.set_validation_outcome(OrderOutcome::Done);
            self.sets = Some(needs.recording_log.snapshots(needs.context.service_count));
            self.request = Request::Unsent;
        }
        Ok(begins.into())
    }

    /// The command stays in the toggle, and restarts after the election.
    fn on_election(&mut self, _: i64, _: &mut ValidationNeeds<'_>) {
        self.sets = None;
    }

    /// Activates the toggle after the first election. Standby snapshots are copied only from then
    /// on, so that startup never waits for an archive that may be gone.
    fn on_event(
        &mut self,
        event: &Event,
        needs: &mut ValidationNeeds<'_>,
    ) -> Result<(), ModuleError> {
        if matches!(event, Event::Elected { .. }) && !self.is_activated {
            self.is_activated = true;
            let toggle = if needs.context.accept_standby_snapshots {
                NodeToggle::ReplicateStandbySnapshot
            } else {
                NodeToggle::Neutral
            };
            needs.counters.set_node_toggle(toggle);
        }
        Ok(())
    }
}

impl Validation {
    /// Checks the next snapshot recording against the archive, and returns whether the validation
    /// is complete. It completes at least one duty cycle after the last problem was found, so that
    /// the error has been counted and the recording log written by then.
    fn validate(
        sets: &mut Vec<SnapshotSet>,
        request: &mut Request,
        needs: &mut ValidationNeeds<'_>,
    ) -> bool {
        sets.pop_if(|set| set.parts.is_empty());
        let Some((part, set)) = sets
            .last_mut()
            .and_then(|set| Some((*set.parts.last()?, set)))
        else {
            return needs.recording_log.is_idle();
        };
        match needs.archive.describe(request, part.recording_id) {
            Ok(None) => return false,
            Ok(Some(Some(it))) if it.stop_position < 0 || Some(it.stop_position) >= part.end => {
                set.parts.pop();
            }
            Ok(Some(_)) => {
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
                needs.counters.set_validation_outcome(OrderOutcome::Failed);
                sets.clear();
            }
        }
        *request = Request::Unsent;
        false
    }
}
