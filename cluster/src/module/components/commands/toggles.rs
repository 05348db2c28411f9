//! Admin commands for the whole cluster. Aeron's `ClusterTool` and `taranis cluster` set the
//! control toggle, and the leader acts on it (08 §6.1, 09 §4.2).

use std::collections::VecDeque;

use taranis_runtime::{clock::Now, retry_backoff::RetryBackoff};

use super::snapshot_schedule::SnapshotSchedule;
use crate::{
    consensus::{
        codecs::{ClusterAction, log::ClusterActionRequest},
        protocol::ExecutorInput,
    },
    module::{
        commands::{outcome::CommandOutcome, toggles::Toggle},
        component::{Component, Create, Due, needs},
        control::Activity,
        error::ModuleError,
        events::Event,
        monitoring::counters::ModuleState,
        sessions::NotAppended,
    },
    storage::recording_log::At,
};

/// The flag that marks an action as meant only for standby nodes.
const ON_STANDBY: i32 = 1;

/// The admin command whose outcome the leader has yet to publish, with the log position after its
/// action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PendingCommand {
    /// A command that is done when this position is committed.
    Action(i64),
    /// A command that is done when the leader has taken the snapshot at this position.
    Snapshot(i64),
}

needs! {
    struct CommandsNeeds;
    mut: leader_log, control, outbox;
    ref: context, own, log, now, counters, election, recording_log;
}

/// The component that appends a leader's cluster actions, such as a snapshot, and performs them on
/// every member at the same log position.
#[derive(Debug)]
pub(crate) struct Commands {
    /// The admin command that this leader has in progress.
    pending: Option<PendingCommand>,
    /// For each action that this leader has appended and that may be uncommitted: the log position
    /// after the action, and the module's state before it.
    before: VecDeque<(i64, ModuleState)>,
    schedule: SnapshotSchedule,
    /// Whether a member needs a new snapshot, and the backoff between such snapshots.
    is_wanted: bool,
    wanted_backoff: RetryBackoff,
}

impl Create for Commands {
    fn new(needs: &mut CommandsNeeds<'_>) -> Self {
        Self {
            pending: None,
            before: VecDeque::new(),
            schedule: SnapshotSchedule::new(needs.log.applied(), *needs.now),
            is_wanted: false,
            wanted_backoff: RetryBackoff::forgiving(2_000_000_000, 60_000_000_000),
        }
    }
}

impl Component for Commands {
    type Needs<'a> = CommandsNeeds<'a>;

    /// `has_input` sees that a scheduled snapshot is due at the next slow tick at the latest.
    #[inline]
    fn due(&self, _: &CommandsNeeds<'_>) -> Due {
        Due::Idle
    }

    #[inline]
    fn has_input(&mut self, needs: &mut CommandsNeeds<'_>, now: Now) -> bool {
        self.is_committed(needs) || self.command(needs, now.mono_ns).is_some()
    }

    /// An action that cannot be appended to the log now is retried in the next duty cycle.
    fn poll(&mut self, needs: &mut CommandsNeeds<'_>) -> Result<usize, ModuleError> {
        let is_committed = self.is_committed(needs);
        if is_committed {
            self.pending = None;
            needs.counters.set_command_outcome(CommandOutcome::Done);
        }
        let command = self.command(needs, needs.now.mono_ns);
        match command.map(|command| self.carry_out(command, needs)) {
            Some(Ok(())) => Ok(1),
            Some(Err(refused)) if !refused.is_temporary() => Err(ModuleError::LogEnded),
            Some(Err(_)) | None => Ok(is_committed.into()),
        }
    }

    /// Rolls back the actions that may be lost.
    fn on_election(&mut self, log_position: i64, needs: &mut CommandsNeeds<'_>) {
        (self.pending, self.is_wanted) = (None, false);
        if let Some((_, state)) = self.before.drain(..).find(|(at, _)| *at > log_position) {
            needs.control.enter(state, needs.counters);
        }
        needs.counters.set_toggle(Toggle::Inactive);
    }

    fn on_event(
        &mut self,
        event: &Event<'_>,
        needs: &mut CommandsNeeds<'_>,
    ) -> Result<(), ModuleError> {
        match *event {
            Event::Elected { leader, .. } => {
                needs.control.on_elected(needs.counters);
                (self.schedule).on_elected(needs.log, needs.context, needs.now.mono_ns);
                if leader == needs.own.id {
                    needs.counters.set_toggle(Toggle::Neutral);
                }
            }
            Event::Action(action) => on_action(&action, needs),
            Event::TakeSnapshot(at) => {
                (self.schedule).on_snapshot(at, !needs.election.is_closed(), needs.now.mono_ns);
                if std::mem::take(&mut self.is_wanted) {
                    self.wanted_backoff.failed(needs.now.mono_ns);
                }
            }
            Event::SnapshotWanted { log_position } => {
                let newest = needs.recording_log.snapshot().map(|it| it.log_position);
                self.is_wanted |= needs.election.leads()
                    && newest.is_none_or(|newest| newest < log_position)
                    && !needs.control.has(Activity::Snapshot)
                    && self.wanted_backoff.is_due(needs.now.mono_ns);
            }
            // A snapshot that began before a command does not fulfil that command.
            Event::SnapshotEnded {
                log_position,
                outcome,
            } if self.pending == Some(PendingCommand::Snapshot(log_position)) => {
                self.pending = None;
                needs.counters.set_command_outcome(outcome);
                needs
                    .counters
                    .swap_toggle(Toggle::Snapshot as i64, Toggle::Neutral);
                needs.outbox.publish(Event::RequestedSnapshotEnded(outcome));
            }
            _ => {}
        }
        Ok(())
    }
}

