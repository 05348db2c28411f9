//! The exclusive publication, which has a single writer (spec 05 §3.4).

use std::ops::Deref;

use taranis_runtime::mem::Span;

use super::facts::PublicationInfo;
use crate::{
    counters::type_id,
    log::{
        Appender, Claim, Refused, ReservedValueSupplier,
        load::{FirstHeader, Loaded, NoFrame},
    },
};

/// A publication with its own session and a single writer. It is faster than a concurrent
/// `Publication` and supports more operations. Dropping it removes it from the driver.
#[derive(Debug)]
pub struct ExclusivePublication {
    appender: Appender,
    facts: PublicationInfo,
}

impl ExclusivePublication {
    pub(crate) fn new(appender: Appender, facts: PublicationInfo) -> Self {
        Self { appender, facts }
    }

    /// Appends a message and returns the stream position after it.
    ///
    /// # Errors
    /// [`Refused`] if nothing was appended. [`Refused::is_temporary`] tells whether a retry may
    /// succeed.
    // Without inlining, an offer costs about 10% more.
    #[inline(always)]
    pub fn offer(&mut self, message: &[u8]) -> Result<i64, Refused> {
        let limit = self.facts.open_limit()?;
        // With a path of its own, the usual result stays in a register across the wake-up.
        if let Some(position) = self.appender.offer_at_once(message, limit) {
            self.facts.wake_consumers();
            return Ok(position);
        }
        let offered = self.appender.offer_slowly(message, limit);
        self.facts.noticed(offered, limit)
    }

    /// Like [`ExclusivePublication::offer`], but `supplier` provides the reserved value of each
    /// frame.
    ///
    /// # Errors
    /// As [`ExclusivePublication::offer`].
    #[inline]
    pub fn offer_with(
        &mut self,
        message: &[u8],
        supplier: ReservedValueSupplier<'_>,
    ) -> Result<i64, Refused> {
        let limit = self.facts.open_limit()?;
        let offered = self.appender.offer_with(message, limit, supplier);
        self.facts.noticed(offered, limit)
    }

    /// Appends several parts as one message.
    ///
    /// # Errors
    /// As [`ExclusivePublication::offer`].
    #[inline]
    pub fn offer_parts(&mut self, parts: &[&[u8]]) -> Result<i64, Refused> {
        let limit = self.facts.open_limit()?;
        let offered = self.appender.offer_parts(parts, limit, None);
        self.facts.noticed(offered, limit)
    }

