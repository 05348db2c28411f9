//! How a member that has stood or voted in a ballot without a winner returns to the leader of an earlier
//! term (09 §19.4 P 7).
//!
//! ```text
//!   member      has promised P, and canvasses ──► Request(P)
//!   leader of T stores the candidate term P ──► Refuse(T, P)
//!   follower    stores the candidate term P ──► Refused(T, P)
//!   leader      has that from a quorum ──► Grant(T, P) ──► the member follows T
//! ```
//!
//! A promise keeps a member from helping one leader to commit what the winner of its vote would lack. Each
//! member of that quorum has no vote above T that could count, and will give none up to P. Every ballot needs
//! one of them, so no candidate up to P can win, and the promise protects nothing.

use super::{
    common::Common,
    effect::To,
    message::{Message, Proven, UnsentMessage},
    state::State,
    turn::StepContext,
};
use crate::consensus::codecs::waiver::{Waiver, WaiverStep};

/// The knowledge that none of this member's votes above `term` and up to `promise` can elect a leader. It is
/// not stored, so a member asks again after a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Waived {
    pub(super) term: i64,
    promise: i64,
}

impl Common {
    /// Returns whether this member's promise keeps it from taking part in `term` (P 1).
    pub fn has_promised_above(&self, term: i64) -> bool {
        self.promise > term && !self.is_waived(term, self.promise)
    }

    pub(super) fn is_waived(&self, term: i64, promise: i64) -> bool {
        (self.waived).is_some_and(|it| it.term == term && promise <= it.promise)
    }
}

impl StepContext<'_> {
    /// Returns the request that goes with this member's canvass, if a promise may keep it from a leader.
    pub(super) fn waiver_request(&self) -> Option<Message> {
        let common = &*self.common;
        let is_unkept = common.promise > common.log_term().max(common.leadership_term_id);
        let request = self.waiver(WaiverStep::Request, -1, common.promise);
        (is_unkept && self.majority_wins()).then(|| Message::Waiver(Proven::waiver(request)))
    }

    /// Returns whether this leader knows that no candidate up to the term `promise` can win.
    pub(super) fn can_waive(&self, promise: i64) -> bool {
        let common = &*self.common;
        let refuses = |at: &usize| common.members[*at].refuses_up_to >= promise;
        self.has_stored(promise)
            && 1 + common.other_voters().filter(refuses).count() >= self.needed()
    }

    fn has_stored(&self, candidate_term: i64) -> bool {
        (self.common.proposed).is_some_and(|it| it.candidate_term() >= candidate_term)
    }

    /// Promises a later term without a vote in it. Returns `false` if this member cannot be sure that it has
    /// given none.
    fn refuse_up_to(&mut self, term: i64, promise: i64) -> bool {
        let common = &mut *self.common;
        if common.is_impaired() || common.has_promised_above(term) {
            return false;
        }
        common.raise_promise(promise);
        let promise = common.promise;
        common.waived = Some(Waived { term, promise });
        true
    }

    const fn waiver(&self, step: WaiverStep, leadership_term_id: i64, promise: i64) -> Waiver {
        Waiver {
            leadership_term_id,
            promise,
            member_id: self.own_id(),
            step,
        }
    }
}

pub(super) fn on_message(state: &State, turn: &mut StepContext<'_>, member: usize, it: &Waiver) {
    if !turn.majority_wins() {
        return;
    }
    let (term, promise) = (it.leadership_term_id, it.promise);
    let led_term = state.leading().filter(|it| it.gate_open).map(|it| it.term);
    match it.step {
        WaiverStep::Request => {
            if let Some(term) = led_term.filter(|term| *term < promise) {
                on_request(turn, member, term, promise);
            }
        }
        WaiverStep::Refuse => {
            let follows =
                (state.following()).is_some_and(|it| (it.leader, it.term) == (member, term));
            if follows && turn.refuse_up_to(term, promise) {
                let leader = To::Member(turn.common.members[member].id);
                let answer = turn.waiver(WaiverStep::Refused, term, promise);
                turn.persist(Some((leader, UnsentMessage::Waiver(answer))));
            }
        }
        WaiverStep::Refused if led_term == Some(term) => {
            let known = &mut turn.common.members[member].refuses_up_to;
            *known = promise.max(*known);
        }
        WaiverStep::Refused => {}
        WaiverStep::Grant => {
            let common = &mut *turn.common;
            let stamp_term = common.stamp().map_or(-1, |it| it.term);
            let last_led = common.log_term().max(common.leadership_term_id);
            if promise == common.promise && term >= last_led.max(stamp_term) {
                common.waived = Some(Waived { term, promise });
            }
        }
    }
}

/// Grants a request, or begins to collect the refusals. The member repeats it with each canvass.
fn on_request(turn: &mut StepContext<'_>, member: usize, term: i64, promise: i64) {
    if turn.can_waive(promise) {
        let grant = turn.waiver(WaiverStep::Grant, term, promise);
        return turn.send_to(member, Message::Waiver(Proven::waiver(grant)));
    }
    if !turn.refuse_up_to(term, promise) {
        return;
    }
    if !turn.has_stored(promise) {
        turn.persist(None);
    }
    let order = Message::Waiver(Proven::waiver(turn.waiver(
        WaiverStep::Refuse,
        term,
        promise,
    )));
    for voter in turn.common.other_voters() {
        if voter != member && turn.common.members[voter].refuses_up_to < promise {
            turn.send_to(voter, order);
        }
    }
}
