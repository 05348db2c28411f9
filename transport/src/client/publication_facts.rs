//! The ids, position limit and status that concurrent and exclusive publications have in common
//! (`PublicationFacts`).

use std::sync::{
    Arc,
    atomic::{Ordering, compiler_fence},
};

use taranis_runtime::{mem::Word64, wakers::RemoteWaker};

use super::{
    error::ClientError,
    lifeline::Lifeline,
    link::{Link, Stream},
    status::{self, ChannelStatus},
};
use crate::log::{LogBuffer, Refused, Shape, Status, news::News};

/// How channels within a machine begin, and what their images have for a source.
pub(super) const IPC: &str = "aeron:ipc";

/// A publication's names, its limit and its state: what the driver said when it was added, and says since. Both kinds of
/// publication lead here.
#[derive(Debug)]
pub struct PublicationFacts {
    ids: PublicationIds,
    shape: Shape,
    status: Status,
    limit: Word64,
    lifeline: Lifeline,
    link: Arc<Link>,
    /// Has the driver send what was appended, or those read it who share its threads.
    remote_waker: Option<Arc<RemoteWaker>>,
    /// Zero while none of them waits.
    sleepers: Word64,
    is_ipc: bool,
}

/// What the driver said of a publication.
#[derive(Clone, Debug)]
pub(super) struct PublicationIds {
    pub(super) stream: Stream,
    pub(super) session_id: i32,
    pub(super) registration_id: i64,
    pub(super) original_registration_id: i64,
    pub(super) limit_counter_id: i32,
    pub(super) channel_status_id: i32,
}

impl PublicationFacts {
    pub(super) fn new(
        log: &LogBuffer,
        limit: Word64,
        ids: PublicationIds,
        lifeline: Lifeline,
        link: Arc<Link>,
    ) -> Self {
        let is_ipc = ids.stream.channel.starts_with(IPC);
        let remote_waker = link.remote_waker.clone();
        let sleepers = remote_waker
            .as_ref()
            .map(|remote_waker| remote_waker.sleepers(is_ipc));
        Self {
            ids,
            shape: *log.shape(),
            status: log.status().clone(),
            limit,
            lifeline,
            remote_waker,
            sleepers: sleepers.unwrap_or_else(|| Word64::alone(0)),
            is_ipc,
            link,
        }
    }

    /// Up to where messages may begin now; `None` once it is closed.
    #[inline]
    pub fn position_limit(&self) -> Option<i64> {
        (!self.is_closed()).then(|| self.limit.load_acquire())
    }

    /// Whether somebody subscribes.
    #[inline]
    pub fn is_connected(&self) -> bool {
        !self.is_closed() && self.status.is_connected()
    }

    /// The log's arithmetic: term length, initial term id.
    #[inline]
    pub fn shape(&self) -> &Shape {
        &self.shape
    }

    /// The channel, as it was given.
    pub fn channel(&self) -> &str {
        &self.ids.stream.channel
    }

    /// The stream.
    pub fn stream_id(&self) -> i32 {
        self.ids.stream.stream_id
    }

    /// The session.
    pub fn session_id(&self) -> i32 {
        self.ids.session_id
    }

    /// Names this client's add.
    pub fn registration_id(&self) -> i64 {
        self.ids.registration_id
    }

    /// Names the first add of this stream in the driver; that of an exclusive publication is its own.
    pub fn original_registration_id(&self) -> i64 {
        self.ids.original_registration_id
    }

    /// Whether this client's add was the first of this stream.
    pub fn is_original(&self) -> bool {
        self.registration_id() == self.original_registration_id()
    }

    /// Counter of the limit.
    pub fn position_limit_id(&self) -> i32 {
        self.ids.limit_counter_id
    }

    /// Counter of the channel's status; −1 where there is none.
    pub fn channel_status_id(&self) -> i32 {
        self.ids.channel_status_id
    }

    /// State of the channel's socket.
    pub fn channel_status(&self) -> ChannelStatus {
        status::channel_status(
            &self.link.counters,
            self.channel_status_id(),
            self.is_closed(),
        )
    }

    /// Addresses its socket is bound to, once the channel is active.
    pub fn local_socket_addresses(&self) -> Vec<String> {
        status::local_socket_addresses(
            &self.link.counters,
            self.channel_status_id(),
            self.channel_status(),
        )
    }

    /// Whether it was closed, by an owner or with its client.
    #[inline]
    pub fn is_closed(&self) -> bool {
        self.lifeline.is_closed()
    }

    /// The limit is read before the log is looked at: it says that the room ahead was zeroed.
    #[inline]
    pub(super) fn open_limit(&self) -> Result<i64, Refused> {
        if self.is_closed() {
            return Err(Refused::Closed);
        }
        Ok(self.limit.load_acquire())
    }

    /// Who is to hear of what is appended.
    #[inline]
    pub(super) fn news(&self) -> Option<News<'_>> {
        self.remote_waker.as_deref().map(|remote_waker| News {
            remote_waker,
            is_ipc: self.is_ipc,
        })
    }

    /// Says that something was appended, or would have been: who waits may be what it waits for.
    #[inline]
    pub(super) fn tell(&self) {
        // Why this is enough: see `RemoteWaker::wake`.
        compiler_fence(Ordering::SeqCst);
        if self.sleepers.load_relaxed() != 0 {
            self.tell_somebody();
        }
    }

    /// Apart, so that offering stays as short as it is for who tells nobody.
    #[cold]
    fn tell_somebody(&self) {
        if let Some(news) = self.news() {
            news.tell();
        }
    }

    /// Closes it. Only the first call has an effect.
    pub(super) fn give_back(&self, revoke: bool) {
        self.link.give_back(&self.lifeline, revoke);
    }

    pub(super) fn is_ipc(&self) -> bool {
        self.is_ipc
    }

    pub(super) fn link(&self) -> &Arc<Link> {
        &self.link
    }

    pub(super) fn ensure_open(&self) -> Result<(), ClientError> {
        if self.is_closed() {
            Err(ClientError::HandleClosed("Publication"))
        } else {
            Ok(())
        }
    }
}

impl Drop for PublicationFacts {
    fn drop(&mut self) {
        self.give_back(false);
    }
}
