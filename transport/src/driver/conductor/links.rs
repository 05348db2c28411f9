//! The links between subscriptions and the publications or images that they read. All matching of
//! subscriptions to streams happens here (spec 04 §2.9).

use std::fmt::Arguments;

use super::{
    core::ConductorTables,
    counters::Ids,
    reply::Refusal,
    subscribers::{Subscriber, Subscribers, Untethered},
    subscriptions::{Subscription, SubscriptionKind},
};
use crate::{
    command::{AvailableImage, Event},
    counters::{StreamKey, SystemCounter, type_id},
    driver::event_log::Code,
    uri::UntetheredTimeouts,
};

/// A publication or image that subscriptions can read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    Ipc(i64),
    /// A network publication, which spies read.
    Spied(i64),
    Image(i64),
}

/// The details of a source that are announced to a subscription when it is linked.
struct Stream<'a> {
    id: i64,
    session_id: i32,
    stream_id: i32,
    log_file: &'a [u8],
    identity: &'a [u8],
}

/// The channel and source identity that events give for IPC streams.
const IPC_CHANNEL: &[u8] = b"aeron:ipc";

impl ConductorTables {
    /// Links a source to all matching subscriptions. Called when the source is new, or when a
    /// rejected IPC publication accepts subscribers again.
    pub(super) fn link_all(&mut self, source: Source) {
        for at in 0..self.subscriptions.len() {
            if self.wants(&self.subscriptions[at], source) {
                self.link(at, source);
            }
        }
    }

    /// Links a new subscription to all existing sources that match it.
    pub(super) fn link_subscription(&mut self, at: usize) {
        for source in self.all_sources() {
            if self.wants(&self.subscriptions[at], source) && self.accepts(source) {
                self.link(at, source);
            }
        }
    }

    /// Retries the links that failed because no counter was free. Runs once per timer interval.
    pub(super) fn check_links(&mut self) {
        for at in 0..self.subscriptions.len() {
            if std::mem::take(&mut self.subscriptions[at].lacks_link) {
                self.link_subscription(at);
            }
        }
    }

    /// Unlinks the images that a subscription received only through the removed destination `gone`.
    pub(super) fn unlink_destination(&mut self, gone: &Subscription) {
        let id = gone.registration_id;
        for source in self.all_sources() {
            let mut left = self.subscriptions.iter();
            let is_wanted = left.any(|one| one.registration_id == id && self.wants(one, source));
            if self.wants(gone, source) && !is_wanted {
                self.end_link(source, id);
            }
        }
    }

    /// Unlinks all subscribers of a source, and notifies them that the image is unavailable.
    pub(super) fn unlink_source(&mut self, source: Source) {
        let readers: Vec<i64> = self
            .subscribers(source)
            .map_or_else(Vec::new, |subscribers| {
                subscribers.subscription_ids().collect()
            });
        for subscription_id in readers {
            self.notify_unavailable(source, subscription_id);
            self.drop_subscriber(source, subscription_id);
        }
    }

    /// Unlinks one subscription from a source and notifies its client, if the two are linked.
    fn end_link(&mut self, source: Source, subscription_id: i64) {
        if self
            .subscribers(source)
            .is_some_and(|subscribers| subscribers.contains(subscription_id))
        {
            self.notify_unavailable(source, subscription_id);
            self.drop_subscriber(source, subscription_id);
        }
    }

    /// Removes all subscribers from a source without notifying them, because they were notified
    /// earlier.
    pub(super) fn drop_subscribers(&mut self, source: Source) {
        let readers: Vec<i64> = self
            .subscribers(source)
            .map_or_else(Vec::new, |subscribers| {
                subscribers.subscription_ids().collect()
            });
        for subscription_id in readers {
            self.drop_subscriber(source, subscription_id);
        }
    }

