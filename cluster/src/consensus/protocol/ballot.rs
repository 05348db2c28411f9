//! Vote requests, votes, and the two ballot states of candidate and voter (spec 09 §11.3, §19.4 P,
//! M and D).

use super::{
    edges::Code,
    effect::To,
    message::{Message, Proven, RequestVote, UnsentMessage, Vote},
    reason::Reason,
    state::{CandidateBallot, Closed, Following, State},
    transfer,
    turn::StepContext,
};
use crate::consensus::{
    evidence::{Kind, Rank},
    rules::Rules,
};

pub(crate) fn request_vote(
    state: State,
    turn: &mut StepContext<'_>,
    member: usize,
    request: &RequestVote,
) -> State {
    let code = state.code();
    let keep =
        turn.rules().is_strict_or_mixed() && request.candidate_term_id > turn.common.candidate_term;
    match code {
        Code::Init => {
            if keep {
                turn.common.deferred_vote_request = Some((*request, turn.now()));
            }
            return state;
        }
        Code::Closed => return request_in_term(state, turn, member, request, keep),
        Code::Canvass if !turn.common.writes.is_empty() || turn.is_too_early(request) => {
            turn.common.deferred_vote_request = Some((*request, turn.now()));
            return state;
        }
        Code::Canvass
        | Code::Nominate
        | Code::CandidateBallot
        | Code::FollowerBallot
        | Code::LeaderLogReplication
        | Code::LeaderReplay
        | Code::LeaderInit
        | Code::LeaderReady
        | Code::FollowerLogReplication
        | Code::FollowerReplay
        | Code::FollowerCatchupInit
        | Code::FollowerCatchupAwait
        | Code::FollowerCatchup
        | Code::FollowerLogInit
        | Code::FollowerLogAwait
        | Code::FollowerReady => {}
    }
    let candidate = Rank {
        term: request.log_leadership_term_id,
        position: request.log_position,
    };
    let is_higher = request.candidate_term_id > turn.common.candidate_term;
    if turn.common.impaired.is_some()
        && !(is_higher && may_vote(code) && turn.may_elect(member, candidate))
    {
        // This node is impaired: it may have lost votes or log data. It therefore abstains. It does
        // not refuse, because under Aeron's rules a refusal is a veto.
        turn.adopt_term(request.candidate_term_id);
        return state;
    }
    if !is_higher {
        let vote = turn.vote_for(
            request.candidate_member_id,
            request.candidate_term_id,
            false,
        );
        turn.send_to(member, Message::Vote(Proven::refusal(vote)));
        return state;
    }
    if turn.rank() > candidate {
        turn.common.candidate_term = request.candidate_term_id;
        persist_vote(turn, request, false);
        if let Some(leading) = state.leading().cloned() {
            turn.answer(&leading, member, candidate.term);
        }
        return state;
    }
    if !may_vote(code) {
        return state;
    }
    turn.common.raise_promise(request.candidate_term_id);
    turn.common.voted_term = Some(request.candidate_term_id);
    turn.note_elected(request.candidate_term_id);
    persist_vote(turn, request, true);
    turn.enter(code, State::FollowerBallot, Reason::Voted)
}

const fn may_vote(code: Code) -> bool {
    matches!(
        code,
        Code::Canvass | Code::Nominate | Code::CandidateBallot | Code::FollowerBallot
    )
}

/// Handles a vote request in `CLOSED`, when no election is running. A request for a greater term
/// ends the current term (09 §5.4), unless its leader can go on. It is answered on entering `CANVASS`
/// (§19.4 P 6).
fn request_in_term(
    state: State,
    turn: &mut StepContext<'_>,
    member: usize,
    request: &RequestVote,
    keep: bool,
) -> State {
    let ends = match turn.rules() {
        Rules::Aeron => request.candidate_term_id > turn.common.leadership_term_id,
        Rules::Mixed | Rules::Strict => keep,
    };
    if !ends || matches!(state, State::Closed(Closed::Stopped(_))) {
        return state;
    }
    if keep {
        turn.common.deferred_vote_request = Some((*request, turn.now()));
    }
    let has_leader = match state.leading() {
        Some(leading) => turn.has_quorum_without(leading, member),
        None => state.following().is_some_and(|it| turn.still_leads(it)),
    };
    if has_leader && turn.majority_wins() {
        return state;
    }
    turn.enter_init(Code::Closed, Reason::VoteRequest)
}

