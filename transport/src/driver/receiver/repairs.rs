//! The gaps of one image, and the decision which of them to request (spec 03 §4.8). It does no I/O.
//!
//! As in Aeron, the conductor finds an image's first gap and reports it until it is filled. With
//! each report the receiver also requests the later gaps, so that one round trip repairs them all.
//! It knows them from the positions at which datagrams arrive. A scan of the log could not find
//! them safely, because it might take half-written data for the start of a frame.
//!
//! Tracking is only an optimisation. A gap that is not tracked is requested once it is the first.

use std::ops::Range;

/// The maximum number of gaps that are tracked.
const GAPS_MAX: usize = 256;
/// The maximum number of later gaps that are requested within `BURST_NS`.
pub(crate) const BURST: usize = 12;
/// The same limit for a receiver in a group. By default, all receivers share the sender's 16
/// retransmissions, each of which lingers for 10 ms, and the sender drops further NAKs.
const GROUP_BURST: usize = 2;
const BURST_NS: i64 = 12_000_000;
/// The longest time that a stream waits for its first gap without a NAK. It limits the harm of a
/// round-trip time that is estimated too high.
const STALL_MAX_NS: i64 = 100_000_000;
/// The number of repair times whose minimum is taken as the round-trip time.
const SAMPLES: usize = 8;

#[derive(Clone, Copy, Debug)]
struct Missing {
    begin: i64,
    end: i64,
    /// The time of the first NAK, or before that the time at which the gap was found.
    since_ns: i64,
    /// The time of the last NAK.
    last_nak_ns: Option<i64>,
}

impl Missing {
    /// Records a NAK, and returns whether it is the first.
    fn ask(&mut self, now_ns: i64) -> bool {
        let is_first = self.last_nak_ns.replace(now_ns).is_none();
        if is_first {
            self.since_ns = now_ns;
        }
        is_first
    }
}

/// The tracked gaps of an image, and the time that their repair takes.
#[derive(Debug)]
pub(super) struct Repairs {
    /// The gaps, in the order of their positions. The vector never grows beyond its capacity.
    gaps: Vec<Missing>,
    /// The age at which a later gap is first requested.
    delay_ns: i64,
    /// The latest times from a gap's first NAK to its repair. None is below the round-trip time,
    /// unless the data was not sent for that NAK.
    samples: [Option<i64>; SAMPLES],
    sampled_ns: i64,
    /// The NAKs before this time count as lost.
    lost_before_ns: i64,
    /// The end of the current burst, and the number of NAKs that it has left.
    burst: (i64, usize),
    /// The number of NAKs in a full burst.
    burst_max: usize,
    /// The position of the first gap, and the time since which it has been the first without a NAK.
    stalled: Option<(i64, i64)>,
}

impl Repairs {
    /// Creates the tracker. That of an unreliable image tracks nothing.
    pub(super) fn new(is_reliable: bool, is_group: bool, delay_ns: i64) -> Self {
        Self {
            gaps: Vec::with_capacity(if is_reliable { GAPS_MAX } else { 0 }),
            delay_ns,
            samples: [None; SAMPLES],
            sampled_ns: i64::MIN,
            lost_before_ns: i64::MIN,
            burst: (i64::MIN, 0),
            burst_max: if is_group { GROUP_BURST } else { BURST },
            stalled: None,
        }
    }

    /// Records a gap beyond all earlier ones. It must lie within one term.
    pub(super) fn on_missing(&mut self, range: Range<i64>, now_ns: i64) {
        if self.gaps.len() < self.gaps.capacity() {
            self.gaps.push(Missing {
                begin: range.start,
                end: range.end,
                since_ns: now_ns,
                last_nak_ns: None,
            });
        }
    }

