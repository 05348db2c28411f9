//! The follower's states from accepting a leader to joining the live log: replay of its own log,
//! catch-up and subscription (spec 09 §11.5, §13.6, §19.4 F).

use super::{
    edges::Code,
    effect::{Effect, Source, Ticket},
    message::{APPEND_POSITION_FLAG_CATCHUP, CatchupPosition, Message, StopCatchup},
    reason::Reason,
    state::{
        FollowerCatchup, FollowerLogInit, FollowerReplay, Following, Joining, State, Subscribing,
    },
    step::Outcome,
    turn::{StepContext, TermWriteStatus, passed},
};
use crate::consensus::{quorum::Committed, rules::Rules, term_history::Change};

pub(crate) fn replay_tick(mut state: FollowerReplay, turn: &mut StepContext<'_>) -> State {
    if state.writing.is_some() {
        return State::FollowerReplay(state);
    }
    match turn.rules() {
        Rules::Aeron => aeron_replay_tick(state, turn),
        Rules::Mixed | Rules::Strict => {
            let has_log = turn.common.recording_id.is_some();
            if has_log && turn.common.term_history.last_term() < state.following.term {
                state.writing = Some(turn.open_term(Change::Term {
                    term: state.following.term,
                    base: state.following.base,
                }));
                return State::FollowerReplay(state);
            }
            turn.report(&mut state.following, 0);
            let (applied, append) = (turn.facts.applied, turn.append().position());
            let is_idle = state.replay.is_none() && turn.common.held.is_none();
            if is_idle && applied == append && may_join(&state.following, turn) {
                return to_log(state.following, turn);
            }
            if turn.now()
                >= state.following.heard_ns + turn.facts.settings.leader_heartbeat_timeout_ns
            {
                return leave_silent_leader(&state, turn);
            }
            let limit = append.min(turn.common.notified);
            if is_idle && applied < limit {
                state.replay = Some(replay(turn, applied, limit));
            }
            State::FollowerReplay(state)
        }
    }
}

/// Gives up on a silent leader. A running replay may take longer than the cluster can wait for this
/// member's vote, so `INIT` stops it and keeps what has been applied.
fn leave_silent_leader(state: &FollowerReplay, turn: &mut StepContext<'_>) -> State {
    if state.replay.is_some() {
        turn.enter_init(Code::FollowerReplay, Reason::LeaderSilent)
    } else {
        turn.enter_canvass(Code::FollowerReplay, Reason::LeaderSilent)
    }
}

fn aeron_replay_tick(mut state: FollowerReplay, turn: &mut StepContext<'_>) -> State {
    let (applied, append) = (turn.facts.applied, turn.append().position());
    if state.replay.is_some() || turn.common.held.is_some() {
        return State::FollowerReplay(state);
    }
    if applied >= append {
        return to_log(state.following, turn);
    }
    if state.replayed {
        return turn.enter_canvass(Code::FollowerReplay, Reason::ReplayRejected);
    }
    if turn.common.notified == 0 {
        turn.report(&mut state.following, 0);
    } else if applied >= turn.common.notified {
        return turn.enter_canvass(Code::FollowerReplay, Reason::ReplayRejected);
    } else {
        let limit = append.min(turn.common.notified);
        state.replay = Some(replay(turn, applied, limit));
    }
    State::FollowerReplay(state)
}

fn replay(turn: &mut StepContext<'_>, from: i64, to: i64) -> Ticket {
    turn.consume();
    turn.issue(|ticket| Effect::Replay { ticket, from, to })
}

/// Returns whether this member may subscribe to its leader's log. It first needs the leader's
/// roster, because its reports do not count without it, and because that sets its role. A standby
/// also waits for the term's first event: until then, a replay of the leader's recording would end.
fn may_join(following: &Following, turn: &StepContext<'_>) -> bool {
    let common = &*turn.common;
    let is_recording = !common.is_standby() || common.notified > following.base;
    common.has_roster_of(following.term) && is_recording
}

