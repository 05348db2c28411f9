//! The concurrent publication, which several threads may share (spec 05 §3).

use std::{ops::Deref, sync::Arc};

use super::publication_facts::PublicationFacts;
use crate::log::{Claim, ConcurrentAppender, Refused, ReservedValueSupplier};

/// A publication: messages of any threads, through any number of clones, in one stream. The last clone to be dropped gives it
/// back to the driver.
///
/// Offering takes no lock, makes no system call and allocates nothing. Its result says whether the message is in the stream;
/// whoever ignores it is warned by the compiler.
#[derive(Clone, Debug)]
pub struct Publication {
    appender: ConcurrentAppender,
    facts: Arc<PublicationFacts>,
}

impl Publication {
    pub(super) fn new((appender, facts): (ConcurrentAppender, PublicationFacts)) -> Self {
        Self {
            appender,
            facts: Arc::new(facts),
        }
    }

    /// Appends a message. Returns the position behind it.
    ///
    /// # Errors
    /// [`Refused`]: nothing was appended; [`Refused::is_temporary`] says whether trying again may help.
    #[inline]
    pub fn offer(&self, message: &[u8]) -> Result<i64, Refused> {
        let offered = self.appender.offer(message, self.facts.open_limit()?);
        self.facts.tell();
        offered
    }

    /// As [`Publication::offer`]; the supplier gives each frame its reserved value.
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
        self.facts.tell();
        offered
    }

    /// Appends several parts as one message.
    ///
    /// # Errors
    /// As [`Publication::offer`].
    #[inline]
    pub fn offer_parts(&self, parts: &[&[u8]]) -> Result<i64, Refused> {
        let limit = self.facts.open_limit()?;
        let offered = self.appender.offer_parts(parts, limit, None);
        self.facts.tell();
        offered
    }

    /// Claims room for a message of one frame, to be written in place. Dropping the claim gives the room up.
    ///
    /// # Errors
    /// As [`Publication::offer`].
    #[inline]
    pub fn try_claim(&self, length: usize) -> Result<Claim<'_>, Refused> {
        let claim = self.appender.try_claim(length, self.facts.open_limit()?)?;
        Ok(claim.telling(self.facts.news()))
    }

    /// Position behind everything appended or claimed so far, by anyone; `None` once it is closed.
    #[inline]
    pub fn position(&self) -> Option<i64> {
        (!self.is_closed()).then(|| self.appender.position())
    }

    /// How far the limit is away, possibly negative; `None` once it is closed.
    #[inline]
    pub fn available_window(&self) -> Option<i64> {
        Some(
            self.position_limit()?
                .saturating_sub(self.appender.position()),
        )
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

    /// Closes it now, for all clones.
    pub fn close(&self) {
        self.facts.give_back(false);
    }
}

impl Deref for Publication {
    type Target = PublicationFacts;

    fn deref(&self) -> &PublicationFacts {
        &self.facts
    }
}
