//! The `INIT` state (spec 09 §11.2). It cleans up after the previous election attempt, and performs
//! the disk writes that must precede a canvass. Each of these steps is a stage, and they run one at
//! a time.
//!
//! A log truncation follows the order of §19.4 R: sync the intent to `node-state.dat`, truncate the
//! recording, clamp the recording log's `TERM` entries to the new end, and clear the intent. A
//! member that finds an intent at startup repeats the steps, beginning with the truncation of the
//! recording.

use super::{
    common::Common,
    edges::Code,
    effect::{Effect, Ticket},
    reason::Reason,
    state::{Init, Stage, State},
    step::Outcome,
    turn::StepContext,
};
use crate::consensus::{rules::Rules, term_history::Change};

pub(crate) fn tick(mut init: Init, turn: &mut StepContext<'_>) -> State {
    // Wait for the previous attempt's writes, which may change this node's last term.
    let is_writing = init.stage != Stage::Prepare && !turn.common.writes.is_empty();
    let is_too_early = init.has_failed && !turn.may_try();
    if init.waiting.is_some() || is_writing || is_too_early {
        return State::Init(init);
    }
    loop {
        if let Some(ticket) = begin(&init, turn) {
            init.waiting = Some(ticket);
            return State::Init(init);
        }
        match following(init.stage) {
            Some(stage) => init.stage = stage,
            None => return turn.enter_canvass(Code::Init, Reason::Cleaned),
        }
    }
}

const fn following(stage: Stage) -> Option<Stage> {
    match stage {
        Stage::TransferVote => Some(Stage::Prepare),
        Stage::Prepare => Some(Stage::Flag),
        Stage::Flag => Some(Stage::Invalidate),
        Stage::Invalidate => Some(Stage::Intent),
        Stage::Intent => Some(Stage::Truncate),
        Stage::Truncate => Some(Stage::Clamp),
        Stage::Clamp => Some(Stage::ClearIntent),
        Stage::ClearIntent => Some(Stage::Check),
        Stage::Check => Some(Stage::Propose),
        Stage::Propose => None,
    }
}

/// Requests the write or cleanup of the current stage of `INIT`, and returns the id of its
/// completion. Returns `None` if the stage has nothing to do.
fn begin(init: &Init, turn: &mut StepContext<'_>) -> Option<Ticket> {
    let ours = turn.rules().is_strict_or_mixed();
    match init.stage {
        // The write was requested when this state was entered. A failed one is not repeated.
        Stage::TransferVote => None,
        Stage::Prepare => {
            let log_position = turn.facts.applied;
            Some(turn.issue(|ticket| Effect::Prepare {
                ticket,
                log_position,
            }))
        }
        Stage::Flag => write_entry(turn),
        Stage::Invalidate => {
            let above = turn
                .common
                .impaired
                .is_some_and(|impaired| impaired.term_history_above_log);
            let append = turn.append().position();
            let end = init.cut.map_or(append, |cut| cut.to.min(append));
            above.then(|| turn.write_term_history(Change::Invalidate { above: end }))
        }
        Stage::Intent => {
            if !ours || init.cut.is_none() {
                return None;
            }
            turn.common.entry.truncation = init.cut;
            write_entry(turn)
        }
        Stage::Truncate => {
            let cut = init.cut?;
            Some(turn.issue(|ticket| Effect::TruncateLog { ticket, to: cut.to }))
        }
        Stage::Clamp => {
            let cut = init.cut?;
            Some(turn.write_term_history(if ours {
                Change::Clamp { to: cut.to }
            } else {
                Change::End {
                    term: cut.term,
                    end: cut.to,
                }
            }))
        }
        Stage::ClearIntent => {
            turn.common.entry.truncation = None;
            write_entry(turn)
        }
        Stage::Check => {
            if !ours || turn.common.term_history.last().is_none() {
                return None;
            }
            Some(turn.issue(|ticket| Effect::CheckTermHistory { ticket }))
        }
        Stage::Propose => propose(turn),
    }
}