fn to_log(mut following: Following, turn: &mut StepContext<'_>) -> State {
    if turn.common.is_standby() {
        let notified = turn.common.notified;
        following.join = Some(following.join.map_or(notified, |it| it.max(notified)));
    }
    if following.join.is_none() {
        let state = FollowerLogInit {
            following,
            subscribed: false,
            subscribing: None,
        };
        return turn.enter(
            Code::FollowerReplay,
            State::FollowerLogInit(state),
            Reason::JoinsLive,
        );
    }
    let ticket = turn.issue(|ticket| Effect::SubscribeLog {
        ticket,
        source: Source::Catchup,
        log_session_id: following.log_session_id,
    });
    turn.enter(
        Code::FollowerReplay,
        State::FollowerCatchupInit(Subscribing { following, ticket }),
        Reason::NeedsCatchup,
    )
}

pub(crate) fn replay_done(
    mut state: FollowerReplay,
    turn: &mut StepContext<'_>,
    ticket: Ticket,
    outcome: &Outcome,
) -> State {
    if let Some(writing) = state.writing {
        match writing.done(ticket, outcome, turn) {
            TermWriteStatus::NotMine => {}
            TermWriteStatus::Continues(writing) => state.writing = Some(writing),
            TermWriteStatus::Opened => state.writing = None,
            TermWriteStatus::Failed => {
                return turn.enter_init(Code::FollowerReplay, Reason::Failed);
            }
        }
    }
    if state.replay == Some(ticket) {
        if *outcome == Outcome::Failed {
            return turn.enter_init(Code::FollowerReplay, Reason::Failed);
        }
        state.replay = None;
        state.replayed = true;
    }
    State::FollowerReplay(state)
}

pub(crate) fn catchup_init_tick(state: Subscribing, turn: &mut StepContext<'_>) -> State {
    if turn.since_state_change() >= turn.facts.settings.leader_heartbeat_timeout_ns {
        return turn.enter_init(Code::FollowerCatchupInit, Reason::Timeout);
    }
    State::FollowerCatchupInit(state)
}

pub(crate) fn catchup_init_done(
    state: Subscribing,
    turn: &mut StepContext<'_>,
    ticket: Ticket,
    outcome: &Outcome,
) -> State {
    if state.ticket != ticket {
        return State::FollowerCatchupInit(state);
    }
    if *outcome != Outcome::Done {
        return turn.enter_init(Code::FollowerCatchupInit, Reason::Failed);
    }
    let following = state.following;
    let position = turn.append().position();
    let message = CatchupPosition {
        leadership_term_id: following.term,
        log_position: position,
        follower_member_id: turn.own_id(),
    };
    turn.send_to(following.leader, Message::CatchupPosition(message));
    let joining = join(following, turn);
    turn.enter(
        Code::FollowerCatchupInit,
        State::FollowerCatchupAwait(joining),
        Reason::Subscribed,
    )
}

fn join(following: Following, turn: &mut StepContext<'_>) -> Joining {
    let position = turn.append().position();
    let ticket = turn.issue(|ticket| Effect::JoinLog {
        ticket,
        position,
        is_startup: following.is_startup,
    });
    Joining {
        following,
        ticket,
        writing: None,
    }
}

pub(crate) fn await_tick(code: Code, state: Joining, turn: &mut StepContext<'_>) -> State {
    if state.writing.is_none()
        && turn.since_state_change() >= turn.facts.settings.leader_heartbeat_timeout_ns
    {
        return turn.enter_init(code, Reason::Timeout);
    }
    again(code, state)
}

fn again(code: Code, state: Joining) -> State {
    if code == Code::FollowerCatchupAwait {
        State::FollowerCatchupAwait(state)
    } else {
        State::FollowerLogAwait(state)
    }
}

