//! Stops all members at the same log position, either after a snapshot (`SHUTDOWN`) or without one
//! (`ABORT`) (09 §10.3, §10.4).
//!
//! ```text
//!   leader     sends TerminationPosition(P)
//!   followers  read the log up to P, as do their services ──► send TerminationAck
//!   leader     has all acks, or times out ──► stops, which ends its log stream ──► followers stop
//! ```
//!
//! If the leader fails before this completes, the cluster keeps running, because the next leader
//! does not know about the termination.

use super::{
    counters::ModuleState, error::ModuleError, member::Member, order_outcome::OrderOutcome,
    tools::NOBODY,
};
use crate::{
    codecs::{
        consensus::{TerminationAck, TerminationPosition},
        service::RequestServiceAck,
    },
    election::{Closed, State, To},
};

/// The interval at which a termination message is repeated.
const AGAIN_NS: i64 = 100_000_000;

/// A termination message between members.
#[derive(Clone, Copy, Debug)]
pub(super) enum TerminationMessage {
    Wanted(TerminationPosition),
    Reached(TerminationAck),
}

/// A termination in progress.
#[derive(Debug)]
pub(super) struct Termination {
    leadership_term_id: i64,
    log_position: i64,
    /// The members whose ack the leader has not received.
    missing: Vec<i32>,
    step: Step,
    told_ns: Option<i64>,
    /// Whether this member was the leader that accepted the `SHUTDOWN` or `ABORT` command.
    is_own: bool,
    /// Whether the shutdown's snapshot has failed.
    pub(super) lacks_snapshot: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// Waiting for this member to reach the termination position.
    Come,
    /// Waiting for the local services to ack the position.
    Services,
    /// Waiting for the other members, since this monotonic time. The leader waits for the
    /// followers' acks, and a follower for the end of the leader's log stream.
    Others(i64),
}

impl Termination {
    const fn new((leadership_term_id, log_position): (i64, i64), missing: Vec<i32>) -> Self {
        Self {
            leadership_term_id,
            log_position,
            missing,
            step: Step::Come,
            told_ns: None,
            is_own: false,
            lacks_snapshot: false,
        }
    }

    /// Returns the outcome of the shutdown or abort command, which depends on how many acks are
    /// still missing. `members` is the size of the cluster.
    fn outcome(&self, members: usize) -> OrderOutcome {
        match self.missing.len() {
            missing if 2 * missing >= members => OrderOutcome::EndedWithMinority,
            _ if self.lacks_snapshot => OrderOutcome::EndedWithoutSnapshot,
            0 => OrderOutcome::EndedWithAll,
            _ => OrderOutcome::EndedWithMajority,
        }
    }

    /// Returns the position that services were asked to ack, while their acks are outstanding.
    pub(super) fn awaited_ack(&self) -> Option<i64> {
        (self.step == Step::Services).then_some(self.log_position)
    }

    /// Whether this member is ready to stop, regardless of what the other members do.
    pub(super) const fn is_near(&self) -> bool {
        matches!(self.step, Step::Others(_))
    }
}

impl Member {
    /// Starts terminating all members at the end of what this leader has appended.
    pub(super) fn terminate(&mut self) {
        let Some(log) = &self.node.log.publisher else {
            return;
        };
        let place = (log.leadership_term_id(), log.position());
        let others = self.node.members.others(self.node.own.id);
        let missing = others.map(|member| member.id).collect();
        self.control.termination = Some(Termination {
            is_own: true,
            ..Termination::new(place, missing)
        });
    }

    /// Handles a termination message from another member.
    pub(super) fn on_ending(&mut self, ending: TerminationMessage) {
        match (ending, &mut self.control.termination) {
            (TerminationMessage::Wanted(wanted), None) => {
                let State::Closed(Closed::Follower(following)) = &self.state else {
                    return;
                };
                let is_ahead = wanted.log_position >= self.node.applied;
                if following.term == wanted.leadership_term_id && is_ahead {
                    let place = (wanted.leadership_term_id, wanted.log_position);
                    self.control.termination = Some(Termination::new(place, Vec::new()));
                }
            }
            // The leader has repeated its request, so any ack sent so far has not reached it. Allow
            // the ack to be sent again at once.
            (TerminationMessage::Wanted(_), Some(termination)) => termination.told_ns = None,
            (TerminationMessage::Reached(ack), Some(termination)) => {
                if ack.leadership_term_id == termination.leadership_term_id {
                    termination.missing.retain(|id| *id != ack.member_id);
                }
            }
            (TerminationMessage::Reached(_), None) => {}
        }
    }

    /// Advances the termination, and returns whether this member must stop now.
    pub(super) fn work_on_termination(&mut self) -> Result<bool, ModuleError> {
        let ends = self.advance_termination()?;
        if let Some(termination) = self
            .control
            .termination
            .as_ref()
            .filter(|it| ends && it.is_own)
        {
            let outcome = termination.outcome(self.settings.members.len());
            self.counters.set_order_outcome(outcome);
        }
        Ok(ends)
    }

    fn advance_termination(&mut self) -> Result<bool, ModuleError> {
        let (leads, leader) = (self.leads(), self.leader());
        let Some(termination) = &mut self.control.termination else {
            return Ok(false);
        };
        let now_ns = self.node.now.mono_ns;
        let place = termination.log_position;
        let is_due = termination
            .told_ns
            .is_none_or(|told_ns| now_ns >= told_ns.saturating_add(AGAIN_NS));
        if leads && is_due {
            let wanted = TerminationPosition {
                leadership_term_id: termination.leadership_term_id,
                log_position: place,
            };
            for id in &termination.missing {
                self.peers.send_message(To::Member(*id), &wanted)?;
            }
            termination.told_ns = Some(now_ns);
        }
        match termination.step {
            Step::Come => {
                let is_there = self.node.applied >= place && !self.node.holds_log;
                if is_there && !self.control.is_taking() {
                    let ask = RequestServiceAck {
                        log_position: place,
                    };
                    if self.node.services.send_message(&ask)? {
                        self.set_step(Step::Services);
                        self.enter_state(ModuleState::Terminating);
                    }
                }
            }
            Step::Services => {
                if self.node.services.take_acks(place, None)? {
                    self.set_step(Step::Others(now_ns));
                }
            }
            Step::Others(since_ns) => {
                let is_over =
                    now_ns >= since_ns.saturating_add(self.node.context.termination_timeout.0);
                if leads {
                    return Ok(is_over || termination.missing.is_empty());
                }
                if is_due {
                    termination.told_ns = Some(now_ns);
                    let ack = TerminationAck {
                        leadership_term_id: termination.leadership_term_id,
                        log_position: place,
                        member_id: self.settings.member_id,
                    };
                    self.peers.send_message(To::Member(leader), &ack)?;
                }
                return Ok(is_over || self.node.log.is_ending() || leader == NOBODY);
            }
        }
        Ok(false)
    }

    fn set_step(&mut self, step: Step) {
        if let Some(termination) = &mut self.control.termination {
            termination.step = step;
        }
    }
}
