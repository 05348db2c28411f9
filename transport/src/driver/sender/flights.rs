//! The in-flight sends of one stream. The sender position advances only after the kernel has
//! accepted the bytes.

use std::{collections::VecDeque, ops::Range};

/// The maximum number of in-flight batches per stream.
pub(super) const IN_FLIGHT_MAX: usize = 64;

/// The submitted data batches of a stream, in order of position.
///
/// A batch is complete when all of its sends are, one per destination. `snd-pos` is the end of the
/// contiguous completed prefix. If a send fails or is partial, its batch and all later ones are
/// discarded, and sending resumes from `snd-pos` with a single batch. Later batches could otherwise
/// keep taking the room in the socket's buffer that the first one needs.
#[derive(Debug)]
pub(super) struct InFlightBatches {
    batches: VecDeque<Batch>,
    next_id: u64,
    /// The number of batches that may be in flight.
    limit: usize,
}

#[derive(Clone, Copy, Debug)]
struct Batch {
    id: u64,
    begin: i64,
    end: i64,
    sends_left: usize,
}

/// The kind of an in-flight send, which determines how its completion is handled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SendKind {
    /// A send of a data batch of `length` bytes.
    Data { batch: u64, length: usize },
    /// A heartbeat. Heartbeats are periodic, so a failed one needs no handling.
    Heartbeat,
    /// A SETUP or a retransmission. If it is lost, the receiver requests it again.
    Other,
}

/// The effect of a completion on the sender position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SendProgress {
    /// The position does not change, because other sends are outstanding or the batch was
    /// discarded.
    Waiting,
    /// Everything before this position has been sent.
    Upto(i64),
    /// A send failed. Sending resumes from the sender position, which first advances to the given
    /// position, if any.
    Refused(Option<i64>),
}

/// The part of a batch that one send transmitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SendExtent {
    All,
    /// Only the first datagrams, with this many bytes in total.
    Some(usize),
    None,
}

impl InFlightBatches {
    pub(super) fn new() -> Self {
        Self {
            batches: VecDeque::with_capacity(IN_FLIGHT_MAX),
            next_id: 0,
            limit: IN_FLIGHT_MAX,
        }
    }

    pub(super) fn has_room(&self) -> bool {
        self.batches.len() < self.limit
    }

    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    /// Returns the id that the next batch will have.
    pub(super) fn next_id(&self) -> u64 {
        self.next_id
    }

    /// Records a batch that was submitted as `sends` sends. A batch without destinations counts as
    /// sent.
    pub(super) fn staged(&mut self, positions: Range<i64>, sends: usize) -> SendProgress {
        self.batches.push_back(Batch {
            id: self.next_id,
            begin: positions.start,
            end: positions.end,
            sends_left: sends,
        });
        self.next_id += 1;
        self.land()
    }

    /// Records the completion of one send of batch `id`.
    pub(super) fn ended(&mut self, id: u64, sent: SendExtent) -> SendProgress {
        let Some(at) = self.batches.iter().position(|batch| batch.id == id) else {
            return SendProgress::Waiting;
        };
        let batch = &mut self.batches[at];
        let bytes = match sent {
            SendExtent::All => {
                batch.sends_left -= 1;
                return self.land();
            }
            SendExtent::Some(bytes) => bytes as i64,
            SendExtent::None => 0,
        };
        // A partial send advances the position only if all earlier batches are complete and this
        // batch has no other outstanding send.
        let counts = bytes > 0 && at == 0 && batch.sends_left == 1;
        let sent_to = counts.then(|| batch.begin + bytes);
        self.batches.clear();
        self.limit = 1;
        SendProgress::Refused(sent_to)
    }

    fn land(&mut self) -> SendProgress {
        let mut landed = SendProgress::Waiting;
        while let Some(batch) = self.batches.front().filter(|batch| batch.sends_left == 0) {
            landed = SendProgress::Upto(batch.end);
            self.batches.pop_front();
            self.limit = IN_FLIGHT_MAX;
        }
        landed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_position_is_the_end_of_the_contiguous_completed_prefix() {
        let mut flights = InFlightBatches::new();
        assert_eq!(flights.staged(0..100, 1), SendProgress::Waiting);
        assert_eq!(flights.staged(100..200, 2), SendProgress::Waiting);
        assert_eq!(flights.staged(200..300, 1), SendProgress::Waiting);
        assert_eq!(flights.ended(2, SendExtent::All), SendProgress::Waiting);
        assert_eq!(flights.ended(0, SendExtent::All), SendProgress::Upto(100));
        assert_eq!(flights.ended(1, SendExtent::All), SendProgress::Waiting);
        assert_eq!(flights.ended(1, SendExtent::All), SendProgress::Upto(300));
        assert!(flights.is_empty());
    }

    #[test]
    fn a_refused_send_invalidates_all_later_sends_in_flight() {
        let mut flights = InFlightBatches::new();
        flights.staged(0..100, 1);
        flights.staged(100..200, 1);
        assert_eq!(
            flights.ended(0, SendExtent::None),
            SendProgress::Refused(None)
        );
        assert_eq!(
            flights.ended(1, SendExtent::All),
            SendProgress::Waiting,
            "it is void"
        );
        flights.staged(0..100, 1);
        assert_eq!(flights.ended(2, SendExtent::All), SendProgress::Upto(100));
    }

    /// If the socket buffer fills up in the middle of a batch, the datagrams that were sent advance
    /// the position only when no earlier send is outstanding.
    #[test]
    fn a_partly_sent_batch_advances_the_position_only_if_no_earlier_send_is_outstanding() {
        let mut flights = InFlightBatches::new();
        flights.staged(0..96, 1);
        flights.staged(96..192, 1);
        assert_eq!(
            flights.ended(0, SendExtent::Some(32)),
            SendProgress::Refused(Some(32))
        );
        assert_eq!(
            flights.ended(1, SendExtent::All),
            SendProgress::Waiting,
            "it is void"
        );
        flights.staged(32..96, 1);
        flights.staged(96..192, 1);
        assert_eq!(
            flights.ended(3, SendExtent::Some(32)),
            SendProgress::Refused(None)
        );
        assert_eq!(
            flights.ended(2, SendExtent::All),
            SendProgress::Waiting,
            "it is void"
        );
        flights.staged(32..96, 2);
        assert_eq!(
            flights.ended(4, SendExtent::Some(32)),
            SendProgress::Refused(None)
        );
    }

    #[test]
    fn after_a_refusal_no_later_batch_competes_with_the_first() {
        let mut flights = InFlightBatches::new();
        flights.staged(0..100, 1);
        flights.ended(0, SendExtent::None);
        assert!(flights.has_room());
        flights.staged(0..100, 1);
        assert!(!flights.has_room());
        flights.ended(1, SendExtent::All);
        flights.staged(100..200, 1);
        assert!(flights.has_room());
    }

    #[test]
    fn a_batch_without_receivers_counts_as_sent() {
        assert_eq!(
            InFlightBatches::new().staged(0..64, 0),
            SendProgress::Upto(64)
        );
    }
}