    /// Removes a subscription from every source. No event is sent, because the client closed the
    /// subscription itself.
    pub(super) fn unlink_subscription(&mut self, subscription_id: i64) {
        for source in self.all_sources() {
            self.drop_subscriber(source, subscription_id);
        }
    }

    /// Adds an entry about a source to the event log, if `code` is enabled.
    pub(super) fn note_stream(&self, code: Code, source: Source, what: Arguments<'_>) {
        if let Some(stream) = self.stream_of(source) {
            let (session_id, stream_id) = (stream.session_id, stream.stream_id);
            self.note(
                code,
                &format_args!("session_id={session_id} stream_id={stream_id} {what}"),
            );
        }
    }

    /// Handles the revocation of a publication at `position`. Its local subscribers lose their
    /// images immediately.
    pub(super) fn on_revoked(&mut self, source: Source, position: i64) {
        self.counters
            .system(SystemCounter::PublicationsRevoked)
            .increment();
        self.note_stream(
            Code::PublicationRevoke,
            source,
            format_args!("position={position}"),
        );
        self.unlink_source(source);
    }

    /// Applies the state changes of a source's untethered subscribers.
    pub(super) fn apply_untethered(&mut self, source: Source, join: i64, events: Vec<Untethered>) {
        for event in events {
            let (id, change) = event.change();
            self.note_stream(
                Code::Untethered,
                source,
                format_args!("subscription={id} {change}"),
            );
            match event {
                Untethered::Rests { .. } => {}
                Untethered::Lost { subscription_id } => {
                    self.send_unavailable(source, subscription_id)
                }
                Untethered::Closed { counter_id, .. } => {
                    self.counters.free(self.now.epoch_ms(), counter_id)
                }
                Untethered::Rejoins { subscription_id } => {
                    let subscribers = self.subscribers(source);
                    let entry =
                        subscribers.and_then(|subscribers| subscribers.get(subscription_id));
                    if let Some(position) = entry.map(|entry| entry.position.clone()) {
                        position.word.store_release(join);
                        self.notify_available(source, subscription_id, position.id);
                    }
                }
            }
        }
    }

    /// Times out untethered subscribers that keep a draining stream from ending at `end`. Runs once
    /// per timer interval.
    pub(super) fn check_draining(&mut self, source: Source, end: i64) {
        let now_ns = self.now_ns();
        if let Some(subscribers) = self.subscribers_mut(source) {
            let events = subscribers.check_draining(now_ns, end);
            self.apply_untethered(source, end, events);
        }
    }

    /// Notifies a subscriber that its image is unavailable, unless it was already notified.
    pub(super) fn notify_unavailable(&mut self, source: Source, subscription_id: i64) {
        let subscribers = self.subscribers(source);
        if subscribers.is_some_and(|all| all.is_reading(subscription_id)) {
            self.send_unavailable(source, subscription_id);
        }
    }

    fn send_unavailable(&mut self, source: Source, subscription_id: i64) {
        let Some(stream) = self.stream_of(source) else {
            return;
        };
        let (id, stream_id) = (stream.id, stream.stream_id);
        let channel = match source {
            Source::Ipc(_) => IPC_CHANNEL.to_vec(),
            Source::Spied(_) | Source::Image(_) => self
                .subscriptions
                .iter()
                .find(|subscription| subscription.registration_id == subscription_id)
                .map_or_else(Vec::new, |subscription| {
                    subscription.channel.clone().into_bytes()
                }),
        };
        let event = Event::UnavailableImage {
            image_correlation_id: id,
            subscription_id,
            stream_id,
            channel: &channel,
        };
        self.reply.send(&event);
    }

    fn notify_available(
        &mut self,
        source: Source,
        subscription_id: i64,
        subscriber_position_id: i32,
    ) {
        let Some(stream) = self.stream_of(source) else {
            return;
        };
        let (log_file, identity) = (stream.log_file.to_vec(), stream.identity.to_vec());
        let image = AvailableImage {
            correlation_id: stream.id,
            session_id: stream.session_id,
            stream_id: stream.stream_id,
            subscription_id,
            subscriber_position_id,
            log_file: &log_file,
            source_identity: &identity,
        };
        self.reply.send(&Event::AvailableImage(image));
    }

