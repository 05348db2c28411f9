//! The conductor's record of subscriptions, and their matching with streams (spec 04 §2.9).

use std::collections::BTreeSet;

use taranis_runtime::{
    idmap::IdMap,
    readiness::{Due, Readiness, Schedule},
};

use super::{
    links::{self, Place, Source},
    responses::Handshake,
    sources::Streams,
};
use crate::{
    command::ErrorCode,
    driver::{
        conductor::{
            commands::reply::Refusal, context::Context, endpoints::receive::ReceiveEndpoints,
            rounds::Rounds,
        },
        delegates::{ReceiveEndpointId, ToReceiver},
        event_log::Code,
    },
    uri::{SubscriptionParams, UdpChannel},
};

/// A subscription, or one local (IPC or spy) destination of a multi-destination subscription.
#[derive(Debug)]
pub(crate) struct Subscription {
    pub(crate) registration_id: i64,
    pub(crate) client_id: i64,
    pub(crate) stream_id: i32,
    /// The session that the subscription is restricted to, if any.
    pub(crate) session_id: Option<i32>,
    /// The channel URI as the client sent it.
    pub(crate) channel: String,
    pub(crate) params: SubscriptionParams,
    pub(crate) kind: SubscriptionKind,
    /// The progress in learning the session id of the server's response publication. It is `None`
    /// unless the channel has `control-mode=response`.
    pub(crate) handshake: Option<Handshake>,
}

/// The kind of source that a subscription reads.
#[derive(Debug)]
pub(crate) enum SubscriptionKind {
    Ipc,
    Spy(Box<UdpChannel>),
    Network(ReceiveEndpointId),
}

impl Subscription {
    /// Returns whether the receiver must accept packets for this subscription. For a response
    /// subscription, that begins only once it has learned its session id.
    pub(crate) fn has_interest(&self) -> bool {
        matches!(self.handshake, None | Some(Handshake::Complete))
    }

    pub(crate) fn endpoint(&self) -> Option<ReceiveEndpointId> {
        match self.kind {
            SubscriptionKind::Network(endpoint) => Some(endpoint),
            SubscriptionKind::Ipc | SubscriptionKind::Spy(_) => None,
        }
    }

    fn place(&self) -> Place {
        match self.kind {
            SubscriptionKind::Ipc => Place::Ipc,
            SubscriptionKind::Spy(_) => Place::Spied,
            SubscriptionKind::Network(endpoint) => Place::Endpoint(endpoint),
        }
    }

    /// Returns whether this is a response subscription that has no session id, and reads nothing.
    fn awaits_session(&self) -> bool {
        self.session_id.is_none() && self.params.is_response
    }

    /// Returns the ids of the existing sources that match the subscription.
    fn wanted(&self, streams: &Streams) -> Vec<i64> {
        self.matching(streams, self.session_id)
    }

    /// Returns the only session that the subscription can be linked to, if there is just one. An
    /// IPC response subscription keeps the images of its earlier sessions.
    fn linked_session(&self) -> Option<i32> {
        match self.kind {
            SubscriptionKind::Ipc => self.params.session_id,
            SubscriptionKind::Spy(_) | SubscriptionKind::Network(_) => self.session_id,
        }
    }

    /// Returns the ids of the sources on the subscription's channel, of one session or of all.
    fn matching(&self, streams: &Streams, session_id: Option<i32>) -> Vec<i64> {
        if self.awaits_session() {
            return Vec::new();
        }
        let mut ids = streams.ids(self.place(), self.stream_id, session_id);
        if let SubscriptionKind::Spy(channel) = &self.kind {
            ids.retain(|id| streams.is_spied_by(*id, channel));
        }
        ids
    }
}

/// The driver's subscriptions. A subscription and its local destinations share a registration id,
/// so each entry has a key of its own. Older entries have lower keys.
#[derive(Debug, Default)]
pub(crate) struct Subscriptions {
    table: IdMap<Subscription>,
    last_key: i64,
    by_registration: BTreeSet<(i64, i64)>,
    by_client: BTreeSet<(i64, i64)>,
    /// The place, stream id, session id and key of each entry.
    by_stream: BTreeSet<(Place, i32, Option<i32>, i64)>,
    /// The entries that could not be linked to a stream, because no position counter was free.
    retries: Rounds,
}

