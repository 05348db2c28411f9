//! The conductor's state for network publications: their publisher limits, lifecycle and spies
//! (spec 03 §2.9, §2.10; 04 §2.7, §2.8).

use super::{
    clients::PublicationRef,
    core::ConductorTables,
    counters::AllocatedCounter,
    links::Source,
    publication_log::{PublicationLog, window},
    reply::Refusal,
    subscribers::Subscribers,
    visits::Visited,
};
use crate::{
    driver::{
        agenda::Watches,
        delegates::{SendEndpointId, ToSender},
        stream_state::ConductorState,
    },
    uri::{PublicationParams, UdpChannel},
};

/// The conductor's state for a network publication.
#[derive(Debug)]
pub(crate) struct NetworkPublication {
    pub(crate) registration_id: i64,
    pub(crate) session_id: i32,
    pub(crate) stream_id: i32,
    pub(crate) endpoint: SendEndpointId,
    pub(crate) is_exclusive: bool,
    pub(crate) params: PublicationParams,
    pub(crate) log: PublicationLog,
    pub(crate) spies: Subscribers,
    pub(crate) counters: NetworkCounters,
    state: State,
    shared: ConductorState,
    last_activity_ns: i64,
    furthest_spy: i64,
}

/// The counters of a network publication, other than `pub-pos` and `pub-lmt`.
#[derive(Debug)]
pub(crate) struct NetworkCounters {
    pub(crate) sender_position: AllocatedCounter,
    pub(crate) sender_limit: AllocatedCounter,
    pub(crate) back_pressure: AllocatedCounter,
    pub(crate) naks_received: AllocatedCounter,
    pub(crate) receivers: Option<AllocatedCounter>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Active,
    Draining,
    Linger,
    /// The conductor has asked the sender to release the publication.
    Done,
}

impl NetworkPublication {
    pub(crate) fn new(
        (registration_id, session_id, stream_id): (i64, i32, i32),
        (endpoint, is_exclusive): (SendEndpointId, bool),
        params: PublicationParams,
        log: PublicationLog,
        counters: NetworkCounters,
        shared: ConductorState,
    ) -> Self {
        let furthest_spy = log.producer_position();
        Self {
            registration_id,
            session_id,
            stream_id,
            endpoint,
            is_exclusive,
            params,
            log,
            spies: Subscribers::default(),
            counters,
            state: State::Active,
            shared,
            last_activity_ns: 0,
            furthest_spy,
        }
    }

    pub(crate) fn is_active(&self) -> bool {
        self.state == State::Active
    }

    /// Returns whether the publication still reserves its session id.
    pub(crate) fn holds_session(&self) -> bool {
        self.state != State::Done
    }

    pub(crate) fn accepts_spy(&self) -> bool {
        match self.state {
            State::Active => true,
            State::Draining => {
                self.spies.has_working() && self.log.producer_position() > self.spy_join_position()
            }
            State::Linger | State::Done => false,
        }
    }

    /// Returns the position at which a new spy joins, which is the sender position.
    pub(crate) fn spy_join_position(&self) -> i64 {
        self.shared.sent_position()
    }

    /// Updates the limit of an active publication. Adds its log tail and spy positions to
    /// `watches`, so that the conductor calls this again when one of them moves.
    pub(super) fn visit(&mut self, watches: &mut Watches) -> Visited {
        if self.state != State::Active {
            return Visited::default();
        }
        self.spies.watch(watches);
        Visited {
            is_unwatched: !self.log.watch(watches),
            work: self.update(),
            due_ns: None,
        }
    }

    /// Updates `pub-pos`, raises the publisher limit, cleans old data and passes the spy position
    /// to the sender. Returns a work count, because publishers may be waiting for the limit.
    fn update(&mut self) -> usize {
        let window = window(&self.params);
        let position = self.log.publish_position();
        let sent = self.shared.sent_position();
        let is_connected = self.is_connected();
        self.publish_spy_position(position);
        let (slowest, is_raised) = if is_connected {
            let slowest = self.spies.min_working(sent).unwrap_or(sent);
            let is_raised = self.log.raise_limit(slowest + window, window);
            // Set the connected flag after raising the limit, so that a publisher that sees the
            // connection can offer.
            self.log.status.set_connected(true);
            (slowest, is_raised)
        } else {
            self.log.status.set_connected(false);
            self.log.lower_limit(sent);
            (sent, false)
        };
        // Keep the last term length of data, because receivers may still NAK it.
        let spent = slowest - i64::from(self.params.term_length.value);
        usize::from(is_raised) + usize::from(self.log.clean(spent, window))
    }

    /// Returns whether the publication has enough receivers, or spies that simulate a connection.
    fn is_connected(&self) -> bool {
        let spied = self.params.spies_simulate_connection && self.spies.has_working();
        self.shared.has_enough_receivers() || spied
    }

    fn publish_spy_position(&mut self, position: i64) {
        if let Some(furthest) = self.spies.max_working(position) {
            self.furthest_spy = self.furthest_spy.max(furthest);
            self.shared.set_spies(Some(self.furthest_spy));
        } else {
            self.shared.set_spies(None);
        }
    }

    fn release(&mut self, revoke: bool, now_ns: i64) {
        if !self.log.release(revoke) {
            return;
        }
        let position = self.log.producer_position();
        self.last_activity_ns = now_ns;
        self.log.set_limit(position);
        self.log.status.set_end_of_stream_position(position);
        if !self.log.is_revoked() {
            if self.spy_join_position() >= position {
                self.shared.set_end_of_stream();
            }
            self.state = State::Draining;
        }
    }

    fn revoke(&mut self) {
        self.log.revoke();
        self.shared.set_end_of_stream();
        self.state = State::Linger;
    }