    /// Links a subscription to a source. The position counter is allocated before the image is
    /// announced.
    fn link(&mut self, at: usize, source: Source) {
        if let Err(refusal) = self.try_link(at, source) {
            let subscription = &mut self.subscriptions[at];
            subscription.lacks_link = true;
            let text = format!(
                "a subscription gets no image until a counter is free: registrationId={} streamId={} channel={}: {}",
                subscription.registration_id,
                subscription.stream_id,
                subscription.channel,
                refusal.text()
            );
            self.record_problem(&text);
        }
    }

    fn try_link(&mut self, at: usize, source: Source) -> Result<(), Refusal> {
        let (now_ms, now_ns) = (self.now_ms(), self.now_ns());
        let Some(join) = self.join_position(source) else {
            return Ok(());
        };
        let Some(stream) = self.stream_of(source) else {
            return Ok(());
        };
        let (id, session_id, stream_id) = (stream.id, stream.session_id, stream.stream_id);
        let subscription = &self.subscriptions[at];
        let subscription_id = subscription.registration_id;
        let already = self
            .subscribers(source)
            .is_some_and(|subscribers| subscribers.contains(subscription_id));
        if already {
            return Ok(());
        }
        let key = StreamKey {
            registration_id: subscription_id,
            session_id,
            stream_id,
            channel: subscription.channel.as_bytes(),
        };
        let ids = Ids {
            registration_id: subscription_id,
            owner_id: subscription.client_id,
            reference_id: id,
        };
        let kind = (type_id::SUBSCRIBER_POSITION, "sub-pos");
        let position = self.counters.stream(now_ms, kind, &key, ids, join)?;
        let params = &subscription.params;
        let switches = (params.is_tether, params.is_rejoin);
        let position_id = position.id;
        let subscriber = Subscriber::new(
            subscription_id,
            position,
            switches,
            self.timeout_with(source, params.untethered),
            now_ns,
        );
        if let Some(subscribers) = self.subscribers_mut(source) {
            subscribers.add(subscriber);
        }
        self.mark_connected(source);
        self.notify_available(source, subscription_id, position_id);
        Ok(())
    }

    /// Returns a subscriber's untethered timeouts. IPC subscribers and spies inherit those of the
    /// publication, unless their own differ from the driver's defaults.
    fn timeout_with(&self, source: Source, asked: UntetheredTimeouts) -> UntetheredTimeouts {
        let published = match source {
            Source::Ipc(id) => self.ipc.get(id).map(|it| it.params.untethered),
            Source::Spied(id) => self.network.get(id).map(|it| it.params.untethered),
            Source::Image(_) => None,
        };
        let usual = self.settings.subscription_defaults().untethered;
        let all = |of: UntetheredTimeouts| {
            (
                of.window_limit_ns,
                of.linger_ns.unwrap_or(of.window_limit_ns),
                of.resting_ns,
            )
        };
        published
            .filter(|_| all(asked) == all(usual))
            .unwrap_or(asked)
    }

    /// Marks an IPC publication as connected as soon as it has a subscriber, without waiting for
    /// the next timer check.
    fn mark_connected(&mut self, source: Source) {
        if let Source::Ipc(id) = source {
            self.fit_ipc_windows();
            if let Some(publication) = self.ipc.get_mut(id) {
                publication.connect();
            }
        }
    }

    fn drop_subscriber(&mut self, source: Source, subscription_id: i64) {
        let removed = match source {
            Source::Ipc(id) => self
                .ipc
                .get_mut(id)
                .and_then(|publication| publication.remove_subscriber(subscription_id)),
            Source::Spied(_) | Source::Image(_) => self
                .subscribers_mut(source)
                .and_then(|subscribers| subscribers.remove(subscription_id)),
        };
        if let Some(Some(counter_id)) = removed {
            self.counters.free(self.now.epoch_ms(), counter_id);
        }
    }

