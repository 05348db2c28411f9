//! The recording subscriptions, whose images are recorded (07 §4).

use std::{
    collections::{BTreeMap, BTreeSet},
    task::Poll,
};

use crossbeam_channel::{Receiver, Sender, unbounded};
use taranis_runtime::idmap::IdMap;
use taranis_transport::{
    client::{
        Aeron, ClientError, Image, ImageHandler, ImageHandlers, ImageInfo, Pending, RetriedRequest,
        Subscription,
    },
    uri::ChannelUri,
};

use super::{aliases::AliasIndex, sessions::Sessions};
use crate::{
    codecs::SourceLocation,
    control::{ClientRequest, channel},
    error::{ErrorCode, Refusal},
    replication::Overlap,
};

/// The stream in a request to start or extend a recording.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RecordedStream<'a> {
    pub(crate) channel: &'a str,
    pub(crate) stream_id: i32,
    pub(crate) location: SourceLocation,
    /// Whether the subscription stops when its last recording ends.
    pub(crate) auto_stop: bool,
}

/// The request for which a subscription was added.
#[derive(Debug)]
pub(crate) struct RecordingOrder {
    pub(crate) client_request: ClientRequest,
    /// The channel as given in the request.
    pub(crate) original: String,
    pub(crate) stripped: String,
    /// The id of the recording to extend.
    pub(super) extends: Option<i64>,
    pub(crate) auto_stop: bool,
}

/// The recording subscriptions, by the registration id of their first request to the driver. A feed may have one for
/// each of its instruments, so a duty cycle visits only those that may have work.
pub(crate) struct Subscriptions {
    entries: IdMap<Entry>,
    watched: BTreeSet<i64>,
    /// The newest subscription of each stream, by its key.
    newest: BTreeMap<String, i64>,
    /// The stripped channels.
    aliases: AliasIndex,
    /// The number that the image handlers of each subscription know it by, with its id.
    ids: IdMap<i64>,
    next_number: i64,
    changes: (Sender<ImageChange>, Receiver<ImageChange>),
}

/// The number of a subscription, and whether an image has come or else gone.
type ImageChange = (i64, bool);

impl Default for Subscriptions {
    fn default() -> Self {
        Self {
            entries: IdMap::new(),
            watched: BTreeSet::new(),
            newest: BTreeMap::new(),
            aliases: AliasIndex::default(),
            ids: IdMap::new(),
            next_number: 0,
            changes: unbounded(),
        }
    }
}

struct Entry {
    order: RecordingOrder,
    key: String,
    number: i64,
    /// The number of images that have come and are not taken. A handler may run before its image can be.
    awaited: i64,
    state: State,
    /// Whether the subscription has stopped recording new images.
    is_stopped: bool,
    /// The images that were rejected or are no longer recorded.
    unrecorded: Vec<Image>,
    /// The frames that the first image must repeat before it is recorded.
    overlap: Option<Overlap>,
    /// That image, while it is being compared.
    compared: Option<Image>,
    /// The end of an overlap that the image has repeated, if nothing follows it.
    synced_at: Option<i64>,
}

/// A new image of a subscription.
pub(super) struct Arrival {
    pub(super) subscription_id: i64,
    pub(super) image: Image,
    /// The position at which the image has failed to repeat the subscription's overlap.
    pub(super) differs_at: Option<i64>,
}

enum State {
    /// The request is repeated while the driver closes an earlier subscription's endpoint.
    Adding(Box<Wanted>, RetriedRequest<Subscription>),
    Added(Box<Subscription>),
    Failed,
}

/// The subscription that the driver is asked for.
struct Wanted {
    channel: String,
    stream_id: i32,
    number: i64,
    changes: Sender<ImageChange>,
}

impl Wanted {
    fn ask(&self, aeron: &Aeron) -> Result<Pending<Subscription>, ClientError> {
        let [available, unavailable] = [true, false].map(|has_come| {
            let (changes, number) = (self.changes.clone(), self.number);
            // The receiver is gone only if the archive has closed.
            Some(
                Box::new(move |_: &ImageInfo| _ = changes.send((number, has_come))) as ImageHandler,
            )
        });
        let handlers = ImageHandlers {
            available,
            unavailable,
        };
        aeron.async_add_subscription(&self.channel, self.stream_id, handlers)
    }
}

impl Entry {
    fn added(&self) -> Option<&Subscription> {
        match &self.state {
            State::Adding(..) | State::Failed => None,
            State::Added(subscription) => Some(subscription),
        }
    }

    fn is_adding(&self) -> bool {
        matches!(self.state, State::Adding(..))
    }

    fn has_changes(&self) -> bool {
        let mut unrecorded = self.unrecorded.iter();
        !self.is_stopped && self.added().is_some_and(Subscription::has_image_changes)
            || unrecorded.any(|image| has_ended(image) && image.has_data() || image.is_closed())
    }

    /// Returns whether it has no work until its images change.
    fn is_at_rest(&self) -> bool {
        !self.is_adding()
            && !self.is_stopped
            && self.awaited <= 0
            && self.unrecorded.iter().all(is_drained)
            && self.compared.is_none()
    }

