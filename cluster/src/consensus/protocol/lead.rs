//! The leader's states from winning the ballot to appending the first event of its term, and its
//! handling of messages in all leader states (spec 09 §11.4, §19.4 G).

use super::{
    common::{Catchup, Startup},
    edges::Code,
    effect::{Effect, Ticket},
    message::{
        APPEND_POSITION_FLAG_CATCHUP, AppendPosition, CanvassPosition, CatchupPosition, Message,
        StopCatchup,
    },
    pause,
    reason::Reason,
    refusals,
    state::{Closed, LeaderInit, LeaderLogReplication, LeaderReady, LeaderReplay, Leading, State},
    step::Outcome,
    turn::{StepContext, TermWriteStatus},
};
use crate::consensus::{
    evidence::{Kind, Rank},
    rules::Rules,
    term_history::Change,
};

pub(crate) fn replication_tick(
    mut state: LeaderLogReplication,
    turn: &mut StepContext<'_>,
) -> State {
    if let Some(reason) = turn.must_step_down(&state.leading) {
        return turn.enter_init(Code::LeaderLogReplication, reason);
    }
    if state.leading.log_session_id.is_none() || !turn.common.has_roster_of(state.leading.term) {
        return State::LeaderLogReplication(state);
    }
    let count = turn.count(&state.leading);
    match turn.rules() {
        Rules::Aeron => {
            turn.announce(&mut state.leading, &count);
            if count.position >= turn.append().position() {
                return to_replay(state.leading, turn, Reason::GateOpen);
            }
        }
        Rules::Mixed | Rules::Strict if state.leading.base == 0 => {
            turn.announce(&mut state.leading, &count);
            return to_replay(state.leading, turn, Reason::EmptyLog);
        }
        Rules::Mixed | Rules::Strict => {
            state.leading.gate_open |= count.gate;
            turn.announce(&mut state.leading, &count);
            if state.leading.gate_open {
                turn.commit(&count);
                return to_replay(state.leading, turn, Reason::GateOpen);
            }
            // The leader adds the `TERM` entry to its own recording log only once enough followers
            // have done so. Then a leader that fails without followers does not outrank the others
            // in the next election.
            let is_on_disk = turn.common.term_history.proof(state.leading.term).is_some();
            if !is_on_disk && state.writing.is_none() && count.adopted + 1 >= turn.needed() {
                state.writing = Some(turn.open_term(Change::Term {
                    term: state.leading.term,
                    base: state.leading.base,
                }));
            }
        }
    }
    State::LeaderLogReplication(state)
}

pub(crate) fn replication_done(
    mut state: LeaderLogReplication,
    turn: &mut StepContext<'_>,
    ticket: Ticket,
    outcome: &Outcome,
) -> State {
    let is_opening = ticket == state.leading.opening;
    if is_opening && let Outcome::Published { log_session_id } = outcome {
        state.leading.log_session_id = Some(*log_session_id);
        return State::LeaderLogReplication(state);
    }
    let status = match state.writing {
        Some(writing) => writing.done(ticket, outcome, turn),
        None => TermWriteStatus::NotMine,
    };
    match status {
        TermWriteStatus::NotMine if !is_opening => {}
        TermWriteStatus::Continues(writing) => state.writing = Some(writing),
        TermWriteStatus::Opened => state.writing = None,
        // The creation of the log publication has failed, or the write has.
        TermWriteStatus::NotMine | TermWriteStatus::Failed => {
            return turn.enter_init(Code::LeaderLogReplication, Reason::Failed);
        }
    }
    State::LeaderLogReplication(state)
}

fn to_replay(leading: Leading, turn: &mut StepContext<'_>, reason: Reason) -> State {
    turn.enter(
        Code::LeaderLogReplication,
        State::LeaderReplay(LeaderReplay {
            leading,
            replay: None,
        }),
        reason,
    )
}

pub(crate) fn replay_tick(mut state: LeaderReplay, turn: &mut StepContext<'_>) -> State {
    if let Some(reason) = turn.watch(&mut state.leading) {
        return turn.enter_init(Code::LeaderReplay, reason);
    }
    if !turn.has_consumed(state.leading.base) {
        if state.replay.is_none() && turn.common.held.is_none() {
            let (from, to) = (turn.facts.applied, state.leading.base);
            state.replay = Some(turn.issue(|ticket| Effect::Replay { ticket, from, to }));
        }
        return State::LeaderReplay(state);
    }
    let leading = state.leading;
    let joining = turn.issue(|ticket| Effect::JoinAsLeader {
        ticket,
        leadership_term_id: leading.term,
        position: leading.base,
    });
    turn.enter(
        Code::LeaderReplay,
        State::LeaderInit(LeaderInit {
            leading,
            joining,
            writing: None,
        }),
        Reason::Replayed,
    )
}

