//! Sends the digests of this member's services to the other members, and compares the digests that
//! they send. A digest is a hash of a service's output or state, which reveals a service that has
//! diverged.

use std::collections::BTreeMap;

use super::{Difference, DigestKind, Digests, Round, round::Outcome};
use crate::{
    consensus::{
        checkpoint::HASH_FACTOR,
        codecs::{
            ConsensusMessage,
            digest::{DIGEST_VERSION_FACTOR, ServiceDigest},
        },
        protocol::To,
    },
    module::{
        component::{Component, Due, needs},
        context::SERVICES_MAX,
        error::ModuleError,
        events::Event,
    },
    storage::file_writer::AsyncFile as _,
};

needs! {
    struct DigestExchangeNeeds;
    mut: services, peers, faults, comparison, checkpoints;
    ref: context, own, members, counters, now;
}

/// The component that exchanges and compares the services' digests.
#[derive(Debug, Default)]
pub(crate) struct DigestExchange {
    /// By service and hash. A digest that takes long must not lose its round to those of every second.
    series: BTreeMap<i32, Digests>,
    /// The earliest end of a round's wait for further digests.
    deadline_ns: Option<i64>,
    judge: Judge,
}

/// Acts on the rounds that change.
#[derive(Debug, Default)]
struct Judge {
    voters: Vec<i32>,
    /// For each service, the log position at which its state was last compared.
    compared: [i64; SERVICES_MAX],
    /// The differences already reported, as member id, service id and kind.
    reported: Vec<(Option<i32>, i32, DigestKind)>,
    /// The difference for which this member stops, once it has stored the dispute.
    fatal: Option<Difference>,
}

impl Component for DigestExchange {
    type Needs<'a> = DigestExchangeNeeds<'a>;

    #[inline]
    fn due(&self, needs: &DigestExchangeNeeds<'_>) -> Due {
        if needs.services.reports().has_digests() || self.judge.fatal.is_some() {
            return Due::Busy;
        }
        self.deadline_ns.map_or(Due::Idle, Due::By)
    }

    /// Sends the local services' digests to the other members.
    fn poll(&mut self, needs: &mut DigestExchangeNeeds<'_>) -> Result<usize, ModuleError> {
        let mut work = 0;
        while let Some(digest) = needs.services.reports_mut().next_digest() {
            work += 1;
            (needs.comparison).set_unchecked(digest.service_id % HASH_FACTOR, digest.is_left_out);
            let is_of_whole = digest.service_id % DIGEST_VERSION_FACTOR >= HASH_FACTOR;
            if !needs.comparison.compares() || is_of_whole && digest.state.is_none() {
                continue;
            }
            let digest = ServiceDigest {
                member_id: needs.own.id,
                // A round in which a member has sent nothing compares no output.
                sent: digest.sent * i64::from(needs.comparison.votes_on_output()),
                ..digest
            };
            if needs.comparison.votes() {
                needs.peers.send_message(To::All, &digest)?;
            }
            self.compare(digest, needs);
        }
        let now_ns = needs.now.mono_ns;
        if self.deadline_ns.is_some_and(|ns| ns <= now_ns) {
            for digests in self.series.values_mut() {
                while let Some(round) = digests.next_overdue(now_ns) {
                    self.judge.on_round(round, needs);
                    work += 1;
                }
            }
            self.review_waits(needs);
        }
        if let Some(difference) = self.judge.fatal.take_if(|_| needs.checkpoints.is_idle()) {
            needs.faults.report(error(&difference, true));
        }
        Ok(work)
    }

    /// Digests cover only the committed log, so they stay valid.
    fn on_election(&mut self, _: i64, _: &mut DigestExchangeNeeds<'_>) {}

    fn on_event(
        &mut self,
        event: &Event<'_>,
        needs: &mut DigestExchangeNeeds<'_>,
    ) -> Result<(), ModuleError> {
        if let Event::Message(ConsensusMessage::ServiceDigest(digest)) = event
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
        let (members, voters) = (needs.members, &mut self.judge.voters);
        let ids = members.all().iter().map(|it| it.id);
        voters.clear();
        voters.extend(ids.filter(|id| members.is_voter(*id)));
        let series = self.series.entry(digest.service_id % DIGEST_VERSION_FACTOR);
        if let Some(round) = series.or_default().add(digest, voters, needs.now.mono_ns) {
            self.judge.on_round(round, needs);
            self.review_waits(needs);
        }
    }

    /// Notes until when rounds wait for digests, and whether this member's clients must wait too.
    fn review_waits(&mut self, needs: &mut DigestExchangeNeeds<'_>) {
        let waiting = || self.series.values().flat_map(Digests::waiting);
        let is_split =
            |round| matches!(self.judge.outcome(round, needs), Some((Outcome::Split, _)));
        let is_split = waiting().any(is_split);
        self.deadline_ns = waiting().filter_map(Round::deadline_ns).min();
        needs.comparison.set_split(is_split);
    }
}

impl Judge {
    fn outcome(
        &self,
        round: &Round,
        needs: &DigestExchangeNeeds<'_>,
    ) -> Option<(Outcome, DigestKind)> {
        round.outcome(needs.own.id, &self.voters, needs.context.stop_diverged)
    }

    fn on_round(&mut self, round: &Round, needs: &mut DigestExchangeNeeds<'_>) {
        let (service_id, position) = (round.subject.service_id, round.subject.to_position);
        let (series, own_id) = (service_id % DIGEST_VERSION_FACTOR, needs.own.id);
        let outcome = self.outcome(round, needs);
        // A member that is unfit already goes on recording the log.
        let was_fit = !needs.comparison.is_unfit();
        for difference in round.differences(&self.voters) {
            let is_own = difference.member_id == Some(own_id);
            if is_own && was_fit && outcome == Some((Outcome::Outvoted, difference.what)) {
                needs.counters.on_difference();
                self.fatal = Some(difference);
            } else {
                self.report_once(&difference, needs);
            }
        }
        match outcome {
            Some((Outcome::Disputed | Outcome::Outvoted, kind)) => {
                needs.comparison.on_dispute(series, position);
                needs.checkpoints.add_dispute(series, position);
                if was_fit {
                    needs.faults.report(ModuleError::ServiceDisputed {
                        service_id: service_id % HASH_FACTOR,
                        log_position: position,
                        is_of_state: kind == DigestKind::State,
                    });
                }
            }
            Some((same @ (Outcome::SameOutput | Outcome::SameState), _)) => {
                (needs.comparison).on_agreement(series, position, same == Outcome::SameState);
                (needs.checkpoints).retain_disputes(|it| needs.comparison.is_disputed(it));
            }
            Some((Outcome::Split, _)) | None => {}
        }
        let service = usize::try_from(service_id % HASH_FACTOR).ok();
        if round.compares_state_of(own_id)
            && let Some(compared) = service.and_then(|it| self.compared.get_mut(it))
        {
            *compared = position.max(*compared);
            let of_services = self.compared.iter().take(needs.context.service_count);
            needs
                .counters
                .set_compared(of_services.copied().min().unwrap_or(0));
        }
    }

    fn report_once(&mut self, difference: &Difference, needs: &mut DigestExchangeNeeds<'_>) {
        let name = (difference.member_id, difference.service_id, difference.what);
        if !self.reported.contains(&name) {
            self.reported.push(name);
            needs.counters.on_difference();
            needs.faults.report(error(difference, false));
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
