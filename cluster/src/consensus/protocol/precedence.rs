//! The order in which members become candidates (spec 09 §19.4 M).
//!
//! Safety does not depend on this order. Its purpose is that one candidate stands alone, and that
//! this candidate can both reach and hear its voters.

use std::cmp::Reverse;

use super::{message::CanvassPosition, state::Nominate, turn::StepContext};
use crate::consensus::diverged::Fitness;

/// Returns how long to wait before becoming a candidate. An unchecked or disputed member waits until all others have had
/// their turn. It stands then, because it may be the only one whose log is long enough (09 §19.4 Y 13).
pub(crate) fn nomination_delay(turn: &StepContext<'_>) -> i64 {
    let yields = turn.common.fitness == Fitness::LastResort;
    delay_by_rank(turn) + i64::from(yields) * turn.facts.settings.election_timeout_ns
}

/// Returns the delay that follows from the member's log and id.
///
/// Aeron's delay is uniform in `[0, electionTimeout / 2)`. Under the strict rules, for Taranis-only
/// clusters (09 §19.4 M), members become candidates in order, best log first. The best one draws
/// its delay from the first tenth of that range, or does not wait if it knows the position of every
/// member except a silent leader. The rest of the range is divided into one slot for each later
/// member.
fn delay_by_rank(turn: &StepContext<'_>) -> i64 {
    let half = turn.facts.settings.election_timeout_ns / 2;
    let first = turn.facts.settings.election_timeout_ns / 20;
    if !turn.majority_wins() {
        return uniform(turn.facts.random, 0, half);
    }
    let others = || turn.common.other_voters();
    let place: i64 = others().map(|at| i64::from(goes_first(turn, at))).sum();
    let is_known = |member: usize| {
        turn.common.evidence[member].is_some() || turn.common.members[member].leads.is_some()
    };
    if place > 0 {
        let slots = i64::try_from(others().count()).unwrap_or(i64::MAX);
        let slot = (half - first) / slots;
        // The first half of a slot is left for the previous member's vote request to arrive.
        let end = first + place * slot;
        // If a request takes longer than that, the slots would split every ballot in the same way.
        let has_lost = turn
            .common
            .refused_term
            .is_some_and(|term| term > turn.common.leadership_term_id);
        let latest = if has_lost { end + half } else { end };
        uniform(turn.facts.random, end - slot / 2, latest)
    } else if others().all(is_known) {
        0
    } else {
        uniform(turn.facts.random, 0, first)
    }
}

/// Draws the nomination delay again, because a member's first canvass may change the order.
pub(crate) fn reconsider(nominate: &mut Nominate, turn: &StepContext<'_>) {
    if turn.majority_wins() && nominate.called.is_none() {
        nominate.deadline_ns = turn.common.since_ns + nomination_delay(turn);
    }
}

/// Returns whether `member` is expected to become a candidate before this one. A leader that has
/// stepped down is never expected to. But its canvass can give each of two followers a quorum
/// before either has received the other's canvass. So after a leader steps down, a member whose
/// position is unknown is assumed to go first.
fn goes_first(turn: &StepContext<'_>, member: usize) -> bool {
    let is_unheard = turn.common.evidence[member].is_none();
    match turn.common.abdicated {
        Some(leader) => member != leader && (is_unheard || turn.is_outranked_by(member)),
        None => turn.is_outranked_by(member),
    }
}

impl StepContext<'_> {
    /// Suspends this member's candidacy for an election timeout. Its messages went unanswered, so
    /// its own links may be faulty. With the best log it would otherwise be the first candidate
    /// again and again, and each time tie up the voters that it reaches for a whole ballot.
    pub(crate) fn suspend_candidacy(&mut self) {
        if self.majority_wins() {
            let until_ns = self.now() + self.facts.settings.election_timeout_ns;
            self.common.yields_until_ns = Some(until_ns);
        }
    }

    /// Whether a member has reported a better log than this one's, or an equal log and a lower id.
    pub(crate) fn is_outranked_by(&self, member: usize) -> bool {
        let own = (self.rank(), Reverse(self.own_id()));
        let id = self.common.members[member].id;
        self.common.evidence[member].is_some_and(|evidence| (evidence.rank(), Reverse(id)) > own)
    }

    /// Detects a leader that has stepped down: it canvasses in its own term. The other members then
    /// wait neither for its heartbeat timeout nor for its candidacy. A leader that has transferred
    /// leadership is different, because it canvasses with a later term.
    pub(crate) fn note_abdication(&mut self, member: usize, message: &CanvassPosition) {
        let led = self.common.members[member].leads.take();
        let term = self.common.leadership_term_id;
        let promise = message.leadership_term_id;
        let is_in_its_term = message.log_leadership_term_id == term
            && (promise == term || self.common.is_waived(term, promise));
        if self.majority_wins() && led == Some(term) && is_in_its_term {
            self.common.leader_update_ns = None;
            self.common.abdicated = Some(member);
        }
    }
}

fn uniform(random: u64, from: i64, to: i64) -> i64 {
    let width = u64::try_from(to - from).unwrap_or(0).max(1);
    from + i64::try_from(random % width).unwrap_or(0)
}
