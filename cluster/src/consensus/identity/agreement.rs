//! The protocol by which the members of a cluster agree on one cluster identity (09 §19.4 I).
//!
//! ```text
//!   None ──1, 2──► Proposed(x) ──3──► Confirmed(x)
//!     └───────────────4───────────────────▲
//! ```
//!
//! Each member reports its on-disk state to all the others. The protocol does not use leaders or
//! terms, so an election cannot interrupt it. A member is *settled* while it is a leader or a
//! follower and is not recovering from a possible loss of votes or log data.
//!
//! 1. The member with the lowest id generates a random proposal once it is settled or new, and every
//!    other member has since reported that it has no identity.
//! 2. A member with no identity accepts any proposal, unless it learns of a confirmed identity or lacks
//!    data. It never replaces its proposal with another proposal.
//! 3. A member confirms its proposal when all the others hold it too, or when one has confirmed it.
//! 4. A member adopts an identity that a majority, or every other member, has confirmed. A settled
//!    member with no identity also adopts a confirmed identity if it knows of only one.
//! 5. Only an accepted loss replaces a confirmed identity (I 12). A member that has a proposal or an
//!    identity ignores those that have confirmed another.
//! 6. A member that has neither and learns of two identities ignores both groups until rule 4 applies.
//!
//! **These rules never confirm two identities.** An identity is first confirmed by rule 3, so every
//! member has had it on disk. A second one would also have to be on every disk as a proposal, and a
//! disk holds only one proposal. Every member would have to lose its files in between.
//!
//! A new cluster elects its first leader only when every member has stored a proposal, so rule 5 protects
//! all that it commits.
//!
//! Java members do not take part, so a cluster gets its identity only when the
//! last of them is replaced. Their messages carry no identity and are always accepted.

use super::{Claim, Identity};

/// How far a member has come in its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Footing {
    /// Its files are missing. They may have an identity, and may come back.
    LacksData,
    /// It has never had a term.
    New,
    /// It is in an election, or recovers.
    Unsettled,
    /// It leads or follows.
    Settled,
}

/// The claims received from other members, and the rules that act on them. A claim is a member's
/// on-disk state: no identity, a proposed one or a confirmed one. This type does no I/O and reads
/// no clock.
#[derive(Clone, Debug)]
pub struct Agreement {
    own_id: i32,
    others: Vec<Other>,
    /// How long the claim of a silent member is remembered.
    timeout_ns: i64,
}

#[derive(Clone, Copy, Debug)]
struct Other {
    id: i32,
    /// The member's latest claim, and when it was received.
    last_claim: Option<(Claim, i64)>,
}

impl Agreement {
    /// Begins an agreement between `members`.
    pub fn new(own_id: i32, members: &[i32], timeout_ns: i64) -> Self {
        let others = members.iter().filter(|id| **id != own_id);
        Self {
            own_id,
            others: others
                .map(|&id| Other {
                    id,
                    last_claim: None,
                })
                .collect(),
            timeout_ns,
        }
    }

    /// Returns the id of the member that generates the proposal.
    pub(crate) fn founder(&self) -> i32 {
        let ids = self.others.iter().map(|other| other.id);
        ids.fold(self.own_id, i32::min)
    }

    /// Records a member's on-disk claim. Returns `false` if the id is not that of another member.
    pub fn hear(&mut self, member_id: i32, claim: Claim, now_ns: i64) -> bool {
        let other = self.others.iter_mut().find(|other| other.id == member_id);
        other
            .map(|it| it.last_claim = Some((claim, now_ns)))
            .is_some()
    }

    /// Returns an identity that differs from `theirs`: this member's own or its proposal, or, if it has
    /// neither, one that another member has confirmed. A message carrying `theirs` must then be ignored
    /// (rules 5, 6).
    pub fn conflict(&self, own: Claim, theirs: Identity) -> Option<Identity> {
        match own {
            Claim::Confirmed(ours) | Claim::Proposed(ours) => (ours != theirs).then_some(ours),
            Claim::None => self.confirmed().find(|other| *other != theirs),
        }
    }