impl Subscriptions {
    /// Adds an entry, and gives it an image of each matching stream that already exists.
    pub(crate) fn add(
        &mut self,
        context: &mut Context,
        streams: &mut Streams,
        subscription: Subscription,
    ) {
        self.last_key += 1;
        let key = self.last_key;
        self.by_registration
            .insert((subscription.registration_id, key));
        self.by_client.insert((subscription.client_id, key));
        self.by_stream.insert(stream_key(&subscription, key));
        self.table.insert(key, subscription);
        self.link_entry(context, streams, key);
    }

    fn take(&mut self, key: i64) -> Option<Subscription> {
        let gone = self.table.remove(key)?;
        self.by_registration.remove(&(gone.registration_id, key));
        self.by_client.remove(&(gone.client_id, key));
        self.by_stream.remove(&stream_key(&gone, key));
        self.retries.remove(key);
        Some(gone)
    }

    fn set_session(&mut self, key: i64, session_id: Option<i32>) {
        if let Some(subscription) = self.table.get_mut(key) {
            self.by_stream.remove(&stream_key(subscription, key));
            subscription.session_id = session_id;
            self.by_stream.insert(stream_key(subscription, key));
        }
    }

    /// Returns the entries of a subscription with their keys, oldest first.
    fn entries(&self, registration_id: i64) -> impl Iterator<Item = (i64, &Subscription)> {
        keys_of(&self.by_registration, registration_id)
            .filter_map(|key| Some((key, self.table.get(key)?)))
    }

    /// Returns the keys of the entries that specify exactly this session, oldest first.
    fn of_stream(
        &self,
        place: Place,
        stream_id: i32,
        session_id: Option<i32>,
    ) -> impl Iterator<Item = i64> {
        let with = |key| (place, stream_id, session_id, key);
        self.by_stream
            .range(with(0)..=with(i64::MAX))
            .map(|key| key.3)
    }

    /// Returns the keys of the entries that read a session, oldest first.
    fn readers(&self, place: Place, stream_id: i32, session_id: i32) -> Vec<i64> {
        let of_all = self.of_stream(place, stream_id, None);
        let mut keys: Vec<i64> = of_all
            .filter(|key| {
                self.table
                    .get(*key)
                    .is_some_and(|one| !one.awaits_session())
            })
            .chain(self.of_stream(place, stream_id, Some(session_id)))
            .collect();
        keys.sort_unstable();
        keys
    }

    /// Returns the first entry of a subscription, from which its local destinations inherit the
    /// client and stream ids.
    pub(crate) fn get(&self, registration_id: i64) -> Option<&Subscription> {
        Some(self.entries(registration_id).next()?.1)
    }

    /// Returns the endpoint of the network subscription with this registration id.
    pub(crate) fn endpoint_of(&self, registration_id: i64) -> Option<ReceiveEndpointId> {
        self.entries(registration_id)
            .find_map(|(_, one)| one.endpoint())
    }

    /// Returns the oldest subscription that reads a session on an endpoint.
    pub(super) fn oldest_reader(
        &self,
        endpoint: ReceiveEndpointId,
        stream_id: i32,
        session_id: i32,
    ) -> Option<&Subscription> {
        let readers = self.readers(Place::Endpoint(endpoint), stream_id, session_id);
        self.table.get(*readers.first()?)
    }

    /// Returns the oldest subscription on an endpoint that specifies exactly this session.
    pub(crate) fn oldest_alike(
        &self,
        endpoint: ReceiveEndpointId,
        stream_id: i32,
        session_id: Option<i32>,
    ) -> Option<&Subscription> {
        let key = self
            .of_stream(Place::Endpoint(endpoint), stream_id, session_id)
            .next()?;
        self.table.get(key)
    }

    /// Links a source to all matching subscriptions. Called when the source is new, or when a
    /// rejected IPC publication accepts subscribers again.
    pub(crate) fn link_all(&mut self, context: &mut Context, source: &mut dyn Source) {
        self.link_spies(context, source, |_| false);
    }

