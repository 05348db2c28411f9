//! The rules of 09 §19.4 that every step must keep. Simulations and debug builds assert them.
//!
//! They concern only this node's own state. A peer or a file can supply any value, so a rule that
//! depends on such values is asserted only if it held before the step.

use taranis_runtime::sim::checks_all_invariants;

use super::{
    common::Common,
    facts::StepInputs,
    state::{Closed, Stage, State},
};
use crate::consensus::{rules::Rules, term_history::TermEntry};

/// The number of terms whose order is checked. A step changes only the end of the history.
const CHECKED_TERMS: usize = 16;

/// The values from before a step with which the state after it is compared.
#[derive(Clone, Copy, Debug)]
struct Before {
    promise: i64,
    candidate_term: i64,
    proposed_term: Option<i64>,
    commit: i64,
    log_start: i64,
    last_term: i64,
    are_bases_ordered: bool,
}

/// Runs a step, and in a simulation or a debug build asserts the invariants after it.
#[inline(always)]
pub(super) fn checked(
    common: &mut Common,
    facts: &StepInputs<'_>,
    step: impl FnOnce(&mut Common) -> State,
) -> State {
    let before = checks_all_invariants().then(|| Before::of(common));
    let state = step(common);
    if let Some(before) = before {
        common.check_invariants(before, &state, facts.settings.rules);
    }
    state
}

impl Before {
    fn of(common: &Common) -> Self {
        Self {
            promise: common.promise,
            candidate_term: common.candidate_term,
            proposed_term: common.proposed.map(|it| it.candidate_term()),
            commit: common.commit,
            log_start: common.log_start,
            last_term: common.term_history.last_term(),
            are_bases_ordered: last_terms(common).is_sorted_by_key(|it| it.base),
        }
    }
}

fn last_terms(common: &Common) -> &[TermEntry] {
    let entries = common.term_history.entries();
    entries.rchunks(CHECKED_TERMS).next().unwrap_or_default()
}

impl Common {
    fn check_invariants(&self, before: Before, state: &State, rules: Rules) {
        let after = Before::of(self);
        let check = |holds: bool, rule: &str| {
            assert!(holds, "{rule}: {before:?} became {after:?} in {state:?}");
        };
        check(after.promise >= before.promise, "P: the promise fell");
        check(
            after.candidate_term >= before.candidate_term
                && before
                    .proposed_term
                    .is_none_or(|old| after.proposed_term.is_some_and(|new| new >= old)),
            "P: the candidate term fell",
        );
        check(
            self.voted_term.is_none_or(|term| term <= self.promise),
            "P: a vote is not covered by the promise",
        );
        check(after.commit >= before.commit, "the commit position fell");
        check(after.log_start >= before.log_start, "the log's start fell");
        check(
            last_terms(self).is_sorted_by(|first, second| first.term < second.term),
            "F: the terms are out of order",
        );
        check(
            self.own < self.members.len() && self.evidence.len() == self.members.len(),
            "C: the members and their reports do not match",
        );
        if !rules.is_strict_or_mixed() {
            return;
        }
        check(
            after.are_bases_ordered || !before.are_bases_ordered,
            "F: a term begins before its predecessor",
        );
        check(
            after.last_term >= before.last_term || self.is_impaired(),
            "R: a whole member lost a term",
        );
        let leading = state.leading().map(|it| it.term);
        check(
            leading
                .or_else(|| state.following().map(|it| it.term))
                .is_none_or(|term| term <= self.promise),
            "P: the node takes part in a term that it has not promised",
        );
        if let State::Closed(Closed::Leader(leading)) = state {
            check(
                after.last_term == leading.term,
                "G: an established leader's term is not the last on its disk",
            );
        }
        if let State::Init(init) = state
            && let Some(cut) = init.cut.filter(|_| init.stage == Stage::Truncate)
            && init.waiting.is_some()
        {
            check(
                self.entry_on_disk.and_then(|it| it.truncation) == Some(cut),
                "R: the log is truncated before the intent is on disk",
            );
        }
    }
}

#[cfg(all(test, debug_assertions))]
mod tests {
    use super::*;
    use crate::consensus::protocol::state::Init;
    use crate::consensus::protocol::{Recovered, Settings, Ticket, Truncation};
    use crate::consensus::recorded::Recorded;
    use crate::consensus::term_history::{Change, TermHistory, TermHistoryWritten};

    /// Runs a faulty step on a member with the terms 0 and 1, which begin at 0 and 512.
    fn plant(bug: impl FnOnce(&mut Common) -> State) {
        let (settings, recorded) = (Settings::new(0, vec![0, 1, 2]), Recorded::completed(1024));
        let mut term_history = TermHistory::default();
        for (term, base) in [(0, 0), (1, 512)] {
            term_history.complete(TermHistoryWritten::completed(Change::Term { term, base }));
        }
        let recovered = Recovered {
            node_state: None,
            term_history,
            recording_id: Some(0),
            log_start: 0,
            append: recorded,
            snapshot: 256,
            snapshot_term: 0,
            doubtful_from: None,
            seed_term: None,
        };
        let (mut common, _) = Common::start(&settings, recovered, 0);
        common.impaired = None;
        let facts = StepInputs {
            settings: &settings,
            now_ns: 0,
            timestamp: 0,
            random: 0,
            recorded,
            applied: 256,
            image: None,
        };
        checked(&mut common, &facts, bug);
    }

    fn plant_change(change: Change) {
        plant(|common| {
            let written = TermHistoryWritten::completed(change);
            common.term_history.complete(written);
            State::FollowerBallot
        });
    }

    #[test]
    #[should_panic(expected = "P: the promise fell")]
    fn a_decreasing_candidate_term_is_caught() {
        plant(|common| {
            common.promise -= 1;
            State::FollowerBallot
        });
    }

    #[test]
    #[should_panic(expected = "the commit position fell")]
    fn a_decreasing_commit_position_is_caught() {
        plant(|common| {
            common.commit = 0;
            State::FollowerBallot
        });
    }

    #[test]
    #[should_panic(expected = "F: a term begins before its predecessor")]
    fn a_term_below_its_predecessor_is_caught() {
        plant_change(Change::Term { term: 2, base: 32 });
    }

    #[test]
    #[should_panic(expected = "R: a whole member lost a term")]
    fn an_invalidated_term_of_an_unimpaired_member_is_caught() {
        plant_change(Change::Invalidate { above: 0 });
    }

    #[test]
    #[should_panic(expected = "R: the log is truncated before the intent is on disk")]
    fn a_truncation_without_its_intent_is_caught() {
        plant(|_| {
            let mut init = Init::new(Stage::Truncate, Some(Truncation { to: 512, term: 0 }));
            init.waiting = Some(Ticket(1));
            State::Init(init)
        });
    }
}