    /// Returns whether every member is known to have stored a proposal or an identity.
    pub(crate) fn protects_all(&self, own: Claim) -> bool {
        let stored = self.claims().filter(|it| *it != Claim::None);
        match own {
            Claim::None => false,
            Claim::Proposed(_) => stored.count() == self.others.len(),
            Claim::Confirmed(_) => true,
        }
    }

    /// Returns the claim that the member must store in place of `own`, if any. The member must
    /// neither send a claim nor call this again until that write is on disk.
    pub fn next(
        &mut self,
        own: Claim,
        footing: Footing,
        now_ns: i64,
        random: impl FnOnce() -> u64,
    ) -> Option<Claim> {
        let is_settled = footing == Footing::Settled;
        let may_found = is_settled || footing == Footing::New;
        for other in &mut self.others {
            // Until this member may propose, forget reports of having no identity. If it is the
            // proposer (rule 1) and has lost its disk, its earlier proposal may still have been in
            // flight to the member that reported.
            other.last_claim.take_if(|(claim, heard_ns)| {
                let is_early = *claim == Claim::None && !may_found;
                is_early || now_ns.saturating_sub(*heard_ns) > self.timeout_ns
            });
        }
        match own {
            Claim::Confirmed(_) => None,
            Claim::Proposed(ours) => {
                let is_agreed = self.all_claim(own) || self.confirmed().any(|it| it == ours);
                let identity = is_agreed.then_some(ours).or_else(|| self.of_majority());
                identity.map(Claim::Confirmed)
            }
            Claim::None => match self.confirmed().next() {
                Some(heard) => {
                    let is_ours = is_settled && self.conflict(own, heard).is_none();
                    let identity = is_ours.then_some(heard).or_else(|| self.of_majority());
                    identity.map(Claim::Confirmed)
                }
                None if footing == Footing::LacksData => None,
                None => {
                    let founds = may_found && self.founder() == self.own_id && self.all_claim(own);
                    let accepted = self.claims().find_map(Claim::proposed);
                    let proposal = accepted.or_else(|| founds.then(|| Identity::drawn(random())));
                    proposal.map(Claim::Proposed)
                }
            },
        }
    }

    fn claims(&self) -> impl Iterator<Item = Claim> {
        self.others
            .iter()
            .filter_map(|other| Some(other.last_claim?.0))
    }

    fn confirmed(&self) -> impl Iterator<Item = Identity> {
        self.claims().filter_map(Claim::confirmed)
    }

    fn all_claim(&self, claim: Claim) -> bool {
        self.claims()
            .filter(|other_claim| *other_claim == claim)
            .count()
            == self.others.len()
    }

    /// Returns the identity that a majority of the members, or every other member, has confirmed.
    fn of_majority(&self) -> Option<Identity> {
        let members = self.others.len() + 1;
        let needed = (members / 2 + 1).min(self.others.len());
        let votes = |identity: &Identity| self.confirmed().filter(|it| it == identity).count();
        self.confirmed().find(|identity| votes(identity) >= needed)
    }
}

#[cfg(test)]
mod tests {
    use super::{Footing::*, *};

    const TIMEOUT_NS: i64 = 100;

    fn id(value: u64) -> Identity {
        Identity::drawn(value)
    }

    /// Returns the agreement state of member 0 after it has received these claims from members 1, 2
    /// and so on.
    fn having_heard(claims: &[Option<Claim>]) -> Agreement {
        let members: Vec<i32> = (0..).take(claims.len() + 1).collect();
        let mut agreement = Agreement::new(0, &members, TIMEOUT_NS);
        for (member_id, claim) in (1..).zip(claims) {
            assert!(claim.is_none_or(|claim| agreement.hear(member_id, claim, 0)));
        }
        agreement
    }

    fn next(own: Claim, footing: Footing, claims: &[Option<Claim>]) -> Option<Claim> {
        having_heard(claims).next(own, footing, 0, || 7)
    }

