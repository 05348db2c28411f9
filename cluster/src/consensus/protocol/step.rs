//! The election's transition function. It takes a state and one input, and produces the next state
//! and the effects to perform.

use super::{
    ballot, canvass,
    common::Common,
    copy,
    edges::Code,
    effect::{Effect, Effects, NodeStateEntry, Report, Ticket},
    established,
    executor_input::ExecutorInput,
    facts::StepInputs,
    follow, init,
    invariants::checked,
    lead,
    message::{AppendPosition, CanvassPosition},
    packet::Packet,
    precedence,
    reason::Reason,
    refusals, rejoin,
    state::{Closed, State},
    transfer,
    turn::StepContext,
    voters, waiver,
};
use crate::consensus::{
    evidence::{Kind, Rank},
    proposed::TermProposed,
    term_history::{GAP_MAX, TermHistory, TermHistoryWritten},
};

/// The result of an effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The effect succeeded and has no result value.
    Done,
    /// The effect failed.
    Failed,
    /// The candidate term is on disk.
    Proposed(TermProposed),
    /// The entry that Taranis adds to Aeron's `node-state.dat` is on disk. It holds the commit
    /// position, any pending log truncation, and whether the member may have lost state.
    Written(NodeStateEntry),
    /// The change to the recording log's `TERM` entries is on disk.
    TermHistoryWritten(TermHistoryWritten),
    /// The term history (the `TERM` entries) has been checked against the log. This is the version
    /// now on disk.
    TermHistoryChecked(TermHistory),
    /// The log publication exists.
    Published {
        /// The publication's session id.
        log_session_id: i32,
    },
    /// The local archive is recording the log.
    Joined {
        /// The id of the log recording.
        recording_id: i64,
    },
    /// The replication has ended and its recording stopped.
    Replicated,
}

impl StepContext<'_> {
    /// Returns whether `term` is implausibly far above the terms that this node knows. Reports such
    /// a term to the operator, unless an equal or greater one was reported before.
    fn is_out_of_reach(&mut self, term: i64) -> bool {
        let common = &mut *self.common;
        let known = common
            .promise
            .max(common.candidate_term)
            .max(common.leadership_term_id);
        if term <= known.saturating_add(GAP_MAX) {
            return false;
        }
        if common.unreached_reported.is_none_or(|last| last < term) {
            common.unreached_reported = Some(term);
            self.out
                .push(Effect::Report(Report::OutOfReach { term, known }));
        }
        true
    }
}

/// Processes one input, adds its effects to `out`, and returns the next state.
///
/// This does no I/O and reads no clock. It allocates only when the term history grows.
pub fn step(
    state: State,
    common: &mut Common,
    facts: &StepInputs<'_>,
    input: ExecutorInput,
    out: &mut Effects,
) -> State {
    checked(common, facts, |common| {
        transition(state, &mut StepContext { common, facts, out }, input)
    })
}

