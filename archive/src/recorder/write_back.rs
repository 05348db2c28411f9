//! Paces the write-back of a full segment, so that its sync finds little to do.
//!
//! After the sync, its pages are evicted at the same pace. They then serve the next writes, and cost much less
//! than fresh ones, above all in a virtual machine.
//!
//! The open segment is left alone, because its write-back would make the recorder wait for pages and locks.

use std::ops::Range;

use taranis_runtime::io::{File, FileOps, Outcome};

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
    writing: Steps,
    /// A synced segment whose pages are being evicted.
    evicting: Option<(File, Steps)>,
}

/// A pass over a segment in steps.
#[derive(Debug, Default)]
struct Steps {
    left: Range<u64>,
    interval_ns: i64,
    due_ns: i64,
}

impl WriteBack {
    /// Takes the steps that are due, and returns their number. `newest` is the newest unsynced segment and its end.
    #[inline]
    pub(super) fn work(
        &mut self,
        newest: Option<(File, i64)>,
        length: u64,
        now_ns: i64,
        files: &mut FileOps,
    ) -> usize {
        self.follow(newest.map(|(_, end)| (end, length)), now_ns);
        let mut work = 0;
        if let Some((file, _)) = newest
            && let Some(step) = self.writing.take_due(now_ns)
        {
            files.write_back(file, step);
            work += 1;
        }
        if let Some((file, steps)) = &mut self.evicting
            && let Some(step) = steps.take_due(now_ns)
        {
            // The kernel keeps a large folio unless the range covers all of it.
            files.evict(*file, 0..step.end);
            if steps.left.is_empty() {
                self.close(files);
            }
            work += 1;
        }
        work
    }

    /// Notes the end and the length of the newest unsynced segment. A new one is written back in three quarters
    /// of the time that it took to fill.
    #[inline]
    fn follow(&mut self, full: Option<(i64, u64)>, now_ns: i64) {
        let (known, began_ns) = *self.last.get_or_insert((0, now_ns));
        match full {
            Some((end, _)) if end == known => {}
            Some((end, length)) => {
                let interval_ns = (now_ns - began_ns) / 4 * 3 / length.div_ceil(STEP) as i64;
                let is_paced = length > WHOLE_MAX && interval_ns >= INTERVAL_MIN_NS;
                let interval_ns = interval_ns.min(INTERVAL_MAX_NS);
                self.writing = Steps {
                    left: 0..u64::from(is_paced) * length,
                    interval_ns,
                    due_ns: now_ns + interval_ns,
                };
                self.last = Some((end, now_ns));
            }
            None => self.writing.left.start = self.writing.left.end,
        }
    }

    /// Returns the time of the next step.
    #[inline]
    pub(super) fn due_ns(&self) -> i64 {
        let evicting = self.evicting.as_ref().map(|(_, steps)| steps.due_ns());
        self.writing.due_ns().min(evicting.unwrap_or(i64::MAX))
    }

    #[inline]
    pub(super) fn is_writing(&self) -> bool {
        !self.writing.left.is_empty()
    }

    /// Returns whether the segment that ends at `end` has been written back, so that its sync is cheap.
    pub(super) fn has_written(&self, end: i64) -> bool {
        self.last.is_some_and(|(known, _)| known == end) && self.is_paced() && !self.is_writing()
    }

    const fn is_paced(&self) -> bool {
        self.writing.left.end > 0
    }

    /// Takes over a segment whose sync has ended. After a failure, its pages are the only good copy.
    pub(super) fn on_sync(&mut self, file: File, outcome: &Outcome, files: &mut FileOps) {
        if self.is_paced() && matches!(outcome, Outcome::Done) {
            self.close(files);
            let left = 0..self.writing.left.end;
            self.evicting = Some((
                file,
                Steps {
                    left,
                    ..self.writing
                },
            ));
        } else {
            files.release(file);
        }
    }

    /// Ends an eviction.
    pub(super) fn close(&mut self, files: &mut FileOps) {
        if let Some((file, _)) = self.evicting.take() {
            files.release(file);
        }
    }
}

impl Steps {
    #[inline]
    fn due_ns(&self) -> i64 {
        if self.left.is_empty() {
            i64::MAX
        } else {
            self.due_ns
        }
    }

    /// Returns the offsets of the step that is due. A late caller catches up by one step at most.
    #[inline]
    fn take_due(&mut self, now_ns: i64) -> Option<Range<u64>> {
        (now_ns >= self.due_ns()).then(|| {
            let step = self.left.start..self.left.start + STEP;
            (self.left.start, self.due_ns) = (step.end, now_ns.max(self.due_ns + self.interval_ns));
            step
        })
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::{
        io::{FileAccess, IoFailure},
        testing::held::{HeldOp, HeldQueues},
    };

    use super::*;

    const MS: i64 = 1_000_000;

    /// Returns the milliseconds after which each step is taken, for a segment that filled in `fill_ms`.
    fn steps(mib: u64, fill_ms: i64, polls_ms: impl Iterator<Item = i64>) -> Vec<i64> {
        let (mut write_back, mut end) = (WriteBack::default(), 0);
        write_back.follow(None, 0);
        let is_step = |ms: &i64| {
            write_back.follow(Some((1, mib << 20)), (fill_ms + ms) * MS);
            let step = write_back.writing.take_due((fill_ms + ms) * MS);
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
    fn pages_are_evicted_only_after_a_sync_that_has_succeeded() {
        let failure = Outcome::Failed(IoFailure::from(std::io::Error::other("a bad disk")));
        for (outcome, evictions) in [(Outcome::Done, 8), (failure, 0)] {
            let (mut queues, mut write_back) = (HeldQueues::new(), WriteBack::default());
            let files = &mut queues.files;
            let file = files
                .adopt(HeldQueues::token(FileAccess::Buffered, 0))
                .unwrap();
            write_back.follow(None, 0);
            let steps =
                (1_000..3_000).map(|ms| write_back.work(Some((file, 1)), 8 << 20, ms * MS, files));
            assert_eq!(steps.sum::<usize>(), 8);
            assert!(write_back.has_written(1) && !write_back.has_written(2));
            write_back.on_sync(file, &outcome, files);
            let steps = (3_000..5_000).map(|ms| write_back.work(None, 8 << 20, ms * MS, files));
            assert_eq!(steps.sum::<usize>(), evictions);
            assert!(matches!(
                queues.take_file_ops()[..],
                [_, HeldOp::Release { .. }]
            ));
        }
    }

    #[test]
    fn a_sync_ends_the_write_back() {
        let mut write_back = WriteBack::default();
        let states = [(None, 0), (Some((1, 8 << 20)), 1_000), (None, 1_001)].map(|(full, ms)| {
            write_back.follow(full, ms * MS);
            write_back.is_writing()
        });
        assert_eq!(states, [false, true, false]);
    }
}
