//! Sends a window's offers that are waiting as one pack (09 §19.4 O 10).
//!
//! Offers wait after back pressure or a new binding. Those of a *busy* client also wait, for its next poll or until
//! they fill a frame. Any other client's offers are sent at once, and the leader packs what arrives together.

use taranis_runtime::clock::Now;
use taranis_transport::client::Refused;

use super::{ClusterSession, link::Link, unconfirmed::Unconfirmed};
use crate::consensus::codecs::pack::{PackBuffer, PackHeader};

/// A client is busy if it has this many offers in flight, and either fills its window or polls at this interval.
const BUSY_OFFERS: usize = 32;
const BUSY_INTERVAL_NS: i64 = 200_000;

/// A session's offers that wait to be packed.
#[derive(Debug, Default)]
pub(crate) struct Packing {
    /// A copy of all unsent offers, if a busy client has made them since its last poll.
    waiting: PackBuffer,
    is_busy: bool,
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
        self.is_busy =
            had_filled >= Some(BUSY_OFFERS) || is_frequent && queue.sent() >= BUSY_OFFERS;
    }
}

/// Lets a busy client's offer wait, and returns the position of the ingress if it does.
#[inline]
pub(super) fn delay(session: &mut ClusterSession, offer: &[u8], now: Now) -> Option<i64> {
    if !session.packing.is_busy || session.unconfirmed.is_full() {
        return None;
    }
    let payload_max = session.ingress.as_ref()?.max_payload_length();
    if !session.packing.waiting.has_room(offer.len(), payload_max) {
        session.resend_offers(now).ok()?;
    }
    let ingress = session.ingress.as_ref()?;
    // An ingress that has room now accepts the pack later.
    let may_begin = || {
        session.unconfirmed.sent() > 0
            && !session.unconfirmed.has_unsent()
            && session.packing.waiting.has_room(offer.len(), payload_max)
            && matches!(session.link, Link::Connected)
            && first_number(session).is_some()
            && ingress.available_window() > Some(0)
    };
    if !session.packing.awaits_poll() && !may_begin() {
        return None;
    }
    session.packing.waiting.push(&[], offer);
    session.unconfirmed.add_unsent(offer);
    Some(ingress.position())
}

/// Returns the number of the next offer, if a pack may be sent now.
#[inline]
fn first_number(session: &ClusterSession) -> Option<i64> {
    let numbering = session.numbering.as_ref().filter(|it| it.may_pack())?;
    numbering.caller.next_number().filter(|_| !session.is_held)
}

/// Sends the first unsent offers as a pack. Returns `false` if the first one must travel alone.
pub(super) fn send(session: &mut ClusterSession, now: Now) -> Result<bool, Refused> {
    let mut pack = std::mem::take(&mut session.packing.waiting);
    let mut sent = Ok(false);
    if let Some((first, ingress)) = first_number(session).zip(session.ingress.as_ref()) {
        if pack.is_empty() {
            (session.unconfirmed).pack_unsent(&mut pack, ingress.max_payload_length());
        }
        if pack.count() > 1 {
            sent = send_pack(session, first, &pack, now).map(|()| true);
        }
    }
    pack.clear();
    session.packing.waiting = pack;
    sent
}

fn send_pack(
    session: &mut ClusterSession,
    first: i64,
    pack: &PackBuffer,
    now: Now,
) -> Result<(), Refused> {
    let header = PackHeader {
        leadership_term_id: session.leadership_term_id(),
        cluster_session_id: session.cluster_session_id(),
        timestamp: 0,
        first,
    };
    session.send(&[&header.encoded(), pack.bytes()], now)?;
    session.unconfirmed.on_packed(pack);
    (session.numbering.iter_mut()).for_each(|it| it.caller.on_offers(pack.count()));
    Ok(())
}
