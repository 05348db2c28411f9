//! Sends the digests of this member's services to the other members, and compares the digests that
//! they send. A digest is a hash of a service's output or state, which reveals a service that has
//! diverged.

use super::{Difference, DigestKind, Digests};
use crate::{
    consensus::{codecs::digest::ServiceDigest, diverged::StopDiverged, election::To},
    module::{
        component::{Component, Due, needs},
        error::ModuleError,
        events::Event,
        monitoring::counters::ModuleCounters,
        node::Node,
        peers::Peers,
    },
};

needs! {
    struct DigestExchangeNeeds;
    node: &'a mut Node,
    peers: &'a mut Peers,
    counters: &'a ModuleCounters,
}

/// The component that exchanges and compares the services' digests.
#[derive(Debug, Default)]
pub(crate) struct DigestExchange(Digests);

impl Component for DigestExchange {
    type Needs<'a> = DigestExchangeNeeds<'a>;

    fn new(_: &mut DigestExchangeNeeds<'_>) -> Self {
        Self::default()
    }

    fn due(&self, needs: &DigestExchangeNeeds<'_>) -> Due {
        Due::busy_if(needs.node.services.has_digests())
    }

    /// Sends the local services' digests to the other members.
    fn poll(&mut self, needs: &mut DigestExchangeNeeds<'_>) -> Result<usize, ModuleError> {
        let mut work = 0;
        while let Some(said) = needs.node.services.next_digest() {
            let said = ServiceDigest {
                member_id: needs.node.own.id,
                ..said
            };
            if needs.node.context.rules.ours() {
                // Under Aeron's rules the other members may run Aeron, which would drop the digest.
                needs.peers.send_message(To::All, &said)?;
            }
            self.compare(said, needs);
            work += 1;
        }
        Ok(work)
    }

    /// Digests cover only the committed log, so they stay valid.
    fn on_election(&mut self, _: i64, _: &mut DigestExchangeNeeds<'_>) {}

    fn on_event(
        &mut self,
        event: &Event,
        needs: &mut DigestExchangeNeeds<'_>,
    ) -> Result<(), ModuleError> {
        if let Event::Digest(said) = event
            && said.member_id != needs.node.own.id
            && needs.node.members.get(said.member_id).is_some()
        {
            self.compare(*said, needs);
        }
        Ok(())
    }
}

impl DigestExchange {
    fn compare(&mut self, said: ServiceDigest, needs: &mut DigestExchangeNeeds<'_>) {
        let node = &mut *needs.node;
        for difference in self.0.take(said, node.members.len()) {
            needs.counters.on_difference();
            let ends = match node.context.stop_diverged {
                StopDiverged::Never => false,
                StopDiverged::State => difference.what == DigestKind::State,
                StopDiverged::Always => true,
            };
            let stops = ends && difference.member_id == Some(node.own.id);
            node.report(error(&difference, stops));
        }
    }
}

fn error(difference: &Difference, stops: bool) -> ModuleError {
    let Difference {
        member_id,
        service_id,
        log: (from, to),
        what,
        digests: (digest, agreed),
    } = *difference;
    let what = what.text();
    match member_id {
        Some(member_id) => ModuleError::ServiceDiffers {
            member_id,
            service_id,
            from,
            to,
            what,
            digest,
            agreed,
            stops,
        },
        None => ModuleError::ServicesDiffer {
            service_id,
            from,
            to,
            what,
            digests: (digest, agreed),
        },
    }
}
