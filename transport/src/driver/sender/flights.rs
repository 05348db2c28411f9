//! The in-flight sends of one stream. The sender position advances only after the kernel has
//! accepted the bytes.

use std::collections::VecDeque;

/// Batches of one stream that may be in flight.
pub(super) const IN_FLIGHT_MAX: usize = 64;

/// The data batches of a stream that were staged, in order of position.
///
/// A batch is complete when all its sends are (one per destination). `snd-pos` is the end of the contiguous completed
/// prefix. When one is refused, or only some of its datagrams are taken, it and all behind it are void: what follows is sent again
/// from the position.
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

/// Why a send flies: what its end means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Flight {
    /// A data batch of that many bytes.
    Data { batch: u64, length: usize },
    /// Comes again.
    Heartbeat,
    /// A set-up or a retransmission: a lost one is asked for again.
    Other,
}

/// What a completion came to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Landed {
    /// Nothing moves yet; or it belonged to a batch that is void.
    Waiting,
    /// Everything before is sent.
    Upto(i64),
    /// A send was refused: go on from the position, which moves to this one first, if there is one.
    Refused(Option<i64>),
}

/// How much of a batch one of its sends took with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sent {
    All,
    /// The first datagrams, of that many bytes together.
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

    /// The id under which the next batch's sends fly.
    pub(super) fn next_id(&self) -> u64 {
        self.next_id
    }

    /// A batch of `sends` sends was staged; with none (nobody to send to) it counts as sent.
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

    /// One send of a batch has ended.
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
        // A part counts only where all before it has landed, and nobody else waits for it.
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

    /// The socket was full in the midst of a batch that had to be sent datagram by datagram.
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
