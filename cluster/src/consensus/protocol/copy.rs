//! The `FOLLOWER_LOG_REPLICATION` state (spec 09 §11.5, §19.4 F), in which a follower copies one
//! earlier term from the leader's archive.
//!
//! Taranis writes the term's `TERM` entry to the recording log before it copies the first byte, and
//! the term's end position after the last byte. It then checks all `TERM` entries (the term
//! history) against the log. Aeron writes both the entry and its end position after the copy.

use super::{
    edges::Code,
    effect::{Effect, Ticket},
    message::Message,
    reason::Reason,
    restore::{self, Install},
    state::{CopyStage, FollowerLogReplication, State},
    step::Outcome,
    turn::{StepContext, TermWriteStatus, passed},
};
use crate::consensus::{rules::Rules, term_history::Change};

pub(crate) fn tick(mut state: FollowerLogReplication, turn: &mut StepContext<'_>) -> State {
    report(&mut state, turn);
    // Allow twice the timeout of the live log, because the local archive must first connect to the
    // leader's archive.
    let timeout_ns = 2 * turn.facts.settings.leader_heartbeat_timeout_ns;
    let is_stuck = state
        .progress
        .is_stuck(turn.append().position(), turn.now(), timeout_ns);
    match state.copy {
        CopyStage::No => begin(state, turn),
        CopyStage::Running(_) if is_stuck || turn.now() >= state.deadline_ns => fail(&state, turn),
        CopyStage::Recorded => close(state, turn),
        CopyStage::Promising(_) | CopyStage::Restoring(_) => restore::tick(state, turn),
        CopyStage::Running(_) | CopyStage::Closing(_) | CopyStage::Checking(_) => {
            State::FollowerLogReplication(state)
        }
    }
}

fn report(state: &mut FollowerLogReplication, turn: &mut StepContext<'_>) {
    let term = match turn.rules() {
        Rules::Aeron => state.following.term,
        Rules::Mixed | Rules::Strict => turn.common.term_history.last_term(),
    };
    let position = turn.append().position();
    let grew = position > state.following.reported;
    let interval_ns = turn.facts.settings.leader_heartbeat_interval_ns;
    if grew {
        state.following.reported_ns = None;
    }
    let says = matches!(
        state.copy,
        CopyStage::Running(_) | CopyStage::Recorded | CopyStage::Restoring(_)
    );
    if !says || !passed(&mut state.following.reported_ns, turn.now(), interval_ns) {
        return;
    }
    if let Some(message) = turn.append_position(term, 0) {
        state.following.reported = position;
        turn.send_to(state.following.leader, Message::AppendPosition(message));
    }
}

fn begin(mut state: FollowerLogReplication, turn: &mut StepContext<'_>) -> State {
    if state.opening.is_some() {
        return State::FollowerLogReplication(state);
    }
    let has_entry = state.base.is_none() || turn.common.term_history.proof(state.term).is_some();
    let has_recording = turn.common.recording_id.is_some();
    if turn.rules().is_strict_or_mixed() && has_recording && !has_entry {
        return open(state, turn);
    }
    // If there is no recording, the replication creates one, and the `TERM` entry is written as
    // soon as the recording id is known.
    if turn.append().position() < state.stop
        || (turn.rules().is_strict_or_mixed() && !has_recording)
    {
        let leader = turn.common.members[state.following.leader].id;
        let ticket = turn.issue(|ticket| Effect::Replicate {
            ticket,
            leader,
            recording_id: state.following.recording_id,
            to: state.stop,
        });
        state.copy = CopyStage::Running(ticket);
    } else {
        state.copy = CopyStage::Recorded;
    }
    State::FollowerLogReplication(state)
}

fn open(mut state: FollowerLogReplication, turn: &mut StepContext<'_>) -> State {
    if let Some(base) = state.base {
        state.opening = Some(turn.open_term(Change::Term {
            term: state.term,
            base,
        }));
    }
    State::FollowerLogReplication(state)
}

