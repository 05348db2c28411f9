//! The table that tracks which of the demo's requests (bids) are due, sent and answered.

use hdrhistogram::Histogram;

use super::{schedule::Schedule, workload::id_of};

/// The longest round-trip time that the histograms can record, ten minutes.
const RTT_MAX_NS: u64 = 600_000_000_000;

/// The state of all bids of a run, in sending order.
#[derive(Debug)]
pub struct Bids {
    schedule: Schedule,
    /// The sequence number that the service gave each bid, or 0 while the bid is unanswered.
    numbers: Vec<i64>,
    is_repeated: Vec<bool>,
    /// The index of the next bid to send. It is below `sent` while bids are being resent.
    cursor: usize,
    /// The number of bids that have been sent at least once.
    sent: usize,
    /// The index from which bids are held back even if they are due.
    held_from: usize,
    /// The index of the first unanswered bid.
    settled: usize,
    acknowledged: usize,
    conflicts: Vec<String>,
    /// The round-trip times of bids that no leader change affected. `all` covers every bid.
    steady: Histogram<u64>,
    all: Histogram<u64>,
    /// Unanswered bids that were due before this time count as affected by a leader change.
    steady_from_ns: i64,
}

impl Bids {
    /// Plans `count` bids, which are due as `schedule` says.
    pub fn new(count: usize, schedule: Schedule) -> Self {
        let histogram = || {
            Histogram::new_with_bounds(1, RTT_MAX_NS, 3)
                .expect("bounds and digits are within what a histogram takes")
        };
        Self {
            schedule,
            numbers: vec![0; count],
            is_repeated: vec![false; count],
            cursor: 0,
            sent: 0,
            held_from: count,
            settled: 0,
            acknowledged: 0,
            conflicts: Vec::new(),
            steady: histogram(),
            all: histogram(),
            steady_from_ns: i64::MIN,
        }
    }

    /// Returns the index of the next bid to send, if one is due. Bids to resend come first, in
    /// order.
    pub fn next_due(&mut self, now_ns: i64) -> Option<usize> {
        while self.cursor < self.sent && self.number_at(self.cursor).is_some() {
            self.cursor += 1;
        }
        let is_due = self.cursor < self.sent
            || self.cursor < self.held_from && self.schedule.due_ns(self.cursor) <= now_ns;
        is_due.then_some(self.cursor)
    }

    /// Returns the due time of the first unsent bid, or `None` if all are sent or held back.
    pub fn next_due_ns(&self) -> Option<i64> {
        (self.sent < self.held_from).then(|| self.schedule.due_ns(self.sent))
    }

    /// Moves the schedule earlier, so that `bids` more bids are due at the start.
    pub(crate) fn bring_forward(&mut self, bids: usize) {
        self.schedule.bring_forward(bids);
    }

    /// Holds back the bids from `index` on, even if they are due. This keeps a short run from
    /// finishing before its leader is killed.
    pub fn hold_from(&mut self, index: usize) {
        self.held_from = index.min(self.numbers.len());
    }

    /// Records that the bid returned by [`Self::next_due`] was sent.
    pub fn on_sent(&mut self) {
        if self.cursor < self.sent
            && let Some(is_repeated) = self.is_repeated.get_mut(self.cursor)
        {
            *is_repeated = true;
        }
        self.cursor += 1;
        self.sent = self.sent.max(self.cursor);
    }

    /// Schedules all sent but unanswered bids to be resent.
    pub fn send_again(&mut self) {
        self.cursor = self.settled.min(self.sent);
    }

    /// Marks the bids whose sequence number is above `kept` as unanswered, so that they can be sent
    /// again.
    pub fn forget_above(&mut self, kept: i64) {
        for (index, number) in self.numbers.iter_mut().enumerate() {
            if *number > kept {
                *number = 0;
                self.acknowledged -= 1;
                self.settled = self.settled.min(index);
            }
        }
    }

    /// Records the loss of the leader. Unanswered bids and bids that fall due from now on are
    /// excluded from the steady-state round-trip times.
    pub(crate) fn on_leader_lost(&mut self) {
        self.steady_from_ns = i64::MAX;
    }

    /// Returns whether all due bids have been sent. If so, later bids count towards the
    /// steady-state round-trip times again.
    pub(crate) fn is_steady_again(&mut self, now_ns: i64) -> bool {
        if self.next_due(now_ns).is_some() {
            return false;
        }
        self.steady_from_ns = now_ns;
        true
    }