pub(crate) fn await_done(
    code: Code,
    mut state: Joining,
    turn: &mut StepContext<'_>,
    ticket: Ticket,
    outcome: &Outcome,
) -> State {
    if let Some(writing) = state.writing {
        return match writing.done(ticket, outcome, turn) {
            TermWriteStatus::NotMine => again(code, state),
            TermWriteStatus::Continues(writing) => {
                state.writing = Some(writing);
                again(code, state)
            }
            TermWriteStatus::Opened => joined(code, state.following, turn),
            TermWriteStatus::Failed => turn.enter_init(code, Reason::Failed),
        };
    }
    if state.ticket != ticket {
        return again(code, state);
    }
    if !matches!(outcome, Outcome::Joined { .. }) {
        return turn.enter_init(code, Reason::Failed);
    }
    let (term, base) = (state.following.term, state.following.base);
    let missing = turn.common.term_history.proof(term).is_none();
    match turn.rules() {
        Rules::Mixed | Rules::Strict if missing => {
            state.writing = Some(turn.open_term(Change::Term { term, base }))
        }
        Rules::Aeron if missing && code == Code::FollowerLogAwait => {
            state.writing = Some(turn.open_term(Change::AeronTerm {
                term,
                base: turn.append().position(),
                end: None,
            }));
        }
        Rules::Mixed | Rules::Strict | Rules::Aeron => return joined(code, state.following, turn),
    }
    again(code, state)
}

fn joined(code: Code, following: Following, turn: &mut StepContext<'_>) -> State {
    if code != Code::FollowerCatchupAwait {
        return turn.enter(code, State::FollowerReady(following), Reason::Joined);
    }
    let progress = turn.progress();
    let state = FollowerCatchup {
        following,
        live_added: false,
        is_connecting: false,
        live_from: None,
        progress,
    };
    turn.enter(code, State::FollowerCatchup(state), Reason::Joined)
}

pub(crate) fn catchup_tick(mut state: FollowerCatchup, turn: &mut StepContext<'_>) -> State {
    let timeout_ns = turn.facts.settings.leader_heartbeat_timeout_ns;
    if turn.common.held.is_some() {
        // The member's own snapshot pauses the log, so only a silent leader is a reason to give up.
        state.progress.at_ns = state.progress.at_ns.max(state.following.heard_ns);
    }
    if state
        .progress
        .is_stuck(turn.append().position(), turn.now(), timeout_ns)
    {
        return turn.enter_init(Code::FollowerCatchup, Reason::Timeout);
    }
    let Some(image) = turn.facts.image.filter(|image| !image.closed) else {
        return turn.enter_init(Code::FollowerCatchup, Reason::LogEnded);
    };
    turn.report(&mut state.following, APPEND_POSITION_FLAG_CATCHUP);
    turn.consume();
    let target = state.target(turn);
    if turn.common.is_standby() {
        // A standby completes its election on the replay, and never joins the live log.
        state.live_from = state.following.join;
    } else if !state.live_added && image.position >= target - turn.facts.settings.live_join_window {
        turn.out.push(Effect::AddLiveDestination);
        state.live_added = true;
    }
    let end = match turn.rules() {
        Rules::Aeron => target,
        Rules::Mixed | Rules::Strict => state.live_from.unwrap_or(target),
    };
    let is_live = state.live_from.is_some() && !state.is_connecting;
    if !is_live || !turn.has_consumed(end) || !turn.common.writes.is_empty() {
        return State::FollowerCatchup(state);
    }
    let next = FollowerLogInit {
        following: state.following,
        subscribed: true,
        subscribing: None,
    };
    turn.enter(
        Code::FollowerCatchup,
        State::FollowerLogInit(next),
        Reason::CaughtUp,
    )
}

impl FollowerCatchup {
    /// Returns the furthest position that the leader has announced.
    fn target(&self, turn: &StepContext<'_>) -> i64 {
        self.following.join.unwrap_or(0).max(turn.common.notified)
    }
}

