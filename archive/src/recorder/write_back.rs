//! Paces the write-back of a full segment, so that its sync finds little to do.
//!
//! The open segment is left alone, because its write-back would make the recorder wait for pages and locks.

use std::ops::Range;

/// The number of bytes of one step.
const STEP: u64 = 1 << 20;
/// A segment of up to this length is synced in one piece.
const WHOLE_MAX: u64 = 4 * STEP;
/// A stream that would need shorter intervals is a burst. The page cache absorbs that faster than a disk.
const INTERVAL_MIN_NS: i64 = 4_000_000;
/// This bounds the time by which the segment's sync is delayed.
const INTERVAL_MAX_NS: i64 = 100_000_000;

/// The write-back of a recording's newest full segment.
#[derive(Debug, Default)]
pub(super) struct WriteBack {
    /// The end of that segment, and the time at which the next one began to fill.
    last: Option<(i64, i64)>,
    /// The offsets that are still to be written back.
    left: Range<u64>,
    interval_ns: i64,
    due_ns: i64,
}

impl WriteBack {
    /// Notes the end and the length of the newest unsynced segment. A new one is written back in three quarters
    /// of the time that it took to fill.
    #[inline]
    pub(super) fn follow(&mut self, full: Option<(i64, u64)>, now_ns: i64) {
        let (known, began_ns) = *self.last.get_or_insert((0, now_ns));
        match full {
            Some((end, _)) if end == known => {}
            Some((end, length)) => {
                let interval_ns = (now_ns - began_ns) / 4 * 3 / length.div_ceil(STEP) as i64;
                let is_paced = length > WHOLE_MAX && interval_ns >= INTERVAL_MIN_NS;
                self.left = 0..u64::from(is_paced) * length;
                self.interval_ns = interval_ns.min(INTERVAL_MAX_NS);
                (self.last, self.due_ns) = (Some((end, now_ns)), now_ns + self.interval_ns);
            }
            None => self.left = 0..0,
        }
    }

    /// Returns the time of the next step, unless the write-back is complete.
    #[inline]
    pub(super) fn due_ns(&self) -> Option<i64> {
        (!self.left.is_empty()).then_some(self.due_ns)
    }

    /// Returns the offsets to write back now. A late caller catches up by one step at most.
    #[inline]
    pub(super) fn take_due(&mut self, now_ns: i64) -> Option<Range<u64>> {
        let due_ns = self.due_ns().filter(|it| now_ns >= *it)?;
        let step = self.left.start..self.left.start + STEP;
        (self.left.start, self.due_ns) = (step.end, now_ns.max(due_ns + self.interval_ns));
        Some(step)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: i64 = 1_000_000;

    /// Returns the milliseconds after which each step is taken, for a segment that filled in `fill_ms`.
    fn steps(mib: u64, fill_ms: i64, polls_ms: impl Iterator<Item = i64>) -> Vec<i64> {
        let (mut write_back, mut end) = (WriteBack::default(), 0);
        write_back.follow(None, 0);
        let is_step = |ms: &i64| {
            write_back.follow(Some((1, mib << 20)), (fill_ms + ms) * MS);
            let step = write_back.take_due((fill_ms + ms) * MS);
            step.map(|it| assert_eq!(std::mem::replace(&mut end, it.end), it.start))
                .is_some()
        };
        polls_ms.filter(is_step).collect()
    }

    #[test]
    fn a_segment_is_written_back_evenly_before_the_next_is_full() {
        let every = |ms: i64| Vec::from_iter((1..=128).map(|step| step * ms));
        assert_eq!(steps(128, 5_120, 0..60_000), every(30));
        assert_eq!(steps(128, 3_600_000, 0..60_000), every(100));
    }

    #[test]
    fn a_stalled_recorder_makes_no_burst() {
        assert_eq!(
            steps(128, 5_120, (0..1).chain(1_000..1_050)),
            [1_000, 1_001, 1_030]
        );
    }

    #[test]
    fn a_flood_and_a_short_segment_are_left_to_their_syncs() {
        assert_eq!(steps(128, 200, 0..1_000), [0; 0]);
        assert_eq!(steps(4, 5_120, 0..1_000), [0; 0]);
    }

    #[test]
    fn a_sync_ends_the_write_back() {
        let mut write_back = WriteBack::default();
        let states = [(None, 0), (Some((1, 8 << 20)), 1_000), (None, 1_001)].map(|(full, ms)| {
            write_back.follow(full, ms * MS);
            write_back.due_ns().is_some()
        });
        assert_eq!(states, [false, true, false]);
    }
}