    /// Like [`Self::link_all`], for a network publication. `is_spied` returns whether a spy's
    /// channel refers to the publication's endpoint.
    pub(crate) fn link_spies(
        &mut self,
        context: &mut Context,
        source: &mut dyn Source,
        is_spied: impl Fn(&UdpChannel) -> bool,
    ) {
        let stream = source.stream();
        for key in self.readers(stream.place, stream.stream_id, stream.session_id) {
            match self.table.get(key).map(|one| &one.kind) {
                Some(SubscriptionKind::Spy(channel)) if !is_spied(channel) => {}
                _ => self.link(context, source, key),
            }
        }
    }

    /// Links an entry to all existing sources that match it.
    fn link_entry(&mut self, context: &mut Context, streams: &mut Streams, key: i64) {
        let Some(subscription) = self.table.get(key) else {
            return;
        };
        let place = subscription.place();
        for id in subscription.wanted(streams) {
            if let Some(source) = streams.get_mut(place, id).filter(|one| one.accepts()) {
                self.link(context, source, key);
            }
        }
    }

    fn link(&mut self, context: &mut Context, source: &mut dyn Source, key: i64) {
        let Some(subscription) = self.table.get(key) else {
            return;
        };
        let whole = self
            .get(subscription.registration_id)
            .unwrap_or(subscription);
        if let Err(refusal) = links::link(context, source, subscription, &whole.channel) {
            context.record_problem(&format!(
                "a subscription gets no image until a counter is free: registrationId={} \
                 streamId={} channel={}: {}",
                subscription.registration_id,
                subscription.stream_id,
                subscription.channel,
                refusal.text()
            ));
            self.retries.insert(key);
        }
    }

    /// Retries the links that failed because no counter was free, and returns how many.
    pub(crate) fn check(&mut self, context: &mut Context, streams: &mut Streams) -> usize {
        let due = self
            .retries
            .slice(context.now_ns(), context.settings.timer_interval.0);
        for &key in due.iter().rev() {
            self.retries.remove(key);
            self.link_entry(context, streams, key);
        }
        due.len()
    }

    /// Removes a subscription with its local destinations, and returns whether it existed.
    pub(crate) fn remove(
        &mut self,
        context: &mut Context,
        streams: &mut Streams,
        endpoints: &mut ReceiveEndpoints,
        registration_id: i64,
    ) -> bool {
        let keys: Vec<i64> = keys_of(&self.by_registration, registration_id).collect();
        self.drop_entries(context, streams, endpoints, &keys);
        !keys.is_empty()
    }

    /// Removes all subscriptions of a client that has closed or timed out.
    pub(crate) fn remove_of_client(
        &mut self,
        context: &mut Context,
        streams: &mut Streams,
        endpoints: &mut ReceiveEndpoints,
        client_id: i64,
    ) {
        let keys: Vec<i64> = keys_of(&self.by_client, client_id).collect();
        self.drop_entries(context, streams, endpoints, &keys);
    }

    /// Removes entries and their links. No event is sent, because their client knows or is gone.
    fn drop_entries(
        &mut self,
        context: &mut Context,
        streams: &mut Streams,
        endpoints: &mut ReceiveEndpoints,
        keys: &[i64],
    ) {
        for gone in keys.iter().filter_map(|key| self.take(*key)) {
            context.note(Code::SubscriptionCleanup, &gone.channel);
            for id in streams.ids(gone.place(), gone.stream_id, gone.linked_session()) {
                if let Some(source) = streams.get_mut(gone.place(), id) {
                    links::drop_subscriber(context, source, gone.registration_id);
                }
            }
            if let Some(endpoint) = gone.endpoint() {
                if gone.has_interest() {
                    endpoints.remove_interest(context, endpoint, gone.stream_id, gone.session_id);
                }
                endpoints.release(context, endpoint);
            }
        }
    }

    /// Returns whether a subscription has a local destination with exactly this channel.
    pub(crate) fn has_local_destination(&self, registration_id: i64, channel: &str) -> bool {
        self.local_destination(registration_id, channel).is_some()
    }