    #[test]
    fn only_the_new_or_settled_founder_generates_an_identity_and_only_if_no_other_member_has_one() {
        let nothing = Some(Claim::None);
        let drawn = Some(Claim::Proposed(id(7)));
        assert_eq!(next(Claim::None, Settled, &[nothing, nothing]), drawn);
        assert_eq!(next(Claim::None, New, &[nothing, nothing]), drawn);
        assert_eq!(next(Claim::None, LacksData, &[nothing, nothing]), None);
        assert_eq!(next(Claim::None, Settled, &[]), drawn);
        assert_eq!(next(Claim::None, Settled, &[nothing, None]), None);
        let held = Some(Claim::Proposed(id(1)));
        assert_eq!(next(Claim::None, Settled, &[nothing, held]), held);
        assert_eq!(next(Claim::None, LacksData, &[nothing, held]), None);

        let mut early = having_heard(&[nothing, nothing]);
        assert_eq!(early.next(Claim::None, Unsettled, 0, || 7), None);
        assert_eq!(early.next(Claim::None, Settled, 1, || 7), None);

        let mut second = Agreement::new(1, &[0, 1], TIMEOUT_NS);
        second.hear(0, Claim::None, 0);
        assert_eq!(second.next(Claim::None, Settled, 0, || 7), None);
    }

    #[test]
    fn a_proposal_is_confirmed_by_all_members_and_never_exchanged_for_another() {
        let (own, other) = (Claim::Proposed(id(1)), Claim::Proposed(id(2)));
        let confirmed = Some(Claim::Confirmed(id(1)));
        assert_eq!(next(own, Unsettled, &[Some(own), Some(own)]), confirmed);
        assert_eq!(next(own, Unsettled, &[confirmed, None]), confirmed);
        assert_eq!(next(own, Settled, &[Some(own), None]), None);
        assert_eq!(next(own, Settled, &[Some(other), Some(other)]), None);
        assert_eq!(next(other, Settled, &[confirmed, None]), None);
        assert_eq!(next(other, Settled, &[confirmed, confirmed]), confirmed);
    }

    #[test]
    fn a_proposal_protects_its_member_and_a_new_cluster_waits_until_all_have_one() {
        let own = Claim::Proposed(id(1));
        let some = having_heard(&[Some(own), Some(Claim::None)]);
        assert_eq!(some.conflict(own, id(9)), Some(id(1)));
        assert_eq!(some.conflict(own, id(1)), None);
        assert!(!some.protects_all(own) && !having_heard(&[Some(own), None]).protects_all(own));
        let all = having_heard(&[Some(own), Some(own)]);
        assert!(all.protects_all(own) && !all.protects_all(Claim::None));
    }

    #[test]
    fn an_empty_member_does_not_take_the_identity_of_a_foreign_disk() {
        let [ours, foreign] = [1, 9].map(|value| Some(Claim::Confirmed(id(value))));
        assert_eq!(next(Claim::None, Unsettled, &[foreign, None]), None);
        assert_eq!(next(Claim::None, Settled, &[foreign, ours]), None);
        assert_eq!(
            next(Claim::None, Unsettled, &[foreign, ours, ours, ours]),
            ours
        );
        assert_eq!(next(Claim::None, Settled, &[None, ours]), ours);
    }

    #[test]
    fn an_empty_member_ignores_two_identities_until_one_falls_silent() {
        let [ours, foreign] = [1, 9].map(|value| Claim::Confirmed(id(value)));
        let mut agreement = having_heard(&[Some(ours), Some(foreign)]);
        assert_eq!(agreement.conflict(Claim::None, id(1)), Some(id(9)));
        assert_eq!(agreement.conflict(Claim::None, id(9)), Some(id(1)));
        assert_eq!(agreement.conflict(ours, id(1)), None);
        agreement.hear(1, ours, TIMEOUT_NS);
        agreement.next(Claim::None, Unsettled, TIMEOUT_NS + 1, || 7);
        assert_eq!(agreement.conflict(Claim::None, id(1)), None);
    }
}
