//! Admin commands that have been given to a leader, and are polled for their results. Both the
//! blocking methods of `Member` and a member's admin agent use them.

use taranis_transport::counters::type_id::CLUSTER_CONTROL_TOGGLE;

use super::{
    ACTIVE, AdminCommand, Member, Members, NEUTRAL, SUSPEND_TOGGLE, error::OperatorError,
    outcome::CounterReading,
};
use crate::{
    consensus::lateness::Obstacle,
    module::{monitoring::counters::TRANSFER_OBSTACLE, transfer_toggle},
};

pub(super) const TRANSFER: &str = "TRANSFER";

/// A command for the whole cluster that is in progress.
#[derive(Debug)]
pub(crate) struct PendingCommand {
    command: AdminCommand,
    before: CounterReading,
    began_ns: i64,
}

impl PendingCommand {
    /// Sets the control toggle of `leader`.
    pub(crate) fn begin(
        leader: &Member,
        command: AdminCommand,
        now_ns: i64,
    ) -> Result<Self, OperatorError> {
        let view = &leader.view;
        leader.check_state(command.name(), command.needs())?;
        let before = view.read_counters();
        let toggle = match command {
            AdminCommand::Resume if view.toggle() == SUSPEND_TOGGLE => SUSPEND_TOGGLE,
            _ => NEUTRAL,
        };
        view.set_toggle(
            command.name(),
            CLUSTER_CONTROL_TOGGLE,
            toggle,
            command.toggle(),
        )?;
        Ok(Self {
            command,
            before,
            began_ns: now_ns,
        })
    }

    /// Returns a description of the result, or `None` while the command is in progress.
    pub(crate) fn poll(
        &self,
        leader: &Member,
        now_ns: i64,
    ) -> Option<Result<String, OperatorError>> {
        let done = leader
            .view
            .read_counters()
            .outcome_of(self.command, &self.before)?;
        let took_ms = (now_ns - self.began_ns) / 1_000_000;
        Some(done.map(|what| format!("{what} after {took_ms} ms")))
    }
}

/// A leadership transfer that is in progress.
#[derive(Debug)]
pub(crate) struct PendingTransfer {
    to: Option<i32>,
    /// Whether the leader has given up rather than stepped down, and when to ask for the members.
    ended: Option<(bool, i64)>,
}

impl PendingTransfer {
    /// Sets the control toggle of `leader`, if `members` allows the transfer.
    pub(crate) fn begin(
        leader: &Member,
        to: Option<i32>,
        members: &Members,
    ) -> Result<Self, OperatorError> {
        leader.check_state(TRANSFER, ACTIVE)?;
        if let Some(why) = members.transfer_refusal(to) {
            return Err(OperatorError::NotTransferred { to, why });
        }
        let view = &leader.view;
        view.set_toggle(
            TRANSFER,
            CLUSTER_CONTROL_TOGGLE,
            NEUTRAL,
            transfer_toggle(to),
        )?;
        Ok(Self { to, ended: None })
    }

    /// Returns the time from which a membership query would show the result.
    pub(crate) fn needs_members_since(&self) -> Option<i64> {
        self.ended.map(|(_, since_ns)| since_ns)
    }

    /// Returns the new leader's id, or `None` while the transfer is in progress. `members_since`
    /// returns the answer to a membership query that was sent at or after a given time, if any.
    pub(crate) fn poll(
        &mut self,
        leader: &Member,
        now_ns: i64,
        members_since: impl FnOnce(i64) -> Result<Option<Members>, OperatorError>,
    ) -> Result<Option<i32>, OperatorError> {
        let (has_given_up, since_ns) = match self.ended {
            Some(ended) => ended,
            None if !leader.leads() => (false, now_ns + 1),
            // The member has reset its control toggle and still appears to lead, so report the
            // transfer as failed. This can rarely be wrong: the member may have stepped down
            // between the reads of its role and of the toggle, with another command arriving since.
            None if leader.view.toggle() == NEUTRAL => (true, now_ns + 1),
            None => return Ok(None),
        };
        self.ended = Some((has_given_up, since_ns));
        let (Some(members), to) = (members_since(since_ns)?, self.to) else {
            return Ok(None);
        };
        let why = match members.leader {
            _ if has_given_up => match Obstacle::from_code(leader.view.value(TRANSFER_OBSTACLE)) {
                Some(obstacle) => obstacle.explain(to).to_owned(),
                None => members.describe_progress(to),
            },
            Some(id) if id == members.member_id => format!("member {id} was elected again"),
            Some(id) if to.is_some_and(|to| to != id) => format!("member {id} was elected"),
            Some(id) => return Ok(Some(id)),
            None => {
                self.ended = Some((false, now_ns + 1));
                return Ok(None);
            }
        };
        Err(OperatorError::NotTransferred { to, why })
    }
}