    /// Checks whether a draining publication has finished, and unblocks any abandoned claim.
    fn is_drained(&mut self) -> DrainStatus {
        let position = self.log.publish_position();
        let sent = self.spy_join_position();
        if position > sent {
            if self.log.unblock(sent) {
                return DrainStatus::Unblocked;
            }
            if self.shared.has_receivers() {
                return DrainStatus::No;
            }
        } else {
            self.shared.set_end_of_stream();
        }
        if self.spies.are_drained(position) {
            DrainStatus::Yes
        } else {
            DrainStatus::No
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DrainStatus {
    No,
    Unblocked,
    Yes,
}

impl ConductorTables {
    pub(super) fn release_network(&mut self, id: i64, revoke: bool) {
        let now_ns = self.now_ns();
        if let Some(publication) = self.network.get_mut(id) {
            publication.release(revoke, now_ns);
        }
    }

    /// Returns whether a spy's `channel` refers to the endpoint of publication `id`.
    pub(super) fn is_spied_by(&self, id: i64, channel: &UdpChannel) -> bool {
        let endpoint = self.network.get(id).map(|publication| publication.endpoint);
        let endpoint = endpoint.and_then(|endpoint| self.send_endpoints.get(endpoint.0));
        endpoint.is_some_and(|endpoint| endpoint.is_meant_by(channel))
    }

    /// Links the publication to the client and sends the response, which precedes the announcement
    /// of any image of the publication.
    pub(super) fn announce_network(
        &mut self,
        id: i64,
        (client_id, correlation_id): (i64, i64),
    ) -> Result<(), Refusal> {
        let held = self.hold(client_id, correlation_id, PublicationRef::Network(id));
        let Some(publication) = self.network.get_mut(id) else {
            return Ok(());
        };
        publication.log.hold();
        if held.is_err() {
            // If the publication was created for this client, it now ends as if it had been closed.
            self.release_network(id, false);
            return held;
        }
        let channel_status_id = self
            .send_endpoints
            .get(publication.endpoint.0)
            .map_or(-1, |endpoint| endpoint.status.id);
        let ids = (
            publication.registration_id,
            publication.session_id,
            publication.stream_id,
        );
        let (log, is_exclusive) = (&publication.log, publication.is_exclusive);
        let event = log.ready(correlation_id, ids, is_exclusive, channel_status_id);
        self.reply.send(&event);
        Ok(())
    }

    /// Advances the lifecycle of each network publication, from the last in the table to the first.
    /// Runs once per timer interval.
    pub(super) fn check_network(&mut self) {
        let ids: Vec<i64> = self.network.keys().collect();
        for id in ids.into_iter().rev() {
            self.check_one_network(id);
        }
    }

    fn check_one_network(&mut self, id: i64) {
        let (now_ns, timeout_ns) = (self.now_ns(), self.settings.publication_unblock_timeout.0);
        let Some(publication) = self.network.get_mut(id) else {
            return;
        };
        match publication.state {
            State::Active if publication.log.is_revoked() => {
                publication.revoke();
                let position = publication.log.producer_position();
                self.on_revoked(Source::Spied(id), position);
            }
            State::Active => {
                let sent = publication.spy_join_position();
                if publication.log.check_blocked(sent, now_ns, timeout_ns) {
                    self.count_unblocked();
                }
                self.check_spies_untethered(id);
            }
            State::Draining => match publication.is_drained() {
                DrainStatus::No => {
                    let end = publication.log.producer_position();
                    self.check_draining(Source::Spied(id), end);
                }
                DrainStatus::Unblocked => {
                    self.count_unblocked();
                }
                DrainStatus::Yes => {
                    publication.last_activity_ns = now_ns;
                    publication.state = State::Linger;
                    self.unlink_source(Source::Spied(id));
                }
            },
            State::Linger => {
                let waited = now_ns - publication.last_activity_ns;
                let is_over = publication.shared.has_unicast_eos()
                    || waited > publication.params.linger_timeout_ns;
                if !publication.log.is_held() && is_over {
                    publication.state = State::Done;
                    self.to_sender.send(ToSender::RemovePublication {
                        registration_id: id,
                    });
                }
            }
            State::Done => {}
        }
    }

    fn check_spies_untethered(&mut self, id: i64) {
        let now_ns = self.now_ns();
        let Some(publication) = self.network.get_mut(id) else {
            return;
        };
        let window = window(&publication.params);
        let join = publication.spy_join_position();
        let events = publication
            .spies
            .check_untethered(now_ns, join - window + window / 4);
        self.apply_untethered(Source::Spied(id), join, events);
    }

    /// Frees a publication after the sender has released it, when no send from its log buffer is in
    /// flight any more.
    pub(super) fn on_publication_released(&mut self, id: i64) {
        self.end_response_setup(id);
        self.unlink_source(Source::Spied(id));
        let Some(publication) = self.network.remove(id) else {
            return;
        };
        let now_ms = self.now_ms();
        let counters = &publication.counters;
        let own = [&publication.log.position, &publication.log.limit_counter];
        let sender = [
            &counters.sender_position,
            &counters.sender_limit,
            &counters.back_pressure,
            &counters.naks_received,
        ];
        let all = own.into_iter().chain(sender).chain(&counters.receivers);
        let ids = all.map(|counter| counter.id);
        self.release_send_endpoint(publication.endpoint);
        match self.send_endpoints.get_mut(publication.endpoint.0) {
            Some(endpoint) if endpoint.is_closing => endpoint.last_counters.extend(ids),
            _ => ids.for_each(|id| self.counters.free(now_ms, id)),
        }
        self.free_publication_log(&publication.log);
    }
}
