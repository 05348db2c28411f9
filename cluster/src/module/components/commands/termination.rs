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

use crate::{
    consensus::{
        codecs::{
            ConsensusMessage,
            consensus::{TerminationAck, TerminationPosition},
            service::RequestServiceAck,
        },
        protocol::To,
    },
    module::{
        commands::outcome::CommandOutcome,
        component::{Component, Due, needs},
        control::Activity,
        error::ModuleError,
        events::Event,
        member_list::NO_MEMBER,
        monitoring::counters::ModuleState,
    },
};

/// The interval at which a termination message is repeated.
const AGAIN_NS: i64 = 100_000_000;

needs! {
    struct TerminatorNeeds;
    mut: services, peers, control;
    ref: context, own, members, leader_log, log, now, counters, election;
}

/// The component that takes this member through a shutdown of the cluster.
#[derive(Debug, Default)]
pub(crate) struct Terminator(Option<Termination>);

/// A termination in progress.
#[derive(Debug)]
struct Termination {
    leadership_term_id: i64,
    log_position: i64,
    /// The members whose ack the leader has not received.
    missing: Vec<i32>,
    step: Step,
    sent_ns: Option<i64>,
    /// Whether this member was the leader that accepted the `SHUTDOWN` or `ABORT` command.
    is_own: bool,
    /// Whether the shutdown's snapshot has failed.
    lacks_snapshot: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// Waiting for this member to reach the termination position.
    Come,
    /// Waiting for the local services to ack the position, since this monotonic time. A hung one is
    /// waited for only half of the timeout, so that a follower acks before its leader gives up.
    Services(i64),
    /// Waiting for the other members, since this monotonic time. The leader waits for the
    /// followers' acks, and a follower for the end of the leader's log stream.
    Others(i64),
}

impl Termination {
    const fn new(leadership_term_id: i64, log_position: i64, missing: Vec<i32>) -> Self {
        Self {
            leadership_term_id,
            log_position,
            missing,
            step: Step::Come,
            sent_ns: None,
            is_own: false,
            lacks_snapshot: false,
        }
    }

    /// Returns the outcome of the shutdown or abort command, which depends on how many acks are
    /// still missing. `members` is the number of voters.
    fn outcome(&self, members: usize) -> CommandOutcome {
        match self.missing.len() {
            missing if 2 * missing >= members => CommandOutcome::EndedWithMinority,
            _ if self.lacks_snapshot => CommandOutcome::EndedWithoutSnapshot,
            0 => CommandOutcome::EndedWithAll,
            _ => CommandOutcome::EndedWithMajority,
        }
    }

    /// Advances the termination, and returns whether this member must stop now.
    fn advance(&mut self, needs: &mut TerminatorNeeds<'_>) -> Result<bool, ModuleError> {
        let leads = needs.election.leads();
        let (now_ns, place) = (needs.now.mono_ns, self.log_position);
        let is_due = self
            .sent_ns
            .is_none_or(|sent_ns| now_ns >= sent_ns.saturating_add(AGAIN_NS));
        if leads && is_due {
            let wanted = TerminationPosition {
                leadership_term_id: self.leadership_term_id,
                log_position: place,
            };
            for id in &self.missing {
                needs.peers.send_message(To::Member(*id), &wanted)?;
            }
            self.sent_ns = Some(now_ns);
        }
        match self.step {
            Step::Come => {
                let is_there = needs.log.applied() >= place && !needs.log.is_held();
                let ask = RequestServiceAck {
                    log_position: place,
                };
                if is_there
                    && !needs.control.has(Activity::Snapshot)
                    && needs.services.send_message(&ask)?
                {
                    self.step = Step::Services(now_ns);
                    needs
                        .control
                        .enter(ModuleState::Terminating, needs.counters);
                }
            }
            Step::Services(since_ns) => {
                if needs.services.take_acks(place, None)? {
                    self.step = Step::Others(now_ns);
                } else if now_ns - since_ns >= needs.context.termination_timeout.0 / 2 {
                    tracing::warn!(
                        "the member stops, although a service has not confirmed log position {place}"
                    );
                    needs.services.give_up_snapshot(place);
                    self.step = Step::Others(now_ns);
                }
            }
            Step::Others(since_ns) => {
                let is_over =
                    now_ns >= since_ns.saturating_add(needs.context.termination_timeout.0);
                if leads {
                    return Ok(is_over || self.missing.is_empty());
                }
                let leader = needs.election.leader();
                if is_due {
                    self.sent_ns = Some(now_ns);
                    let ack = TerminationAck {
                        leadership_term_id: self.leadership_term_id,
                        log_position: place,
                        member_id: needs.own.id,
                    };
                    needs.peers.send_message(To::Member(leader), &ack)?;
                }
                return Ok(is_over || needs.log.is_ending() || leader == NO_MEMBER);
            }
        }
        Ok(false)
    }
}