    fn wants(&self, subscription: &Subscription, source: Source) -> bool {
        let Some(stream) = self.stream_of(source) else {
            return false;
        };
        let takes_session = match subscription.session_id {
            Some(session_id) => session_id == stream.session_id,
            None => !subscription.params.is_response,
        };
        if subscription.stream_id != stream.stream_id || !takes_session {
            return false;
        }
        match (&subscription.kind, source) {
            (SubscriptionKind::Ipc, Source::Ipc(_)) => true,
            (SubscriptionKind::Spy(channel), Source::Spied(id)) => self.is_spied_by(id, channel),
            (SubscriptionKind::Network(endpoint), Source::Image(id)) => self
                .images
                .get(id)
                .is_some_and(|image| image.endpoint == *endpoint),
            (
                SubscriptionKind::Ipc | SubscriptionKind::Spy(_) | SubscriptionKind::Network(_),
                _,
            ) => false,
        }
    }

    fn accepts(&self, source: Source) -> bool {
        match source {
            Source::Ipc(id) => self
                .ipc
                .get(id)
                .is_some_and(|publication| publication.accepts()),
            Source::Spied(id) => self
                .network
                .get(id)
                .is_some_and(|publication| publication.accepts_spy()),
            Source::Image(id) => self.images.get(id).is_some_and(|image| image.accepts()),
        }
    }

    fn join_position(&self, source: Source) -> Option<i64> {
        match source {
            Source::Ipc(id) => self
                .ipc
                .get(id)
                .map(|publication| publication.join_position()),
            Source::Spied(id) => self
                .network
                .get(id)
                .map(|publication| publication.spy_join_position()),
            Source::Image(id) => self.images.get(id).map(|image| image.join_position()),
        }
    }

    fn subscribers(&self, source: Source) -> Option<&Subscribers> {
        match source {
            Source::Ipc(id) => self.ipc.get(id).map(|publication| &publication.subscribers),
            Source::Spied(id) => self.network.get(id).map(|publication| &publication.spies),
            Source::Image(id) => self.images.get(id).map(|image| &image.subscribers),
        }
    }

    fn subscribers_mut(&mut self, source: Source) -> Option<&mut Subscribers> {
        match source {
            Source::Ipc(id) => self
                .ipc
                .get_mut(id)
                .map(|publication| &mut publication.subscribers),
            Source::Spied(id) => self
                .network
                .get_mut(id)
                .map(|publication| &mut publication.spies),
            Source::Image(id) => self.images.get_mut(id).map(|image| &mut image.subscribers),
        }
    }

    fn stream_of(&self, source: Source) -> Option<Stream<'_>> {
        Some(match source {
            Source::Ipc(id) => {
                let publication = self.ipc.get(id)?;
                Stream {
                    id,
                    session_id: publication.session_id,
                    stream_id: publication.stream_id,
                    log_file: &publication.log.path_text,
                    identity: IPC_CHANNEL,
                }
            }
            Source::Spied(id) => {
                let publication = self.network.get(id)?;
                Stream {
                    id,
                    session_id: publication.session_id,
                    stream_id: publication.stream_id,
                    log_file: &publication.log.path_text,
                    identity: IPC_CHANNEL,
                }
            }
            Source::Image(id) => {
                let image = self.images.get(id)?;
                Stream {
                    id,
                    session_id: image.session_id,
                    stream_id: image.stream_id,
                    log_file: &image.path_text,
                    identity: &image.identity,
                }
            }
        })
    }

    fn all_sources(&self) -> Vec<Source> {
        let ipc = self.ipc.keys().map(Source::Ipc);
        let spied = self.network.keys().map(Source::Spied);
        ipc.chain(spied)
            .chain(self.images.keys().map(Source::Image))
            .collect()
    }
}
