//! An image, which is a subscription's view of the messages from one publication
//! (spec 05 §4.2–§4.4).

use std::{
    fmt,
    sync::{
        Arc, Weak,
        atomic::{Ordering, fence},
    },
};

use taranis_runtime::mem::{Region, Word32, Word64};

use super::{
    error::ClientError,
    link::{Link, Operation},
    pending::Pending,
};
use crate::log::{
    Action, Block, Fragment, FrameCopy, Frames, ImageAssembler, Latch, LogBuffer, Origin, Reader,
    Shape, Status, Tails,
};

/// A callback for an image that becomes available or unavailable. It runs on the conductor's thread
/// and must not block, because that delays the client's heartbeat. It may submit requests but
/// cannot wait for their responses.
pub type ImageHandler = Box<dyn FnMut(&ImageInfo) + Send>;

/// The image callbacks of one subscription. If one is not set, the client's handler is called
/// instead.
#[derive(Default)]
pub struct ImageHandlers {
    /// Called when an image becomes available. The image may already have been polled by then.
    pub available: Option<ImageHandler>,
    /// Called when an image becomes unavailable. The `ImageInfo` reports its final values.
    pub unavailable: Option<ImageHandler>,
}

impl fmt::Debug for ImageHandlers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ImageHandlers")
            .field("available", &self.available.is_some())
            .field("unavailable", &self.unavailable.is_some())
            .finish()
    }
}

/// One image of a subscription, owned by the thread that polls it.
///
/// [`Image::poll`] and [`Image::controlled_poll`] deliver reassembled messages. Each is a copy, which
/// cannot change while the handler has it. The fragment and block methods deliver frames in place.
/// Reading ([`Image::frames`], [`Image::block`]) is separate from advancing the position
/// ([`Image::commit`]), so that several blocks can be in flight. Do not mix these styles on one image.
///
/// If the driver has stopped waiting for the image, the next read closes it, even before the client's
/// conductor has heard of that. A poll in progress delivers nothing that has been overwritten. It may still
/// deliver the up to 2 KiB of messages that it has already copied.
///
/// # Reading in place
/// Bytes in the log buffer change under their handler if the driver stops waiting for the image meanwhile.
/// It does so if the process is stopped for longer than the client liveness timeout, if another thread
/// closes the client or the subscription, or if an untethered subscriber falls behind.
#[derive(Debug)]
pub struct Image {
    reader: Reader,
    copy: Box<FrameCopy>,
    assembler: ImageAssembler,
    info: ImageInfo,
    /// The publisher's tail counters, if the image reads the publisher's own log buffer (IPC and
    /// spies).
    tails: Option<Tails>,
}

impl Image {
    pub(super) fn new(reader: Reader, info: ImageInfo, tails: Option<Tails>) -> Self {
        Self {
            reader,
            copy: Box::new(FrameCopy::for_mtu(info.mtu_length())),
            assembler: ImageAssembler::default(),
            info,
            tails,
        }
    }

    /// Returns the image's identity and status, which may be cloned and shared between threads.
    #[inline]
    pub fn info(&self) -> &ImageInfo {
        &self.info
    }

    /// Returns whether the image is closed and will deliver nothing more.
    #[inline]
    pub fn is_closed(&self) -> bool {
        self.info.is_closed()
    }

    /// Returns the position up to which the image is consumed, or its final position if it is
    /// closed. It may lie inside a fragmented message, so resume from a message's `header.position`.
    #[inline]
    pub fn position(&self) -> i64 {
        self.info.position()
    }

    /// Returns whether a poll would advance the image. It takes a few loads, and suits
    /// [`Agent::has_work`](taranis_runtime::agent::Agent::has_work).
    #[inline]
    pub fn has_data(&self) -> bool {
        self.reader.has_frame()
    }

    /// Returns whether the driver's receiver writes the image, and not a local publisher.
    pub(super) fn is_received(&self) -> bool {
        self.tails.is_none()
    }

    /// Returns the position after everything that the publisher has appended or claimed, for IPC
    /// and spy images. Returns `None` for a UDP image or a closed image.
    ///
    /// An empty poll does not prove that the image is drained, because a poll stops at an
    /// uncommitted claim and at the end of a term.
    pub fn publisher_position(&self) -> Option<i64> {
        let tails = self.tails.as_ref().filter(|_| !self.is_closed());
        tails.map(Tails::producer_position)
    }

