//! Raft's leadership transfer (thesis §3.10), implemented with Aeron's messages and within the
//! rules of 09 §19.4.
//!
//! ```text
//!   leader of term T   stops appending; waits until its log is committed and recorded by N
//!                      stores term T' on disk ──► sends an unsolicited Vote(T', for N, TRUE)
//!                      steps down, and ends its log stream after the vote
//!   follower N         has consumed the whole log ──► becomes a candidate in T' without a canvass,
//!                      and already holds that vote
//! ```
//!
//! The vote is one that N could have requested. The voter is bound by term T' and appends nothing
//! more, and the vote counts only if N's log is at least as up to date as the voter's. Java members
//! and older Taranis versions ignore a vote outside a ballot. For them, the end of the log stream
//! starts an ordinary election.

use super::{
    common::Common,
    edges::Code,
    effect::{Ticket, To},
    message::{CommitPosition, Message, UnsentMessage, Vote},
    reason::Reason,
    state::{Closed, Init, Leading, Stage, State},
    turn::StepContext,
};
use crate::consensus::{
    evidence::{Kind, Rank},
    lateness::Resignation,
    rules::PROTOCOL_JAVA,
};

/// The number of election timeouts for which a leader that is to stop voting does not stand after
/// its transfer. If it won against a slow successor, it would only transfer again.
const DEPARTING_TIMEOUTS: i64 = 4;

/// The same for a leader that has resigned. It covers a split vote among the others.
const RESIGNED_TIMEOUTS: i64 = 2;

/// The unsolicited vote with which a leader transfers leadership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TransferVote {
    pub(crate) term: i64,
    pub(crate) by: usize,
    /// The last term and position of the voter's log.
    rank: Rank,
}

/// Transfers leadership and steps down, once the whole log, which ends at `log_position`, is
/// committed and a successor has recorded it.
pub(crate) fn hand_over(
    state: State,
    turn: &mut StepContext<'_>,
    to: Option<i32>,
    log_position: i64,
) -> State {
    let State::Closed(Closed::Leader(leading)) = &state else {
        return state;
    };
    let is_all_committed = turn.append().position() == log_position
        && turn.common.commit >= log_position
        && turn.common.impaired.is_none()
        && !turn.common.roles.is_changing();
    if !is_all_committed {
        return state;
    }
    let Some(successor) = turn.successor(leading, to, log_position) else {
        return state;
    };
    // Send the final commit position, so that the successor has nothing left to apply as leader.
    let commit = CommitPosition {
        leadership_term_id: leading.term,
        log_position,
        leader_member_id: turn.own_id(),
    };
    turn.send(To::All, Message::CommitPosition(commit));
    let mut init = Init::new(Stage::TransferVote, None);
    if turn.rules().is_strict_or_mixed() {
        init.waiting = turn.call(successor);
    }
    turn.enter(Code::Closed, State::Init(init), Reason::HandedOver)
}

/// Ends a term at once, on its leader and on the followers. That needs no write, and is as safe as a
/// timeout. The leader then leaves the next ballot to the others, even if its log is the longest.
pub(super) fn on_resignation(state: State, turn: &mut StepContext<'_>, word: Resignation) -> State {
    let (leader, term) = (
        turn.common.index_of(word.leader_member_id),
        word.leadership_term_id,
    );
    if leader == Some(turn.common.own) && state.leading().is_some_and(|it| it.term == term) {
        let yield_ns = RESIGNED_TIMEOUTS * turn.facts.settings.election_timeout_ns;
        turn.common.yields_until_ns = Some(turn.now() + yield_ns);
        return turn.enter_init(state.code(), Reason::Timeout);
    }
    if state
        .following()
        .is_some_and(|it| (Some(it.leader), it.term) == (leader, term))
    {
        turn.common.gracefully_closed_leader = leader;
        turn.common.leader_update_ns = None;
        return turn.enter_init(state.code(), Reason::LogEnded);
    }
    state
}

