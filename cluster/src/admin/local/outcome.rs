//! Decides from a leader's counters whether an admin command has taken effect.

use super::{ACTIVE, AdminCommand, NEUTRAL, SUSPENDED, error::OperatorError};
use crate::module::CommandOutcome;

/// One reading of a member's counters.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CounterReading {
    pub(crate) state: i64,
    pub(super) toggle: i64,
    pub(super) has_ended: bool,
    /// The outcome of the last admin command. Aeron's consensus modules and older Taranis modules
    /// do not report one.
    pub(super) outcome: Option<CommandOutcome>,
    pub(super) snapshots: i64,
    pub(super) commit_position: i64,
    /// The term that the member leads, if it leads.
    pub(super) led_term: Option<i64>,
}

type Verdict = Result<&'static str, OperatorError>;

impl CounterReading {
    /// Returns the result of an admin command, or `None` while it is in progress. `before` is the
    /// reading from before the command was sent.
    pub(super) fn outcome_of(&self, command: AdminCommand, before: &Self) -> Option<Verdict> {
        // If the module reports no outcome, the best evidence of success is that the commit
        // position has advanced since the command was sent.
        let has_advanced = self.commit_position > before.commit_position;
        let is_done = self
            .outcome
            .map_or(has_advanced, |it| it == CommandOutcome::Done);
        match command {
            AdminCommand::Shutdown | AdminCommand::Abort => {
                self.has_ended.then(|| self.ending(command.name()))
            }
            _ if self.has_ended || self.led_term.is_none() || self.led_term != before.led_term => {
                let command = command.name();
                Some(Err(OperatorError::LeaderGone { command }))
            }
            AdminCommand::Suspend | AdminCommand::Resume | AdminCommand::StandbySnapshot
                if !is_done =>
            {
                None
            }
            AdminCommand::StandbySnapshot => {
                (self.toggle == NEUTRAL).then_some(Ok("the log asks standby nodes for a snapshot"))
            }
            AdminCommand::Suspend => {
                (self.state == SUSPENDED).then_some(Ok("the cluster is suspended"))
            }
            AdminCommand::Resume => (self.state == ACTIVE).then_some(Ok("the cluster has resumed")),
            AdminCommand::Snapshot if self.toggle != NEUTRAL => None,
            AdminCommand::Snapshot if self.outcome == Some(CommandOutcome::Pending) => None,
            AdminCommand::Snapshot if is_done && self.snapshots > before.snapshots => {
                Some(Ok("the cluster has taken a snapshot"))
            }
            AdminCommand::Snapshot => Some(Err(OperatorError::SnapshotFailed)),
        }
    }

    fn ending(&self, command: &'static str) -> Verdict {
        let why = match self.outcome {
            None | Some(CommandOutcome::EndedWithAll) => return Ok("the cluster has ended"),
            Some(CommandOutcome::EndedWithMajority) => {
                return Ok("the cluster has ended, and a minority of its members did not answer,");
            }
            Some(CommandOutcome::EndedWithMinority) => {
                "no majority confirmed the end, so the other members may still be running"
            }
            Some(CommandOutcome::EndedWithoutSnapshot) => {
                "its snapshot failed, so it will replay its log; see its error log for the cause"
            }
            Some(CommandOutcome::Pending | CommandOutcome::Done | CommandOutcome::Failed) => {
                "for another reason, so the other members may still be running; see its log for the cause"
            }
        };
        Err(OperatorError::Unconfirmed { command, why })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BEFORE: CounterReading = CounterReading {
        state: ACTIVE,
        toggle: NEUTRAL,
        has_ended: false,
        outcome: Some(CommandOutcome::Done),
        snapshots: 1,
        commit_position: 96,
        led_term: Some(3),
    };

    /// Returns whether the command counts as a success in a cluster that keeps committing and
    /// snapshotting.
    fn succeeds(
        command: AdminCommand,
        outcome: CommandOutcome,
        change: impl Fn(&mut CounterReading),
    ) -> Option<bool> {
        let mut seen = CounterReading {
            outcome: Some(outcome),
            snapshots: 2,
            commit_position: 960,
            ..BEFORE
        };
        change(&mut seen);
        seen.outcome_of(command, &BEFORE).map(|it| it.is_ok())
    }

    #[test]
    fn the_commit_of_other_messages_does_not_complete_an_admin_command() {
        for (command, state) in [
            (AdminCommand::Suspend, SUSPENDED),
            (AdminCommand::Resume, ACTIVE),
            (AdminCommand::StandbySnapshot, ACTIVE),
            (AdminCommand::Snapshot, ACTIVE),
        ] {
            let enter = |seen: &mut CounterReading| seen.state = state;
            assert_eq!(succeeds(command, CommandOutcome::Pending, enter), None);
            assert_eq!(succeeds(command, CommandOutcome::Done, enter), Some(true));
        }
    }

    #[test]
    fn a_failed_snapshot_command_is_reported_as_failed() {
        let verdict = succeeds(AdminCommand::Snapshot, CommandOutcome::Failed, |_| {});
        assert_eq!(verdict, Some(false));
    }

    #[test]
    fn an_election_between_two_readings_is_noticed() {
        let elect = |seen: &mut CounterReading| seen.led_term = Some(4);
        let verdict = succeeds(AdminCommand::StandbySnapshot, CommandOutcome::Done, elect);
        assert_eq!(verdict, Some(false));
    }

    #[test]
    fn a_shutdown_needs_a_majority_and_its_snapshot() {
        for code in 0..=7 {
            let end = |seen: &mut CounterReading| seen.has_ended = true;
            let verdict = succeeds(AdminCommand::Shutdown, CommandOutcome::of(code), end);
            assert_eq!(verdict, Some(matches!(code, 3 | 4)), "{code}");
        }
    }
}
