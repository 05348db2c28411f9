//! A member's handling of messages from a leader (spec 09 §11.5, §19.4 P and F).
//!
//! [`decide`] is the decision table for a `NewLeadershipTerm` message. The rest of the file acts on
//! its result.

use super::{
    edges::Code,
    effect::{Fatal, Truncation},
    init,
    message::{CommitPosition, NewLeadershipTerm},
    reason::Reason,
    restore::{self, Install},
    state::{
        Canvass, Closed, CopyStage, FollowerLogReplication, FollowerReplay, Following, Nominate,
        State,
    },
    turn::StepContext,
};
use crate::consensus::{
    evidence::Rank,
    rules::Rules,
    term_history::{Change, TermEvent},
};

/// The action that a `NewLeadershipTerm` requires, given the member's last term and log position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    /// The leader built the message for a member whose log ends in a different term. This member
    /// canvasses, so that the leader learns its actual last term.
    OtherLogTerm,
    /// Truncate the local log, because the leader's next term starts before its end.
    Truncate(Truncation),
    /// Copy the rest of the local log's last term from the leader.
    CopyRest {
        /// The end position of the term.
        stop: i64,
    },
    /// Copy the next term from the leader.
    CopyNext {
        /// The term to copy.
        term: i64,
        /// The term's base position, which is the end of the local log.
        base: i64,
        /// The term's end position.
        stop: i64,
    },
    /// Install a snapshot, because the leader no longer has the log data that this member lacks.
    TakeSnapshot,
    /// Adopt the leader's term, which starts at the end of the local log or is already its last.
    Adopt,
    /// Wait for a later message, because the next term has no end position on the leader yet.
    Stay,
    /// The message contradicts itself.
    Invalid,
}

/// Decides how a member whose log ends at the term and position `own` acts on a
/// `NewLeadershipTerm`. The checks follow the rows of the decision table in spec 09 §11.5.
pub(crate) fn decide(own: Rank, message: &NewLeadershipTerm, rules: Rules) -> Decision {
    let next_base = message.next_term_base_log_position;
    if rules.is_strict_or_mixed() && message.offers_snapshot() {
        return Decision::TakeSnapshot;
    }
    if message.log_leadership_term_id != own.term {
        return Decision::OtherLogTerm;
    }
    if next_base != -1 && next_base < own.position {
        return Decision::Truncate(Truncation {
            to: next_base,
            term: own.term,
        });
    }
    if own.position >= message.term_base_log_position {
        let adopts = own.position == message.term_base_log_position
            || own.term == message.leadership_term_id;
        return if adopts || !rules.is_strict_or_mixed() {
            Decision::Adopt
        } else {
            Decision::OtherLogTerm
        };
    }
    if message.next_leadership_term_id == -1 {
        return Decision::Invalid;
    }
    if own.position < next_base {
        return Decision::CopyRest { stop: next_base };
    }
    if own.position == next_base && message.next_log_position != -1 {
        return Decision::CopyNext {
            term: message.next_leadership_term_id,
            base: next_base,
            stop: message.next_log_position,
        };
    }
    Decision::Stay
}

pub(crate) fn new_leadership_term(
    state: State,
    turn: &mut StepContext<'_>,
    leader: usize,
    message: &NewLeadershipTerm,
) -> State {
    if turn.common.gracefully_closed_leader == Some(leader) {
        turn.common.gracefully_closed_leader = None;
    }
    let term = message.leadership_term_id;
    let code = state.code();
    if code == Code::Init {
        return state;
    }
    if is_below_promise(turn, term) {
        return drop_deposed(state, turn);
    }
    if term >= turn.common.leadership_term_id {
        turn.common.leader_update_ns = Some(turn.now());
    }
    match state {
        State::Canvass(_) => consider(state, turn, leader, message),
        State::Nominate(ref nominate) if gives_way(nominate, turn, leader, term) => {
            let canvass = turn.enter_canvass(code, Reason::NewLeader);
            consider(canvass, turn, leader, message)
        }
        State::FollowerBallot | State::CandidateBallot(_) if term == turn.common.candidate_term => {
            consider(state, turn, leader, message)
        }
        State::LeaderLogReplication(_)
        | State::LeaderReplay(_)
        | State::LeaderInit(_)
        | State::LeaderReady(_) => {
            let is_newer = state.leading().is_some_and(|leading| term > leading.term);
            if is_newer && turn.rules().is_strict_or_mixed() {
                turn.depose(code, term)
            } else {
                state
            }
        }
        State::Closed(Closed::Leader(ref leading)) if term > leading.term => leave_term(turn, term),
        State::Closed(Closed::Follower(ref following)) if term > following.term => {
            leave_term(turn, term)
        }
        State::Nominate(_)
        | State::FollowerBallot
        | State::CandidateBallot(_)
        | State::Closed(Closed::Leader(_) | Closed::Stopped(_))
        | State::Init(_) => state,
        State::FollowerLogReplication(_)
        | State::FollowerReplay(_)
        | State::FollowerCatchupInit(_)
        | State::FollowerCatchupAwait(_)
        | State::FollowerCatchup(_)
        | State::FollowerLogInit(_)
        | State::FollowerLogAwait(_)
        | State::FollowerReady(_)
        | State::Closed(Closed::Follower(_)) => {
            on_leader_commit(state, turn, leader, term, message.commit_position)
        }
    }
}

