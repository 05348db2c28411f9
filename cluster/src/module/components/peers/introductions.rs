//! Runs the protocol by which the members agree on this cluster's identity (09 §19.4 I).

use crate::{
    consensus::{
        identity::Footing,
        protocol::{ExecutorInput, To},
        roster::{Membership, Standing},
    },
    module::{
        component::{Component, Create, Due, needs},
        error::ModuleError,
        peers::identity_filter::INTERVAL_NS,
    },
    storage::file_writer::AsyncFile as _,
};

needs! {
    struct IntroductionsNeeds;
    mut: peers, stored_identity, rng, outbox;
    ref: context, now, membership, election, sessions;
}

/// The component that stores this member's claim, and sends it to the others in introductions.
#[derive(Debug)]
pub(crate) struct Introductions {
    was_settled: bool,
    /// Whether the last poll found a claim that was not on disk yet.
    is_storing: bool,
    /// The time at which the next introduction is due.
    due_ns: i64,
}

impl Create for Introductions {
    fn new(needs: &mut IntroductionsNeeds<'_>) -> Self {
        needs
            .peers
            .identity_mut()
            .begin(needs.stored_identity, needs.now.mono_ns);
        needs.inform_election();
        Self {
            was_settled: false,
            is_storing: false,
            due_ns: i64::MIN,
        }
    }
}

impl Component for Introductions {
    type Needs<'a> = IntroductionsNeeds<'a>;

    #[inline]
    fn due(&self, needs: &IntroductionsNeeds<'_>) -> Due {
        let filter = needs.peers.identity();
        if self.is_storing || filter.is_awaited() || filter.has_renewal_work() {
            Due::Pending
        } else {
            Due::Periodic
        }
    }

    fn poll(&mut self, needs: &mut IntroductionsNeeds<'_>) -> Result<usize, ModuleError> {
        needs.inform_election();
        let (election, now) = (needs.election, *needs.now);
        let has_role = election.leads() || election.following().is_some();
        let footing = election.common().footing(has_role);
        let is_settled = footing == Footing::Settled;
        // Mixing in the clock keeps identities distinct even if two processes have the same seed.
        let mut random = || needs.rng.u64(..) ^ now.epoch_ns.cast_unsigned();
        let last_term = election.common().term_history().last_term();
        needs
            .peers
            .identity_mut()
            .renew(needs.stored_identity, is_settled, last_term, &mut random);
        if let Some(announcement) = needs.peers.identity_mut().announce() {
            needs.peers.send_bytes(To::All, &announcement)?;
        }
        let filter = needs.peers.identity_mut();
        if filter.is_renewing() {
            return Ok(0);
        }
        if filter.has_former_sessions()
            && is_settled
            && let Some(term) = election.common().term_history().last()
            && !needs.sessions.has_opened_before(term.base)
        {
            filter.forget_origin(needs.stored_identity);
        }
        let stored = needs.membership.as_deref().map(Membership::stored);
        if let Some(stored) = stored.filter(|it| it.standing != Standing::Static) {
            let identity = stored.roster().map(|roster| roster.identity);
            filter.follow_roster(needs.stored_identity, identity, now.mono_ns);
            self.is_storing = !needs.stored_identity.is_idle();
            return Ok(0);
        }
        self.is_storing = !filter.advance(needs.stored_identity, footing, now.mono_ns, random);
        if self.is_storing {
            return Ok(0);
        }
        let has_just_settled = !std::mem::replace(&mut self.was_settled, is_settled) && is_settled;
        if now.mono_ns >= self.due_ns
            || filter.is_awaited()
            || has_just_settled && filter.is_blank()
        {
            // A new cluster waits for these, and the first ones may find no connection yet.
            let interval_ns = match footing {
                Footing::New => INTERVAL_NS.min(needs.context.election_status_interval.0),
                _ => INTERVAL_NS,
            };
            self.due_ns = now.mono_ns.saturating_add(interval_ns);
            let introduction = filter.introduce();
            needs.peers.send_bytes(To::All, &introduction)?;
        }
        Ok(0)
    }

    /// The protocol uses neither leaders nor terms.
    fn on_election(&mut self, _: i64, _: &mut IntroductionsNeeds<'_>) {}
}

impl IntroductionsNeeds<'_> {
    /// Tells the election whether a new cluster must still wait for its identity. A roster has one.
    fn inform_election(&mut self) {
        let stored = self.membership.as_deref().map(Membership::stored);
        let is_static = stored.is_none_or(|it| it.standing == Standing::Static);
        let awaits = is_static && !self.peers.identity().protects_all();
        if awaits != self.election.common().awaits_identity {
            self.outbox.submit(ExecutorInput::AwaitsIdentity(awaits));
        }
    }
}
