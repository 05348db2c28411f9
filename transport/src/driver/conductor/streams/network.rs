//! The conductor's state for network publications: their publisher limits, lifecycle and spies
//! (spec 03 §2.9, §2.10; 04 §2.7, §2.8).

use std::collections::{BTreeMap, BTreeSet};

use taranis_runtime::{
    mem::Region,
    readiness::{Due, Readiness, Schedule},
};

use super::{
    links::{self, Place, Source, Stream},
    publication_counters::NewPublication,
    publication_log::{PublicationLog, window},
    publication_setup::{confirm_match, confirm_spies, init_log, sender_settings},
    responses::{correlation_id, named_by},
    subscribers::Subscribers,
    table::StreamTable,
    visits::Visited,
};
use crate::{
    counters::SystemCounter,
    driver::{
        agenda::Watches,
        conductor::{
            clients::{Clients, PublicationRef},
            commands::{add_publication::AddPublication, reply::Refusal, work::CommandIds},
            context::Context,
            endpoints::send::SendEndpoints,
        },
        delegates::{SendEndpointId, SenderSeed, ToSender},
        stream_state::{ConductorState, stream_state},
    },
    log::LogBuffer,
    uri::TaggedPublication,
};

/// The conductor's state for a network publication.
#[derive(Debug)]
struct NetworkPublication {
    endpoint: SendEndpointId,
    log: PublicationLog,
    spies: Subscribers,
    /// The ids of the counters that the sender updates.
    counter_ids: Vec<i32>,
    state: State,
    shared: ConductorState,
    last_activity_ns: i64,
    furthest_spy: i64,
    /// How far spies had read when the last of them left.
    left_at: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Active,
    Draining,
    Linger,
    /// The conductor has asked the sender to release the publication.
    Done,
}

impl Source for NetworkPublication {
    fn stream(&self) -> Stream<'_> {
        self.log.stream(Place::Spied)
    }

    fn log(&self) -> (&LogBuffer, i64) {
        (self.log.buffer(), self.log.producer_position())
    }

    fn subscribers(&self) -> &Subscribers {
        &self.spies
    }

    fn subscribers_mut(&mut self) -> &mut Subscribers {
        &mut self.spies
    }

    fn accepts(&self) -> bool {
        match self.state {
            State::Active => true,
            State::Draining => {
                self.spies.has_working() && self.log.producer_position() > self.join_position()
            }
            State::Linger | State::Done => false,
        }
    }

    /// Returns the position at which a new spy joins, which is the sender position unless earlier
    /// spies have read further.
    fn join_position(&self) -> i64 {
        self.shared.sent_position().max(self.left_at)
    }

    fn remove_subscriber(&mut self, subscription_id: i64) -> Option<Option<i32>> {
        self.publish_spy_position(self.log.producer_position());
        let removed = self.spies.remove(subscription_id)?;
        if !self.spies.has_working() {
            self.left_at = self.furthest_spy;
        }
        Some(removed)
    }
}

impl NetworkPublication {
    /// Updates the limit of an active publication. Adds its log tail, sent position and spy
    /// positions to `watches`, so that the conductor calls this again when one of them moves.
    fn visit(&mut self, watches: &mut Watches) -> Visited {
        if self.state != State::Active {
            return Visited::default();
        }
        watches.set_window(window(&self.log.params));
        self.shared.watch(watches);
        self.spies.watch(watches);
        Visited {
            is_unwatched: !self.log.watch(watches),
            work: self.update(),
            due_ns: None,
            position: self.log.producer_position(),
        }
    }

    /// Updates `pub-pos`, raises the publisher limit, cleans old data and passes the spy position
    /// to the sender. Returns a work count, because publishers may be waiting for the limit.
    fn update(&mut self) -> usize {
        let window = window(&self.log.params);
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
        let spent = slowest - i64::from(self.log.params.term_length.value);
        usize::from(is_raised) + usize::from(self.log.clean(spent, window))
    }

