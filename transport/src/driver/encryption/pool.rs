//! The memory that holds sealed datagrams until the kernel has taken them. A term buffer has other
//! readers, so it is never sealed in place.

use taranis_runtime::{
    idmap::IdMap,
    io::{Full, Outcome, Ticket},
    mem::{Region, Span},
};

use super::wire::OVERHEAD;

/// The initial size of the pool, which is several times what a publication sends in a duty cycle.
const POOL_BYTES: usize = 1 << 20;
/// The number of sends in flight for which memory is preallocated.
const SENDS_RESERVED: usize = 4_096;

/// A sealed send in flight.
#[derive(Clone, Copy)]
struct Sending {
    /// The sealed length of each datagram but the last.
    segment: usize,
    is_pooled: bool,
}

/// The sealed sends in flight. The memory is filled from its start, and is reused once none of the
/// sends from it is in flight.
pub(super) struct Pool {
    /// The memory, which only an agent that sends data needs.
    region: Option<Region>,
    used: usize,
    pooled: usize,
    sends: IdMap<Sending>,
}

impl Pool {
    pub(super) fn new(sends_data: bool) -> Self {
        Self {
            region: sends_data.then(|| Region::heap(POOL_BYTES)),
            used: 0,
            pooled: 0,
            sends: IdMap::with_capacity(SENDS_RESERVED),
        }
    }

    /// Makes sure that `count` sends of `bytes` each can be taken. The pool grows only if they
    /// would not fit even while it is empty, which takes more than 15 destinations.
    pub(super) fn reserve(&mut self, bytes: usize, count: usize) -> Result<(), Full> {
        let needed = count * bytes.next_multiple_of(64);
        let limit = self.region.as_ref().map_or(0, Region::len);
        if self.pooled == 0 {
            self.used = 0;
            if needed > limit {
                self.region = Some(Region::heap(needed.next_power_of_two()));
            }
        } else if self.used + needed > limit {
            let what = "the memory for sealed datagrams";
            return Err(Full { what, limit });
        }
        Ok(())
    }

    /// Returns memory for one send.
    pub(super) fn take(&mut self, bytes: usize) -> Result<Span, Full> {
        self.reserve(bytes, 1)?;
        let span = self.region.as_ref().map(|it| it.span(self.used, bytes));
        self.used += bytes.next_multiple_of(64);
        Ok(span.and_then(Result::ok).expect("the memory is reserved"))
    }

    /// Records a send of sealed datagrams that are `segment` bytes long.
    pub(super) fn on_queued(&mut self, ticket: Ticket, segment: usize, is_pooled: bool) {
        self.pooled += usize::from(is_pooled);
        let sending = Sending { segment, is_pooled };
        self.sends.insert(ticket.to_bits().cast_signed(), sending);
    }

    /// Releases the memory of a completed send, and takes the overhead out of its byte count.
    pub(super) fn on_completed(&mut self, ticket: Ticket, outcome: &mut Outcome) {
        let Some(sending) = self.sends.remove(ticket.to_bits().cast_signed()) else {
            return;
        };
        self.pooled -= usize::from(sending.is_pooled);
        if let Outcome::Moved(bytes) = outcome {
            *bytes = bytes.saturating_sub(bytes.div_ceil(sending.segment) * OVERHEAD);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_in_flight_is_not_reused_and_a_partial_send_counts_only_its_frames() {
        let (mut pool, ticket) = (Pool::new(true), Ticket::from_bits(1));
        assert_eq!(pool.take(POOL_BYTES - 64).unwrap().offset(), 0);
        pool.on_queued(ticket, 1_432, true);
        assert!(pool.reserve(64, 1).is_ok() && pool.reserve(64, 2).is_err());
        let mut outcome = Outcome::Moved(2 * 1_432);
        pool.on_completed(ticket, &mut outcome);
        assert!(matches!(outcome, Outcome::Moved(2_816)));
        assert!(pool.reserve(65_000, 128).is_ok());
        assert_eq!(pool.take(2 * POOL_BYTES).unwrap().offset(), 0);
    }
}