    /// Drains the unrecorded images whose streams have ended, so that the driver can free them.
    fn drain_unrecorded(&mut self) -> usize {
        let count = self.unrecorded.len();
        self.unrecorded.retain(|image| !image.is_closed());
        let closed = count - self.unrecorded.len();
        let images = self.unrecorded.iter_mut().filter(|image| has_ended(image));
        let passed = images.map(|image| image.block_poll(usize::MAX, |_| {}));
        closed + passed.filter(|length| *length > 0).count()
    }

    /// Answers the request once the driver has added or rejected the subscription. Returns the work
    /// count.
    fn poll_added(&mut self, id: i64, aeron: &Aeron, sessions: &mut Sessions) -> usize {
        let State::Adding(wanted, request) = &mut self.state else {
            return 0;
        };
        match request.poll(|| wanted.ask(aeron)) {
            Ok(None) => return 0,
            // The client's request queue is full, so the next poll sends the request.
            Err(error) if error.is_temporary() => return 0,
            Ok(Some(subscription)) => {
                self.state = State::Added(Box::new(subscription));
                sessions.ok(self.order.client_request, id);
            }
            Err(error) => {
                self.state = State::Failed;
                self.is_stopped = true;
                sessions.refuse(self.order.client_request, &error.into());
            }
        }
        1
    }

    fn take_arrival(&mut self, subscription_id: i64) -> Option<Arrival> {
        let mut image = self.compared.take().or_else(|| self.take_image())?;
        let overlap = self.overlap.as_mut();
        let Poll::Ready(compared) =
            overlap.map_or(Poll::Ready(Ok(())), |it| it.compare(&mut image))
        else {
            self.compared = Some(image);
            return None;
        };
        let overlap = self.overlap.take().filter(|_| compared.is_ok());
        if let Some(stop) = overlap.and_then(|it| it.common_stop()) {
            self.synced_at = Some(stop);
            return None;
        }
        Some(Arrival {
            subscription_id,
            image,
            differs_at: compared.err(),
        })
    }

    fn take_image(&mut self) -> Option<Image> {
        match &mut self.state {
            State::Added(subscription) if !self.is_stopped => {
                let image_id = subscription.images().first()?.info().correlation_id();
                self.awaited -= 1;
                subscription.take_image(image_id)
            }
            State::Adding(..) | State::Added(_) | State::Failed => None,
        }
    }
}

/// Returns whether an image's publisher can offer nothing more.
fn has_ended(image: &Image) -> bool {
    image.info().end_of_stream_position() < i64::MAX
}

fn is_drained(image: &Image) -> bool {
    image.position() >= image.info().end_of_stream_position()
}

impl Subscriptions {
    /// Asks the driver for a subscription, and returns its id. The request is answered once the
    /// driver has responded.
    pub(crate) fn add(
        &mut self,
        client_request: ClientRequest,
        stream: &RecordedStream<'_>,
        extends: Option<i64>,
        aeron: &Aeron,
    ) -> Result<i64, Refusal> {
        let (text, stream_id) = (stream.channel, stream.stream_id);
        let uri = ChannelUri::parse(text)?;
        let key = channel::recording_key(&uri, stream_id);
        if self.find_key(&key).is_some() {
            let reason = format!("recording exists for streamId={stream_id} channel={text}");
            return Err(Refusal::new(ErrorCode::ActiveSubscription, reason));
        }
        let stripped = channel::for_catalog(text)?;
        let recorded = channel::recorded(&uri, stream.location == SourceLocation::Local)?;
        let number = self.next_number;
        self.next_number += 1;
        let wanted = Box::new(Wanted {
            channel: recorded.to_string(),
            stream_id,
            number,
            changes: self.changes.0.clone(),
        });
        let pending = wanted.ask(aeron)?;
        let id = pending.registration_id();
        let mut request = RetriedRequest::unsent();
        request.send(|| Ok::<_, ClientError>(pending))?;
        self.newest.insert(key.clone(), id);
        self.aliases.insert(id, &stripped);
        let entry = Entry {
            order: RecordingOrder {
                client_request,
                original: text.to_owned(),
                stripped,
                extends,
                auto_stop: stream.auto_stop,
            },
            key,
            number,
            awaited: 0,
            state: State::Adding(wanted, request),
            is_stopped: false,
            unrecorded: Vec::new(),
            overlap: None,
            compared: None,
            synced_at: None,
        };
        self.entries.insert(id, entry);
        self.ids.insert(number, id);
        self.watched.insert(id);
        Ok(id)
    }

    pub(super) fn expect_overlap(&mut self, id: i64, overlap: Overlap) {
        if let Some(entry) = self.entries.get_mut(id) {
            entry.overlap = Some(overlap);
        }
    }

    /// Returns the stop position of a copy, if its overlap has shown that it lacks nothing.
    pub(crate) fn synced_at(&self, id: i64) -> Option<i64> {
        self.entries.get(id)?.synced_at
    }