impl StepContext<'_> {
    /// Returns whether a follower's leader has neither canvassed nor stood since it last claimed to lead.
    pub(super) fn still_leads(&self, following: &Following) -> bool {
        self.common.members[following.leader].leads == Some(following.term)
    }

    /// Takes the vote request that waits for an answer. Under the strict rules, one may have been put off for a
    /// whole term, so it counts only while its ballot may last.
    pub(super) fn take_vote_request(&mut self) -> Option<RequestVote> {
        let is_awaited = self.has_vote_request();
        let (request, _) = self.common.deferred_vote_request?;
        if is_awaited && self.is_too_early(&request) {
            return None;
        }
        self.common.deferred_vote_request = None;
        is_awaited.then_some(request)
    }

    /// Returns whether a new member would abstain only because the request has overtaken another voter's canvass.
    /// It does not wait for one that it has reported as missing.
    fn is_too_early(&self, request: &RequestVote) -> bool {
        let common = &*self.common;
        let candidate = common.index_of(request.candidate_member_id);
        let is_unheard = |it| Some(it) != candidate && common.evidence_at_stamp(it).is_none();
        request.log_leadership_term_id < 0
            && common.is_new()
            && common.impaired.is_some_and(|it| !it.is_reported)
            && self.majority_wins()
            && common.other_voters().any(is_unheard)
    }

    pub(super) fn has_vote_request(&self) -> bool {
        let since_ns = self.now() - self.facts.settings.election_timeout_ns;
        (self.common.deferred_vote_request)
            .is_some_and(|(_, at_ns)| at_ns > since_ns || !self.majority_wins())
    }
}

fn persist_vote(turn: &mut StepContext<'_>, request: &RequestVote, granted: bool) {
    let candidate = request.candidate_member_id;
    let vote = turn.vote_for(candidate, request.candidate_term_id, granted);
    turn.persist(Some((To::Member(candidate), UnsentMessage::Vote(vote))));
}

pub(crate) fn vote(state: State, turn: &mut StepContext<'_>, member: usize, vote: &Vote) -> State {
    if let Some(leading) = state.leading() {
        let called = turn.common.called;
        let was_called = called.is_some_and(|called| called.term == leading.term);
        if was_called && vote.vote && vote.candidate_term_id == leading.term {
            // In a leadership transfer, this vote arrived after the election was won, so the voter
            // has missed the first `NewLeadershipTerm`. Send one now rather than at the next
            // interval.
            let log_term = vote.log_leadership_term_id;
            if state.code() == Code::Closed {
                turn.answer_established(leading, member, log_term);
            } else {
                turn.answer(leading, member, log_term);
            }
        }
        return state;
    }
    let State::CandidateBallot(ballot) = state else {
        return transfer::on_vote(state, turn, member, vote);
    };
    if vote.candidate_term_id == ballot.term && vote.candidate_member_id == turn.own_id() {
        let given = Some((ballot.term, true));
        // A leader that transferred leadership has already voted, and so refuses the later vote
        // request. That refusal must not replace its vote.
        if turn.common.members[member].vote != given || !turn.rules().is_strict_or_mixed() {
            turn.common.members[member].vote = Some((vote.candidate_term_id, vote.vote));
        }
        let rank = Rank {
            term: vote.log_leadership_term_id,
            position: vote.log_position,
        };
        turn.report_of(member, Kind::Vote, rank, vote.candidate_term_id);
    }
    State::CandidateBallot(ballot)
}