fn transition(mut state: State, turn: &mut StepContext<'_>, input: ExecutorInput) -> State {
    use ExecutorInput as Input;
    let (common, facts) = (&mut *turn.common, turn.facts);
    match input {
        Input::Tick => return tick(state, turn),
        Input::Message(packet) => return on_message(state, turn, &packet),
        Input::Stamped(stamp, packet) => {
            common.roles.incoming = stamp;
            let state = on_message(state, turn, &packet);
            return voters::watch_replay(state, turn);
        }
        Input::Done(ticket, outcome) => return done(state, turn, ticket, outcome),
        Input::TermEventAppended { ticket, end } => {
            common.term_event_end = Some(end);
            return done(state, turn, ticket, Outcome::Done);
        }
        Input::TermEvent(event) => return follow::term_event(state, turn, event),
        Input::RecordingStopped => return recording_stopped(state, turn),
        Input::Purged(log_start) => common.log_start = common.log_start.max(log_start),
        Input::Held(position) => common.held = position,
        Input::Connecting(is_connecting) => {
            if let State::FollowerCatchup(catchup) = &mut state {
                catchup.is_connecting = is_connecting;
            }
        }
        Input::HandOver { to, log_position } => {
            return transfer::hand_over(state, turn, to, log_position);
        }
        Input::Roster(input) => return voters::on_input(state, turn, *input),
        Input::Resumed { paused_ns } => common.on_pause(facts.now_ns, paused_ns),
        Input::Abstain if matches!(state, State::Init(_) | State::Closed(_)) => {}
        Input::Abstain => return turn.enter_init(state.code(), Reason::Failed),
        Input::Misframed { position } => {
            if matches!(state, State::Init(_)) {
                return turn.cut_misframed(position);
            }
        }
        Input::TailUnconfirmed => {
            if let Some(impaired) = &mut common.impaired {
                impaired.keeps_tail = false;
            }
        }
        Input::TruncationRefused => init::abandon_truncation(&mut state, common),
        Input::Fitness(fitness) => {
            common.fitness = fitness;
            if common.is_unfit() && state.stands_or_leads() {
                return turn.enter_init(state.code(), Reason::Failed);
            }
        }
        Input::AwaitsIdentity(awaits) => common.awaits_identity = awaits,
        Input::ServiceVersion(version) => established::store_version(turn, version),
        Input::Lateness(word) => {
            if let Some(member) = common.index_of(word.member_id) {
                let until_ns = facts.now_ns + facts.settings.leader_heartbeat_timeout_ns;
                common.members[member].late_until_ns = word.is_late.then_some(until_ns);
            }
        }
        Input::Resigned(word) => return transfer::on_resignation(state, turn, word),
        Input::Refused => refusals::on_refusal(&state, turn),
        Input::SnapshotAppended(position) => common.commit_pacing.snapshot_position = position,
        Input::LogAppended => {
            if let State::Closed(Closed::Leader(leading)) = &mut state {
                turn.announce_with_log(leading);
            }
        }
    }
    state
}

fn on_message(state: State, turn: &mut StepContext<'_>, packet: &Packet) -> State {
    if turn.is_out_of_reach(packet.term()) {
        return state;
    }
    match packet {
        Packet::CanvassPosition(message) => {
            let Some(member) = heard(&state, turn, message.follower_member_id) else {
                return state;
            };
            turn.note_protocol(member, message.protocol_version);
            turn.note_abdication(member, message);
            turn.common.members[member].misdirected_since_ns = None;
            turn.note_term(
                member,
                message
                    .log_leadership_term_id
                    .max(message.leadership_term_id),
            );
            canvass_position(state, turn, member, message)
        }
        Packet::RequestVote(message) => {
            let Some(member) = heard(&state, turn, message.candidate_member_id) else {
                return state;
            };
            turn.note_protocol(member, message.protocol_version);
            turn.common.members[member].leads = None;
            turn.common.abdicated.take_if(|leader| *leader == member);
            turn.note_term_reported(member);
            if !turn.common.shares_ballot_with(member) {
                return state;
            }
            ballot::request_vote(state, turn, member, message)
        }
        Packet::Vote(message) => {
            let Some(member) = heard(&state, turn, message.follower_member_id) else {
                return state;
            };
            turn.note_term(member, message.candidate_term_id);
            ballot::vote(state, turn, member, message)
        }
        Packet::NewLeadershipTerm(message) => {
            let Some(member) = heard(&state, turn, message.leader_member_id) else {
                return state;
            };
            turn.note_leader(member, message.leadership_term_id);
            follow::new_leadership_term(state, turn, member, message)
        }
        Packet::AppendPosition(message) => {
            let Some(member) = heard(&state, turn, message.follower_member_id) else {
                return state;
            };
            turn.note_term(member, message.leadership_term_id);
            append_position(state, turn, member, message)
        }
        Packet::CommitPosition(message) => {
            let Some(member) = heard(&state, turn, message.leader_member_id) else {
                return state;
            };
            turn.note_leader(member, message.leadership_term_id);
            follow::commit_position(state, turn, member, message)
        }
        Packet::CatchupPosition(message) => {
            let Some(member) = heard(&state, turn, message.follower_member_id) else {
                return state;
            };
            turn.note_term(member, message.leadership_term_id);
            lead::catchup_position(&state, turn, member, message);
            state
        }
        Packet::StopCatchup(message) => rejoin::stop_catchup(state, turn, message),
        Packet::Waiver(message) => {
            if let Some(member) = heard(&state, turn, message.member_id) {
                waiver::on_message(&state, turn, member, message);
            }
            state
        }
    }
}

