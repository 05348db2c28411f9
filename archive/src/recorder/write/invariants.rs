//! The rules that a recording's writer must keep. Simulations and debug builds assert them once per duty cycle.
//!
//! 1. Nothing is reported or synced before it is recorded, nor recorded before it is taken from the image.
//! 2. These positions never fall, and move by whole frame alignments.
//! 3. The writes in flight go to the open segment's file, and end within it. A segment is therefore never
//!    written in two modes at once.
//! 4. They follow each other without a gap other than the body of a padding frame. Only a synced write overlaps
//!    the one before it, in one page.
//!    The positions that they complete ascend from the recorded position to at most the taken one.
//! 5. A direct write covers whole pages, and only a direct writer keeps a page in memory.
//! 6. The disk has at most one synced write. Recovery relies on that to tell damage from a torn write. A second one
//!    may wait behind it on the helper thread.
//!
//! A writer that has failed makes no more writes, and keeps only the first two.

use std::ops::Range;

use taranis_runtime::io::{Durability, FileAccess};
use taranis_transport::log::frame::FRAME_ALIGNMENT;

use super::Writer;
use crate::recorder::pages::PAGE;

/// How far a recording has advanced in each of its stages.
#[derive(Clone, Copy, Debug)]
pub(in crate::recorder) struct Positions {
    /// The position that the conductor and the `rec-pos` counter show.
    reported: i64,
    /// The end of the last synced segment, or 0.
    synced: i64,
    recorded: i64,
    taken: i64,
}

/// The segment that the writes in flight must go to.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
struct Target {
    /// The stream positions of its file, which are empty while none is open.
    positions: Range<i64>,
    is_direct: bool,
    has_page: bool,
    is_synced: bool,
}

/// A write in flight.
#[derive(Clone, Debug)]
struct Submitted {
    is_to_open_file: bool,
    /// Whether it waits on the helper thread behind the only other one.
    is_behind: bool,
    /// The stream positions of its bytes, which are empty once it is complete.
    positions: Range<i64>,
    recorded_to: i64,
}

impl Positions {
    pub(in crate::recorder) fn of(writer: &Writer, reported: i64) -> Self {
        Self {
            reported,
            synced: writer.synced,
            recorded: writer.recorded,
            taken: writer.taken,
        }
    }

    /// Asserts the invariants, given the positions of the last check, and replaces those.
    #[cold]
    pub(in crate::recorder) fn check_and_advance(&mut self, writer: &Writer, reported: i64) {
        let after = Self::of(writer, reported);
        after.check_since(*self);
        *self = after;
        if writer.failed.is_some() {
            return;
        }
        let open = writer.segment.open();
        let base = open.map_or(0, |it| it.base);
        let has_page = writer.pages.is_some();
        let target = Target {
            positions: base..open.map_or(0, |_| writer.geometry.next_base(base)),
            is_direct: open.map_or(has_page, |it| it.access == FileAccess::Direct),
            has_page,
            is_synced: writer.settings.durability == Durability::OnDisk,
        };
        let position = |offset| base.saturating_add_unsigned(offset);
        let is_behind =
            target.is_synced && writer.flight.len() == 2 && writer.flight.is_on_helper();
        let writes = writer.flight.iter().map(|write| Submitted {
            is_behind,
            is_to_open_file: open.is_some_and(|it| it.file == write.file),
            positions: position(write.bytes().start)..position(write.bytes().end),
            recorded_to: write.recorded_to,
        });
        after.check_writes(&target, writes);
    }

    fn check_since(self, before: Self) {
        let check = |holds: bool, rule: &str| assert!(holds, "{rule}: {before:?} became {self:?}");
        check(self.reported <= self.recorded, "unwritten data is reported");
        check(
            self.synced <= self.recorded.max(0),
            "unwritten data counts as synced",
        );
        check(
            self.recorded <= self.taken,
            "data is recorded before it is taken",
        );
        let steps = [
            self.reported - before.reported,
            self.synced - before.synced,
            self.recorded - before.recorded,
            self.taken - before.taken,
        ];
        for step in steps {
            check(step >= 0, "a position fell");
            check(
                step % i64::from(FRAME_ALIGNMENT) == 0,
                "a position is not aligned",
            );
        }
    }