/// Handles a vote that arrives outside this member's own ballot, which may be a leadership
/// transfer.
pub(crate) fn on_vote(
    state: State,
    turn: &mut StepContext<'_>,
    member: usize,
    vote: &Vote,
) -> State {
    let is_of_its_leader = match &state {
        State::Closed(Closed::Follower(following)) => {
            following.leader == member && following.term == vote.log_leadership_term_id
        }
        // The leader's log stream may have ended before its vote arrived.
        State::Init(_) | State::Canvass(_) => true,
        State::Nominate(_)
        | State::CandidateBallot(_)
        | State::FollowerBallot
        | State::LeaderLogReplication(_)
        | State::LeaderReplay(_)
        | State::LeaderInit(_)
        | State::LeaderReady(_)
        | State::FollowerLogReplication(_)
        | State::FollowerReplay(_)
        | State::FollowerCatchupInit(_)
        | State::FollowerCatchupAwait(_)
        | State::FollowerCatchup(_)
        | State::FollowerLogInit(_)
        | State::FollowerLogAwait(_)
        | State::FollowerReady(_)
        | State::Closed(Closed::Leader(_) | Closed::Stopped(_)) => false,
    };
    let is_for_this = vote.vote && vote.candidate_member_id == turn.own_id();
    let is_valid = turn.rules().is_strict_or_mixed() && turn.common.shares_ballot_with(member);
    if is_of_its_leader && is_for_this && is_valid {
        turn.common.called = Some(TransferVote {
            term: vote.candidate_term_id,
            by: member,
            rank: Rank {
                term: vote.log_leadership_term_id,
                position: vote.log_position,
            },
        });
    }
    state
}

impl TransferVote {
    /// Returns whether the vote is still valid: this member has not yet voted or stood in the
    /// vote's term or a later one, has lost no state, and has a log at least as up to date as the
    /// voter's.
    fn holds(&self, common: &Common, own: Rank) -> bool {
        let is_unspent = self.term > common.promise && self.term > common.candidate_term;
        is_unspent && own >= self.rank && common.impaired.is_none() && !common.is_unfit()
    }
}

impl StepContext<'_> {
    /// Returns whether leadership was transferred to this follower, and it has consumed the former
    /// leader's whole log.
    pub(crate) fn has_transfer_vote(&self) -> bool {
        let called = self.common.called.as_ref();
        called.is_some_and(|called| {
            called.holds(self.common, self.rank()) && self.has_consumed(called.rank.position)
        })
    }

    /// Takes the vote of a leadership transfer, if this member may become a candidate with it now.
    pub(crate) fn take_transfer_vote(&mut self) -> Option<TransferVote> {
        let rank = self.rank();
        let called = self.common.called.take()?;
        let appointed = self.facts.settings.appointed_leader;
        let may_stand = appointed.is_none_or(|id| id == self.own_id()) && self.may_try();
        (may_stand && called.holds(self.common, rank)).then_some(called)
    }

    /// Returns a member that has recorded the whole log in this term: `to` if given, or else any.
    /// It prefers members that keep up, and then Taranis, because Java ignores the unsolicited vote.
    fn successor(&self, leading: &Leading, to: Option<i32>, log_position: i64) -> Option<usize> {
        let settings = self.facts.settings;
        let since_ns = self.now() - settings.leader_heartbeat_timeout_ns;
        let is_ready = |&member: &usize| {
            let id = self.common.members[member].id;
            let may_lead = |wanted: Option<i32>| wanted.is_none_or(|wanted| wanted == id);
            let has_all = self
                .common
                .evidence_at_stamp(member)
                .is_some_and(|evidence| {
                    evidence.kind == Kind::Append
                        && evidence.term == leading.term
                        && evidence.position >= log_position
                        && evidence.at_ns > since_ns
                });
            has_all && may_lead(to) && may_lead(settings.appointed_leader)
        };
        let runs_java =
            |member: usize| self.common.members[member].protocol_version == PROTOCOL_JAVA;
        let ready = self.common.other_voters().filter(is_ready);
        ready.min_by_key(|&member| (self.common.is_late(member, self.now()), runs_java(member)))
    }

    /// Writes the next term to disk, and then votes for `successor` in that term. Returns the id
    /// of the write's completion.
    fn call(&mut self, successor: usize) -> Option<Ticket> {
        let highest = self.common.candidate_term.max(self.common.promise);
        let next = highest.checked_add(1)?;
        self.common.raise_promise(next);
        let is_departing = self.common.roles.departing.contains(self.common.own);
        let timeouts = if is_departing { DEPARTING_TIMEOUTS } else { 1 };
        let yield_ns = timeouts * self.facts.settings.election_timeout_ns;
        self.common.yields_until_ns = Some(self.now() + yield_ns);
        self.common.voted_term = Some(next);
        let candidate_member_id = self.common.members[successor].id;
        let vote = self.vote_for(candidate_member_id, next, true);
        let then = (To::Member(candidate_member_id), UnsentMessage::Vote(vote));
        Some(self.persist(Some(then)))
    }
}