pub(crate) fn replay_done(
    mut state: LeaderReplay,
    turn: &mut StepContext<'_>,
    ticket: Ticket,
    outcome: &Outcome,
) -> State {
    if state.replay == Some(ticket) {
        state.replay = None;
        if *outcome == Outcome::Failed {
            return turn.enter_init(Code::LeaderReplay, Reason::Failed);
        }
    }
    State::LeaderReplay(state)
}

pub(crate) fn init_tick(mut state: LeaderInit, turn: &mut StepContext<'_>) -> State {
    if let Some(reason) = turn.watch(&mut state.leading) {
        return turn.enter_init(Code::LeaderInit, reason);
    }
    State::LeaderInit(state)
}

pub(crate) fn init_done(
    mut state: LeaderInit,
    turn: &mut StepContext<'_>,
    ticket: Ticket,
    outcome: &Outcome,
) -> State {
    if let Some(writing) = state.writing {
        return match writing.done(ticket, outcome, turn) {
            TermWriteStatus::NotMine => State::LeaderInit(state),
            TermWriteStatus::Continues(writing) => {
                state.writing = Some(writing);
                State::LeaderInit(state)
            }
            TermWriteStatus::Opened => to_ready(state.leading, turn),
            TermWriteStatus::Failed => turn.enter_init(Code::LeaderInit, Reason::Failed),
        };
    }
    if state.joining != ticket {
        return State::LeaderInit(state);
    }
    if !matches!(outcome, Outcome::Joined { .. }) {
        return turn.enter_init(Code::LeaderInit, Reason::Failed);
    }
    let (term, base) = (state.leading.term, state.leading.base);
    if turn.common.term_history.proof(term).is_some() {
        return to_ready(state.leading, turn);
    }
    state.writing = Some(turn.open_term(match turn.rules() {
        Rules::Aeron => Change::AeronTerm {
            term,
            base,
            end: None,
        },
        Rules::Mixed | Rules::Strict => Change::Term { term, base },
    }));
    State::LeaderInit(state)
}

fn to_ready(leading: Leading, turn: &mut StepContext<'_>) -> State {
    turn.common.consumed_term = leading.term;
    turn.enter(
        Code::LeaderInit,
        State::LeaderReady(LeaderReady {
            leading,
            appending: None,
        }),
        Reason::Joined,
    )
}

pub(crate) fn ready_tick(mut state: LeaderReady, turn: &mut StepContext<'_>) -> State {
    if let Some(reason) = turn.watch(&mut state.leading) {
        return turn.enter_init(Code::LeaderReady, reason);
    }
    let count = turn.count(&state.leading);
    let may_start = state.leading.gate_open || turn.rules() == Rules::Aeron;
    let is_ready = !turn.awaits_recovery(state.leading.term, 0);
    if may_start && is_ready && count.adopted >= turn.needed() && state.appending.is_none() {
        let ticket = turn.issue(|ticket| Effect::AppendTermEvent {
            ticket,
            leadership_term_id: state.leading.term,
            base: state.leading.base,
        });
        state.appending = Some(ticket);
    }
    State::LeaderReady(state)
}

pub(crate) fn ready_done(
    mut state: LeaderReady,
    turn: &mut StepContext<'_>,
    ticket: Ticket,
    outcome: &Outcome,
) -> State {
    if state.appending != Some(ticket) {
        return State::LeaderReady(state);
    }
    if *outcome != Outcome::Done {
        state.appending = None;
        return State::LeaderReady(state);
    }
    let mut leading = state.leading;
    leading.committed_ns = None;
    turn.common.term_history.event_seen(leading.term);
    turn.completed(turn.common.own, leading.term, leading.base);
    turn.enter(
        Code::LeaderReady,
        State::Closed(Closed::Leader(leading)),
        Reason::TermStarted,
    )
}

