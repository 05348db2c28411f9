//! The exclusive publication, which has a single writer (spec 05 §3.4).

use std::ops::Deref;

use taranis_runtime::mem::Span;

use super::publication_facts::PublicationFacts;
use crate::log::{
    Appender, Claim, Fragment, Refused, ReservedValueSupplier,
    load::{FirstHeader, Loaded, NoFrame},
};

/// A publication of its own stream, written by the one thread that holds it: faster than one that may be shared, and able to
/// do more. Dropping it gives it back to the driver.
#[derive(Debug)]
pub struct ExclusivePublication {
    appender: Appender,
    facts: PublicationFacts,
}

impl ExclusivePublication {
    pub(super) fn new((appender, facts): (Appender, PublicationFacts)) -> Self {
        Self { appender, facts }
    }

    /// Appends a message. Returns the position behind it.
    ///
    /// # Errors
    /// [`Refused`]: nothing was appended; [`Refused::is_temporary`] says whether trying again may help.
    // As a call it costs a tenth more.
    #[inline(always)]
    pub fn offer(&mut self, message: &[u8]) -> Result<i64, Refused> {
        let limit = self.facts.open_limit()?;
        let offered = self.appender.offer(message, limit);
        self.facts.tell();
        offered
    }

    /// As [`ExclusivePublication::offer`]; the supplier gives each frame its reserved value.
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
        self.facts.tell();
        offered
    }

    /// Appends several parts as one message.
    ///
    /// # Errors
    /// As [`ExclusivePublication::offer`].
    #[inline]
    pub fn offer_parts(&mut self, parts: &[&[u8]]) -> Result<i64, Refused> {
        let limit = self.facts.open_limit()?;
        let offered = self.appender.offer_parts(parts, limit, None);
        self.facts.tell();
        offered
    }

    /// Claims room for a message of one frame, to be written in place. Dropping the claim gives the room up.
    ///
    /// # Errors
    /// As [`ExclusivePublication::offer`].
    #[inline]
    pub fn try_claim(&mut self, length: usize) -> Result<Claim<'_>, Refused> {
        let limit = self.facts.open_limit()?;
        let claim = self.appender.try_claim(length, limit)?;
        Ok(claim.telling(self.facts.news()))
    }

    /// Appends one padding frame with `length` bytes behind its header, which readers skip.
    ///
    /// # Errors
    /// As [`ExclusivePublication::offer`].
    pub fn append_padding(&mut self, length: usize) -> Result<i64, Refused> {
        let limit = self.facts.open_limit()?;
        let appended = self.appender.append_padding(length, limit);
        self.facts.tell();
        appended
    }

    /// Appends whole frames that were made elsewhere for exactly this place of this stream.
    ///
    /// # Errors
    /// As [`ExclusivePublication::offer`], and for what is no such block.
    pub fn offer_block(&mut self, block: &[u8]) -> Result<i64, Refused> {
        let limit = self.facts.open_limit()?;
        let offered = self.appender.offer_block(block, limit);
        self.facts.tell();
        offered
    }

    /// For a [`Loader`](super::Loader), which lets nothing else append.
    pub(super) fn room_to_load(&mut self, length: usize) -> Result<Span, Refused> {
        let limit = self.facts.open_limit()?;
        self.appender.room_to_load(length, limit)
    }

    /// For a [`Loader`](super::Loader).
    pub(super) fn publish_loaded(
        &mut self,
        first: &FirstHeader,
        filled: usize,
        wanted: i64,
    ) -> Result<Loaded, NoFrame> {
        let loaded = self.appender.publish_loaded(first, filled, wanted);
        self.facts.tell();
        loaded
    }

    /// Gives the messages that were appended behind `position` to the handler, for whoever has to send them elsewhere; says whether those were
    /// all. Over UDP a term's length of them is kept, until the publication is closed; by IPC none.
    pub fn read_back(&self, position: i64, handler: impl FnMut(Fragment<'_>)) -> bool {
        if self.facts.is_ipc() || self.is_closed() {
            return position == self.position();
        }
        self.appender.read_back(position, handler)
    }

    /// Position behind everything appended so far; also once it is closed.
    #[inline]
    pub fn position(&self) -> i64 {
        self.appender.position()
    }

    /// How far the limit is away, possibly negative; `None` once it is closed.
    #[inline]
    pub fn available_window(&self) -> Option<i64> {
        Some(self.position_limit()?.saturating_sub(self.position()))
    }

    /// Longest message.
    #[inline]
    pub fn max_message_length(&self) -> usize {
        self.appender.max_message_length()
    }

    /// Longest message that is one frame.
    #[inline]
    pub fn max_payload_length(&self) -> usize {
        self.appender.max_payload_length()
    }

    /// Id of the term being written.
    pub fn term_id(&self) -> i32 {
        self.appender.term_id()
    }

    /// Offset in the term being written.
    pub fn term_offset(&self) -> i32 {
        self.appender.term_offset()
    }

    /// Gives it back now. Dropping does the same.
    pub fn close(&mut self) {
        self.facts.give_back(false);
    }

    /// Gives it back now, and drops what was not sent yet: subscribers lose their images at once.
    pub fn revoke(self) {
        self.facts.give_back(true);
    }
}

impl Deref for ExclusivePublication {
    type Target = PublicationFacts;

    fn deref(&self) -> &PublicationFacts {
        &self.facts
    }
}
