//! Admin commands for the whole cluster. Aeron's `ClusterTool` and `taranis cluster` set the
//! control toggle, and the leader acts on it (08 §6.1, 09 §4.2).

use super::{
    control::ON_STANDBY,
    counters::ModuleState,
    error::ModuleError,
    member::Member,
    order_outcome::{OrderOutcome, PendingCommand},
    sessions::{LogPublisher, NotAppended},
};
use crate::{codecs::ClusterAction, snapshot::At};

/// The values of the control toggle (counter type 202).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Toggle {
    /// This member is not the leader.
    Inactive = 0,
    /// No command is pending.
    Neutral = 1,
    Suspend = 2,
    Resume = 3,
    Snapshot = 4,
    Shutdown = 5,
    Abort = 6,
    StandbySnapshot = 7,
}

impl Toggle {
    pub(super) fn of(value: i64) -> Option<Self> {
        let all = [
            Self::Inactive,
            Self::Neutral,
            Self::Suspend,
            Self::Resume,
            Self::Snapshot,
            Self::Shutdown,
            Self::Abort,
            Self::StandbySnapshot,
        ];
        all.into_iter().find(|toggle| *toggle as i64 == value)
    }
}

impl Member {
    /// Acts on the toggle if this member leads. An action that cannot be appended to the log now is
    /// retried on the next call.
    pub(super) fn handle(&mut self) {
        if matches!(self.control.ordered, Some(PendingCommand::Action(at)) if at <= self.node.applied)
        {
            self.control.ordered = None;
            self.counters.set_order_outcome(OrderOutcome::Done);
        }
        if !self.leads() || self.handle_transfer() {
            return;
        }
        self.transfer_if_log_blocked();
        self.open_ipc_ingress();
        let done = match (self.control.state(), Toggle::of(self.counters.toggle())) {
            (ModuleState::Active, Some(Toggle::Suspend)) => self
                .append_order(ClusterAction::Suspend, 0)
                .map(|_| self.enter_state(ModuleState::Suspended)),
            (ModuleState::Suspended, Some(Toggle::Resume)) => {
                self.append_order(ClusterAction::Resume, 0).map(|_| {
                    self.enter_state(ModuleState::Active);
                    self.counters.set_toggle(Toggle::Neutral);
                })
            }
            // There is nothing to resume, so reset the toggle. Aeron would leave it set, and accept
            // no other command until the next election.
            (ModuleState::Active, Some(Toggle::Resume)) => {
                self.counters.set_toggle(Toggle::Neutral);
                Ok(())
            }
            (ModuleState::Active, Some(Toggle::Snapshot)) if !self.control.is_taking() => self
                .append_order(ClusterAction::Snapshot, 0)
                .map(|at| self.begin_snapshot(at)),
            (ModuleState::Active, Some(Toggle::Neutral)) if self.is_snapshot_due() => self
                .append_action(ClusterAction::Snapshot, 0)
                .map(|at| self.begin_snapshot(at)),
            (ModuleState::Active, Some(Toggle::Shutdown)) if !self.control.is_taking() => {
                self.append_order(ClusterAction::Snapshot, 0).map(|at| {
                    self.terminate();
                    self.begin_snapshot(at);
                })
            }
            (ModuleState::Active, Some(Toggle::Abort)) => {
                self.terminate();
                self.enter_state(ModuleState::Terminating);
                Ok(())
            }
            (ModuleState::Active, Some(Toggle::StandbySnapshot)) => self
                .append_order(ClusterAction::Snapshot, ON_STANDBY)
                .map(|_| self.counters.set_toggle(Toggle::Neutral)),
            _ => Ok(()),
        };
        if let Err(refused) = done
            && !refused.is_temporary()
        {
            self.fatal = Some(ModuleError::LogEnded);
        }
    }

    /// Sets the toggle for authorised clients that request a snapshot, as an operator would.
    pub(super) fn handle_clients(&mut self) {
        for request in self.sessions.take_snapshot_requests() {
            let is_taken = self.counters.swap_toggle(Toggle::Neutral, Toggle::Snapshot);
            self.sessions.answer_snapshot_request(request, is_taken);
        }
    }

    fn is_snapshot_due(&self) -> bool {
        let log = self.node.log.publisher.as_ref();
        let now_ns = self.node.now.mono_ns;
        log.is_some_and(|log| {
            let control = &self.control;
            control.is_snapshot_due(log.position(), now_ns, &self.node.context)
        })
    }

    /// Appends the cluster action for an operator's command, and sets the counter that shows the
    /// command's outcome to `Pending`.
    fn append_order(&mut self, action: ClusterAction, flags: i32) -> Result<At, NotAppended> {
        let at = self.append_action(action, flags)?;
        self.counters.set_order_outcome(OrderOutcome::Pending);
        self.control.ordered = Some(match action {
            ClusterAction::Snapshot if flags & ON_STANDBY == 0 => {
                PendingCommand::Snapshot(at.log_position)
            }
            _ => PendingCommand::Action(at.log_position),
        });
        Ok(at)
    }

    /// Publishes the outcome of a finished snapshot. A snapshot that began before a command does
    /// not fulfil that command.
    pub(super) fn conclude_snapshot_order(&mut self, log_position: i64, outcome: OrderOutcome) {
        if self.control.ordered != Some(PendingCommand::Snapshot(log_position)) {
            return;
        }
        self.control.ordered = None;
        self.counters.set_order_outcome(outcome);
        self.counters.swap_toggle(Toggle::Snapshot, Toggle::Neutral);
        if let Some(termination) = &mut self.control.termination {
            termination.lacks_snapshot = outcome == OrderOutcome::Failed;
        }
    }

    /// Appends a cluster action, and returns the term, position and time at which all members
    /// perform it.
    fn append_action(&mut self, action: ClusterAction, flags: i32) -> Result<At, NotAppended> {
        let timestamp = self.node.timestamp();
        let Some(log) = &mut self.node.log.publisher else {
            return Err(NotAppended::NotBegun {
                leadership_term_id: -1,
            });
        };
        let log: &mut LogPublisher = log;
        let log_position = log.append_cluster_action(timestamp, action, flags)?;
        let at = At {
            leadership_term_id: log.leadership_term_id(),
            log_position,
            timestamp,
        };
        self.control.on_appended(log_position);
        Ok(at)
    }
}