/// Writes the entry that Taranis adds to `node-state.dat` if it differs from the one on disk. The
/// entry holds a lost-data flag, a commit position and any truncation in progress. Aeron's rules do
/// not use it.
fn write_entry(turn: &mut StepContext<'_>) -> Option<Ticket> {
    if !turn.rules().is_strict_or_mixed() || turn.common.entry_on_disk == Some(turn.common.entry) {
        return None;
    }
    let entry = turn.common.entry;
    Some(turn.issue(|ticket| Effect::WriteNodeState { ticket, entry }))
}

/// Sets the terms from which this election starts. On the only voter, also starts writing
/// the next candidate term, with which the member elects itself.
fn propose(turn: &mut StepContext<'_>) -> Option<Ticket> {
    let ours = turn.rules().is_strict_or_mixed();
    let common = &mut *turn.common;
    common.notified = 0;
    common.candidate_term = common.candidate_term.max(common.leadership_term_id);
    if ours {
        common.raise_promise(common.term_history.last_term());
    }
    // An only voter that must wait for its learners does so in `CANVASS` (09 §19.4 K 13).
    if !common.is_only_voter() || !turn.may_elect(turn.common.own, turn.rank()) {
        return None;
    }
    turn.common.candidate_term += 1;
    turn.common.promise = turn.common.candidate_term;
    Some(turn.persist(None))
}

pub(crate) fn done(
    mut init: Init,
    turn: &mut StepContext<'_>,
    ticket: Ticket,
    outcome: Outcome,
) -> State {
    if init.waiting != Some(ticket) {
        return State::Init(init);
    }
    init.waiting = None;
    match outcome {
        // No step of `INIT` may be skipped, so retry the failed one after a backoff.
        Outcome::Failed => {
            init.has_failed = true;
            turn.common.backoff.failed(turn.now());
            return State::Init(init);
        }
        Outcome::TermHistoryChecked(term_history) => turn.common.term_history = term_history,
        Outcome::Done
        | Outcome::Proposed(_)
        | Outcome::Written(_)
        | Outcome::TermHistoryWritten(_)
        | Outcome::Published { .. }
        | Outcome::Joined { .. }
        | Outcome::Replicated => {}
    }
    if init.stage == Stage::Invalidate
        && let Some(impaired) = &mut turn.common.impaired
    {
        impaired.term_history_above_log = false;
    }
    match following(init.stage) {
        Some(stage) => {
            init.stage = stage;
            State::Init(init)
        }
        None if turn.common.is_only_voter() => {
            turn.lead(Code::Init, turn.common.candidate_term, Reason::OnlyMember)
        }
        // A roster with a second voter has reached the disk meanwhile.
        None => turn.enter_canvass(Code::Init, Reason::Cleaned),
    }
}

/// Returns the `INIT` state for a truncation, which begins by cleaning up the current attempt.
pub(crate) const fn truncating(cut: super::Truncation) -> State {
    State::Init(Init::new(Stage::Prepare, Some(cut)))
}

/// Gives up a truncation that can never succeed, as if the leader's message had been lost. A stale message
/// can name a position inside a frame of a later term (09 §19.4 F). An impaired node may be cutting off
/// doubtful data instead, which it must not keep.
pub(crate) fn abandon_truncation(state: &mut State, common: &Common) {
    if let State::Init(init) = state
        && init.stage == Stage::Truncate
        && !common.is_impaired()
    {
        init.cut = None;
    }
}

/// Returns the fatal error if truncating to `to` would drop committed data. Aeron's rules have no
/// such check (09 §19.3 A4).
pub(crate) fn refuses_truncation(turn: &StepContext<'_>, to: i64) -> Option<super::Fatal> {
    let committed = match turn.rules() {
        Rules::Aeron => return None,
        Rules::Mixed | Rules::Strict => turn.common.protected(),
    };
    (to < committed).then_some(super::Fatal::TruncationBelowCommit { to, committed })
}