impl StepContext<'_> {
    /// Does the periodic work of the states after `LEADER_LOG_REPLICATION`: counts the quorum,
    /// announces the term and commits. Returns a reason instead if the leader must step down.
    fn watch(&mut self, leading: &mut Leading) -> Option<Reason> {
        if let Some(reason) = self.must_step_down(leading) {
            return Some(reason);
        }
        let count = self.count(leading);
        if self.rules().is_strict_or_mixed() {
            leading.gate_open |= count.gate;
        }
        self.announce(leading, &count);
        if leading.gate_open {
            self.commit(&count);
        }
        None
    }

    /// Returns the reason why this leader must step down, if any: it has lost contact with its
    /// quorum (09 §19.4 G 5), or has promised to take part only in later terms. Under Aeron's
    /// rules, always returns `None`.
    pub(crate) fn must_step_down(&self, leading: &Leading) -> Option<Reason> {
        if !self.rules().is_strict_or_mixed() {
            return None;
        }
        let limit_ns = 2 * self.facts.settings.leader_heartbeat_timeout_ns;
        let fresh = |member: usize| {
            self.common.members[member]
                .heard_ns
                .is_some_and(|at| at + limit_ns > self.now())
        };
        let heard = self.common.other_voters().filter(|&at| fresh(at)).count();
        if heard + 1 < self.needed() {
            return Some(Reason::InactiveQuorum);
        }
        (self.common.has_promised_above(leading.term)).then_some(Reason::Deposed)
    }

    /// Returns whether a quorum has adopted this leader's term, and one without `member` can still follow it.
    pub(super) fn has_quorum_without(&self, leading: &Leading, member: usize) -> bool {
        let since_ns = self.now() - self.facts.settings.leader_heartbeat_timeout_ns;
        let can_follow = |at: &usize| {
            let report = self.common.evidence[*at].filter(|it| it.at_ns > since_ns);
            *at != member && report.is_some_and(|it| it.promise <= leading.term)
        };
        leading.gate_open
            && 1 + self.common.other_voters().filter(can_follow).count() >= self.needed()
    }

    /// Steps down at once, because a leader's or follower's message has a greater term (09 §19.4 P
    /// 4).
    pub(crate) fn depose(&mut self, code: Code, term: i64) -> State {
        self.common.raise_promise(term);
        self.enter_init(code, Reason::Deposed)
    }

    pub(crate) fn completed(&mut self, leader: usize, leadership_term_id: i64, log_position: i64) {
        self.common.startup = Startup::Over;
        self.common.leadership_term_id = leadership_term_id;
        self.common.gracefully_closed_leader = None;
        self.common.abdicated = None;
        self.out.push(Effect::Complete {
            leader: self.common.members[leader].id,
            leadership_term_id,
            log_position,
        });
    }

    /// Returns the position at which a member's catch-up replay may end. Under constant load the
    /// member never reaches the end of the log, so the target is fixed once the member is near.
    /// From then on it also receives the live log, which carries everything appended later.
    fn catchup_end(&mut self, member: usize, position: i64) -> i64 {
        let append = self.append().position();
        let is_near = position >= append - self.facts.settings.live_join_window;
        if !self.rules().is_strict_or_mixed() || !is_near {
            return append;
        }
        let end = &mut self.common.members[member].catchup_end;
        *end.get_or_insert(append)
    }

    /// Stops a member's catch-up replay, because the member has caught up or is canvassing again.
    fn end_catchup(&mut self, member: usize) {
        self.common.members[member].catchup_end = None;
        if self.common.members[member].catchup.has_replay() {
            self.common.members[member].catchup = Catchup::Replayed;
            self.out.push(Effect::StopCatchup {
                member: self.common.members[member].id,
            });
        }
    }
}