/// Starts a new election, because a member that is not recording can neither count towards a quorum
/// nor commit (09 §3.4).
fn recording_stopped(state: State, turn: &mut StepContext<'_>) -> State {
    if matches!(
        state,
        State::Closed(Closed::Leader(_) | Closed::Follower(_))
    ) {
        return turn.enter_init(Code::Closed, Reason::RecordingStopped);
    }
    state
}

/// Notes the time of a message from member `id`, and returns that member's index. Returns `None`,
/// to drop the message, if the sender is unknown or is this member, or if the node has stopped
/// (09 §11.2).
fn heard(state: &State, turn: &mut StepContext<'_>, id: i32) -> Option<usize> {
    let member = turn.common.index_of(id)?;
    if member == turn.common.own || matches!(state, State::Closed(Closed::Stopped(_))) {
        return None;
    }
    turn.common.members[member].heard_ns = Some(turn.now());
    turn.common.members[member].is_wiped = false;
    Some(member)
}

fn tick(state: State, turn: &mut StepContext<'_>) -> State {
    let code = state.code();
    // A node that has lost state adopts higher terms as it learns of them. It must then stop
    // reporting to a leader of a lower term (09 §19.4 P 1).
    if let Some(following) = state.following()
        && turn.rules().is_strict_or_mixed()
        && turn.common.has_promised_above(following.term)
    {
        return turn.enter_init(code, Reason::Deposed);
    }
    match state {
        State::Init(state) => init::tick(state, turn),
        State::Canvass(state) => canvass::tick(state, turn),
        State::Nominate(state) => canvass::nominate_tick(state, turn),
        State::CandidateBallot(state) => ballot::candidate_tick(state, turn),
        State::FollowerBallot => ballot::follower_tick(turn),
        State::LeaderLogReplication(state) => lead::replication_tick(state, turn),
        State::LeaderReplay(state) => lead::replay_tick(state, turn),
        State::LeaderInit(state) => lead::init_tick(state, turn),
        State::LeaderReady(state) => lead::ready_tick(state, turn),
        State::FollowerLogReplication(state) => copy::tick(state, turn),
        State::FollowerReplay(state) => rejoin::replay_tick(state, turn),
        State::FollowerCatchupInit(state) => rejoin::catchup_init_tick(state, turn),
        State::FollowerCatchupAwait(state) => {
            rejoin::await_tick(Code::FollowerCatchupAwait, state, turn)
        }
        State::FollowerCatchup(state) => rejoin::catchup_tick(state, turn),
        State::FollowerLogInit(state) => rejoin::log_init_tick(state, turn),
        State::FollowerLogAwait(state) => rejoin::await_tick(Code::FollowerLogAwait, state, turn),
        State::FollowerReady(following) => established::ready_tick(following, turn),
        State::Closed(Closed::Leader(leading)) => established::leader_tick(leading, turn),
        State::Closed(Closed::Follower(following)) => established::follower_tick(following, turn),
        state @ State::Closed(Closed::Stopped(_)) => state,
    }
}

