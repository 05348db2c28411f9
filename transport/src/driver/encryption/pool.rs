//! The memory that holds sealed datagrams until the kernel has taken them. A term buffer has other
//! readers, so it is never sealed in place.

use taranis_runtime::{
    idmap::IdMap,
    io::{Full, Outcome, Ticket, ticket_key},
    mem::{Span, arena::Arena},
};

use super::wire::OVERHEAD;

/// The initial size of the pool, which is several times what a publication sends in a duty cycle.
const POOL_BYTES: usize = 1 << 20;
/// The number of sends in flight for which memory is preallocated.
const SENDS_RESERVED: usize = 4_096;

/// The sealed sends in flight, and their memory.
pub(crate) struct Pool {
    arena: Arena,
    /// For each send, the sealed length of each datagram but the last.
    segments: IdMap<usize>,
}

impl Pool {
    /// Only an agent that sends data needs memory.
    pub(super) fn new(sends_data: bool) -> Self {
        Self {
            arena: Arena::new(if sends_data { POOL_BYTES } else { 0 }),
            segments: IdMap::with_capacity(SENDS_RESERVED),
        }
    }

    /// Makes sure that `count` sends of `bytes` each can be written. The pool grows only if they
    /// would not fit even while it is empty, which takes more than 15 destinations.
    pub(super) fn reserve(&mut self, bytes: usize, count: usize) -> Result<(), Full> {
        let needed = count * Arena::room_for(bytes);
        let (remaining, limit) = (self.arena.remaining(), self.arena.capacity());
        if needed > remaining {
            if remaining < limit {
                let what = "the memory for sealed datagrams";
                return Err(Full { what, limit });
            }
            self.arena = Arena::new(needed.next_power_of_two());
        }
        Ok(())
    }

    /// Lets `fill` write the bytes of one send.
    pub(super) fn write(
        &mut self,
        bytes: usize,
        fill: impl FnOnce(&mut [u8]),
    ) -> Result<Span, Full> {
        self.reserve(bytes, 1)?;
        Ok(self
            .arena
            .write(bytes, fill)
            .expect("the memory is reserved"))
    }

    /// Records a send of sealed datagrams that are `segment` bytes long.
    pub(super) fn on_queued(&mut self, ticket: Ticket, segment: usize) {
        self.segments.insert(ticket_key(ticket), segment);
    }

    /// Takes the overhead out of the byte count of a completed send.
    pub(super) fn on_completed(&mut self, ticket: Ticket, outcome: &mut Outcome) {
        if let Some(segment) = self.segments.remove(ticket_key(ticket))
            && let Outcome::Moved(bytes) = outcome
        {
            *bytes = bytes.saturating_sub(bytes.div_ceil(segment) * OVERHEAD);
        }
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::testing::held::any_ticket;

    use super::*;

    #[test]
    fn memory_in_flight_is_not_reused_and_a_partial_send_counts_only_its_frames() {
        let (mut pool, ticket) = (Pool::new(true), any_ticket());
        let in_flight = pool.write(POOL_BYTES - 64, |_| {}).unwrap();
        pool.on_queued(ticket, 1_432);
        assert!(pool.reserve(64, 1).is_ok() && pool.reserve(64, 2).is_err());
        let mut outcome = Outcome::Moved(2 * 1_432);
        drop(in_flight);
        pool.on_completed(ticket, &mut outcome);
        assert!(matches!(outcome, Outcome::Moved(2_816)));
        assert!(pool.reserve(65_000, 128).is_ok());
        assert!(pool.write(2 * POOL_BYTES, |_| {}).is_ok());
    }
}
