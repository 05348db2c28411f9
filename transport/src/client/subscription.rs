//! A subscription, which polls the images of one stream (spec 05 §4.1).

use std::{collections::VecDeque, sync::Arc};

use crossbeam_channel::Receiver;
use taranis_runtime::mem::Word64;

use super::{
    error::ClientError,
    image::{Image, ImageInfo},
    lifeline::HandleState,
    link::{Link, Stream},
    status::{ChannelStatus, StatusCounter},
};
use crate::{
    log::{Action, Block, Fragment},
    uri::{ChannelUri, keys},
};

/// A subscription, owned by the thread that polls it. Dropping it removes it from the driver.
///
/// Most applications need only [`Subscription::poll`], which delivers reassembled messages from all
/// images in round-robin order. Polling takes no lock and makes no system call except to wake a
/// parked driver. It allocates only when an image arrives or a message is longer than all earlier
/// ones.
///
/// ```no_run
/// # fn show(subscription: &mut taranis_transport::client::Subscription) {
/// subscription.poll(10, |message| {
///     println!("{} bytes at {}", message.payload.len(), message.header.position);
/// });
/// # }
/// ```
#[derive(Debug)]
pub struct Subscription {
    pub(super) link: Arc<Link>,
    pub(super) registration_id: i64,
    pub(super) stream: Stream,
    pub(super) lifeline: HandleState,
    channel_status: StatusCounter,
    feed: ImageFeed,
    seen: i64,
    images: Vec<Image>,
    first: usize,
    tracker: Option<Tracker>,
}

/// A change in the set of a subscription's images.
#[derive(Clone, Debug)]
pub enum ImageChange {
    /// The image has become available, starting at its join position.
    Available(ImageInfo),
    /// The image has become unavailable. The `ImageInfo` reports its final values.
    Unavailable(ImageInfo),
}

/// The tracked images, and the changes that the caller has not collected yet.
#[derive(Debug, Default)]
struct Tracker {
    known: Vec<ImageInfo>,
    unreported: VecDeque<ImageChange>,
}

/// The subscription's end of the queue through which the conductor delivers images.
#[derive(Debug)]
pub(crate) struct ImageFeed {
    /// The newly available images.
    pub(super) arrivals: Receiver<Image>,
    /// A count that the conductor increments, with release ordering, whenever an image is added or
    /// removed.
    pub(super) changes: Word64,
}

impl Subscription {
    pub(super) fn new(
        link: Arc<Link>,
        registration_id: i64,
        stream: Stream,
        channel_status_id: i32,
        lifeline: HandleState,
        feed: ImageFeed,
    ) -> Self {
        Self {
            channel_status: StatusCounter::open(&link.counters, channel_status_id),
            link,
            registration_id,
            stream,
            lifeline,
            feed,
            seen: 0,
            images: Vec::new(),
            first: 0,
            tracker: None,
        }
    }