    /// Appends the first messages of `messages`, each as a message of its own, and returns how many
    /// it has appended. That is at least one unless `messages` is empty. Offer the rest again.
    ///
    /// A batch of short messages costs much less than an offer for each. Subscribers of any kind
    /// can read it, and [`Block::fragments`](crate::log::Block::fragments) reads it fastest.
    ///
    /// ```no_run
    /// # use taranis_transport::client::{ExclusivePublication, Refused};
    /// # fn send(publication: &mut ExclusivePublication, ticks: &[[u8; 32]]) -> Result<(), Refused> {
    /// let mut sent = 0;
    /// while sent < ticks.len() {
    ///     match publication.offer_batch(&ticks[sent..]) {
    ///         Ok(count) => sent += count,
    ///         Err(refused) if refused.is_temporary() => std::hint::spin_loop(),
    ///         Err(refused) => return Err(refused),
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`ExclusivePublication::offer`] for the first message.
    #[inline]
    pub fn offer_batch(&mut self, messages: &[impl AsRef<[u8]>]) -> Result<usize, Refused> {
        let limit = self.facts.open_limit()?;
        let offered = self.appender.offer_batch(messages, limit);
        self.facts.noticed(offered, limit)
    }

    /// Sets whether messages are padded to datagrams of equal length while the driver's sender is
    /// behind. It is off by default, and has no effect on IPC.
    ///
    /// A Taranis driver sends equal datagrams in large batches, which multiplies the throughput of
    /// messages that differ in length. The padding takes space on the network, in the stream's
    /// positions and in recordings: about 30% more for lengths that are spread over one MTU.
    /// Subscribers skip it, also those of Aeron's drivers.
    pub fn set_datagram_padding(&mut self, is_on: bool) {
        let link = self.facts.link();
        let counter = || {
            link.counters
                .find(type_id::SENDER_POSITION, self.registration_id())
        };
        let counter_id = is_on.then(counter).flatten();
        let sender_position = counter_id.and_then(|id| link.cnc.counter_value(id));
        self.appender.pad_datagrams(sender_position);
    }

    /// Claims space for a single-frame message, to be written in place. Dropping the claim without
    /// committing aborts it.
    ///
    /// # Errors
    /// As [`ExclusivePublication::offer`].
    #[inline]
    pub fn try_claim(&mut self, length: usize) -> Result<Claim<'_>, Refused> {
        let limit = self.facts.open_limit()?;
        self.facts
            .waking(self.appender.try_claim(length, limit), limit)
    }

    /// Appends a padding frame with `length` bytes after its header. Subscribers skip padding.
    ///
    /// # Errors
    /// As [`ExclusivePublication::offer`].
    pub fn append_padding(&mut self, length: usize) -> Result<i64, Refused> {
        let limit = self.facts.open_limit()?;
        let appended = self.appender.append_padding(length, limit);
        self.facts.noticed(appended, limit)
    }

    /// Appends a block of complete frames, whose headers must already match this stream and its
    /// current position.
    ///
    /// # Errors
    /// As [`ExclusivePublication::offer`]. Also fails if the block is malformed or does not match.
    pub fn offer_block(&mut self, block: &[u8]) -> Result<i64, Refused> {
        let limit = self.facts.open_limit()?;
        let offered = self.appender.offer_block(block, limit);
        self.facts.noticed(offered, limit)
    }

    /// Returns the term space into which the next `length` bytes of frames are read from a file.
    /// Only a [`Loader`](crate::client::Loader), which serves archive replays, calls this. It owns the
    /// publication, so no other append can interfere.
    pub(super) fn room_to_load(&mut self, length: usize) -> Result<Span, Refused> {
        let limit = self.facts.open_limit()?;
        self.appender.room_to_load(length, limit)
    }

    /// Makes the frames that a [`Loader`](crate::client::Loader) has read into the term visible to
    /// subscribers. Only frames that end within `filled` bytes and start within `wanted` bytes are
    /// published.
    pub(super) fn publish_loaded(
        &mut self,
        first: &FirstHeader,
        filled: usize,
        wanted: i64,
    ) -> Result<Loaded, NoFrame> {
        let loaded = self.appender.publish_loaded(first, filled, wanted);
        self.facts.wake_consumers();
        loaded
    }

    /// Returns the position after the last append. It remains valid after the publication is
    /// closed.
    #[inline]
    pub fn position(&self) -> i64 {
        self.appender.position()
    }

    /// Returns the number of bytes left before the position limit, which may be negative, or `None`
    /// if the publication is closed.
    #[inline]
    pub fn available_window(&self) -> Option<i64> {
        Some(self.position_limit()?.saturating_sub(self.position()))
    }

    /// Returns the maximum message length, in bytes.
    #[inline]
    pub fn max_message_length(&self) -> usize {
        self.appender.max_message_length()
    }

    /// Returns the maximum length of a message that fits in one frame, in bytes.
    #[inline]
    pub fn max_payload_length(&self) -> usize {
        self.appender.max_payload_length()
    }

    /// Returns the id of the active term.
    pub fn term_id(&self) -> i32 {
        self.appender.term_id()
    }

    /// Returns the write offset in the active term.
    pub fn term_offset(&self) -> i32 {
        self.appender.term_offset()
    }

    /// Closes the publication, as dropping it does.
    pub fn close(&mut self) {
        self.facts.release(false);
    }

    /// Closes the publication and discards unsent data. Subscribers lose their images immediately.
    pub fn revoke(self) {
        self.facts.release(true);
    }
}

impl Deref for ExclusivePublication {
    type Target = PublicationInfo;

    fn deref(&self) -> &PublicationInfo {
        &self.facts
    }
}
