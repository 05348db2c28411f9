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
pub(crate) struct Packing {
    /// A copy of all unsent offers, if a busy client has made them since its last poll.
    pub(super) waiting: PackBuffer,
    pub(super) is_busy: bool,
    polled_ns: i64,
}

impl Packing {
    /// Returns whether offers wait only for the next poll.
    #[inline]
    pub(crate) const fn awaits_poll(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Notes the end of a poll, at whose beginning the window `had_filled` with that many offers.
    #[inline]
    pub(super) fn on_polled(&mut self, had_filled: Option<usize>, queue: &Unconfirmed, now: Now) {
        let since_ns = std::mem::replace(&mut self.polled_ns, now.mono_ns);
        let is_frequent = now.mono_ns.saturating_sub(since_ns) <= BUSY_INTERVAL_NS;
        self.is_busy = had_filled.is_some_and(|it| it >= BUSY_OFFERS)
            || is_frequent && queue.sent() >= BUSY_OFFERS;
    }
}
