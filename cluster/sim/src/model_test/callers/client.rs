//! A client of the model, which mixes requests and plain offers, and notes what it was told.

use std::collections::BTreeSet;

use taranis_runtime::cycle::Rng;

use super::{
    Seen,
    cluster::{Cluster, Egress, Ingress, Link},
    member::Output,
};
use taranis_cluster::consensus::{
    codecs::callers::{Bind, BindCode, Bound},
    exactly_once::{Caller, Fate},
};

#[derive(Default)]
pub(super) struct Client {
    caller: Caller,
    link: Option<Link>,
    /// A session that can be used once the log is committed up to this position.
    opening: Option<(Link, usize)>,
    /// The last `Bind` that was sent.
    last_bind: Option<Bind>,
    last_id: i64,
    /// The id of the pending request.
    request: Option<i64>,
    /// The plain offers since the last `Bound`.
    offers: Vec<i64>,
    /// The messages that the client takes to be applied, and those that it takes to be lost.
    applied: Vec<i64>,
    lost: Vec<i64>,
}

impl Client {
    pub(super) fn new(last_id: i64) -> Self {
        Self {
            last_id,
            ..Self::default()
        }
    }

    /// Takes the next step: connecting, binding, or sending a request.
    pub(super) fn work(&mut self, cluster: &mut Cluster, rng: &mut Rng) {
        let Some(link @ (session, term)) = self.link else {
            match self.opening.filter(|((_, term), _)| *term == cluster.term) {
                Some((link, position)) if position <= cluster.committed => self.link = Some(link),
                Some(_) => {}
                None => self.opening = Some(cluster.open_session()),
            }
            return;
        };
        let stream = cluster.ingress.entry(link).or_default();
        let bind = self.caller.bind(term, session);
        match self.caller.next_number() {
            None if stream.is_empty() && (self.last_bind != Some(bind) || rng.u32(..8) == 0) => {
                stream.push_back(Ingress::Bind(*self.last_bind.insert(bind)));
            }
            Some(number) if !self.caller.has_request() => {
                self.last_id += 1;
                let id = *self.request.get_or_insert(self.last_id);
                stream.push_back(Ingress::Message { number, id });
                self.caller.on_request();
                if rng.u32(..4) == 0 {
                    cluster.slow.insert(link);
                    self.lose_session();
                }
            }
            Some(_) | None => {}
        }
    }

    pub(super) fn offer(&mut self, cluster: &mut Cluster) {
        if let Some((link, number)) = self.link.zip(self.caller.next_number()) {
            self.last_id += 1;
            let (stream, id) = (cluster.ingress.entry(link).or_default(), self.last_id);
            stream.push_back(Ingress::Message { number, id });
            self.caller.on_offers(1);
            self.offers.push(id);
        }
    }

    /// Gives up the session without telling the cluster. What it has sent is still on its way.
    pub(super) fn lose_session(&mut self) {
        (self.link, self.opening) = (None, None);
        self.caller.unbind();
    }

    pub(super) fn abandon(&mut self) {
        self.request = None;
        self.caller.abandon_request();
    }

    /// Reads one message that any leader has sent to the current session.
    pub(super) fn receive(
        &mut self,
        cluster: &mut Cluster,
        rng: &mut Rng,
        seen: &mut Seen,
    ) -> Result<(), String> {
        let Some((session, known_term)) = self.link else {
            return Ok(());
        };
        let streams = cluster.egress.range_mut((session, 0)..(session + 1, 0));
        let streams: Vec<_> = streams.filter(|(_, stream)| !stream.is_empty()).collect();
        let Some((&(_, term), stream)) = rng.choice(streams) else {
            return Ok(());
        };
        match stream.pop_front() {
            Some(Egress::NewLeader) if term > known_term => {
                self.link = Some((session, term));
                self.caller.unbind();
            }
            Some(Egress::Closed) if term >= known_term => self.lose_session(),
            Some(Egress::Bound(bound)) => return self.on_bound(&bound, seen),
            Some(Egress::Service(Output::Answer(id))) if self.request == Some(id) => {
                seen.answered += 1;
                self.on_applied();
            }
            Some(Egress::Service(Output::Repeated { attempt, id }))
                if self.caller.wants(attempt) =>
            {
                if self.request != Some(id) {
                    self.on_applied();
                    return Err(format!(
                        "the answer to {id} was repeated for another request"
                    ));
                }
                seen.repeated += 1;
                self.on_applied();
            }
            Some(Egress::End { attempt }) if self.caller.wants(attempt) => {
                seen.unanswered += 1;
                self.on_applied();
            }
            _ => {}
        }
        Ok(())
    }

    fn on_applied(&mut self) {
        self.applied.extend(self.request.take());
        self.caller.on_answer();
    }

    fn on_bound(&mut self, bound: &Bound, seen: &mut Seen) -> Result<(), String> {
        let Some(settlement) = self.caller.on_bound(bound) else {
            return Ok(());
        };
        if !settlement.has_lost_offers {
            self.applied.append(&mut self.offers);
        } else if bound.code == BindCode::Ok {
            seen.lost_offers += 1;
            self.lost.extend(self.offers.last());
        }
        self.offers.clear();
        match settlement.request {
            Some(Fate::NotApplied) => seen.resent += 1,
            Some(Fate::AnswerLost) => self.on_applied(),
            Some(Fate::Unknown) => {
                seen.expired += 1;
                self.abandon();
            }
            None => {}
        }
        let Some(rolled_back) = settlement.rolled_back else {
            return Ok(());
        };
        self.abandon();
        Err(format!(
            "{rolled_back:?}, although nothing committed is lost"
        ))
    }

    /// Compares what the client was told with the log.
    pub(super) fn check(&self, cluster: &Cluster) -> Result<(), String> {
        let log: BTreeSet<i64> = cluster.applied().collect();
        if let Some(id) = self.applied.iter().find(|id| !log.contains(id)) {
            return Err(format!(
                "message {id} counts as applied, but is not in the log"
            ));
        }
        let found = self.lost.iter().find(|id| log.contains(id));
        found.map_or(Ok(()), |id| {
            Err(format!("offer {id} counts as lost, but is in the log"))
        })
    }
}