    fn local_destination(&self, registration_id: i64, channel: &str) -> Option<i64> {
        self.entries(registration_id)
            .find(|(_, one)| one.endpoint().is_none() && one.channel == channel)
            .map(|(key, _)| key)
    }

    /// Removes a local destination from a subscription, and unlinks the images that the
    /// subscription received only through it.
    pub(crate) fn remove_local_destination(
        &mut self,
        context: &mut Context,
        streams: &mut Streams,
        registration_id: i64,
        channel: &str,
    ) {
        let key = self.local_destination(registration_id, channel);
        let Some(gone) = key.and_then(|key| self.take(key)) else {
            return;
        };
        let left = self.entries(registration_id);
        let kept: BTreeSet<i64> = left.flat_map(|(_, one)| one.wanted(streams)).collect();
        for id in gone.matching(streams, gone.linked_session()) {
            if let Some(source) = streams.get_mut(gone.place(), id)
                && !kept.contains(&id)
            {
                links::unlink(context, source, registration_id);
            }
        }
    }

    /// Handles an RSP_SETUP frame with the server's response session id. The server repeats the
    /// frame until the subscription connects, and the subscription keeps the first id that it
    /// receives.
    pub(crate) fn on_response_setup(
        &mut self,
        context: &mut Context,
        streams: &mut Streams,
        endpoints: &mut ReceiveEndpoints,
        subscription_id: i64,
        offered: i32,
    ) {
        let found = self
            .entries(subscription_id)
            .find_map(|(key, one)| Some((key, one.endpoint()?)));
        let Some((key, endpoint)) = found else {
            return;
        };
        let Some(subscription) = self.table.get_mut(key) else {
            return;
        };
        let stream_id = subscription.stream_id;
        let session_id = subscription.session_id.unwrap_or(offered);
        match subscription.handshake {
            Some(Handshake::Pending) if session_id == offered => {
                subscription.handshake = Some(Handshake::Complete);
                self.set_session(key, Some(session_id));
                endpoints.add_interest(context, endpoint, stream_id, Some(session_id));
                self.link_entry(context, streams, key);
            }
            Some(Handshake::Pending) => {
                subscription.handshake = Some(Handshake::Failed);
                context.record_problem(&format!(
                    "failed to setup response subscription (registrationId={subscription_id}, \
                     channel={}), because it contains `session-id` parameter that does not match \
                     `session-id={offered}` of the response publication",
                    subscription.channel
                ));
                self.set_session(key, None);
            }
            Some(Handshake::Complete) if context.to_receiver.has_room() => {
                context.to_receiver.send(ToReceiver::ElicitSetup {
                    endpoint,
                    stream_id,
                    session_id,
                });
            }
            Some(Handshake::Complete | Handshake::Failed) | None => {}
        }
    }

    /// Returns the IPC subscription with this registration id.
    pub(crate) fn ipc(&self, registration_id: i64) -> Option<&Subscription> {
        self.table.get(self.ipc_key(registration_id)?)
    }

    fn ipc_key(&self, registration_id: i64) -> Option<i64> {
        self.entries(registration_id)
            .find(|(_, one)| one.place() == Place::Ipc)
            .map(|(key, _)| key)
    }

    /// Assigns a new IPC response publication's session id to the subscription that it answers.
    pub(crate) fn direct_ipc_response(&mut self, registration_id: i64, session_id: i32) {
        if let Some(key) = self.ipc_key(registration_id) {
            self.set_session(key, Some(session_id));
        }
    }
}

fn stream_key(of: &Subscription, key: i64) -> (Place, i32, Option<i32>, i64) {
    (of.place(), of.stream_id, of.session_id, key)
}

fn keys_of(index: &BTreeSet<(i64, i64)>, id: i64) -> impl Iterator<Item = i64> {
    index.range((id, 0)..=(id, i64::MAX)).map(|(_, key)| *key)
}

pub(crate) fn unknown_subscription(registration_id: i64) -> Refusal {
    let text = format!("unknown subscription registration_id={registration_id}");
    Refusal::new(ErrorCode::UnknownSubscription, text)
}

impl Readiness for Subscriptions {
    fn add_deadlines(&self, schedule: &mut Schedule) {
        schedule.add(Due::At(self.retries.deadline_ns()));
    }
}