/// Returns whether a member that waits to become a candidate follows a leader instead. It has
/// missed that leader's ballot or abstained from it, and its own vote request would end a healthy
/// term (09 §19.4 M).
fn gives_way(nominate: &Nominate, turn: &StepContext<'_>, leader: usize, term: i64) -> bool {
    let is_waiting = nominate.proposing.is_none() && nominate.called.is_none();
    turn.rules().is_strict_or_mixed() && is_waiting && turn.may_follow(leader, term)
}

fn is_below_promise(turn: &StepContext<'_>, term: i64) -> bool {
    turn.rules().is_strict_or_mixed() && turn.common.has_promised_above(term)
}

/// Drops a message from a deposed leader, whose term is below one that this member has voted in or
/// followed (09 §19.4 P 1). In `CANVASS`, notes for how long such leaders have been heard (P 5).
fn drop_deposed(state: State, turn: &StepContext<'_>) -> State {
    let State::Canvass(canvass) = state else {
        return state;
    };
    let (now_ns, timeout_ns) = (turn.now(), turn.facts.settings.leader_heartbeat_timeout_ns);
    let first_ns = match canvass.deposed_heard_ns {
        Some((first_ns, last_ns)) if now_ns - last_ns < timeout_ns => first_ns,
        _ => now_ns,
    };
    let deposed_heard_ns = Some((first_ns, now_ns));
    State::Canvass(Canvass { deposed_heard_ns })
}

fn leave_term(turn: &mut StepContext<'_>, term: i64) -> State {
    if turn.rules().is_strict_or_mixed() {
        turn.common.candidate_term = turn.common.candidate_term.max(term);
    }
    turn.enter_init(Code::Closed, Reason::NewLeader)
}

/// Records a commit position from the current leader, which also counts as a heartbeat.
fn on_leader_commit(
    mut state: State,
    turn: &mut StepContext<'_>,
    leader: usize,
    term: i64,
    commit: i64,
) -> State {
    let now = turn.now();
    let extension_ns = turn.facts.settings.leader_heartbeat_timeout_ns;
    let rules = turn.rules();
    let Some(following) = state.following_mut() else {
        return state;
    };
    // Aeron does not compare terms here, for compatibility with older leaders.
    if following.leader != leader || (rules.is_strict_or_mixed() && following.term != term) {
        return state;
    }
    following.heard_ns = now;
    following.leader_commit = Some(following.leader_commit.map_or(commit, |it| it.max(commit)));
    turn.common.notified = turn.common.notified.max(commit);
    if let State::FollowerLogReplication(copy) = &mut state {
        copy.deadline_ns = now + extension_ns;
    }
    state
}

pub(crate) fn commit_position(
    state: State,
    turn: &mut StepContext<'_>,
    leader: usize,
    message: &CommitPosition,
) -> State {
    let term = message.leadership_term_id;
    let code = state.code();
    if code == Code::Init {
        return state;
    }
    if is_below_promise(turn, term) {
        return drop_deposed(state, turn);
    }
    if term >= turn.common.leadership_term_id {
        turn.common.leader_update_ns = Some(turn.now());
    }
    if let Some(leading) = state.leading() {
        if term <= leading.term {
            return state;
        }
        return match (turn.rules(), code) {
            (Rules::Mixed | Rules::Strict, _) => turn.depose(code, term),
            (Rules::Aeron, Code::Closed) => leave_term(turn, term),
            (Rules::Aeron, _) if code == Code::LeaderReady => {
                turn.enter_init(code, Reason::NewLeader)
            }
            (Rules::Aeron, _) => state,
        };
    }
    if let State::Closed(Closed::Follower(following)) = &state
        && term > following.term
    {
        return leave_term(turn, term);
    }
    on_leader_commit(state, turn, leader, term, message.log_position)
}

