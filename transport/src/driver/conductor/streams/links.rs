//! The links between a publication or image and the subscriptions that read it, and the events that
//! tell clients about them (spec 04 §2.9).

use std::fmt::Arguments;

use super::{
    subscribers::{Subscriber, Subscribers, Tether},
    subscriptions::Subscription,
};
use crate::{
    command::{AvailableImage, Event},
    counters::{StreamKey, SystemCounter, type_id},
    driver::{
        conductor::{
            commands::reply::Refusal,
            context::Context,
            counters::{DriverCounters, Ids},
        },
        delegates::ReceiveEndpointId,
        event_log::Code,
    },
    log::LogBuffer,
    uri::UntetheredTimeouts,
};

/// The channel and source identity that events give for IPC streams.
pub(super) const IPC_CHANNEL: &[u8] = b"aeron:ipc";

/// Where a subscription finds a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Place {
    Ipc,
    /// The network publications, which spies read.
    Spied,
    /// The images of a receive endpoint.
    Endpoint(ReceiveEndpointId),
}

/// The details of a source that are matched with subscriptions and announced to them.
pub(crate) struct Stream<'a> {
    pub(crate) id: i64,
    pub(crate) place: Place,
    pub(crate) session_id: i32,
    pub(crate) stream_id: i32,
    pub(super) log_file: &'a [u8],
    pub(super) identity: &'a [u8],
    /// The publication's untethered timeouts, if the source is a publication.
    pub(super) untethered: Option<UntetheredTimeouts>,
}

/// A publication or image that subscriptions can read.
pub(crate) trait Source {
    fn stream(&self) -> Stream<'_>;

    /// Returns the log buffer, and the position up to which it is written.
    fn log(&self) -> (&LogBuffer, i64);

    fn subscribers(&self) -> &Subscribers;

    fn subscribers_mut(&mut self) -> &mut Subscribers;

    /// Returns whether a subscriber may join now.
    fn accepts(&self) -> bool;

    /// Returns the position at which a new subscriber joins.
    fn join_position(&self) -> i64;

    /// Called after a subscriber was added, and before its image is announced.
    fn on_linked(&mut self, _counters: &DriverCounters) {}

    /// Removes a subscriber, with the result of [`Subscribers::remove`].
    fn remove_subscriber(&mut self, subscription_id: i64) -> Option<Option<i32>> {
        self.subscribers_mut().remove(subscription_id)
    }
}

/// Links a subscription to a source, unless it is linked already. The position counter is allocated
/// before the image is announced. `channel` is that of the whole subscription, which differs from
/// `subscription`'s own if that is a local destination.
pub(crate) fn link(
    context: &mut Context,
    source: &mut dyn Source,
    subscription: &Subscription,
    channel: &str,
) -> Result<(), Refusal> {
    let subscription_id = subscription.registration_id;
    if source.subscribers().contains(subscription_id) {
        return Ok(());
    }
    let (stream, join) = (source.stream(), source.join_position());
    let key = StreamKey {
        registration_id: subscription_id,
        session_id: stream.session_id,
        stream_id: stream.stream_id,
        channel: subscription.channel.as_bytes(),
    };
    let ids = Ids {
        registration_id: subscription_id,
        owner_id: subscription.client_id,
        reference_id: stream.id,
    };
    let position =
        context
            .counters
            .stream(type_id::SUBSCRIBER_POSITION, "sub-pos", &key, ids, join)?;
    let (params, position_id) = (&subscription.params, position.id);
    let mut subscriber = Subscriber::new(
        subscription_id,
        position,
        params.is_tether,
        params.is_rejoin,
        timeouts(context, stream.untethered, params.untethered),
        context.now_ns(),
    );
    subscriber.channel = match stream.place {
        Place::Ipc => IPC_CHANNEL.into(),
        Place::Spied | Place::Endpoint(_) => channel.as_bytes().into(),
    };
    context.visits.wake(stream.id);
    source.subscribers_mut().add(subscriber);
    source.on_linked(&context.counters);
    send_available(context, source, subscription_id, position_id);
    Ok(())
}

/// Returns a subscriber's untethered timeouts. IPC subscribers and spies inherit those of the
/// publication, unless their own differ from the driver's defaults.
fn timeouts(
    context: &Context,
    published: Option<UntetheredTimeouts>,
    requested: UntetheredTimeouts,
) -> UntetheredTimeouts {
    let usual = context.settings.subscription_defaults().untethered;
    let all = |of: UntetheredTimeouts| (of.window_limit_ns, of.linger_or_limit_ns(), of.resting_ns);
    published
        .filter(|_| all(requested) == all(usual))
        .unwrap_or(requested)
}

