//! The ids, position limit and status that concurrent and exclusive publications have in common
//! (`PublicationInfo`).

use std::sync::Arc;

use super::limit::PositionLimit;
use crate::{
    client::{
        error::ClientError,
        lifeline::HandleState,
        link::{Link, Stream},
        status::{ChannelStatus, StatusCounter},
    },
    log::{Claim, LogBuffer, Refused, Shape, Status, append::waker::AppendWaker},
};

/// The prefix of IPC channels, which is also the source identity of IPC images.
pub(crate) const IPC: &str = "aeron:ipc";

/// The ids, position limit and status of a publication. Both `Publication` and
/// `ExclusivePublication` dereference to this type.
#[derive(Debug)]
pub struct PublicationInfo {
    ids: PublicationIds,
    shape: Shape,
    status: Status,
    limit: PositionLimit,
    channel_status: StatusCounter,
    lifeline: HandleState,
    link: Arc<Link>,
    append_waker: AppendWaker,
}

/// Returns a number that changes whenever the receiver's machine answers a datagram with ICMP "port
/// unreachable". That needs a Taranis driver, and one receiver at an IP address or a followed name.
#[inline]
pub fn refusals(publication: &PublicationInfo) -> i32 {
    publication.status.refusals()
}

/// The ids of a publication, from the request and the driver's response.
#[derive(Clone, Debug)]
pub(crate) struct PublicationIds {
    pub(crate) stream: Stream,
    pub(crate) session_id: i32,
    pub(crate) registration_id: i64,
    pub(crate) original_registration_id: i64,
    pub(crate) limit_counter_id: i32,
    pub(crate) channel_status_id: i32,
}

impl PublicationInfo {
    pub(crate) fn new(
        log: &LogBuffer,
        limit: PositionLimit,
        ids: PublicationIds,
        lifeline: HandleState,
        link: Arc<Link>,
    ) -> Self {
        let is_ipc = ids.stream.channel.starts_with(IPC);
        let extension = link.cnc.extension().filter(|_| !is_ipc);
        let sender = extension.map(|it| {
            it.sender_notifications
                .notifier(ids.original_registration_id)
        });
        let notice = log.append_notice().clone();
        if sender.is_some() {
            notice.offer();
        }
        let append_waker = AppendWaker::new(
            notice,
            sender.unwrap_or_default(),
            link.remote_waker.clone(),
            is_ipc,
        );
        Self {
            channel_status: StatusCounter::open(&link.counters, ids.channel_status_id),
            ids,
            shape: *log.shape(),
            status: log.status().clone(),
            limit,
            lifeline,
            append_waker,
            link,
        }
    }

    /// Returns the position limit, before which a new message must start, or `None` if the
    /// publication is closed.
    #[inline]
    pub fn position_limit(&self) -> Option<i64> {
        self.open_limit().ok()
    }

    /// Returns whether the publication is open and has a subscriber.
    #[inline]
    pub fn is_connected(&self) -> bool {
        !self.is_closed() && self.status.is_connected()
    }

    /// Returns the geometry of the log buffer: its term length and initial term id.
    #[inline]
    pub fn shape(&self) -> &Shape {
        &self.shape
    }

    /// Returns the channel that the publication was added with.
    pub fn channel(&self) -> &str {
        &self.ids.stream.channel
    }

    /// Returns the stream id.
    pub fn stream_id(&self) -> i32 {
        self.ids.stream.stream_id
    }

    /// Returns the session id.
    pub fn session_id(&self) -> i32 {
        self.ids.session_id
    }

    /// Returns the id of this client's registration of the publication.
    pub fn registration_id(&self) -> i64 {
        self.ids.registration_id
    }

    /// Returns the id of the registration that created the publication in the driver. For an
    /// exclusive publication it equals the registration id.
    pub fn original_registration_id(&self) -> i64 {
        self.ids.original_registration_id
    }

    /// Returns whether this registration created the publication in the driver.
    pub fn is_original(&self) -> bool {
        self.registration_id() == self.original_registration_id()
    }

    /// Returns the id of the position limit counter.
    pub fn position_limit_id(&self) -> i32 {
        self.ids.limit_counter_id
    }

    /// Returns the id of the channel status counter, or −1 if there is none.
    pub fn channel_status_id(&self) -> i32 {
        self.ids.channel_status_id
    }

    /// Returns the status of the channel's socket.
    pub fn channel_status(&self) -> ChannelStatus {
        self.channel_status.status(self.is_closed())
    }

    /// Returns the local addresses of the channel's socket. The list is empty unless the channel is
    /// active.
    pub fn local_socket_addresses(&self) -> Vec<String> {
        (self.channel_status).local_socket_addresses(&self.link.counters, self.is_closed())
    }

    /// Returns whether the publication or its client has been closed.
    #[inline]
    pub fn is_closed(&self) -> bool {
        self.lifeline.is_closed()
    }

    /// Returns the position limit, or an error if the publication is closed. The limit must be
    /// loaded before the log buffer is accessed, because it guarantees that the space ahead has
    /// been zeroed.
    #[inline]
    pub(super) fn open_limit(&self) -> Result<i64, Refused> {
        if self.is_closed() {
            return Err(Refused::Closed);
        }
        self.limit.get().ok_or_else(|| {
            // The driver has timed the client out while its threads were stopped.
            self.lifeline.latch().close();
            Refused::Closed
        })
    }

    /// Makes a claim wake the driver when it ends, or reports its refusal at `limit`.
    #[inline]
    pub(super) fn waking<'a>(
        &'a self,
        claim: Result<Claim<'a>, Refused>,
        limit: i64,
    ) -> Result<Claim<'a>, Refused> {
        let claim = claim.inspect_err(|it| self.append_waker.on_refusal(*it, limit))?;
        Ok(claim.with_append_waker(&self.append_waker))
    }

    /// Makes sure that the driver notices what is new after an offer with this limit.
    #[inline]
    pub(super) fn noticed<T>(&self, offered: Result<T, Refused>, limit: i64) -> Result<T, Refused> {
        match &offered {
            Ok(_) => self.wake_consumers(),
            Err(refused) => self.append_waker.on_refusal(*refused, limit),
        }
        offered
    }

    /// Makes sure that the driver notices an append.
    #[inline]
    pub(super) fn wake_consumers(&self) {
        self.append_waker.wake_consumers();
    }

    /// Closes the publication. Only the first call has an effect.
    pub(crate) fn release(&self, revoke: bool) {
        self.link.release(&self.lifeline, revoke);
    }

    pub(crate) fn link(&self) -> &Arc<Link> {
        &self.link
    }

    pub(crate) fn ensure_open(&self) -> Result<(), ClientError> {
        if self.is_closed() {
            Err(ClientError::HandleClosed("Publication"))
        } else {
            Ok(())
        }
    }
}

impl Drop for PublicationInfo {
    fn drop(&mut self) {
        self.release(false);
    }
}