    /// Notes the response to the bid `id`, to which the service gave this number.
    pub fn on_answer(&mut self, id: i64, number: i64, now_ns: i64) {
        let slot = usize::try_from(id)
            .ok()
            .and_then(|index| Some((index, self.numbers.get_mut(index)?)));
        let Some((index, slot)) = slot else {
            self.conflicts
                .push(format!("an answer to bid {id}, which was never sent"));
            return;
        };
        if *slot != 0 || number < 1 {
            if *slot != number {
                let text = format!("bid {id} was answered as number {slot} and as number {number}");
                self.conflicts.push(text);
            }
            return;
        }
        *slot = number;
        self.acknowledged += 1;
        while self.number_at(self.settled).is_some() {
            self.settled += 1;
        }
        let due_ns = self.schedule.due_ns(index);
        let rtt_ns = u64::try_from(now_ns.saturating_sub(due_ns))
            .unwrap_or(0)
            .max(1);
        self.all.saturating_record(rtt_ns);
        if due_ns >= self.steady_from_ns {
            self.steady.saturating_record(rtt_ns);
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.numbers.len()
    }

    /// Returns the number of bids that have a response.
    pub fn acknowledged(&self) -> usize {
        self.acknowledged
    }

    /// Returns the number of bids that were sent more than once.
    pub fn repeats(&self) -> usize {
        self.is_repeated
            .iter()
            .filter(|is_repeated| **is_repeated)
            .count()
    }

    /// Returns the index of the first unanswered bid, or the number of bids if all are answered.
    pub fn settled(&self) -> usize {
        self.settled
    }

    /// Returns whether any bid that was sent is still unanswered.
    pub fn has_unanswered(&self) -> bool {
        self.settled < self.sent
    }

    /// Returns whether every bid has a response.
    pub fn is_done(&self) -> bool {
        self.acknowledged == self.numbers.len()
    }

    /// Returns descriptions of the responses that were inconsistent.
    pub(crate) fn conflicts(&self) -> &[String] {
        &self.conflicts
    }

    /// Returns the id and sequence number of each answered bid, and whether it was resent, in id
    /// order.
    pub(crate) fn answered(&self) -> impl Iterator<Item = (i64, i64, bool)> {
        let both = self.numbers.iter().zip(&self.is_repeated).enumerate();
        both.filter(|(_, (number, _))| **number != 0)
            .map(|(index, (number, repeated))| (id_of(index), *number, *repeated))
    }

    /// Returns the round-trip times in nanoseconds, first of the bids that no leader change
    /// affected and then of all bids.
    pub(crate) fn round_trips(&self) -> (&Histogram<u64>, &Histogram<u64>) {
        (&self.steady, &self.all)
    }

    fn number_at(&self, index: usize) -> Option<i64> {
        self.numbers
            .get(index)
            .copied()
            .filter(|number| *number != 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bids(count: usize) -> Bids {
        Bids::new(count, Schedule::new(0, 1_000))
    }

    const MS: i64 = 1_000_000;

    fn send_all_due(bids: &mut Bids, now_ns: i64) -> Vec<usize> {
        let mut sent = Vec::new();
        while let Some(index) = bids.next_due(now_ns) {
            sent.push(index);
            bids.on_sent();
        }
        sent
    }

    #[test]
    fn bids_are_sent_when_due_and_again_when_unanswered_in_their_order() {
        let mut bids = bids(6);
        assert_eq!(send_all_due(&mut bids, 3 * MS), [0, 1, 2, 3]);
        for index in [0, 2] {
            bids.on_answer(index, index + 1, 4 * MS);
        }
        bids.send_again();
        assert_eq!(send_all_due(&mut bids, 4 * MS), [1, 3, 4]);
        bids.send_again();
        assert_eq!(send_all_due(&mut bids, 4 * MS), [1, 3, 4]);
        assert_eq!(
            (bids.repeats(), bids.settled(), bids.has_unanswered()),
            (3, 1, true)
        );
        bids.on_answer(1, 2, 5 * MS);
        bids.on_answer(1, 2, 5 * MS);
        assert_eq!(
            (bids.settled(), bids.acknowledged(), bids.is_done()),
            (3, 3, false)
        );
        assert_eq!(bids.conflicts(), [] as [&str; 0]);
        let answered: Vec<_> = bids.answered().collect();
        assert_eq!(answered, [(0, 1, false), (1, 2, true), (2, 3, false)]);
    }

    #[test]
    fn the_last_bids_are_held_back_until_they_are_released() {
        let mut bids = bids(10);
        bids.hold_from(8);
        assert_eq!(bids.next_due_ns(), Some(0));
        assert_eq!(send_all_due(&mut bids, 100 * MS).len(), 8);
        assert_eq!(bids.next_due_ns(), None);
        bids.hold_from(10);
        assert_eq!(bids.next_due_ns(), Some(8 * MS));
        assert_eq!(send_all_due(&mut bids, 100 * MS), [8, 9]);
    }

    #[test]
    fn answers_that_contradict_each_other_are_kept() {
        let mut bids = bids(2);
        send_all_due(&mut bids, MS);
        bids.on_answer(0, 1, MS);
        bids.on_answer(0, 3, MS);
        bids.on_answer(7, 2, MS);
        bids.on_answer(-1, 2, MS);
        assert_eq!(
            bids.conflicts()[0],
            "bid 0 was answered as number 1 and as number 3"
        );
        assert_eq!(bids.conflicts().len(), 3);
    }

    /// To avoid coordinated omission, a bid that was sent late is timed from when it was due.
    #[test]
    fn round_trips_count_from_when_a_bid_was_due() {
        let mut bids = bids(2);
        send_all_due(&mut bids, 100 * MS);
        bids.on_answer(0, 1, 101 * MS);
        bids.on_answer(1, 2, 101 * MS);
        let (steady, all) = bids.round_trips();
        assert_eq!((steady.len(), all.len()), (2, 2));
        assert!(
            all.min().abs_diff(100_000_000) < 100_000 && all.max().abs_diff(101_000_000) < 100_000
        );
    }

    #[test]
    fn bids_that_met_the_change_of_leader_are_not_counted_as_steady() {
        let mut bids = bids(40);
        send_all_due(&mut bids, 10 * MS);
        bids.on_answer(0, 1, 10 * MS);
        bids.on_leader_lost();
        bids.on_answer(1, 2, 11 * MS);
        assert!(
            !bids.is_steady_again(20 * MS),
            "bids are due that were not sent"
        );
        send_all_due(&mut bids, 20 * MS);
        assert!(bids.is_steady_again(20 * MS));
        bids.on_answer(15, 3, 21 * MS);
        send_all_due(&mut bids, 30 * MS);
        bids.on_answer(25, 4, 31 * MS);
        let (steady, all) = bids.round_trips();
        assert_eq!((steady.len(), all.len()), (2, 4));
    }
}