/// Unlinks one subscription from a source and notifies its client, if the two are linked.
pub(super) fn unlink(context: &mut Context, source: &mut dyn Source, subscription_id: i64) {
    notify_unavailable(context, source, subscription_id);
    drop_subscriber(context, source, subscription_id);
}

/// Unlinks all subscribers of a source, and notifies them that the image is unavailable.
pub(super) fn unlink_all(context: &mut Context, source: &mut dyn Source) {
    let readers: Vec<i64> = source.subscribers().subscription_ids().collect();
    for subscription_id in readers {
        unlink(context, source, subscription_id);
    }
}

/// Removes a subscription from a source, if the two are linked, without notifying its client.
pub(super) fn drop_subscriber(
    context: &mut Context,
    source: &mut dyn Source,
    subscription_id: i64,
) {
    if !source.subscribers().contains(subscription_id) {
        return;
    }
    context.visits.wake(source.stream().id);
    if let Some(Some(counter_id)) = source.remove_subscriber(subscription_id) {
        context.free_counter(counter_id);
    }
}

/// Adds an entry about a source to the event log, if `code` is enabled.
pub(crate) fn note(context: &Context, source: &dyn Source, code: Code, what: Arguments<'_>) {
    let stream = source.stream();
    let (session_id, stream_id) = (stream.session_id, stream.stream_id);
    context.note(
        code,
        &format_args!("session_id={session_id} stream_id={stream_id} {what}"),
    );
}

/// Handles the revocation of a publication at `position`. Its local subscribers lose their images
/// immediately.
pub(super) fn on_revoked(context: &mut Context, source: &mut dyn Source, position: i64) {
    context.count(SystemCounter::PublicationsRevoked);
    note(
        context,
        source,
        Code::PublicationRevoke,
        format_args!("position={position}"),
    );
    unlink_all(context, source);
}

/// Advances the states of a source's untethered subscribers, which must be past `limit` to stay
/// active. Runs once per timer interval.
pub(super) fn check_untethered(context: &mut Context, source: &mut dyn Source, limit: i64) {
    let join = source.join_position();
    let changes = source
        .subscribers_mut()
        .check_untethered(context.now_ns(), limit);
    apply_untethered(context, source, join, changes);
}

/// Times out untethered subscribers that keep a draining stream from ending at `end`. Runs once per
/// timer interval.
pub(super) fn check_draining(context: &mut Context, source: &mut dyn Source, end: i64) {
    let changes = source
        .subscribers_mut()
        .check_draining(context.now_ns(), end);
    apply_untethered(context, source, end, changes);
}

fn apply_untethered(
    context: &mut Context,
    source: &dyn Source,
    join: i64,
    changes: Vec<(i64, Tether)>,
) {
    for (id, state) in changes {
        let change = state.transition();
        note(
            context,
            source,
            Code::Untethered,
            format_args!("subscription={id} {change}"),
        );
        context.visits.wake(source.stream().id);
        let Some(Subscriber { position, .. }) = source.subscribers().get(id) else {
            continue;
        };
        match state {
            Tether::Resting => {}
            Tether::Linger => send_unavailable(context, source, id),
            Tether::Closed => context.free_counter(position.id),
            Tether::Active => {
                position.word.store_release(join);
                send_available(context, source, id, position.id);
            }
        }
    }
}

/// Notifies a subscriber that its image is unavailable, unless it was already notified.
pub(super) fn notify_unavailable(context: &mut Context, source: &dyn Source, subscription_id: i64) {
    if source.subscribers().is_reading(subscription_id) {
        send_unavailable(context, source, subscription_id);
    }
}

fn send_unavailable(context: &mut Context, source: &dyn Source, subscription_id: i64) {
    let Some(subscriber) = source.subscribers().get(subscription_id) else {
        return;
    };
    let stream = source.stream();
    context.reply.send(&Event::UnavailableImage {
        image_correlation_id: stream.id,
        subscription_id,
        stream_id: stream.stream_id,
        channel: &subscriber.channel,
    });
}

fn send_available(
    context: &mut Context,
    source: &dyn Source,
    subscription_id: i64,
    subscriber_position_id: i32,
) {
    let stream = source.stream();
    context.reply.send(&Event::AvailableImage(AvailableImage {
        correlation_id: stream.id,
        session_id: stream.session_id,
        stream_id: stream.stream_id,
        subscription_id,
        subscriber_position_id,
        log_file: stream.log_file,
        source_identity: stream.identity,
    }));
}