fn canvass_position(
    mut state: State,
    turn: &mut StepContext<'_>,
    member: usize,
    message: &CanvassPosition,
) -> State {
    if turn.common.gracefully_closed_leader == Some(member) {
        turn.common.gracefully_closed_leader = None;
    }
    if state.leading().is_some() {
        return lead::canvass_position(state, turn, member, message);
    }
    if let Some(following) = state.following() {
        turn.send_promise(member, following.leader);
    }
    if matches!(state.code(), Code::Init | Code::Closed) {
        return state;
    }
    if matches!(state.code(), Code::Canvass | Code::Nominate) {
        canvass::answer(turn, member);
    }
    let rank = Rank {
        term: message.log_leadership_term_id,
        position: message.log_position,
    };
    let is_first = turn.common.evidence[member].is_none();
    canvass::on_report(turn, member);
    turn.report_of(member, Kind::Canvass, rank, message.leadership_term_id);
    if is_first && let State::Nominate(nominate) = &mut state {
        precedence::reconsider(nominate, turn);
    }
    state
}

fn append_position(
    state: State,
    turn: &mut StepContext<'_>,
    member: usize,
    message: &AppendPosition,
) -> State {
    if state.leading().is_some() {
        return lead::append_position(state, turn, member, message);
    }
    if state.code() != Code::Init {
        turn.release_java(member, message.leadership_term_id);
    }
    if matches!(state.code(), Code::Init | Code::Closed) {
        return state;
    }
    if message.leadership_term_id <= turn.common.leadership_term_id {
        let rank = Rank {
            term: message.leadership_term_id,
            position: message.log_position,
        };
        canvass::on_report(turn, member);
        turn.report_of(member, Kind::Append, rank, message.leadership_term_id);
    }
    state
}

fn done(state: State, turn: &mut StepContext<'_>, ticket: Ticket, outcome: Outcome) -> State {
    // Record the result of a write even if the state that requested it has been left.
    turn.common.writes.retain(|&write| write != ticket);
    match outcome {
        Outcome::Proposed(proposed) => {
            let highest = turn.common.proposed.map_or(proposed, |it| it.max(proposed));
            turn.common.proposed = Some(highest);
        }
        Outcome::Written(entry) => turn.common.entry_on_disk = Some(entry),
        Outcome::TermHistoryWritten(written) => _ = turn.common.term_history.complete(written),
        Outcome::Joined { recording_id } => turn.common.recording_id = Some(recording_id),
        Outcome::Done
        | Outcome::Failed
        | Outcome::TermHistoryChecked(_)
        | Outcome::Published { .. }
        | Outcome::Replicated => {}
    }
    super::impaired::written(turn, ticket, &outcome);
    match state {
        State::Init(state) => init::done(state, turn, ticket, outcome),
        State::Nominate(state) => canvass::nominate_done(state, turn, ticket, &outcome),
        State::LeaderLogReplication(state) => lead::replication_done(state, turn, ticket, &outcome),
        State::LeaderReplay(state) => lead::replay_done(state, turn, ticket, &outcome),
        State::LeaderInit(state) => lead::init_done(state, turn, ticket, &outcome),
        State::LeaderReady(state) => lead::ready_done(state, turn, ticket, &outcome),
        State::FollowerLogReplication(state) => copy::done(state, turn, ticket, outcome),
        State::FollowerReplay(state) => rejoin::replay_done(state, turn, ticket, &outcome),
        State::FollowerCatchupInit(state) => {
            rejoin::catchup_init_done(state, turn, ticket, &outcome)
        }
        State::FollowerCatchupAwait(state) => {
            rejoin::await_done(Code::FollowerCatchupAwait, state, turn, ticket, &outcome)
        }
        State::FollowerLogInit(state) => rejoin::log_init_done(state, turn, ticket, &outcome),
        State::FollowerLogAwait(state) => {
            rejoin::await_done(Code::FollowerLogAwait, state, turn, ticket, &outcome)
        }
        state @ (State::Canvass(_)
        | State::CandidateBallot(_)
        | State::FollowerBallot
        | State::FollowerCatchup(_)
        | State::FollowerReady(_)
        | State::Closed(_)) => state,
    }
}
