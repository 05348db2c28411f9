//! The concurrent publication, which several threads may share (spec 05 §3).

pub(super) mod exclusive;
pub mod facts;
pub(super) mod limit;
pub(super) mod loader;

use std::{ops::Deref, sync::Arc};

use crate::log::{Claim, ConcurrentAppender, Refused, ReservedValueSupplier};
use facts::PublicationInfo;

/// A concurrent publication. Any number of threads may append to its stream through clones of it.
/// Dropping the last clone removes it from the driver.
///
/// Offering takes no lock and allocates nothing, and it makes no system call except to wake a
/// parked driver. The result tells whether the message was appended, and the compiler warns if it
/// is ignored.
#[derive(Clone, Debug)]
pub struct Publication {
    appender: ConcurrentAppender,
    facts: Arc<PublicationInfo>,
}

impl Publication {
    pub(super) fn new(appender: ConcurrentAppender, facts: PublicationInfo) -> Self {
        Self {
            appender,
            facts: Arc::new(facts),
        }
    }

    /// Appends a message and returns the stream position after it.
    ///
    /// # Errors
    /// [`Refused`] if nothing was appended. [`Refused::is_temporary`] tells whether a retry may
    /// succeed.
    #[inline]
    pub fn offer(&self, message: &[u8]) -> Result<i64, Refused> {
        let limit = self.facts.open_limit()?;
        let offered = self.appender.offer(message, limit);
        self.facts.noticed(offered, limit)
    }

    /// Like [`Publication::offer`], but `supplier` provides the reserved value of each frame.
    ///
    /// # Errors
    /// As [`Publication::offer`].
    #[inline]
    pub fn offer_with(
        &self,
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
    /// As [`Publication::offer`].
    #[inline]
    pub fn offer_parts(&self, parts: &[&[u8]]) -> Result<i64, Refused> {
        let limit = self.facts.open_limit()?;
        let offered = self.appender.offer_parts(parts, limit, None);
        self.facts.noticed(offered, limit)
    }

    /// Claims space for a single-frame message, to be written in place. Dropping the claim without
    /// committing aborts it.
    ///
    /// # Errors
    /// As [`Publication::offer`].
    #[inline]
    pub fn try_claim(&self, length: usize) -> Result<Claim<'_>, Refused> {
        let limit = self.facts.open_limit()?;
        self.facts
            .waking(self.appender.try_claim(length, limit), limit)
    }

    /// Returns the position after everything that any publisher has appended or claimed, or `None`
    /// if the publication is closed.
    #[inline]
    pub fn position(&self) -> Option<i64> {
        (!self.is_closed()).then(|| self.appender.position())
    }

    /// Returns the number of bytes left before the position limit, which may be negative, or `None`
    /// if the publication is closed.
    #[inline]
    pub fn available_window(&self) -> Option<i64> {
        Some(
            self.position_limit()?
                .saturating_sub(self.appender.position()),
        )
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

    /// Closes the publication for all clones.
    pub fn close(&self) {
        self.facts.release(false);
    }
}

impl Deref for Publication {
    type Target = PublicationInfo;

    fn deref(&self) -> &PublicationInfo {
        &self.facts
    }
}

/// Like [`Publication::offer_parts`], but gives each frame this reserved value.
///
/// # Errors
/// As [`Publication::offer`].
#[inline]
pub fn offer_with_reserved_value(
    publication: &Publication,
    parts: &[&[u8]],
    value: i64,
) -> Result<i64, Refused> {
    let Publication { facts, appender } = publication;
    let limit = facts.open_limit()?;
    let offered = appender.offer_parts(parts, limit, Some(&mut |_| value));
    facts.noticed(offered, limit)
}