pub(crate) fn canvass_position(
    state: State,
    turn: &mut StepContext<'_>,
    member: usize,
    message: &CanvassPosition,
) -> State {
    let Some(leading) = state.leading().cloned() else {
        return state;
    };
    let code = state.code();
    let log_term = message.log_leadership_term_id;
    let rank = Rank {
        term: log_term,
        position: message.log_position,
    };
    let is_established = code == Code::Closed;
    match turn.rules() {
        Rules::Aeron => {
            if log_term > leading.term {
                let leaves = matches!(code, Code::LeaderLogReplication | Code::LeaderReady);
                return if leaves {
                    turn.enter_init(code, Reason::Deposed)
                } else {
                    state
                };
            }
            turn.report_of(member, Kind::Canvass, rank, message.leadership_term_id);
        }
        Rules::Mixed | Rules::Strict => {
            turn.report_of(member, Kind::Canvass, rank, message.leadership_term_id);
            let promise = message.leadership_term_id.max(log_term);
            if log_term > leading.term || promise > leading.term && !turn.can_waive(promise) {
                return greater_promise(state, turn, member, &leading, promise);
            }
            turn.common.members[member].fenced_since_ns = None;
        }
    }
    turn.end_catchup(member);
    turn.common.members[member].catchup = Catchup::NotRequested;
    if pause::is_unconfirmed(&state, turn) {
        return pause::reject_joining_member(state, turn);
    }
    if is_established {
        turn.answer_established(&leading, member, log_term);
    } else if turn.rules().is_strict_or_mixed() || log_term < leading.term {
        turn.answer(&leading, member, log_term);
    }
    state
}

fn greater_promise(
    state: State,
    turn: &mut StepContext<'_>,
    member: usize,
    leading: &Leading,
    promise: i64,
) -> State {
    // A waiver takes a round trip and a write. It never comes if the others cannot give it.
    let since = turn.common.members[member]
        .fenced_since_ns
        .unwrap_or_else(|| turn.now());
    let waited = turn.now() >= since + turn.facts.settings.leader_heartbeat_timeout_ns;
    if turn.has_quorum_without(leading, member) && !waited {
        turn.common.members[member].fenced_since_ns = Some(since);
        return state;
    }
    turn.depose(state.code(), promise)
}

pub(crate) fn append_position(
    state: State,
    turn: &mut StepContext<'_>,
    member: usize,
    message: &AppendPosition,
) -> State {
    let Some(leading) = state.leading() else {
        return state;
    };
    let term = message.leadership_term_id;
    if term > leading.term {
        return match turn.rules() {
            Rules::Aeron => state,
            Rules::Mixed | Rules::Strict => turn.depose(state.code(), term),
        };
    }
    let has_reported = turn.common.evidence[member]
        .is_some_and(|evidence| matches!(evidence.kind, Kind::Append | Kind::Catchup));
    if !has_reported && pause::is_unconfirmed(&state, turn) {
        return pause::reject_joining_member(state, turn);
    }
    if message.flags & refusals::PROBE != 0 {
        refusals::answer(&state, turn, member);
    }
    let is_catchup = message.flags & APPEND_POSITION_FLAG_CATCHUP != 0;
    let catchup = turn.common.members[member].catchup;
    let reports_older_term = is_catchup && term < leading.term && catchup != Catchup::NotRequested;
    let (kind, position) = if reports_older_term {
        (
            Kind::Catchup,
            turn.counted_in_old_term(message.log_position),
        )
    } else {
        (Kind::Append, message.log_position)
    };
    turn.report_of(member, kind, Rank { term, position }, term);
    turn.common.members[member].fenced_since_ns = None;
    turn.common.members[member].reported_ns = Some(turn.now());
    turn.common.members[member].paused_since_report_ns = 0;
    if catchup == Catchup::Leaving && !is_catchup {
        turn.end_catchup(member);
    } else if (catchup == Catchup::Replaying || is_catchup)
        && !turn.common.is_standby_at(member)
        && message.log_position >= turn.catchup_end(member, message.log_position)
    {
        if is_catchup && catchup.has_replay() && turn.rules().is_strict_or_mixed() {
            turn.common.members[member].catchup = Catchup::Leaving;
        } else {
            turn.end_catchup(member);
        }
        let follower_member_id = turn.common.members[member].id;
        turn.send_to(
            member,
            Message::StopCatchup(StopCatchup {
                leadership_term_id: term,
                follower_member_id,
            }),
        );
    }
    state
}

pub(crate) fn catchup_position(
    state: &State,
    turn: &mut StepContext<'_>,
    member: usize,
    message: &CatchupPosition,
) {
    let Some(leading) = state.leading() else {
        return;
    };
    let is_replaying = turn.common.members[member].catchup == Catchup::Replaying;
    if message.leadership_term_id <= leading.term && !is_replaying {
        turn.common.members[member].catchup = Catchup::Replaying;
        turn.common.members[member].catchup_end = None;
        turn.out.push(Effect::StartCatchup {
            member: turn.common.members[member].id,
            position: message.log_position,
        });
    }
}