    /// Returns the id of the open subscription of a stream.
    pub(crate) fn find(&self, text: &str, stream_id: i32) -> Result<i64, Refusal> {
        let key = channel::recording_key(&ChannelUri::parse(text)?, stream_id);
        self.find_key(&key).ok_or_else(|| {
            let reason = format!("no recording found for streamId={stream_id} channel={text}");
            Refusal::new(ErrorCode::UnknownSubscription, reason)
        })
    }

    fn find_key(&self, key: &str) -> Option<i64> {
        self.newest.get(key).copied().filter(|id| self.is_open(*id))
    }

    pub(crate) fn order(&self, id: i64) -> Option<&RecordingOrder> {
        self.entries.get(id).map(|one| &one.order)
    }

    /// Returns the request of a subscription that [is open](Self::is_open).
    pub(super) fn open_order(&self, id: i64) -> Option<&RecordingOrder> {
        self.order(id).filter(|_| self.is_open(id))
    }

    /// Returns whether a subscription exists and still records new images.
    pub(crate) fn is_open(&self, id: i64) -> bool {
        self.entries.get(id).is_some_and(|one| !one.is_stopped)
    }

    /// Returns a subscription, once the driver has added it.
    pub(crate) fn added(&self, id: i64) -> Option<&Subscription> {
        self.entries.get(id)?.added()
    }

    /// Returns the open subscriptions that the driver has added, with their ids, in the order of their creation and without
    /// the first `skipped`. It may leave out those whose channels lack `part`.
    pub(crate) fn candidates(
        &self,
        skipped: usize,
        part: &str,
    ) -> impl Iterator<Item = (i64, &Subscription)> {
        let found = self.aliases.find(part).filter(|_| skipped == 0);
        let walked = found
            .is_none()
            .then(|| self.entries.iter())
            .into_iter()
            .flatten();
        let found = found
            .into_iter()
            .flatten()
            .filter_map(|id| Some((id, self.entries.get(id)?)));
        let open = walked.chain(found).filter(|(_, one)| !one.is_stopped);
        let added = open.filter_map(|(id, one)| Some((id, one.added()?)));
        added.skip(skipped)
    }

    pub(super) fn stop(&mut self, id: i64) {
        if let Some(entry) = self.entries.get_mut(id) {
            entry.is_stopped = true;
            self.watched.insert(id);
        }
    }

    /// Stops the matching subscriptions, and returns whether one of them was open.
    pub(crate) fn stop_where(&mut self, is_it: impl Fn(i64, &RecordingOrder) -> bool) -> bool {
        let mut was_open = false;
        self.entries.for_each_mut(|id, one| {
            if is_it(id, &one.order) {
                was_open |= !std::mem::replace(&mut one.is_stopped, true);
                self.watched.insert(id);
            }
        });
        was_open
    }

    /// Keeps an image that is not recorded. The driver still counts it as subscribed, which holds
    /// its publisher back, so that offers do not succeed in vain.
    pub(super) fn leave_unrecorded(&mut self, id: i64, image: Image) {
        if let Some(entry) = self.entries.get_mut(id) {
            entry.unrecorded.push(image);
            self.watched.insert(id);
        }
    }

    fn watched(&self) -> impl Iterator<Item = &Entry> {
        self.watched.iter().filter_map(|id| self.entries.get(*id))
    }

    pub(crate) fn is_busy(&self) -> bool {
        self.watched().any(Entry::is_adding)
    }

    /// Returns whether an image has arrived, or an unrecorded one needs attention.
    pub(crate) fn has_changes(&self) -> bool {
        !self.changes.1.is_empty() || self.watched().any(Entry::has_changes)
    }

    /// Runs one duty cycle. Returns the work count, and the new images.
    pub(super) fn turn(&mut self, aeron: &Aeron, sessions: &mut Sessions) -> (usize, Vec<Arrival>) {
        let (mut work, mut images) = (0, Vec::new());
        for (number, has_come) in self.changes.1.try_iter() {
            if let Some(&id) = self.ids.get(number)
                && let Some(one) = self.entries.get_mut(id)
            {
                one.awaited += i64::from(has_come);
                self.watched.insert(id);
            }
        }
        self.watched.retain(|&id| {
            self.entries.get_mut(id).is_some_and(|one| {
                work += one.drain_unrecorded() + one.poll_added(id, aeron, sessions);
                images.extend(std::iter::from_fn(|| one.take_arrival(id)));
                !one.is_at_rest()
            })
        });
        (work + images.len(), images)
    }

    /// Drops the stopped subscriptions that are not in use, and returns their number. One that is
    /// still being added is kept until its request has been answered.
    pub(super) fn drop_stopped(&mut self, is_in_use: impl Fn(i64) -> bool) -> usize {
        let count = self.entries.len();
        self.watched.retain(|&id| {
            let is_over = |one: &&Entry| one.is_stopped && !one.is_adding() && !is_in_use(id);
            let Some(one) = self.entries.get(id).filter(is_over) else {
                return true;
            };
            if self.newest.get(&one.key) == Some(&id) {
                self.newest.remove(&one.key);
            }
            self.aliases.remove(id, &one.order.stripped);
            self.ids.remove(one.number);
            self.entries.remove(id);
            false
        });
        count - self.entries.len()
    }
}