    fn check_writes(self, target: &Target, writes: impl Iterator<Item = Submitted>) {
        assert!(
            target.has_page == target.is_direct,
            "the writer's mode is not its segment's: {target:?}"
        );
        let mut last: Option<Submitted> = None;
        for write in writes {
            let check = |holds: bool, rule: &str| {
                assert!(
                    holds,
                    "{rule}: {write:?} after {last:?} to {target:?} at {self:?}"
                );
            };
            let Range { start, end } = write.positions;
            check(
                write.is_to_open_file && end <= target.positions.end,
                "a write is outside the open segment",
            );
            check(
                !target.is_direct || (start | end) % PAGE as i64 == 0,
                "a direct write covers a part of a page",
            );
            let recorded = last.as_ref().map_or(self.recorded, |it| it.recorded_to);
            check(
                (recorded..=self.taken).contains(&write.recorded_to),
                "a write completes the wrong position",
            );
            if let Some(last) = &last {
                check(
                    !target.is_synced || write.is_behind,
                    "two synced writes are in flight",
                );
                let shared = if write.is_behind { PAGE as i64 } else { 0 };
                check(start + shared >= last.positions.end, "two writes overlap");
                check(
                    last.positions.is_empty() || start <= last.positions.end.max(last.recorded_to),
                    "two writes leave a gap",
                );
            }
            last = Some(write);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const AT: Positions = Positions {
        reported: 4_096,
        synced: 0,
        recorded: 4_096,
        taken: 16_384,
    };

    fn plant(fault: impl FnOnce(&mut Positions)) {
        let mut after = AT;
        fault(&mut after);
        after.check_since(AT);
    }

    /// Lets `fault` change the second of two direct writes, or their segment.
    fn plant_write(fault: impl FnOnce(&mut Submitted, &mut Target)) {
        let mut target = Target {
            positions: 0..65_536,
            is_direct: true,
            has_page: true,
            is_synced: false,
        };
        let mut writes = [4_096..8_192, 8_192..16_384].map(|positions| Submitted {
            is_to_open_file: true,
            is_behind: false,
            recorded_to: positions.end,
            positions,
        });
        fault(&mut writes[1], &mut target);
        AT.check_writes(&target, writes.into_iter());
    }

    #[test]
    #[should_panic(expected = "unwritten data is reported")]
    fn a_report_at_submission_is_caught() {
        plant(|it| it.reported = it.taken);
    }

    #[test]
    #[should_panic(expected = "unwritten data counts as synced")]
    fn a_sync_ahead_of_the_writes_is_caught() {
        plant(|it| it.synced = it.taken);
    }

    #[test]
    #[should_panic(expected = "data is recorded before it is taken")]
    fn a_position_rounded_up_to_a_page_is_caught() {
        plant(|it| it.recorded = it.taken + 4_096);
    }

    #[test]
    #[should_panic(expected = "a position fell")]
    fn a_decreasing_position_is_caught() {
        plant(|it| it.reported = 0);
    }

    #[test]
    #[should_panic(expected = "a position is not aligned")]
    fn a_short_write_that_counts_as_recorded_is_caught() {
        plant(|it| it.recorded += 100);
    }

    #[test]
    #[should_panic(expected = "the writer's mode is not its segment's")]
    fn a_page_that_is_kept_for_a_buffered_segment_is_caught() {
        plant_write(|_, target| target.is_direct = false);
    }

    #[test]
    #[should_panic(expected = "a write is outside the open segment")]
    fn a_segment_that_is_reopened_during_a_write_is_caught() {
        plant_write(|it, _| it.is_to_open_file = false);
    }

    #[test]
    #[should_panic(expected = "a write is outside the open segment")]
    fn a_write_beyond_the_segment_is_caught() {
        plant_write(|_, target| target.positions.end = 12_288);
    }

    #[test]
    #[should_panic(expected = "a direct write covers a part of a page")]
    fn an_unpadded_direct_write_is_caught() {
        plant_write(|it, _| it.positions.end -= 32);
    }

    #[test]
    #[should_panic(expected = "a write completes the wrong position")]
    fn writes_out_of_order_are_caught() {
        plant_write(|it, _| it.recorded_to = 4_096);
    }

    #[test]
    #[should_panic(expected = "two synced writes are in flight")]
    fn a_second_synced_write_is_caught() {
        plant_write(|_, target| target.is_synced = true);
    }

    #[test]
    #[should_panic(expected = "two writes overlap")]
    fn a_queued_write_that_shares_more_than_a_page_is_caught() {
        plant_write(|it, target| {
            (it.positions.start, it.is_behind, target.is_synced) = (0, true, true)
        });
    }

    #[test]
    #[should_panic(expected = "two writes overlap")]
    fn two_writes_of_one_page_are_caught() {
        plant_write(|it, _| it.positions.start = 4_096);
    }

    #[test]
    #[should_panic(expected = "two writes leave a gap")]
    fn a_skipped_page_is_caught() {
        plant_write(|it, _| it.positions.start = 12_288);
    }
}
