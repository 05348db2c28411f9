//! The live stream of a persistent subscription, and the rule by which it is told from other streams
//! on its channel.

use taranis_transport::client::Image;

use super::feeds::Feed;
use crate::client::{ArchiveError, Recording};

/// What a recording's descriptor says about its stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Origin {
    pub(super) initial_term_id: i32,
    term_length: i32,
    /// The session id of the publication that was recorded last.
    pub(super) session_id: i32,
    /// The stop position, or -1 while the recording is active.
    pub(super) stop_position: i64,
}

impl Origin {
    pub(super) const fn of(recording: &Recording) -> Self {
        Self {
            initial_term_id: recording.initial_term_id,
            term_length: recording.term_buffer_length,
            session_id: recording.session_id,
            stop_position: recording.stop_position,
        }
    }

    /// Returns whether an image has the ids that stay the same when the recording is extended.
    fn has_terms_of(self, image: &Image) -> bool {
        let shape = image.info().shape();
        (shape.initial_term_id(), shape.term_length()) == (self.initial_term_id, self.term_length)
    }

    /// Returns whether the image with the recording's ids goes on with it. The recorded publication has
    /// reached the stop position, so an image before that belongs to another one.
    pub(super) fn is_continued_by(self, image: &Image) -> bool {
        image.position() >= self.stop_position
    }
}

/// The subscription to the live channel, and the image that has the recording's ids.
#[derive(Debug)]
pub(super) struct LiveFeed {
    feed: Feed,
    /// Whether the channel has an image of another session that may be extending the recording.
    pub(super) has_successor: bool,
    /// Whether the descriptor has been read again since the image appeared. The publisher may have
    /// restarted with the same ids in between.
    pub(super) is_checked: bool,
}

impl LiveFeed {
    pub(super) const fn new(feed: Feed) -> Self {
        Self {
            feed,
            has_successor: false,
            is_checked: false,
        }
    }

    pub(super) fn image(&mut self) -> Option<&mut Image> {
        self.feed.image.as_mut()
    }

    /// Polls the subscription, and returns the image with the ids of `origin` once there is one.
    pub(super) fn poll(
        &mut self,
        origin: Origin,
        foreign: Option<&ForeignStream>,
    ) -> Result<Option<&mut Image>, ArchiveError> {
        let is_barred = foreign.is_some_and(|it| it.session_id() == Some(origin.session_id));
        self.feed.poll(|images| {
            let is_own = |it: &&Image| it.info().session_id() == origin.session_id;
            let mut fitting = images.iter().filter(|it| origin.has_terms_of(it));
            self.has_successor = fitting.clone().any(|it| !is_own(&it));
            fitting.find(is_own).filter(|_| !is_barred)
        })
    }

    /// Gives up the image, because it has the recording's ids but belongs to another publication.
    pub(super) fn reject(self) -> ForeignStream {
        ForeignStream(self.feed)
    }
}

/// A rejected image. It is kept until it closes, because until then any image of its session is of the
/// same stream.
#[derive(Debug)]
pub(super) struct ForeignStream(Feed);

impl ForeignStream {
    fn session_id(&self) -> Option<i32> {
        Some(self.0.image.as_ref()?.info().session_id())
    }

    /// Discards what has arrived, so that no publisher is held back. Returns whether the image is open.
    pub(super) fn discard(&mut self) -> bool {
        self.0.poll(|_| None).ok().flatten().is_some_and(|image| {
            image.bounded_poll_fragments(i64::MAX, usize::MAX, |_| {});
            !image.is_closed()
        })
    }
}