/// Handles the leader's notice that the catch-up replay has ended. The message must carry the term
/// that this follower last reported (09 §19.4 F). A Java follower compares it with its consensus
/// module's current term instead.
pub(crate) fn stop_catchup(
    state: State,
    turn: &mut StepContext<'_>,
    message: &StopCatchup,
) -> State {
    let State::FollowerCatchup(mut catchup) = state else {
        return state;
    };
    let reported = turn.report_term(&catchup.following, APPEND_POSITION_FLAG_CATCHUP);
    let is_mine =
        message.follower_member_id == turn.own_id() && message.leadership_term_id == reported;
    if is_mine && catchup.live_from.is_none() && !turn.common.is_standby() {
        if !catchup.live_added {
            turn.out.push(Effect::AddLiveDestination);
            catchup.live_added = true;
        }
        turn.out.push(Effect::RemoveCatchupDestination);
        catchup.live_from = Some(catchup.target(turn));
    }
    State::FollowerCatchup(catchup)
}

pub(crate) fn log_init_tick(mut state: FollowerLogInit, turn: &mut StepContext<'_>) -> State {
    if state.subscribed {
        return turn.enter(
            Code::FollowerLogInit,
            State::FollowerReady(state.following),
            Reason::Ready,
        );
    }
    if state.subscribing.is_none() {
        let ticket = turn.issue(|ticket| Effect::SubscribeLog {
            ticket,
            source: Source::Live,
            log_session_id: state.following.log_session_id,
        });
        state.subscribing = Some(ticket);
    }
    State::FollowerLogInit(state)
}

pub(crate) fn log_init_done(
    state: FollowerLogInit,
    turn: &mut StepContext<'_>,
    ticket: Ticket,
    outcome: &Outcome,
) -> State {
    if state.subscribing != Some(ticket) {
        return State::FollowerLogInit(state);
    }
    if *outcome != Outcome::Done {
        return turn.enter_init(Code::FollowerLogInit, Reason::Failed);
    }
    let joining = join(state.following, turn);
    turn.enter(
        Code::FollowerLogInit,
        State::FollowerLogAwait(joining),
        Reason::Subscribed,
    )
}

impl StepContext<'_> {
    /// Returns the term that a follower puts in `AppendPosition`. Under Aeron's rules, during
    /// catch-up, this is the term of the log consumed so far, because Java writes a `TERM` entry
    /// only when it consumes that term's event (09 §5.3).
    pub(crate) fn report_term(&self, following: &Following, flags: u8) -> i64 {
        match self.rules() {
            Rules::Aeron if flags == APPEND_POSITION_FLAG_CATCHUP => self
                .common
                .consumed_term
                .min(self.common.term_history.last_term()),
            Rules::Aeron | Rules::Mixed | Rules::Strict => following.term,
        }
    }

    /// Sends `AppendPosition` to the leader if the position has advanced or the heartbeat interval
    /// has passed (09 §5.3). Except under Aeron's rules, sends nothing until the term is on disk.
    pub(crate) fn report(&mut self, following: &mut Following, flags: u8) {
        let position = self.append().position();
        // No commit waits for a standby, so it wakes its leader only for a large advance.
        let least = match self.common.is_standby() {
            true => self.facts.settings.live_join_window / 4,
            false => 0,
        };
        if position > following.reported.saturating_add(least) {
            following.reported_ns = None;
        }
        let Some(message) = self.append_position(self.report_term(following, flags), flags) else {
            return;
        };
        if passed(
            &mut following.reported_ns,
            self.now(),
            self.facts.settings.leader_heartbeat_interval_ns,
        ) {
            following.reported = following.reported.max(position);
            self.send_to(following.leader, Message::AppendPosition(message));
        }
    }

    /// Lets the follower consume the log as far as it is both committed and locally recorded.
    pub(crate) fn consume(&mut self) {
        self.advance_commit(Committed::from_leader(self.common.notified, self.append()));
    }
}
