//! The in-flight sends of one stream. The sender position advances only after the kernel has
//! accepted the bytes.

use std::collections::VecDeque;

/// The maximum number of in-flight batches per stream.
pub(super) const IN_FLIGHT_MAX: usize = 64;

/// The submitted data batches of a stream, in order of position.
///
/// A batch is complete when all of its sends are, one per destination. `snd-pos` is the end of the
/// contiguous completed prefix. If a send fails or is partial, its batch and all later ones are
/// discarded, and sending resumes from `snd-pos`.
#[derive(Debug)]
pub(super) struct Flights {
    batches: VecDeque<Batch>,
    next_id: u64,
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
pub(super) enum Flight {
    /// A send of a data batch of `length` bytes.
    Data { batch: u64, length: usize },
    /// A heartbeat. Heartbeats are periodic, so a failed one needs no handling.
    Heartbeat,
    /// A SETUP or a retransmission. If it is lost, the receiver requests it again.
    Other,
}

/// The effect of a completion on the sender position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Landed {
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
pub(super) enum Sent {
    All,
    /// Only the first datagrams, with this many bytes in total.
    Some(usize),
    None,
}

impl Flights {
    pub(super) fn new() -> Self {
        Self {
            batches: VecDeque::with_capacity(IN_FLIGHT_MAX),
            next_id: 0,
        }
    }

    pub(super) fn has_room(&self) -> bool {
        self.batches.len() < IN_FLIGHT_MAX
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
    pub(super) fn staged(&mut self, (begin, end): (i64, i64), sends: usize) -> Landed {
        self.batches.push_back(Batch {
            id: self.next_id,
            begin,
            end,
            sends_left: sends,
        });
        self.next_id += 1;
        self.land()
    }

    /// Records the completion of one send of batch `id`.
    pub(super) fn ended(&mut self, id: u64, sent: Sent) -> Landed {
        let Some(at) = self.batches.iter().position(|batch| batch.id == id) else {
            return Landed::Waiting;
        };
        let batch = &mut self.batches[at];
        let bytes = match sent {
            Sent::All => {
                batch.sends_left -= 1;
                return self.land();
            }
            Sent::Some(bytes) => bytes as i64,
            Sent::None => 0,
        };
        // A partial send advances the position only if all earlier batches are complete and this
        // batch has no other outstanding send.
        let counts = bytes > 0 && at == 0 && batch.sends_left == 1;
        let sent_to = counts.then(|| batch.begin + bytes);
        self.batches.clear();
        Landed::Refused(sent_to)
    }

    fn land(&mut self) -> Landed {
        let mut landed = Landed::Waiting;
        while let Some(batch) = self.batches.front().filter(|batch| batch.sends_left == 0) {
            landed = Landed::Upto(batch.end);
            self.batches.pop_front();
        }
        landed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_position_is_the_end_of_the_contiguous_completed_prefix() {
        let mut flights = Flights::new();
        assert_eq!(flights.staged((0, 100), 1), Landed::Waiting);
        assert_eq!(flights.staged((100, 200), 2), Landed::Waiting);
        assert_eq!(flights.staged((200, 300), 1), Landed::Waiting);
        assert_eq!(flights.ended(2, Sent::All), Landed::Waiting);
        assert_eq!(flights.ended(0, Sent::All), Landed::Upto(100));
        assert_eq!(flights.ended(1, Sent::All), Landed::Waiting);
        assert_eq!(flights.ended(1, Sent::All), Landed::Upto(300));
        assert!(flights.is_empty());
    }

    #[test]
    fn a_refused_send_voids_all_behind_it() {
        let mut flights = Flights::new();
        flights.staged((0, 100), 1);
        flights.staged((100, 200), 1);
        assert_eq!(flights.ended(0, Sent::None), Landed::Refused(None));
        assert_eq!(flights.ended(1, Sent::All), Landed::Waiting, "it is void");
        flights.staged((0, 100), 1);
        assert_eq!(flights.ended(2, Sent::All), Landed::Upto(100));
    }

    /// The socket buffer fills up in the middle of a batch that is sent one datagram at a time.
    #[test]
    fn what_was_sent_of_a_refused_batch_counts_if_it_is_the_next_to_land() {
        let mut flights = Flights::new();
        flights.staged((0, 96), 1);
        flights.staged((96, 192), 1);
        assert_eq!(flights.ended(0, Sent::Some(32)), Landed::Refused(Some(32)));
        assert_eq!(flights.ended(1, Sent::All), Landed::Waiting, "it is void");
        flights.staged((32, 96), 1);
        flights.staged((96, 192), 1);
        assert_eq!(flights.ended(3, Sent::Some(32)), Landed::Refused(None));
        assert_eq!(flights.ended(2, Sent::All), Landed::Waiting, "it is void");
        flights.staged((32, 96), 2);
        assert_eq!(flights.ended(4, Sent::Some(32)), Landed::Refused(None));
    }

    #[test]
    fn a_batch_without_receivers_counts_as_sent() {
        assert_eq!(Flights::new().staged((0, 64), 0), Landed::Upto(64));
    }
}