    /// Records that data has arrived before the high-water mark, and that all data before
    /// `complete` is there.
    pub(super) fn on_arrived(&mut self, data: Range<i64>, complete: i64, now_ns: i64) {
        let mut at = self.gaps.partition_point(|gap| gap.end <= data.start);
        while let Some(&gap) = self.gaps.get(at).filter(|gap| gap.begin < data.end) {
            // One sample per round of NAKs, so that a single outage cannot replace them all.
            if gap.last_nak_ns.is_some() && gap.since_ns >= self.sampled_ns {
                self.samples.rotate_right(1);
                self.samples[0] = Some(now_ns - gap.since_ns);
                self.sampled_ns = now_ns;
            }
            self.gaps.remove(at);
            for (begin, end) in [(gap.begin, data.start), (data.end, gap.end)] {
                if begin < end && self.gaps.len() < self.gaps.capacity() {
                    self.gaps.insert(at, Missing { begin, end, ..gap });
                    at += 1;
                }
            }
        }
        let filled = self.gaps.partition_point(|gap| gap.begin < complete);
        self.gaps.drain(..filled);
    }

    /// Returns the time after a NAK by which its data should have arrived, if that is known.
    fn timeout_ns(&self) -> Option<i64> {
        let round_trip_ns = self.samples.iter().flatten().min()?;
        Some(round_trip_ns + round_trip_ns / 4)
    }

    /// Returns the next gap from position `from` on that must be requested now, and whether this is
    /// its first NAK. A request is repeated only once the round-trip time is known, and at
    /// intervals that double.
    pub(super) fn next_later(&mut self, from: i64, now_ns: i64) -> Option<(Range<i64>, bool)> {
        if now_ns >= self.burst.0 {
            self.burst.1 = self.burst_max;
        }
        let left = self.burst.1.checked_sub(1)?;
        let timeout_ns = self.timeout_ns().map(|ns| ns.max(BURST_NS));
        let mut later = self.gaps.iter_mut().filter(|gap| gap.begin >= from);
        let gap = later.find(|gap| match gap.last_nak_ns {
            None => now_ns - gap.since_ns >= self.delay_ns,
            Some(last_nak_ns) if last_nak_ns < self.lost_before_ns => true,
            Some(last_nak_ns) => timeout_ns
                .is_some_and(|ns| now_ns - last_nak_ns >= ns.max(last_nak_ns - gap.since_ns)),
        })?;
        if self.burst.1 == self.burst_max {
            self.burst.0 = now_ns + BURST_NS;
        }
        self.burst.1 = left;
        Some((gap.begin..gap.end, gap.ask(now_ns)))
    }