pub(crate) fn candidate_tick(ballot: CandidateBallot, turn: &mut StepContext<'_>) -> State {
    let cast = |granted| {
        let voters = turn.common.other_voters().chain([turn.common.own]);
        voters
            .filter(|&at| turn.common.members[at].vote == Some((ballot.term, granted)))
            .count()
    };
    let (granted, refused) = (cast(true), cast(false));
    if refused > 0 {
        turn.common.refused_term = Some(ballot.term);
    }
    let closed = turn.common.gracefully_closed_leader;
    let missing = turn.common.other_voters().any(|member| {
        Some(member) != closed && turn.common.members[member].vote != Some((ballot.term, true))
    });
    let has_quorum = granted >= turn.needed();
    if !missing && has_quorum {
        return turn.lead(Code::CandidateBallot, ballot.term, Reason::UnanimousLeader);
    }
    if turn.majority_wins() {
        if has_quorum {
            return turn.lead(Code::CandidateBallot, ballot.term, Reason::QuorumLeader);
        }
        if refused > turn.common.voter_count() - turn.needed() {
            return turn.enter_canvass(Code::CandidateBallot, Reason::Refused);
        }
        if refused < turn.needed() && breaks_tie(&ballot, turn) {
            return renominate(turn);
        }
    }
    if turn.since_state_change() < turn.facts.settings.election_timeout_ns {
        return State::CandidateBallot(ballot);
    }
    if has_quorum && refused == 0 && !turn.may_have_lost_voters(ballot.term) {
        return turn.lead(Code::CandidateBallot, ballot.term, Reason::QuorumLeader);
    }
    if granted + refused < turn.needed() {
        turn.suspend_candidacy();
    }
    turn.depose_java();
    turn.enter_canvass(
        Code::CandidateBallot,
        if refused > 0 {
            Reason::Refused
        } else {
            Reason::BallotTimeout
        },
    )
}

/// Returns whether this candidate should break a split vote by standing again at once. It should if
/// every member but the former leader has voted, and the candidate's log ranks above those of all
/// members that refused it. The other candidates stay in their ballots, where they can still vote.
fn breaks_tie(ballot: &CandidateBallot, turn: &StepContext<'_>) -> bool {
    let common = &*turn.common;
    let since_ns = turn.now() - turn.facts.settings.leader_heartbeat_timeout_ns;
    let vote_of = |at: usize| {
        let vote = common.members[at].vote;
        vote.and_then(|(term, granted)| (term == ballot.term).then_some(granted))
    };
    let is_lost_leader = |at: usize| {
        let member = &common.members[at];
        let is_silent = member.leads.is_some() && member.heard_ns.is_none_or(|ns| ns <= since_ns);
        is_silent || [common.gracefully_closed_leader, common.abdicated].contains(&Some(at))
    };
    let is_no_obstacle = |at: usize| match vote_of(at) {
        Some(granted) => granted || !turn.is_outranked_by(at),
        None => is_lost_leader(at),
    };
    common.impaired.is_none()
        && common.other_voters().any(|at| vote_of(at) == Some(false))
        && common.other_voters().all(is_no_obstacle)
}

/// Starts a new candidacy after a split vote, which no candidate can win. The ballot has shown
/// where the others' logs end, so this needs neither the ballot's timeout nor another canvass.
fn renominate(turn: &mut StepContext<'_>) -> State {
    turn.enter_canvass(Code::CandidateBallot, Reason::Refused);
    turn.enter_nominate(turn.now(), None, Reason::QuorumCanvass)
}

pub(crate) fn follower_tick(turn: &mut StepContext<'_>) -> State {
    if turn.since_state_change() < turn.facts.settings.election_timeout_ns {
        return State::FollowerBallot;
    }
    turn.depose_java();
    turn.enter_canvass(Code::FollowerBallot, Reason::BallotTimeout)
}