    /// Reads at most `fragment_limit` fragments across all images and passes complete messages to
    /// the handler. Each call starts after the first image that the previous one has read from, so
    /// busy images take turns. Returns the number of fragments read.
    ///
    /// Each message is a copy, which cannot change while the handler has it.
    #[inline]
    pub fn poll(&mut self, fragment_limit: usize, mut handler: impl FnMut(Fragment<'_>)) -> usize {
        self.poll_round_robin(fragment_limit, |image, limit| {
            image.poll(limit, &mut handler)
        })
    }

    /// Like [`Subscription::poll`], but the handler returns an `Action` that controls the poll.
    /// `Abort` and `Break` stop only the current image.
    #[inline]
    pub fn controlled_poll(
        &mut self,
        fragment_limit: usize,
        mut handler: impl FnMut(Fragment<'_>) -> Action,
    ) -> usize {
        self.poll_round_robin(fragment_limit, |image, limit| {
            image.controlled_poll(limit, &mut handler)
        })
    }

    /// Passes fragments to the handler [in place](Image#reading-in-place), without reassembly. A message
    /// longer than one frame arrives in several fragments, marked by their begin and end flags.
    #[inline]
    pub fn poll_fragments(
        &mut self,
        fragment_limit: usize,
        mut handler: impl FnMut(Fragment<'_>),
    ) -> usize {
        self.poll_round_robin(fragment_limit, |image, limit| {
            image.poll_fragments(limit, &mut handler)
        })
    }

    /// Like [`Subscription::poll_fragments`], but the handler returns an `Action` that controls the
    /// poll of the current image.
    #[inline]
    pub fn controlled_poll_fragments(
        &mut self,
        fragment_limit: usize,
        mut handler: impl FnMut(Fragment<'_>) -> Action,
    ) -> usize {
        self.poll_round_robin(fragment_limit, |image, limit| {
            image.controlled_poll_fragments(limit, &mut handler)
        })
    }

    /// Passes one block of complete frames from each image to the handler
    /// [in place](Image#reading-in-place), each at most `limit_bytes` or one frame long.
    /// Returns their total length in bytes.
    #[inline]
    pub fn block_poll(&mut self, limit_bytes: usize, mut handler: impl FnMut(&Block<'_>)) -> usize {
        self.refresh();
        let images = self.images.iter_mut();
        images
            .map(|image| image.block_poll(limit_bytes, &mut handler))
            .sum()
    }

    /// Returns whether a poll would advance an image, or the set of images has changed since the
    /// last poll, or [`Subscription::next_image_change`] has a change to report. It suits
    /// [`Agent::has_work`](taranis_runtime::agent::Agent::has_work).
    #[inline]
    pub fn has_work(&mut self) -> bool {
        self.has_image_changes() || self.images.iter().any(Image::has_data)
    }

    /// Returns whether the set of images has changed since the last poll, or
    /// [`Subscription::next_image_change`] has a change to report.
    #[inline]
    pub fn has_image_changes(&self) -> bool {
        let mut tracker = self.tracker.iter();
        self.feed.changes.load_acquire() != self.seen || tracker.any(|it| !it.unreported.is_empty())
    }

    /// Returns the current images.
    #[inline]
    pub fn images(&mut self) -> &mut [Image] {
        self.refresh();
        &mut self.images
    }

    /// Returns the image with this session id, if there is one.
    pub fn image_by_session_id(&mut self, session_id: i32) -> Option<&mut Image> {
        let mut images = self.images().iter_mut();
        images.find(|image| image.info().session_id() == session_id)
    }

    /// Moves an image out of the subscription, so that another agent can read it. The image still
    /// belongs to the subscription in the driver and closes with it. If the subscription is dropped
    /// while another thread is in the image's fragment handler, a fragment that it reads in place may be
    /// overwritten.
    pub fn take_image(&mut self, correlation_id: i64) -> Option<Image> {
        let mut images = self.images().iter();
        let at = images.position(|image| image.info().correlation_id() == correlation_id)?;
        Some(self.images.remove(at))
    }

    /// Like `take_image`, but selects the image by session id, which is normally unique.
    pub fn take_image_by_session_id(&mut self, session_id: i32) -> Option<Image> {
        let mut images = self.images().iter();
        let at = images.position(|image| image.info().session_id() == session_id)?;
        Some(self.images.remove(at))
    }

    /// Starts recording image changes for [`Subscription::next_image_change`], beginning with the
    /// current images. Agents use this instead of handlers on the conductor's thread. The caller
    /// must collect the changes regularly, or they accumulate.
    pub fn track_images(&mut self) {
        self.refresh();
        self.tracker.get_or_insert_with(|| {
            let mut tracker = Tracker::default();
            for image in &self.images {
                tracker.add(image.info());
            }
            tracker
        });
    }

    /// Returns the next image change, if images are being tracked. An image is reported as
    /// available before it is reported as unavailable, and an image that closed before another
    /// arrived is reported first. An image that arrived and closed while many others were queued
    /// may be omitted.
    #[inline]
    pub fn next_image_change(&mut self) -> Option<ImageChange> {
        self.refresh();
        self.tracker.as_mut()?.unreported.pop_front()
    }

    /// Returns whether the subscription has an open image.
    pub fn is_connected(&mut self) -> bool {
        self.images().iter().any(|image| !image.is_closed())
    }

    /// Returns the channel that the subscription was added with.
    pub fn channel(&self) -> &str {
        &self.stream.channel
    }

    /// Returns the stream id.
    pub fn stream_id(&self) -> i32 {
        self.stream.stream_id
    }

    /// Returns the id that identifies this subscription to the driver.
    pub fn registration_id(&self) -> i64 {
        self.registration_id
    }

    /// Returns the id of the channel status counter, or −1 if there is none.
    pub fn channel_status_id(&self) -> i32 {
        self.channel_status.id()
    }

    /// Returns the status of the channel's socket.
    pub fn channel_status(&self) -> ChannelStatus {
        self.channel_status.status(self.is_closed())
    }

    /// Returns the local addresses of the channel's sockets. The list is empty unless the channel
    /// is active.
    pub fn local_socket_addresses(&self) -> Vec<String> {
        (self.channel_status).local_socket_addresses(&self.link.counters, self.is_closed())
    }

    /// Returns the channel with a wildcard endpoint port (port 0) replaced by the bound port, so
    /// that others can publish to it. Returns `None` while that socket is not bound. A channel that
    /// has no wildcard port, or uses manual control mode, is returned unchanged.
    pub fn try_resolve_channel_endpoint_port(&self) -> Option<String> {
        let channel = || self.stream.channel.to_string();
        let Ok(mut uri) = ChannelUri::parse(&self.stream.channel) else {
            return Some(channel());
        };
        let has_wildcard = uri
            .get(keys::ENDPOINT)
            .is_some_and(|endpoint| endpoint.ends_with(":0"));
        let is_manual = uri.get(keys::CONTROL_MODE) == Some("manual");
        if !has_wildcard || is_manual {
            return Some(channel());
        }
        let bound = self.local_socket_addresses().into_iter().next()?;
        uri.replace_endpoint_wildcard_port(&bound).ok()?;
        Some(uri.to_string())
    }

    /// Returns whether the subscription or its client has been closed.
    #[inline]
    pub fn is_closed(&self) -> bool {
        self.lifeline.is_closed()
    }

    /// Closes the subscription, as dropping it does. Later polls return nothing.
    pub fn close(&mut self) {
        self.link.release(&self.lifeline, false);
        self.images.clear();
    }

    pub(super) fn ensure_open(&self) -> Result<(), ClientError> {
        if self.is_closed() {
            Err(ClientError::HandleClosed("Subscription"))
        } else {
            Ok(())
        }
    }

    #[inline]
    fn poll_round_robin(
        &mut self,
        limit: usize,
        mut poll: impl FnMut(&mut Image, usize) -> usize,
    ) -> usize {
        self.refresh();
        let first = if self.first < self.images.len() {
            self.first
        } else {
            0
        };
        let (later, sooner) = self.images.split_at_mut(first);
        let mut taken = 0;
        for (index, image) in (first..).zip(sooner).chain((0..).zip(later)) {
            if taken >= limit {
                break;
            }
            let read = poll(image, limit - taken);
            if taken == 0 && read > 0 {
                self.first = index + 1;
            }
            taken += read;
        }
        taken
    }

    /// Applies the conductor's image changes. It costs one load when nothing has changed.
    #[inline]
    fn refresh(&mut self) {
        // SYNC images-changed: pairs with the release in the conductor's `Feed::changed`.
        let changes = self.feed.changes.load_acquire();
        if changes != self.seen {
            self.seen = changes;
            self.take_changes();
        }
    }

    #[cold]
    fn take_changes(&mut self) {
        self.images.retain(|image| !image.is_closed());
        // A closed subscription must deliver nothing, so drop any images that are still queued.
        let is_polled = !self.lifeline.is_closed();
        for image in self.feed.arrivals.try_iter() {
            if let Some(tracker) = &mut self.tracker {
                tracker.remove_closed(ImageInfo::is_closed);
                tracker.add(image.info());
            }
            if is_polled && !image.is_closed() {
                self.images.push(image);
            }
        }
        if let Some(tracker) = &mut self.tracker {
            tracker.remove_closed(ImageInfo::is_closed);
        }
    }
}

impl Tracker {
    fn add(&mut self, image: &ImageInfo) {
        self.known.push(image.clone());
        self.unreported
            .push_back(ImageChange::Available(image.clone()));
    }

    fn remove_closed(&mut self, mut is_closed: impl FnMut(&ImageInfo) -> bool) {
        let unreported = &mut self.unreported;
        self.known.retain(|image| {
            // Check only once whether the image is closed, because the conductor may close it
            // between two checks.
            let is_closed = is_closed(image);
            if is_closed {
                unreported.push_back(ImageChange::Unavailable(image.clone()));
            }
            !is_closed
        });
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.link.release(&self.lifeline, false);
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::{
        mem::{FileRegions, Region, counters::open_counters},
        testing::FreshDir,
    };

    use super::*;
    use crate::{
        client::image::ImageFacts,
        cnc::{Lengths, NewCnc, create::DriverIdentity},
        log::{Constants, Kind, layout::log_length, testing},
    };

    fn link() -> Arc<Link> {
        let dir = FreshDir::in_shm("image-tracker");
        let identity = DriverIdentity {
            client_liveness_timeout_ns: 1,
            start_epoch_ms: 0,
            pid: 0,
        };
        let path = dir.join("cnc.dat");
        let cnc = NewCnc::create(&FileRegions, &path, Lengths::default(), identity).unwrap();
        let cnc = cnc.cnc().clone();
        let (values, metadata) = (cnc.counters_values(), cnc.counters_metadata());
        let counters = open_counters(values.clone(), metadata.clone()).unwrap();
        Link::new(1, cnc, counters, None, Word64::alone(0), false).0
    }

    fn image() -> ImageInfo {
        let constants = Constants {
            kind: Kind::Image,
            mtu: 1408,
            term_length: 64 * 1024,
            ..Constants::default()
        };
        let length = log_length(constants.term_length, constants.page_size);
        let log = testing::create(Region::heap(length), constants, 0).unwrap();
        let facts = ImageFacts {
            correlation_id: 1,
            session_id: 2,
            stream_id: 3,
            subscription_id: 4,
            subscriber_position_id: 5,
            source_identity: String::new(),
            channel: "aeron:ipc".into(),
        };
        ImageInfo::new(facts, &log, Word64::alone(0), link())
    }

    /// An image must be reported as unavailable even if the conductor closes it between two checks
    /// of its closed flag.
    #[test]
    fn an_image_that_closes_between_two_checks_is_reported_as_unavailable() {
        let mut tracker = Tracker::default();
        tracker.add(&image());
        let mut answers = [false, true].into_iter();
        while !tracker.known.is_empty() {
            tracker.remove_closed(|_| answers.next().expect("two looks suffice"));
        }
        let last = tracker.unreported.pop_back();
        assert!(
            matches!(last, Some(ImageChange::Unavailable(_))),
            "{last:?}"
        );
    }
}