    /// Returns whether the first gap must be requested now. It need not while the answer to an
    /// earlier NAK can still be on its way.
    pub(super) fn ask_first(&mut self, first: Range<i64>, now_ns: i64) -> bool {
        let known = self
            .stalled
            .filter(|(position, _)| *position == first.start);
        let stalled_ns = known.map_or(now_ns, |(_, since_ns)| since_ns);
        let tracked = self.gaps.first().filter(|gap| gap.begin == first.start);
        let last_nak = tracked
            .and_then(|gap| gap.last_nak_ns)
            .filter(|ns| *ns >= self.lost_before_ns)
            .zip(self.timeout_ns());
        let is_under_way =
            last_nak.is_some_and(|(last_nak_ns, timeout_ns)| now_ns - last_nak_ns < timeout_ns);
        if is_under_way && now_ns - stalled_ns < STALL_MAX_NS {
            self.stalled = Some((first.start, stalled_ns));
            return false;
        }
        if is_under_way {
            // The last sample may be the length of an outage, and each of its gaps would stall in turn.
            self.lost_before_ns = self.sampled_ns;
        }
        self.stalled = Some((first.start, now_ns));
        for gap in self.gaps.iter_mut().take_while(|gap| gap.begin < first.end) {
            gap.ask(now_ns);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: i64 = 1_000_000;

    /// Returns gaps of 100 bytes at each multiple of 1,000.
    fn with_gaps(count: i64) -> Repairs {
        let mut repairs = Repairs::new(true, false, 0);
        (0..count).for_each(|at| repairs.on_missing(at * 1_000..at * 1_000 + 100, 0));
        repairs
    }

    fn later(repairs: &mut Repairs, from: i64, now_ns: i64) -> Vec<(i64, i64)> {
        let naks = std::iter::from_fn(|| repairs.next_later(from, now_ns));
        naks.map(|(gap, _)| (gap.start, gap.end)).collect()
    }

    #[test]
    fn later_gaps_are_requested_once_and_in_bursts() {
        let mut repairs = with_gaps(20);
        let counts = [0, 11, 12, 24, 10_000].map(|ms| later(&mut repairs, 100, ms * MS).len());
        assert_eq!(counts, [BURST, 0, 19 - BURST, 0, 0]);
    }

    #[test]
    fn a_receiver_in_a_group_requests_twenty_gaps_in_small_bursts() {
        let mut repairs = Repairs::new(true, true, 0);
        (0..20).for_each(|at| repairs.on_missing(at * 1_000..at * 1_000 + 100, 0));
        let counts = (0..=20).map(|step| later(&mut repairs, 100, step * 6 * MS).len());
        let expected = [[2, 0].repeat(9), vec![1, 0, 0]].concat();
        assert_eq!(counts.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn what_is_left_of_a_gap_is_requested_again_at_intervals_that_double() {
        let mut repairs = with_gaps(3);
        assert_eq!(later(&mut repairs, 100, 0).len(), 2);
        repairs.on_arrived(1_032..1_064, 0, 200 * MS);
        repairs.on_arrived(1_900..2_200, 0, 200 * MS);
        assert_eq!(later(&mut repairs, 100, 249 * MS), []);
        assert_eq!(
            later(&mut repairs, 100, 250 * MS),
            [(1_000, 1_032), (1_064, 1_100)]
        );
        let times = (251..=2_000).filter(|ms| !later(&mut repairs, 100, ms * MS).is_empty());
        assert_eq!(times.collect::<Vec<_>>(), [500, 1_000, 2_000]);
    }

    #[test]
    fn the_first_gap_waits_for_an_answer_but_never_stalls_for_long() {
        let mut repairs = with_gaps(2);
        assert!(repairs.ask_first(0..100, 0) && repairs.ask_first(0..100, MS));
        // An outage makes the first repair take 3 s.
        repairs.on_arrived(0..100, 1_000, 3_000 * MS);
        let times = (3_000..3_250).filter(|ms| repairs.ask_first(1_000..1_100, ms * MS));
        assert_eq!(times.collect::<Vec<_>>(), [3_000, 3_100, 3_200]);
    }

    /// The only repair times so far are those of outages, so they are taken for the round-trip time.
    #[test]
    fn the_gaps_of_an_outage_cost_one_stall_and_not_one_each() {
        for (is_group, outage_ms) in [(false, 7_000), (false, 400), (true, 7_000)] {
            let mut repairs = Repairs::new(true, is_group, 0);
            for from_ms in [0, 20_000] {
                for begin in (from_ms..from_ms + 50).map(|at| at * 1_000) {
                    repairs.on_missing(begin..begin + 100, from_ms * MS);
                }
                let (mut ms, healed_ms) = (from_ms, from_ms + outage_ms);
                while let Some(&Missing { begin, end, .. }) = repairs.gaps.first() {
                    let first = repairs
                        .ask_first(begin..end, ms * MS)
                        .then_some((begin, end));
                    let naks = later(&mut repairs, end, ms * MS).into_iter().chain(first);
                    ms += 1;
                    for (begin, end) in naks.filter(|_| ms > healed_ms) {
                        repairs.on_arrived(begin..end, 0, ms * MS);
                    }
                }
                assert!(ms - healed_ms < 250, "{} ms", ms - healed_ms);
            }
        }
    }

    #[test]
    fn a_later_gap_keeps_the_delay_and_the_number_of_gaps_is_bounded() {
        let mut repairs = with_gaps(10_000);
        repairs.delay_ns = 20 * MS;
        repairs.on_arrived(1_032..1_064, 0, 0);
        assert_eq!(
            (repairs.gaps.len(), repairs.gaps.capacity()),
            (GAPS_MAX, GAPS_MAX)
        );
        assert_eq!(later(&mut repairs, 100, 19 * MS), []);
        assert_eq!(later(&mut repairs, 100, 20 * MS).len(), BURST);
    }
}
