//! Decides when a window's offers wait to be sent as one pack (09 §19.4 O 10).
//!
//! Offers wait after back pressure or a new binding. Those of a *busy* client also wait, for its next poll or until
//! they fill a frame. Any other client's offers are sent at once, and the leader packs what arrives together.

use taranis_runtime::clock::Now;

use super::unconfirmed::Unconfirmed;
use crate::consensus::codecs::pack::PackBuffer;

/// A client is busy if it has this many offers in flight, and either fills its window or polls at this interval.
const BUSY_OFFERS: usize = 32;
const BUSY_INTERVAL_NS: i64 = 200_000;

/// A session's offers that wait to be packed.
#[derive(Debug, Default)]
pub(super) struct Packing {
    /// A copy of all unsent offers, if a busy client has made them since its last poll.
    waiting: PackBuffer,
    is_busy: bool,
    /// Whether a full window had made the client busy when the current poll began.
    had_filled: bool,
    polled_ns: i64,
}

impl Packing {
    /// Returns whether offers wait only for the next poll.
    #[inline]
    pub(super) const fn awaits_poll(&self) -> bool {
        !self.waiting.is_empty()
    }

    #[inline]
    pub(super) const fn is_busy(&self) -> bool {
        self.is_busy
    }

    /// Returns whether `offer` fits into one frame of `payload_max` bytes with those that wait.
    #[inline]
    pub(super) fn has_room(&self, offer: &[u8], payload_max: usize) -> bool {
        self.waiting.has_room(offer.len(), payload_max)
    }

    #[inline]
    pub(super) fn push(&mut self, offer: &[u8]) {
        self.waiting.push(&[], offer);
    }

    /// Removes the offers that wait. Return their buffer with [`Self::reuse`].
    #[inline]
    pub(super) fn take(&mut self) -> PackBuffer {
        std::mem::take(&mut self.waiting)
    }

    #[inline]
    pub(super) fn reuse(&mut self, mut pack: PackBuffer) {
        pack.clear();
        self.waiting = pack;
    }

    /// Notes the beginning of a poll.
    #[inline]
    pub(super) fn on_poll(&mut self, queue: &Unconfirmed) {
        self.had_filled = queue.is_full() && queue.sent() >= BUSY_OFFERS;
    }

    /// Notes the end of a poll.
    #[inline]
    pub(super) fn on_polled(&mut self, queue: &Unconfirmed, now: Now) {
        let since_ns = std::mem::replace(&mut self.polled_ns, now.mono_ns);
        let is_frequent = now.mono_ns.saturating_sub(since_ns) <= BUSY_INTERVAL_NS;
        self.is_busy = self.had_filled || is_frequent && queue.sent() >= BUSY_OFFERS;
    }
}