fn close(mut state: FollowerLogReplication, turn: &mut StepContext<'_>) -> State {
    match turn.rules() {
        // Unlike Aeron, Taranis completes the copy without waiting for the leader's commit position
        // to reach the term's end. It waits only before it applies the data.
        Rules::Mixed | Rules::Strict if state.opening.is_none() => {
            state.copy = CopyStage::Closing(turn.write_term_history(Change::End {
                term: state.term,
                end: state.stop,
            }));
        }
        Rules::Mixed | Rules::Strict => {}
        Rules::Aeron
            if turn.common.notified >= turn.append().position()
                || turn.append().position() == 0 =>
        {
            let base = state.base.unwrap_or(0);
            state.copy = CopyStage::Closing(turn.write_term_history(Change::AeronTerm {
                term: state.term,
                base,
                end: Some(state.stop),
            }));
        }
        Rules::Aeron if turn.now() >= state.deadline_ns => {
            return turn.enter_init(Code::FollowerLogReplication, Reason::Timeout);
        }
        Rules::Aeron => {}
    }
    State::FollowerLogReplication(state)
}

pub(crate) fn done(
    mut state: FollowerLogReplication,
    turn: &mut StepContext<'_>,
    ticket: Ticket,
    outcome: Outcome,
) -> State {
    if let Some(opening) = state.opening {
        match opening.done(ticket, &outcome, turn) {
            TermWriteStatus::NotMine => {}
            TermWriteStatus::Continues(opening) => {
                state.opening = Some(opening);
                return State::FollowerLogReplication(state);
            }
            TermWriteStatus::Opened => {
                state.opening = None;
                return State::FollowerLogReplication(state);
            }
            TermWriteStatus::Failed => return fail(&state, turn),
        }
    }
    match (state.copy, outcome) {
        (CopyStage::Running(own), Outcome::Joined { .. })
            if own == ticket && turn.rules().is_strict_or_mixed() && state.opening.is_none() =>
        {
            open(state, turn)
        }
        (CopyStage::Running(own), Outcome::Joined { .. }) if own == ticket => {
            State::FollowerLogReplication(state)
        }
        (CopyStage::Running(own), Outcome::Replicated)
            if own == ticket && turn.append().position() >= state.stop =>
        {
            state.copy = CopyStage::Recorded;
            State::FollowerLogReplication(state)
        }
        (CopyStage::Closing(own), Outcome::TermHistoryWritten(_)) if own == ticket => {
            match turn.rules() {
                Rules::Aeron => turn.enter_canvass(Code::FollowerLogReplication, Reason::Copied),
                Rules::Mixed | Rules::Strict => {
                    let ticket = turn.issue(|ticket| Effect::CheckTermHistory { ticket });
                    state.copy = CopyStage::Checking(ticket);
                    State::FollowerLogReplication(state)
                }
            }
        }
        (CopyStage::Checking(own), Outcome::TermHistoryChecked(term_history)) if own == ticket => {
            turn.common.term_history = term_history;
            turn.enter_canvass(Code::FollowerLogReplication, Reason::Copied)
        }
        (CopyStage::Promising(own), Outcome::Proposed(_)) if own == ticket => {
            restore::ask(state, turn)
        }
        (CopyStage::Restoring(own), Outcome::Done)
            if own == ticket && turn.common.install == Install::Optional =>
        {
            restore::declined(turn)
        }
        (
            CopyStage::Running(own)
            | CopyStage::Closing(own)
            | CopyStage::Checking(own)
            | CopyStage::Promising(own)
            | CopyStage::Restoring(own),
            _,
        ) if own == ticket => fail(&state, turn),
        (
            CopyStage::No
            | CopyStage::Running(_)
            | CopyStage::Recorded
            | CopyStage::Closing(_)
            | CopyStage::Checking(_)
            | CopyStage::Promising(_)
            | CopyStage::Restoring(_),
            _,
        ) => State::FollowerLogReplication(state),
    }
}

/// Abandons the copy and returns to `INIT`, which also checks the term history against the log.
fn fail(state: &FollowerLogReplication, turn: &mut StepContext<'_>) -> State {
    if matches!(state.copy, CopyStage::Running(_)) {
        turn.out.push(Effect::StopReplication);
    }
    turn.enter_init(Code::FollowerLogReplication, Reason::ReplicationFailed)
}