impl Component for Terminator {
    type Needs<'a> = TerminatorNeeds<'a>;

    #[inline]
    fn due(&self, _: &TerminatorNeeds<'_>) -> Due {
        Due::busy_if(self.0.is_some())
    }

    fn poll(&mut self, needs: &mut TerminatorNeeds<'_>) -> Result<usize, ModuleError> {
        let Some(termination) = &mut self.0 else {
            return Ok(0);
        };
        let before = termination.step;
        let ends = termination.advance(needs)?;
        if ends && termination.is_own {
            termination.missing.retain(|id| needs.members.is_voter(*id));
            let outcome = termination.outcome(needs.members.voter_count());
            needs.counters.set_command_outcome(outcome);
        }
        needs.control.set(Activity::Terminated, ends);
        Ok(usize::from(ends || termination.step != before))
    }

    /// The termination is given up, unless this member only waits for the others.
    fn on_election(&mut self, _: i64, needs: &mut TerminatorNeeds<'_>) {
        let given_up = self.0.take_if(|it| !matches!(it.step, Step::Others(_)));
        if let Some(termination) = given_up.filter(|it| matches!(it.step, Step::Services(_))) {
            needs.services.give_up_snapshot(termination.log_position);
        }
        needs.control.set(Activity::Termination, self.0.is_some());
        if needs.control.state() == ModuleState::Terminating && self.0.is_none() {
            needs.control.enter(ModuleState::Active, needs.counters);
        }
    }

    fn on_event(
        &mut self,
        event: &Event<'_>,
        needs: &mut TerminatorNeeds<'_>,
    ) -> Result<(), ModuleError> {
        match (event, &mut self.0) {
            (Event::Terminate, _) => self.begin(needs),
            (Event::Message(message), _) => self.on_message(message, needs),
            (Event::RequestedSnapshotEnded(outcome), Some(termination)) => {
                termination.lacks_snapshot = *outcome == CommandOutcome::Failed;
            }
            _ => {}
        }
        needs.control.set(Activity::Termination, self.0.is_some());
        Ok(())
    }
}

impl Terminator {
    /// Starts terminating all members at the end of what this leader has appended.
    fn begin(&mut self, needs: &TerminatorNeeds<'_>) {
        let Some(log) = needs.leader_log.publisher() else {
            return;
        };

        let missing = needs.members.others().map(|member| member.id);
        let missing = missing.filter(|id| {
            needs.members.is_voter(*id) || needs.election.is_heard(*id, needs.now.mono_ns)
        });
        self.0 = Some(Termination {
            is_own: true,
            ..Termination::new(log.leadership_term_id(), log.position(), missing.collect())
        });
    }

    /// Handles a termination message from another member.
    fn on_message(&mut self, message: &ConsensusMessage<'_>, needs: &TerminatorNeeds<'_>) {
        match (message, &mut self.0) {
            (ConsensusMessage::TerminationPosition(wanted), None) => {
                let term = needs.election.following().map(|following| following.term);
                let is_ahead = wanted.log_position >= needs.log.applied();
                if term == Some(wanted.leadership_term_id) && is_ahead {
                    self.0 = Some(Termination::new(
                        wanted.leadership_term_id,
                        wanted.log_position,
                        Vec::new(),
                    ));
                }
            }
            // The leader has repeated its request, so any ack sent so far has not reached it. Allow
            // the ack to be sent again at once.
            (ConsensusMessage::TerminationPosition(_), Some(termination)) => {
                termination.sent_ns = None;
            }
            (ConsensusMessage::TerminationAck(ack), Some(termination))
                if ack.leadership_term_id == termination.leadership_term_id =>
            {
                termination.missing.retain(|id| *id != ack.member_id);
            }
            _ => {}
        }
    }
}
