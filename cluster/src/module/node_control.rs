//! Admin commands for a single node, whether leader or follower. They arrive through the node
//! control toggle (09 §4.3, §17.6).

use super::{
    archive_link::Request, error::ModuleError, member::Member, order_outcome::OrderOutcome,
    standby::StandbyFetch,
};
use crate::{election::State, recording_log::SnapshotSet};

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

/// An admin command in progress. The toggle keeps its value until the command is done, so that the
/// tool that issued it knows when to read the outcome.
#[derive(Debug)]
pub(super) enum NodeOrder {
    /// Validates the recording log. Holds the snapshots still to check against the archive, which
    /// are taken from the end of the list.
    Validate(Vec<SnapshotSet>, Request),
    Fetch(Box<StandbyFetch>),
}

impl Member {
    /// Activates the toggle after the first election. Standby snapshots are copied only from now
    /// on, so that startup never waits for an archive that may be gone.
    pub(super) fn activate_node_toggle(&self) {
        self.counters
            .set_node_toggle(if self.node.context.accept_standby_snapshots {
                NodeToggle::ReplicateStandbySnapshot
            } else {
                NodeToggle::Neutral
            });
    }

    /// Starts the command in the toggle, if any. Does nothing during an election.
    pub(super) fn handle_node_toggle(&mut self) {
        let is_settled = matches!(self.state, State::Closed(_)) && self.control.is_active();
        if !is_settled || self.control.node_order.is_some() {
            return;
        }
        self.note_standby_snapshots();
        let toggle = self.counters.node_toggle();
        if toggle == NodeToggle::ValidateRecordingLog as i64 {
            self.counters.set_validation_outcome(OrderOutcome::Done);
            let sets = self.files.log.snapshots(self.node.context.service_count);
            self.control.node_order = Some(NodeOrder::Validate(sets, Request::Unsent));
        } else if toggle == NodeToggle::ReplicateStandbySnapshot as i64 {
            self.control.node_order = Some(NodeOrder::Fetch(Box::new(self.begin_standby_fetch())));
        }
    }

    /// Advances the command in progress by one duty cycle.
    pub(super) fn poll_node_order(&mut self) {
        let Some(mut order) = self.control.node_order.take() else {
            return;
        };
        let is_done = match &mut order {
            NodeOrder::Validate(sets, request) => self.validate(sets, request),
            NodeOrder::Fetch(fetching) => self.fetch(fetching),
        };
        if is_done {
            self.counters.set_node_toggle(NodeToggle::Neutral);
        } else {
            self.control.node_order = Some(order);
        }
    }

    /// Abandons the command in progress when an election begins, because the election waits until
    /// the archive has stopped copying any standby snapshot. The command stays in the toggle and
    /// restarts afterwards.
    pub(super) fn defer_node_order(&mut self) {
        if let Some(NodeOrder::Fetch(mut fetching)) = self.control.node_order.take() {
            self.delete_copies(fetching.give_up());
        }
    }

    /// Checks the next snapshot recording against the archive, and returns whether the validation
    /// is complete. It completes at least one duty cycle after the last problem was found, so that
    /// the error has been counted and the recording log written by then.
    fn validate(&mut self, sets: &mut Vec<SnapshotSet>, request: &mut Request) -> bool {
        sets.pop_if(|set| set.parts.is_empty());
        let Some((part, set)) = sets
            .last_mut()
            .and_then(|set| Some((*set.parts.last()?, set)))
        else {
            return self.files.log.is_idle();
        };
        match self.node.archive.describe(request, part.recording_id) {
            Ok(None) => return false,
            Ok(Some(Some(it))) if it.stop_position < 0 || Some(it.stop_position) >= part.end => {
                set.parts.pop();
            }
            Ok(Some(_)) => {
                self.files.log.invalidate_snapshot(set.at);
                // A pending purge may rely on this snapshot, so cancel the purge and plan it again.
                self.retention.cancel();
                self.begin_retention();
                self.node.report(ModuleError::SnapshotLost {
                    log_position: set.at.log_position,
                    recording_id: part.recording_id,
                });
                set.parts.clear();
            }
            Err(error) => {
                self.node.report(error);
                self.counters.set_validation_outcome(OrderOutcome::Failed);
                sets.clear();
            }
        }
        *request = Request::Unsent;
        false
    }
}