impl Commands {
    /// Returns whether the action of the command in progress is committed.
    #[inline]
    fn is_committed(&self, needs: &CommandsNeeds<'_>) -> bool {
        matches!(self.pending, Some(PendingCommand::Action(at)) if at <= needs.log.applied())
    }

    /// Returns the toggle's value if this member can act on it now. `Neutral` stands for a
    /// scheduled snapshot.
    #[inline]
    fn command(&self, needs: &CommandsNeeds<'_>, now_ns: i64) -> Option<Toggle> {
        if !needs.election.leads() || needs.control.has(Activity::Transfer) {
            return None;
        }
        let toggle = Toggle::of(needs.counters.toggle())?;
        let is_taking = needs.control.has(Activity::Snapshot);
        let is_possible = match (needs.control.state(), toggle) {
            (ModuleState::Active, Toggle::Neutral) => {
                let log_end = || needs.leader_log.position().unwrap_or(0);
                !is_taking
                    && (self.is_wanted || self.schedule.is_due(needs.context, log_end, now_ns))
            }
            (ModuleState::Active, Toggle::Snapshot | Toggle::Shutdown) => !is_taking,
            (ModuleState::Active, other) => other != Toggle::Inactive,
            (state, other) => (state, other) == (ModuleState::Suspended, Toggle::Resume),
        };
        is_possible.then_some(toggle)
    }

    fn carry_out(
        &mut self,
        command: Toggle,
        needs: &mut CommandsNeeds<'_>,
    ) -> Result<(), NotAppended> {
        match command {
            Toggle::Inactive => {}
            Toggle::Suspend => {
                self.append_command(ClusterAction::Suspend, 0, needs)?;
                needs.control.enter(ModuleState::Suspended, needs.counters);
            }
            // If there is nothing to resume, the toggle is reset all the same. Aeron would leave it
            // set, and accept no other command until the next election.
            Toggle::Resume => {
                if needs.control.state() == ModuleState::Suspended {
                    self.append_command(ClusterAction::Resume, 0, needs)?;
                    needs.control.enter(ModuleState::Active, needs.counters);
                }
                needs.counters.set_toggle(Toggle::Neutral);
            }
            Toggle::Neutral => {
                let at = self.append_action(ClusterAction::Snapshot, 0, needs)?;
                needs.outbox.publish(Event::TakeSnapshot(at));
            }
            Toggle::Snapshot | Toggle::Shutdown => {
                let at = self.append_command(ClusterAction::Snapshot, 0, needs)?;
                if command == Toggle::Shutdown {
                    needs.outbox.publish(Event::Terminate);
                }
                needs.outbox.publish(Event::TakeSnapshot(at));
            }
            Toggle::Abort => {
                needs.outbox.publish(Event::Terminate);
                needs
                    .control
                    .enter(ModuleState::Terminating, needs.counters);
            }
            Toggle::StandbySnapshot => {
                self.append_command(ClusterAction::Snapshot, ON_STANDBY, needs)?;
                needs.counters.set_toggle(Toggle::Neutral);
            }
        }
        Ok(())
    }

    /// Appends the cluster action for an operator's command, and sets the counter that shows the
    /// command's outcome to `Pending`.
    fn append_command(
        &mut self,
        action: ClusterAction,
        flags: i32,
        needs: &mut CommandsNeeds<'_>,
    ) -> Result<At, NotAppended> {
        let at = self.append_action(action, flags, needs)?;
        needs.counters.set_command_outcome(CommandOutcome::Pending);
        self.pending = Some(match action {
            ClusterAction::Snapshot if flags & ON_STANDBY == 0 => {
                PendingCommand::Snapshot(at.log_position)
            }
            _ => PendingCommand::Action(at.log_position),
        });
        Ok(at)
    }

    /// Appends a cluster action, and returns the term, position and time at which all members
    /// perform it.
    fn append_action(
        &mut self,
        action: ClusterAction,
        flags: i32,
        needs: &mut CommandsNeeds<'_>,
    ) -> Result<At, NotAppended> {
        let (timestamp, committed) = (needs.log.timestamp(*needs.now), needs.log.applied());
        let Some(log) = needs.leader_log.publisher_mut() else {
            return Err(NotAppended::NotBegun {
                leadership_term_id: -1,
            });
        };
        let log_position = log.append_cluster_action(timestamp, action, flags)?;
        if action == ClusterAction::Snapshot {
            needs
                .outbox
                .submit(ExecutorInput::SnapshotAppended(log_position));
        }
        self.before.retain(|(at, _)| *at > committed);
        self.before.push_back((log_position, needs.control.state()));
        Ok(At {
            leadership_term_id: log.leadership_term_id(),
            log_position,
            timestamp,
        })
    }
}

/// Performs a cluster action that was read from the log.
fn on_action(action: &ClusterActionRequest, needs: &mut CommandsNeeds<'_>) {
    match action.action {
        ClusterAction::Suspend => needs.control.enter(ModuleState::Suspended, needs.counters),
        ClusterAction::Resume => needs.control.enter(ModuleState::Active, needs.counters),
        ClusterAction::Snapshot if action.flags & ON_STANDBY != 0 => {}
        ClusterAction::Snapshot => needs.outbox.publish(Event::TakeSnapshot(At {
            leadership_term_id: action.leadership_term_id,
            log_position: action.log_position,
            timestamp: action.timestamp,
        })),
    }
}
