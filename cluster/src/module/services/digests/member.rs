//! Sends the digests of this member's services to the other members, and compares the digests that
//! they send. A digest is a hash of a service's output or state, which reveals a service that has
//! diverged.

use std::collections::BTreeMap;

use super::{Difference, DigestKind, Digests};
use crate::{
    consensus::{
        checkpoint::HASH_FACTOR,
        codecs::digest::{DIGEST_VERSION_FACTOR, ServiceDigest},
        diverged::StopDiverged,
        election::To,
    },
    module::{
        component::{Component, Due, needs},
        context::SERVICES_MAX,
        error::ModuleError,
        events::Event,
    },
};

needs! {
    struct DigestExchangeNeeds;
    mut: services, peers, faults, comparison;
    ref: context, own, members, counters;
}

/// The component that exchanges and compares the services' digests.
#[derive(Debug, Default)]
pub(crate) struct DigestExchange {
    /// By service and hash. A digest that takes long must not lose its round to those of every second.
    series: BTreeMap<i32, Digests>,
    /// For each service, the log position at which its state was last compared.
    compared: [i64; SERVICES_MAX],
}

impl Component for DigestExchange {
    type Needs<'a> = DigestExchangeNeeds<'a>;

    #[inline]
    fn due(&self, needs: &DigestExchangeNeeds<'_>) -> Due {
        Due::busy_if(needs.services.reports().has_digests())
    }

    /// Sends the local services' digests to the other members.
    fn poll(&mut self, needs: &mut DigestExchangeNeeds<'_>) -> Result<usize, ModuleError> {
        let mut work = 0;
        while let Some(digest) = needs.services.reports_mut().next_digest() {
            work += 1;
            if !needs.comparison.votes() {
                continue;
            }
            let digest = ServiceDigest {
                member_id: needs.own.id,
                // A round in which a member has sent nothing compares no output.
                sent: digest.sent * i64::from(needs.comparison.votes_on_output()),
                ..digest
            };
            if needs.context.rules.ours() {
                // Under Aeron's rules the other members may run Aeron, which would drop the digest.
                needs.peers.send_message(To::All, &digest)?;
            }
            self.compare(digest, needs);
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
        if let Event::Digest(digest) = event
            && digest.member_id != needs.own.id
            && needs.members.get(digest.member_id).is_some()
        {
            self.compare(*digest, needs);
        }
        Ok(())
    }
}

impl DigestExchange {
    fn compare(&mut self, digest: ServiceDigest, needs: &mut DigestExchangeNeeds<'_>) {
        let series = self.series.entry(digest.service_id % DIGEST_VERSION_FACTOR);
        let digests = series.or_default();
        for difference in digests.take(digest, needs.members.all().len()) {
            needs.counters.on_difference();
            let ends = match needs.context.stop_diverged {
                StopDiverged::Never => false,
                StopDiverged::State => difference.what == DigestKind::State,
                StopDiverged::Always => true,
            };
            let is_own = difference.member_id == Some(needs.own.id);
            if is_own && difference.what == DigestKind::State {
                needs.comparison.on_outvoted();
            }
            let stops = ends && is_own;
            needs.faults.report(error(&difference, stops));
        }
        let service = usize::try_from(digest.service_id % HASH_FACTOR).ok();
        if digests.has_compared(&digest, needs.own.id)
            && let Some(position) = service.and_then(|it| self.compared.get_mut(it))
        {
            *position = digest.to_position.max(*position);
            let of_services = self.compared.iter().take(needs.context.service_count);
            needs
                .counters
                .set_compared(of_services.copied().min().unwrap_or(0));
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
    let (what, service_id) = (what.text(), service_id % HASH_FACTOR);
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