    /// Reads at most `fragment_limit` fragments and passes complete messages to the handler.
    /// Returns the number of fragments read.
    ///
    /// If the handler panics, its message counts as consumed.
    #[inline]
    pub fn poll(&mut self, fragment_limit: usize, mut handler: impl FnMut(Fragment<'_>)) -> usize {
        self.controlled_poll(fragment_limit, |message| {
            handler(message);
            Action::Continue
        })
    }

    /// Like [`Image::poll`], but the handler returns an `Action` that controls the poll. An aborted
    /// message is delivered again in full.
    #[inline]
    pub fn controlled_poll(
        &mut self,
        fragment_limit: usize,
        handler: impl FnMut(Fragment<'_>) -> Action,
    ) -> usize {
        self.bounded_controlled_poll(i64::MAX, fragment_limit, handler)
    }

    /// Like [`Image::controlled_poll`], but reads only fragments that start before
    /// `limit_position`.
    #[inline]
    pub fn bounded_controlled_poll(
        &mut self,
        limit_position: i64,
        fragment_limit: usize,
        mut handler: impl FnMut(Fragment<'_>) -> Action,
    ) -> usize {
        let (copy, assembler) = (&mut self.copy, &mut self.assembler);
        (self.reader).poll_copies(copy, limit_position, fragment_limit, |fragment| {
            assembler.on_controlled_fragment(fragment, &mut handler)
        })
    }

    /// Like [`Image::bounded_controlled_poll`], but passes a copy of each fragment without reassembly. It
    /// is for a caller with its own [`ImageAssembler`], whose messages may continue in another image.
    #[inline]
    pub fn bounded_controlled_poll_copies(
        &mut self,
        limit_position: i64,
        fragment_limit: usize,
        handler: impl FnMut(Fragment<'_>) -> Action,
    ) -> usize {
        (self.reader).poll_copies(&mut self.copy, limit_position, fragment_limit, handler)
    }

    /// Like [`Image::controlled_poll`], but a message of one frame stays in place.
    #[inline]
    pub(super) fn controlled_poll_in_place(
        &mut self,
        fragment_limit: usize,
        mut handler: impl FnMut(Fragment<'_>) -> Action,
    ) -> usize {
        self.reader.controlled_poll(fragment_limit, |fragment| {
            (self.assembler).on_controlled_fragment(fragment, &mut handler)
        })
    }

    /// Passes fragments to the handler [in place](Image#reading-in-place), without reassembly. A message
    /// longer than one frame arrives in several fragments, marked by their begin and end flags.
    #[inline]
    pub fn poll_fragments(
        &mut self,
        fragment_limit: usize,
        handler: impl FnMut(Fragment<'_>),
    ) -> usize {
        self.reader.poll(fragment_limit, handler)
    }

    /// Like [`Image::poll_fragments`], but reads only fragments that start before `limit_position`.
    #[inline]
    pub fn bounded_poll_fragments(
        &mut self,
        limit_position: i64,
        fragment_limit: usize,
        handler: impl FnMut(Fragment<'_>),
    ) -> usize {
        self.reader
            .bounded_poll(limit_position, fragment_limit, handler)
    }

    /// Like [`Image::poll_fragments`], but the handler returns an `Action` that controls the poll.
    #[inline]
    pub fn controlled_poll_fragments(
        &mut self,
        fragment_limit: usize,
        handler: impl FnMut(Fragment<'_>) -> Action,
    ) -> usize {
        self.reader.controlled_poll(fragment_limit, handler)
    }

    /// Like [`Image::controlled_poll_fragments`], but reads only fragments that start before
    /// `limit_position`.
    #[inline]
    pub fn bounded_controlled_poll_fragments(
        &mut self,
        limit_position: i64,
        fragment_limit: usize,
        handler: impl FnMut(Fragment<'_>) -> Action,
    ) -> usize {
        self.reader
            .bounded_controlled_poll(limit_position, fragment_limit, handler)
    }

    /// Passes one block of complete frames, including their headers, to the handler
    /// [in place](Image#reading-in-place), and advances past it. Returns the block's length in bytes,
    /// which exceeds `limit_bytes` only if the block is a single frame.
    #[inline]
    pub fn block_poll(&mut self, limit_bytes: usize, handler: impl FnOnce(&Block<'_>)) -> usize {
        self.reader.block_poll(limit_bytes, handler)
    }

    /// Returns an iterator over the fragments from the current position, without consuming them. They are
    /// [in place](Image#reading-in-place).
    #[inline]
    pub fn frames(&self) -> Frames<'_> {
        self.reader.frames()
    }

    /// Returns a block of complete frames that starts at `position` and is at most `limit_bytes`
    /// long, without consuming it. It is [in place](Image#reading-in-place).
    #[inline]
    pub fn block(&self, position: i64, limit_bytes: usize) -> Option<Block<'_>> {
        self.reader.block(position, limit_bytes)
    }

    /// Advances the image to `position`. Data before that position may then be overwritten.
    #[inline]
    pub fn commit(&mut self, position: i64) {
        self.reader.commit(position);
    }
}

/// The identity and status of an image. It can be used from any thread, even after the image has
/// closed. A clone does not keep the image's log buffer mapped.
pub struct ImageInfo(Arc<Shared>, StatusRef);

/// A reference to the status fields in the log buffer's metadata.
#[derive(Clone)]
enum StatusRef {
    /// A strong reference. The conductor holds one until the image closes, and so does the `Image`,
    /// which keeps the log buffer mapped anyway.
    StrongRef(Arc<Status>),
    /// A weak reference, which all other clones hold.
    WeakRef(Weak<Status>),
}

struct Shared {
    facts: ImageFacts,
    origin: Origin,
    shape: Shape,
    mtu: i32,
    join_position: i64,
    /// The reader's own position, and not the driver's counter.
    position: Word64,
    latch: Latch,
    last: LastValues,
    link: Arc<Link>,
}

/// The details of an image, as announced by the driver.
#[derive(Clone, Debug)]
pub(crate) struct ImageFacts {
    pub(super) correlation_id: i64,
    pub(super) session_id: i32,
    pub(super) stream_id: i32,
    pub(super) subscription_id: i64,
    pub(super) subscriber_position_id: i32,
    pub(super) source_identity: String,
    pub(super) channel: Arc<str>,
}

/// The values captured when the conductor closes the image, after which its log buffer may be reused.
struct LastValues {
    end_of_stream_position: Word64,
    is_revoked: Word32,
    /// The conductor sets this after the values. An image whose reader has closed it has none until then.
    is_captured: Word32,
}

impl ImageInfo {
    pub(super) fn new(
        facts: ImageFacts,
        log: &LogBuffer,
        position: Word64,
        link: Arc<Link>,
    ) -> Self {
        let shared = Shared {
            facts,
            origin: Origin::read(log.region()),
            shape: *log.shape(),
            mtu: log.constants().mtu,
            join_position: position.load_acquire(),
            position,
            latch: Latch::new(),
            last: LastValues::new(),
            link,
        };
        let status = Arc::new(log.status().clone());
        Self(Arc::new(shared), StatusRef::StrongRef(status))
    }

    /// Returns a clone for the conductor. Unlike `clone`, it preserves a strong reference to the
    /// log buffer.
    pub(super) fn clone_strong(&self) -> Self {
        Self(Arc::clone(&self.0), self.1.clone())
    }

    /// Returns the name under which the sending driver is trusted, if the image was set up over an
    /// encrypted link.
    pub fn peer_name(&self) -> Option<&str> {
        self.0.origin.name()
    }

    /// Returns the driver's id for the image. For IPC and spy images this is the original
    /// registration id of the publication.
    pub fn correlation_id(&self) -> i64 {
        self.0.facts.correlation_id
    }

    /// Returns the session id.
    pub fn session_id(&self) -> i32 {
        self.0.facts.session_id
    }

    /// Returns the stream id.
    pub fn stream_id(&self) -> i32 {
        self.0.facts.stream_id
    }

    /// Returns the registration id of the image's subscription.
    pub fn subscription_registration_id(&self) -> i64 {
        self.0.facts.subscription_id
    }

    /// Returns the sender's `ip:port`, or `aeron:ipc`.
    pub fn source_identity(&self) -> &str {
        &self.0.facts.source_identity
    }

    /// Returns the id of the subscriber position counter.
    pub fn subscriber_position_id(&self) -> i32 {
        self.0.facts.subscriber_position_id
    }

    /// Returns the position at which the subscription joined the stream.
    pub fn join_position(&self) -> i64 {
        self.0.join_position
    }

    /// Returns the MTU, which is the maximum frame length in bytes.
    pub fn mtu_length(&self) -> i32 {
        self.0.mtu
    }

    /// Returns the geometry of the log buffer: its term length and initial term id.
    pub fn shape(&self) -> &Shape {
        &self.0.shape
    }

    /// Returns the position up to which the image is consumed, or its final position if it is
    /// closed. It may lie inside a fragmented message, so resume from a message's `header.position`.
    #[inline]
    pub fn position(&self) -> i64 {
        self.0.position.load_acquire()
    }

    /// Returns whether the image is closed and will deliver nothing more.
    #[inline]
    pub fn is_closed(&self) -> bool {
        self.0.latch.is_closed()
    }

    /// Returns the end-of-stream position, or `i64::MAX` if it is not known yet.
    #[inline]
    pub fn end_of_stream_position(&self) -> i64 {
        match self.1.look(Status::end_of_stream_position) {
            Some(open) if !self.0.last.is_captured() => open,
            _ => self.0.last.end_of_stream_position.load_relaxed(),
        }
    }

    /// Returns whether the stream has ended and all of it is consumed. If this is false for a
    /// closed image, the image lost its publisher, or was rejected, revoked or dropped early.
    #[inline]
    pub fn is_end_of_stream(&self) -> bool {
        self.position() >= self.end_of_stream_position()
    }

    /// Returns whether the publisher revoked the publication, discarding unconsumed data.
    pub fn is_publication_revoked(&self) -> bool {
        match self.1.look(Status::is_publication_revoked) {
            Some(open) if !self.0.last.is_captured() => open,
            _ => self.0.last.is_revoked.load_relaxed() != 0,
        }
    }

    /// Returns the number of active transports of a network image, or 0 if the image is closed.
    pub fn active_transport_count(&self) -> i32 {
        match self.1.look(Status::active_transport_count) {
            Some(open) if !self.is_closed() => open,
            _ => 0,
        }
    }

    /// Rejects the image and notifies its publisher with `reason`, which may have at most 1,023
    /// bytes. A successful response means only that the driver accepted the command.
    ///
    /// # Errors
    /// [`ClientError::InvalidArgument`] for a spy's image. Also fails if the client is closed or
    /// the conductor's queue is full.
    pub fn async_reject(&self, reason: &str) -> Result<Pending<()>, ClientError> {
        let facts = &self.0.facts;
        if facts.channel.starts_with("aeron-spy:") {
            return Err(ClientError::InvalidArgument {
                what: "channel",
                value: facts.channel.to_string(),
                rule: "spies can not reject images",
            });
        }
        let (image_correlation_id, position) = (facts.correlation_id, self.position());
        let reason = reason.to_owned();
        self.0.link.ask(|reply| Operation::RejectImage {
            image_correlation_id,
            position,
            reason,
            reply,
        })
    }

    #[inline]
    pub(super) fn latch(&self) -> &Latch {
        &self.0.latch
    }

    /// Captures the final values and closes the image. Only the conductor calls this.
    pub(super) fn close(&self) {
        let last = &self.0.last;
        last.end_of_stream_position
            .store_relaxed(self.end_of_stream_position());
        last.is_revoked
            .store_relaxed(self.is_publication_revoked().into());
        last.is_captured.store_release(1);
        self.0.latch.close();
    }
}

impl Clone for ImageInfo {
    fn clone(&self) -> Self {
        let status = match &self.1 {
            StatusRef::StrongRef(status) => Arc::downgrade(status),
            StatusRef::WeakRef(status) => Weak::clone(status),
        };
        Self(Arc::clone(&self.0), StatusRef::WeakRef(status))
    }
}

impl StatusRef {
    /// Calls `look` with the log buffer's status fields. Returns `None` if the last strong
    /// reference is gone, which implies that the image is closed.
    fn look<T>(&self, look: impl FnOnce(&Status) -> T) -> Option<T> {
        match self {
            Self::StrongRef(status) => Some(look(status)),
            Self::WeakRef(status) => {
                let status = status.upgrade();
                // A failed upgrade is only a relaxed load. The fence makes the final values
                // visible, which the conductor stored before it dropped its reference.
                fence(Ordering::Acquire);
                status.map(|status| look(&status))
            }
        }
    }
}

impl fmt::Debug for ImageInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ImageInfo")
            .field("correlation_id", &self.correlation_id())
            .field("session_id", &self.session_id())
            .field("stream_id", &self.stream_id())
            .field("source_identity", &self.source_identity())
            .field("position", &self.position())
            .field("is_closed", &self.is_closed())
            .finish()
    }
}

impl LastValues {
    fn new() -> Self {
        let region = Region::heap(16);
        let flag = |offset| region.word32(offset).expect("the flags lie in 16 bytes");
        Self {
            end_of_stream_position: region.word64(0).expect("a word lies in 16 bytes"),
            is_revoked: flag(8),
            is_captured: flag(12),
        }
    }

    #[inline]
    fn is_captured(&self) -> bool {
        self.is_captured.load_acquire() != 0
    }
}

/// Returns what the driver knows about an image's sender.
pub fn origin_of(image: &ImageInfo) -> &Origin {
    &image.0.origin
}
