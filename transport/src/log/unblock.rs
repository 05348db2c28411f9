//! The unblocker, which lets consumers move past a claim or a term rotation that a dead publisher
//! left unfinished (02 §5.4, 03 §2.9).

use super::{
    append::tail::Tails,
    frame::{FRAME_ALIGNMENT, HeaderWords, Source, TYPE_PAD},
    shape::Place,
    term::Terms,
};

/// The driver's handle for unblocking a publication whose consumers cannot advance.
///
/// The caller decides when to use it: when [`Unblocker::is_possibly_blocked`] holds and the
/// consumers' position has not moved for the unblock timeout. A publisher that was merely slow and
/// resumes afterwards writes into what is now padding.
#[derive(Debug)]
pub struct Unblocker {
    terms: Terms,
    tails: Tails,
    source: Source,
}

impl Unblocker {
    pub(super) fn new(terms: Terms, tails: Tails, source: Source) -> Self {
        Self {
            terms,
            tails,
            source,
        }
    }

    /// Returns whether consumers at `position` may be blocked, because space beyond it is claimed
    /// or a rotation is pending.
    pub fn is_possibly_blocked(&self, position: i64) -> bool {
        let term_count = Place::of(self.terms.shape(), position).term_count;
        self.tails.active_term_count() != term_count || self.tails.producer_position() > position
    }

    /// Pads over the claim that blocks consumers at `position`, or rotates the term if a publisher
    /// died between filling it and starting the next. Returns whether it did either.
    pub fn unblock(&self, position: i64) -> bool {
        self.pass(position, false)
    }

    /// Like [`Self::unblock`], for a publication that has no publishers left. A final claim to
    /// which nothing was written is then padded up to the tail. While a publisher may still write,
    /// the size of such a claim cannot be known.
    pub fn unblock_abandoned(&self, position: i64) -> bool {
        self.pass(position, true)
    }

    fn pass(&self, position: i64, is_abandoned: bool) -> bool {
        let shape = self.terms.shape();
        if !shape.is_position(position) {
            return false;
        }
        let blocked = Place::of(shape, position);
        let active = self.tails.active_term_count();
        if active == blocked.term_count.wrapping_sub(1) && blocked.offset == 0 {
            return self.tails.rotate(active, shape.term_id(active));
        }
        let tail = self.tails.raw(blocked.partition);
        let tail_offset = tail.offset(shape);
        // Nothing is claimed at this position, or the partition now holds a different term.
        if tail.term_id() != blocked.term_id || tail_offset <= blocked.offset {
            return false;
        }
        let term = self.terms.term(blocked.partition);
        let frame_word = term.frame_word(blocked.offset);
        if frame_word < 0 {
            let length = frame_word.checked_neg().unwrap_or(i32::MAX);
            self.pad(blocked, term.clamp(blocked.offset, length));
            return true;
        }
        frame_word == 0 && self.unblock_unwritten(blocked, tail_offset, is_abandoned)
    }

    /// Unblocks a claim whose header was never written, so that its size is unknown. It ends where
    /// the next frame starts. Without a next frame it ends at the tail, provided that the term is
    /// full or no publisher is left (`is_abandoned`).
    fn unblock_unwritten(&self, blocked: Place, tail_offset: i32, is_abandoned: bool) -> bool {
        let term = self.terms.term(blocked.partition);
        let mut end = blocked.offset + FRAME_ALIGNMENT;
        while end < tail_offset && term.frame_word(end) == 0 {
            end += FRAME_ALIGNMENT;
        }
        let is_to_end = end == self.terms.shape().term_length();
        if end >= tail_offset && !is_to_end && !is_abandoned {
            return false;
        }
        // Scan the range again, because the publisher may have resumed writing during the first
        // scan.
        if !self.is_still_unwritten(blocked, end) {
            return false;
        }
        self.pad(blocked, end - blocked.offset);
        if is_to_end {
            self.tails.rotate(blocked.term_count, blocked.term_id);
        }
        true
    }

    fn is_still_unwritten(&self, blocked: Place, end: i32) -> bool {
        let term = self.terms.term(blocked.partition);
        term.is_unwritten(blocked.offset, end)
    }

    fn pad(&self, at: Place, frame_length: i32) {
        let words = HeaderWords::new(TYPE_PAD, at.offset, at.term_id, self.source);
        self.terms
            .term(at.partition)
            .publish_header(at.offset, frame_length, words);
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::mem::Region;

    use crate::log::{Constants, LogBuffer, Place, layout::LOG_LENGTH_MIN};

    /// Before an unwritten claim is padded, it is scanned again backwards. That detects a publisher
    /// that resumed while the claim's end was being searched for (02 §5.4).
    #[test]
    fn an_unwritten_claim_is_rescanned_before_it_is_padded() {
        let region = Region::heap(LOG_LENGTH_MIN);
        let log = LogBuffer::create(region, Constants::default(), 0).unwrap();
        let unblocker = log.unblocker().unwrap();
        let blocked = Place::of(log.shape(), 0);
        assert!(unblocker.is_still_unwritten(blocked, 128));
        for offset in [96, 32, 0] {
            let term = unblocker.terms.term(blocked.partition);
            term.publish(offset, -64);
            assert!(!unblocker.is_still_unwritten(blocked, 128), "{offset}");
            term.publish(offset, 0);
        }
        unblocker.terms.term(blocked.partition).publish(128, 32);
        assert!(unblocker.is_still_unwritten(blocked, 128));
    }
}