    /// Returns whether the publication has enough receivers, or spies that simulate a connection.
    fn is_connected(&self) -> bool {
        let spied = self.log.params.spies_simulate_connection && self.spies.has_working();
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
            if self.shared.sent_position() >= position {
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

    /// Advances the lifecycle. Runs once per timer interval.
    fn check(&mut self, context: &mut Context) {
        let (now_ns, position) = (context.now_ns(), self.log.producer_position());
        match self.state {
            State::Active if self.log.is_revoked() => {
                self.revoke();
                links::on_revoked(context, self, position);
            }
            State::Active => self.check_active(context),
            State::Draining => self.check_draining(context, position),
            State::Linger => {
                let waited = now_ns - self.last_activity_ns;
                let is_over =
                    self.shared.has_unicast_eos() || waited > self.log.params.linger_timeout_ns;
                if !self.log.is_held() && is_over {
                    self.state = State::Done;
                    let registration_id = self.stream().id;
                    context
                        .to_sender
                        .send(ToSender::RemovePublication { registration_id });
                }
            }
            State::Done => {}
        }
    }

    fn check_active(&mut self, context: &mut Context) {
        // Any client can overwrite the counters and the connected flag, so restore them.
        self.log.publish_position();
        if self.log.is_connected() != self.is_connected() {
            context.visits.wake(self.stream().id);
        }
        let sent = self.shared.sent_position();
        self.log.check_blocked(context, sent);
        let window = window(&self.log.params);
        links::check_untethered(context, self, sent - window + window / 4);
    }

    /// Unblocks any abandoned claim of a publication that ends at `end`, and lets the publication
    /// linger once it has drained.
    fn check_draining(&mut self, context: &mut Context, end: i64) {
        let position = self.log.publish_position();
        let sent = self.shared.sent_position();
        let is_sent = position <= sent;
        if is_sent {
            self.shared.set_end_of_stream();
        } else if self.log.unblock(sent) {
            return context.count(SystemCounter::UnblockedPublications);
        }
        if (is_sent || !self.shared.has_receivers()) && self.spies.are_drained(position) {
            self.last_activity_ns = context.now_ns();
            self.state = State::Linger;
            links::unlink_all(context, self);
        } else {
            links::check_draining(context, self, end);
        }
    }
}

/// The driver's network publications.
#[derive(Debug, Default)]
pub(crate) struct NetworkPublications {
    table: StreamTable<NetworkPublication>,
    /// The newest concurrent publication for each endpoint, stream id and response correlation id.
    shared: BTreeMap<(SendEndpointId, i32, i64), i64>,
    /// The entity tag and id of each publication that has a tag.
    by_tag: BTreeSet<(i64, i64)>,
}

impl NetworkPublications {
    pub(crate) fn endpoint_of(&self, id: i64) -> Option<SendEndpointId> {
        Some(self.table.get(id)?.endpoint)
    }

    pub(crate) fn ids(&self, stream_id: i32, session_id: Option<i32>) -> Vec<i64> {
        self.table.ids(Place::Spied, stream_id, session_id)
    }

    pub(crate) fn source(&mut self, id: i64) -> Option<&mut dyn Source> {
        Some(self.table.get_mut(id)?)
    }

    /// Returns whether a publication on an endpoint still reserves a session id.
    pub(crate) fn holds_session(
        &self,
        endpoint: SendEndpointId,
        stream_id: i32,
        session_id: i32,
    ) -> bool {
        let mut all = self.table.find(Place::Spied, stream_id, Some(session_id));
        all.any(|one| one.endpoint == endpoint && one.state != State::Done)
    }

    pub(crate) fn tagged(&self, tag: i64) -> Option<TaggedPublication> {
        let (_, id) = self
            .by_tag
            .range((tag, i64::MIN)..=(tag, i64::MAX))
            .next()?;
        let tagged = self.table.get(*id)?;
        Some(TaggedPublication {
            session_id: tagged.stream().session_id,
            mtu_length: tagged.log.constants().mtu,
            term_length: tagged.log.params.term_length.value,
        })
    }

    /// Returns the existing publication that `add` shares, if any. Fails if its parameters differ.
    pub(crate) fn find_shared(
        &self,
        endpoint: SendEndpointId,
        add: &AddPublication,
    ) -> Result<Option<i64>, Refusal> {
        let id = self
            .shared
            .get(&(endpoint, add.stream_id, correlation_id(&add.params)));
        match id.and_then(|id| self.table.get(*id)) {
            Some(one) if !add.is_exclusive && one.state == State::Active => {
                confirm_match(&one.log, &add.params)?;
                confirm_spies(&one.log.params, &add.params)?;
                Ok(Some(one.stream().id))
            }
            Some(_) | None => Ok(None),
        }
    }

    /// Returns the id of the image that a response publication answers.
    pub(crate) fn answered_image(&self, id: i64) -> Option<i64> {
        let params = &self.table.get(id)?.log.params;
        named_by(params).filter(|_| params.is_response)
    }

    /// Creates a publication on its mapped log buffer, and passes the other half to the sender.
    pub(crate) fn create(
        &mut self,
        context: &mut Context,
        endpoints: &mut SendEndpoints,
        endpoint: SendEndpointId,
        new: NewPublication<'_>,
        region: Region,
    ) -> Result<(), Refusal> {
        let (id, add) = (new.request.correlation_id, new.add);
        let channel = endpoints.channel(endpoint)?;
        let settings = sender_settings(&context.settings, &add.params, channel)?;
        let (log, start) = init_log(context, new, region.clone(), channel.has_group_semantics())?;
        let (mut shared, mut state) =
            stream_state(start).map_err(|error| Refusal::invalid(error.to_string()))?;
        (shared.notifier, state.notifier) = context.visits.publication_notifiers(id);
        let path = context.logs.publication_path(id);
        let mut batch = context.counters.batch();
        let endpoint_uri = channel.uri.to_string();
        let receivers =
            new.flow_control_counter(&mut batch, &endpoint_uri, settings.flow_control.tracked)?;
        let log = PublicationLog::new(path, log, start, new, &mut batch, context.now.mono_ns)?
            .cleaned_ahead();
        let (counters, counter_ids) = new.sender_counters(&mut batch, start, receivers)?;
        batch.keep();
        let seed = SenderSeed {
            endpoint,
            registration_id: id,
            session_id: new.session_id,
            stream_id: add.stream_id,
            log: region,
            state,
            counters,
            receiver: new.receiver,
            settings,
        };
        let publication = NetworkPublication {
            endpoint,
            log,
            spies: Subscribers::default(),
            counter_ids,
            state: State::Active,
            shared,
            last_activity_ns: 0,
            furthest_spy: start,
            left_at: start,
        };
        self.table.insert(context, publication);
        self.by_tag
            .extend(add.params.entity_tag.map(|tag| (tag, id)));
        if !add.is_exclusive {
            self.shared
                .insert((endpoint, add.stream_id, correlation_id(&add.params)), id);
        }
        endpoints.hold(endpoint);
        context
            .to_sender
            .send(ToSender::AddPublication(Box::new(seed)));
        Ok(())
    }

    /// Links the publication to the client and sends the response, which precedes the announcement
    /// of any image of the publication.
    pub(crate) fn announce(
        &mut self,
        context: &mut Context,
        clients: &mut Clients,
        id: i64,
        request: CommandIds,
        channel_status_id: i32,
    ) -> Result<(), Refusal> {
        let Some(publication) = self.table.get_mut(id) else {
            return Ok(());
        };
        publication.log.hold();
        if request.correlation_id != id {
            // This further publisher may be Aeron's, which would not notify the sender.
            publication.log.buffer().append_notice().add_publisher();
            publication.shared.notifier.notify();
        }
        // If the publication was created for a client that is refused, it ends as if it had been
        // closed.
        let held = clients.hold(context, request, PublicationRef::Network(id));
        held.inspect_err(|_| publication.release(false, context.now_ns()))?;
        let event = publication
            .log
            .ready(request.correlation_id, channel_status_id);
        context.reply.send(&event);
        Ok(())
    }

    /// Releases one reference of a client. `revoke` discards the data that is not sent yet.
    pub(crate) fn release(&mut self, context: &mut Context, id: i64, revoke: bool) {
        if let Some(publication) = self.table.get_mut(id) {
            publication.release(revoke, context.now_ns());
            context.visits.wake(id);
        }
    }

    pub(crate) fn visit(&mut self, id: i64, watches: &mut Watches) -> Option<Visited> {
        Some(self.table.get_mut(id)?.visit(watches))
    }

    /// Advances the lifecycle of the publications whose check is due, and returns their number.
    pub(crate) fn check(&mut self, context: &mut Context) -> usize {
        let due = self.table.due(context);
        for &id in due.iter() {
            if let Some(publication) = self.table.get_mut(id) {
                publication.check(context);
            }
        }
        due.len()
    }

    /// Frees a publication after the sender has released it, when no send from its log buffer is in
    /// flight any more.
    pub(crate) fn on_released(
        &mut self,
        context: &mut Context,
        endpoints: &mut SendEndpoints,
        id: i64,
    ) {
        let Some(mut gone) = self.table.remove(context, id) else {
            return;
        };
        let key = (
            gone.endpoint,
            gone.stream().stream_id,
            correlation_id(&gone.log.params),
        );
        if self.shared.get(&key) == Some(&id) {
            self.shared.remove(&key);
        }
        if let Some(tag) = gone.log.params.entity_tag {
            self.by_tag.remove(&(tag, id));
        }
        links::unlink_all(context, &mut gone);
        let mut counter_ids = vec![gone.log.position.id, gone.log.limit_counter.id];
        counter_ids.extend(&gone.counter_ids);
        endpoints.release(context, gone.endpoint, &counter_ids);
        gone.log.free(context);
    }
}

impl Readiness for NetworkPublications {
    fn add_deadlines(&self, schedule: &mut Schedule) {
        schedule.add(Due::At(self.table.deadline_ns()));
    }
}