fn consider(
    state: State,
    turn: &mut StepContext<'_>,
    leader: usize,
    message: &NewLeadershipTerm,
) -> State {
    let code = state.code();
    let is_writing = !turn.common.writes.is_empty();
    let term = message.leadership_term_id;
    if is_writing || !turn.may_follow(leader, term) || !turn.may_try_in(term) {
        return state;
    }
    if turn
        .common
        .seed_term
        .is_some_and(|seed| has_log_before(message, seed))
    {
        let leader = message.leader_member_id;
        return turn.stop(code, Fatal::LeaderNotSeeded { leader });
    }
    if let Some(cut) = turn.cut_doubtful(message) {
        return turn.enter(code, init::truncating(cut), Reason::Truncating);
    }
    match decide(turn.rank(), message, turn.rules()) {
        Decision::OtherLogTerm => {
            if code == Code::Canvass {
                state
            } else {
                turn.enter_canvass(code, Reason::OtherLogTerm)
            }
        }
        Decision::Truncate(cut) => {
            if let Some(fatal) = init::refuses_truncation(turn, cut.to) {
                return turn.stop(code, fatal);
            }
            turn.enter(code, init::truncating(cut), Reason::Truncating)
        }
        Decision::CopyRest { .. } | Decision::CopyNext { .. } | Decision::Adopt
            if restore::is_tried_first(turn, message) =>
        {
            let following = adopt(turn, leader, message);
            restore::begin(code, turn, following, Install::Optional)
        }
        Decision::CopyRest { stop } => {
            let following = adopt(turn, leader, message);
            let term = turn.common.term_history.last_term();
            copy_term(code, turn, following, term, None, stop)
        }
        Decision::CopyNext { term, base, stop } => {
            let following = adopt(turn, leader, message);
            copy_term(code, turn, following, term, Some(base), stop)
        }
        Decision::TakeSnapshot => {
            let following = adopt(turn, leader, message);
            restore::begin(code, turn, following, Install::Required)
        }
        Decision::Adopt => {
            let following = adopt(turn, leader, message);
            let state = FollowerReplay {
                following,
                writing: None,
                replay: None,
                replayed: false,
            };
            turn.enter(code, State::FollowerReplay(state), Reason::AtTerm)
        }
        Decision::Stay => {
            adopt(turn, leader, message);
            state
        }
        Decision::Invalid => turn.enter_init(code, Reason::InvalidMessage),
    }
}

/// Returns whether the leader's log has data of `seed_term`, the term of the snapshot from which
/// this node's log was restarted (the seed). That data would be applied on top of a state that
/// already includes it (09 §19.4 S 5).
const fn has_log_before(message: &NewLeadershipTerm, seed_term: i64) -> bool {
    message.log_leadership_term_id == seed_term
        && (message.leadership_term_id == seed_term || message.next_term_base_log_position > 0)
}

fn copy_term(
    code: Code,
    turn: &mut StepContext<'_>,
    following: Following,
    term: i64,
    base: Option<i64>,
    stop: i64,
) -> State {
    let deadline_ns = turn.now() + turn.facts.settings.leader_heartbeat_timeout_ns;
    let state = FollowerLogReplication {
        following,
        term,
        base,
        stop,
        deadline_ns,
        opening: None,
        copy: CopyStage::No,
        progress: turn.progress(),
    };
    turn.enter(
        code,
        State::FollowerLogReplication(state),
        Reason::BehindTerm,
    )
}

/// Accepts the sender as this node's leader, and raises the node's own term to the leader's.
fn adopt(turn: &mut StepContext<'_>, leader: usize, message: &NewLeadershipTerm) -> Following {
    let term = message.leadership_term_id;
    turn.common.leadership_term_id = term;
    if turn.rules().is_strict_or_mixed() {
        turn.common.raise_promise(term);
    } else {
        turn.common.candidate_term = turn.common.candidate_term.max(term);
    }
    turn.common.notified = turn.common.notified.max(message.commit_position);
    Following {
        term,
        base: message.term_base_log_position,
        log_session_id: message.log_session_id,
        leader,
        recording_id: message.leader_recording_id,
        join: (turn.append().position() < message.log_position).then_some(message.log_position),
        is_startup: message.is_startup,
        heard_ns: turn.now(),
        reported: -1,
        reported_ns: None,
        leader_commit: Some(message.commit_position),
    }
}

