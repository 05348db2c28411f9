//! Gives a cluster a new identity after an accepted loss (09 §19.4 I 12).
//!
//! The winner of an election draws it if that member, or one that it hears, has accepted a loss. It sends
//! nothing before the identity is on disk, and the others store it before they listen. So nothing is
//! committed under the former identity.

use crate::consensus::identity::{Identity, Succession};

/// How long a member counts as having accepted a loss after its last message.
const TIMEOUT_NS: i64 = 5_000_000_000;

/// The next step of a renewal. No message is sent or taken during one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RenewalStep {
    /// This member has won an election, and draws the identity.
    Draw(Succession),
    /// Another member has drawn it.
    Adopt(Identity, Succession),
    Store,
}

/// One member's part in renewals.
#[derive(Debug, Default)]
pub(super) struct Renewal {
    pub(super) has_accepted_loss: bool,
    /// The other members that have accepted a loss, each with the time of its last message.
    others: Vec<(i32, i64)>,
    pub(super) step: Option<RenewalStep>,
    /// How this member's identity has replaced another.
    pub(super) succession: Option<Succession>,
    /// Whether a member still has the former identity, and must learn of the new one.
    pub(super) must_announce: bool,
    /// The last term of this member's log, as far as known.
    last_term: i64,
}

impl Renewal {
    /// Notes what a member of this cluster says in its trailer.
    #[inline]
    pub(super) fn hear(&mut self, member_id: i32, has_accepted_loss: bool, now_ns: i64) {
        self.others
            .retain(|(id, heard_ns)| *id != member_id && now_ns < heard_ns + TIMEOUT_NS);
        if has_accepted_loss {
            self.others.push((member_id, now_ns));
        }
    }

    /// Notes that this member has won the election of `term`. A cluster without an identity draws one anyway.
    pub(super) fn on_won(&mut self, term: i64, identity: Option<Identity>, now_ns: i64) {
        let is_heard = |(_, heard_ns): &(i32, i64)| now_ns < heard_ns + TIMEOUT_NS;
        if let (Some(former), None) = (identity, self.step)
            && (self.has_accepted_loss || self.others.iter().any(is_heard))
        {
            self.step = Some(RenewalStep::Draw(Succession { former, term }));
        }
    }

    /// Notes that another member has `theirs` in place of an identity. `own` is this member's.
    ///
    /// A winner may be killed before it has announced its identity, and the next winner draws another. The
    /// later one counts, because no majority can have had the earlier one.
    pub(super) fn on_announced(&mut self, own: Identity, theirs: Identity, succession: Succession) {
        let is_later = |it: Succession| it.former == succession.former && it.term < succession.term;
        let replaces_own = own == succession.former || self.succession.is_some_and(is_later);
        if self.step.is_none() && own != theirs && replaces_own && self.last_term < succession.term
        {
            self.step = Some(RenewalStep::Adopt(theirs, succession));
        }
    }

    /// Returns the identity to store now. `last_term` is the last one of this member's log.
    ///
    /// A member whose log has reached the term of the renewal under the former identity belongs to another part
    /// of a split cluster, and stays apart.
    pub(super) fn take_successor(
        &mut self,
        last_term: i64,
        random: impl FnOnce() -> u64,
    ) -> Option<(Identity, Succession)> {
        self.last_term = last_term;
        let successor = match self.step? {
            RenewalStep::Draw(succession) => Some((Identity::drawn(random()), succession)),
            RenewalStep::Adopt(identity, it) => (last_term < it.term).then_some((identity, it)),
            RenewalStep::Store => return None,
        };
        self.step = successor.map(|_| RenewalStep::Store);
        successor
    }

    /// Notes that the member's record has this succession.
    pub(super) fn on_stored(&mut self, succession: Option<Succession>) {
        if self.step.take_if(|it| *it == RenewalStep::Store).is_some() {
            self.others.clear();
            self.must_announce = true;
        }
        self.succession = succession;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(former: u64, term: i64) -> Succession {
        let former = Identity::drawn(former);
        Succession { former, term }
    }

    #[test]
    fn only_a_winner_that_hears_of_an_accepted_loss_draws_an_identity() {
        for (heard, won_ns, draws) in [
            (&[][..], 0, false),
            (&[true], 0, true),
            (&[true, false], 0, false),
            (&[true], TIMEOUT_NS, false),
        ] {
            let mut renewal = Renewal::default();
            heard.iter().for_each(|it| renewal.hear(1, *it, 0));
            renewal.on_won(7, Identity::new(1), won_ns);
            let expected = draws.then_some((Identity::drawn(2), after(1, 7)));
            assert_eq!(renewal.take_successor(6, || 2), expected, "{heard:?}");
        }
    }

    #[test]
    fn a_member_adopts_the_latest_successor_of_its_cluster_unless_its_log_has_gone_on() {
        for (own, succession, last_term, adopts) in [
            (1, None, 6, true),
            (1, None, 7, false),
            (5, None, 6, false),
            (5, Some(after(1, 6)), 5, true),
            (5, Some(after(1, 7)), 5, false),
            (5, Some(after(4, 6)), 5, false),
        ] {
            let mut renewal = Renewal::default();
            renewal.on_stored(succession);
            renewal.on_announced(Identity::drawn(own), Identity::drawn(2), after(1, 7));
            let expected = adopts.then_some((Identity::drawn(2), after(1, 7)));
            assert_eq!(renewal.take_successor(last_term, || 3), expected);
            assert_eq!(renewal.step.is_some(), adopts);
            // A member that stays apart does not fall silent at each announcement.
            renewal.on_announced(Identity::drawn(own), Identity::drawn(2), after(1, 7));
            assert_eq!(renewal.step.is_some(), adopts);
        }
    }
}