/// Handles a consumed `NewLeadershipTermEvent`. Aeron writes the recording log's `TERM` entry at
/// this point. Taranis has written it earlier, and stops the node if the entry does not match the
/// event (09 §13.6, §19.4 F).
pub(crate) fn term_event(state: State, turn: &mut StepContext<'_>, event: TermEvent) -> State {
    turn.common.consumed_term = event.term;
    match turn.rules() {
        Rules::Aeron => {
            if turn.common.term_history.last_term() < event.term {
                turn.write_term_history(Change::AeronTerm {
                    term: event.term,
                    base: event.base,
                    end: None,
                });
            }
        }
        Rules::Mixed | Rules::Strict => {
            let is_there = turn
                .common
                .term_history
                .entry(event.term)
                .is_some_and(|entry| entry.base == event.base);
            if !is_there && event.base >= turn.common.log_start {
                return turn.stop(
                    state.code(),
                    Fatal::TermNotInHistory {
                        term: event.term,
                        base: event.base,
                    },
                );
            }
            turn.common.term_history.event_seen(event.term);
        }
    }
    state
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the announcement of term 5, which begins at 900, to a member whose last term is 2.
    fn message(next_term: i64, next_base: i64, next_end: i64) -> NewLeadershipTerm {
        NewLeadershipTerm {
            log_leadership_term_id: 2,
            next_leadership_term_id: next_term,
            next_term_base_log_position: next_base,
            next_log_position: next_end,
            leadership_term_id: 5,
            term_base_log_position: 900,
            log_position: 900,
            leader_recording_id: 0,
            timestamp: 0,
            leader_member_id: 0,
            log_session_id: 1,
            app_version: 1,
            is_startup: false,
            commit_position: 0,
        }
    }

    /// Restates the decision table with an independent condition for each outcome, and checks that
    /// exactly one condition holds for every input.
    #[test]
    fn exactly_one_row_of_the_table_holds_for_every_input_09_11_5() {
        for rules in [Rules::Aeron, Rules::Mixed, Rules::Strict] {
            for own_term in [2, 3, 5] {
                for position in [400, 500, 600, 900, 1000] {
                    for next in [(-1, -1, -1), (3, 500, 900), (3, 500, -1), (5, 900, -1)] {
                        let own = Rank {
                            term: own_term,
                            position,
                        };
                        let m = message(next.0, next.1, next.2);
                        let fits = own_term == 2;
                        let cut = next.1 != -1 && next.1 < position;
                        let behind = position < 900;
                        let expected = [
                            (!fits, Decision::OtherLogTerm),
                            (
                                fits && cut,
                                Decision::Truncate(Truncation {
                                    to: next.1,
                                    term: 2,
                                }),
                            ),
                            (fits && !cut && behind && next.0 == -1, Decision::Invalid),
                            (
                                fits && !cut && behind && position < next.1,
                                Decision::CopyRest { stop: next.1 },
                            ),
                            (
                                fits && !cut && behind && position == next.1 && next.2 != -1,
                                Decision::CopyNext {
                                    term: next.0,
                                    base: next.1,
                                    stop: next.2,
                                },
                            ),
                            (
                                fits && !cut
                                    && behind
                                    && position == next.1
                                    && next.2 == -1
                                    && next.0 != -1,
                                Decision::Stay,
                            ),
                            (
                                fits && !cut
                                    && !behind
                                    && (position == 900 || !rules.is_strict_or_mixed()),
                                Decision::Adopt,
                            ),
                            (
                                fits && !cut
                                    && !behind
                                    && position > 900
                                    && rules.is_strict_or_mixed(),
                                Decision::OtherLogTerm,
                            ),
                        ];
                        let holding: Vec<_> = expected
                            .iter()
                            .filter(|(holds, _)| *holds)
                            .map(|(_, decision)| *decision)
                            .collect();
                        assert_eq!(holding, [decide(own, &m, rules)], "{own:?} {m:?}");
                    }
                }
            }
        }
    }
}
