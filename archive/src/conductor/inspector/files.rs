//! Which parts of the recordings the inspector may read and write now.

use std::ops::Range;

use crate::{
    catalog::{
        Catalog, Recording,
        damage::{Damage, describe_range, format_of},
        recover::run_tag,
    },
    conductor::{recorders::Recorders, segments::Segments},
    context::{Context, output_alias},
    sums::{CHUNK, PAGE, SECTOR, SumAtomics},
};

/// The interval at which a job that cannot start yet is tried again.
pub(super) const RETRY_NS: i64 = 1_000_000;

/// A view of the components that own the segment files.
pub(crate) struct Files<'a> {
    pub(crate) context: &'a Context,
    pub(crate) catalog: &'a Catalog,
    pub(crate) recorders: &'a Recorders,
    pub(crate) segments: &'a Segments,
}

/// The part of a recording that its checksum files cover.
pub(super) struct Extent<'a> {
    pub(super) recording: &'a Recording,
    pub(super) range: Range<i64>,
    /// The values shared with the recorder, if the recording is active.
    pub(super) live: Option<&'a SumAtomics>,
}

impl Files<'_> {
    /// Returns the extent of a recording that has checksums.
    pub(super) fn extent(&self, id: i64) -> Option<Extent<'_>> {
        let recording = self.catalog.get(id).filter(|_| self.catalog.has_sums(id))?;
        let live = self.recorders.atomics(id).and_then(|it| it.sums());
        let stop = recording.stop.map(|stop| stop.position);
        let range = recording.start_position..live.map(SumAtomics::stored).or(stop)?;
        Some(Extent {
            recording,
            range,
            live,
        })
    }

    /// Returns whether a recording's data before `end` can be verified now. If the recorder has yet
    /// to store its entries, this asks it to.
    pub(super) fn is_readable(&self, id: i64, end: i64) -> bool {
        let live = self.recorders.atomics(id);
        let is_behind = live.is_some_and(|it| it.verifiable(end).0 < end.min(it.position()));
        !is_behind && !self.segments.is_changing(id)
    }

    /// Returns whether the recorder will not overwrite a repair. If it would, this asks it not to.
    pub(super) fn is_released(&self, damage: &Damage) -> bool {
        let (id, end) = (damage.recording_id, damage.range.end);
        let is_in_last_page = |it: Extent<'_>| end > it.range.end & -PAGE;
        let live = self.recorders.atomics(id);
        !self.extent(id).is_some_and(is_in_last_page)
            || live.is_none_or(|it| it.release_last_page(end))
    }

    /// Returns whether a range that was reported as damaged may still be replaced.
    pub(super) fn is_writable(&self, damage: &Damage) -> bool {
        let range = &damage.range;
        self.extent(damage.recording_id).is_some_and(|it| {
            run_tag(it.recording) == damage.run
                && it.first_chunk(range.clone()).as_ref() == Some(range)
                && (range.start % SECTOR == 0 || range.start == it.range.start)
                && range.end % 32 == 0
        })
    }

    /// Returns whether a recording has a part of a range, in a format that another copy asks for.
    pub(super) fn can_supply(&self, id: i64, range: Range<i64>, format: i32) -> bool {
        let extent = self.extent(id).filter(|it| it.clip(range).is_some());
        extent.is_some_and(|it| self.has_format(it.recording, format))
    }

    /// Returns the id of the recording that has a position of the output stream with this format. The
    /// stream must be active, because its service has only then compared it with its snapshot. A stopped
    /// recording counts before the active one.
    pub(super) fn output_at(&self, position: i64, format: i32) -> Option<i64> {
        let is_its = |it: &&Recording| {
            output_alias(&it.original_channel).is_some() && self.has_format(it, format)
        };
        let active = self.recorders.recording_ids();
        let active = active.filter_map(|id| self.catalog.get(id)).filter(is_its);
        let live = active.max_by_key(|it| it.start_position)?;
        if position >= live.start_position {
            return Some(live.id);
        }
        let has = |id: &i64| {
            self.extent(*id)
                .is_some_and(|it| it.range.contains(&position))
        };
        let earlier = self.catalog.from(0).filter(is_its);
        earlier.map(|it| it.id).find(has).or(Some(live.id))
    }

    fn has_format(&self, recording: &Recording, format: i32) -> bool {
        [None, self.context.record_checksum]
            .map(|checksum| format_of(recording, checksum))
            .contains(&format)
    }

    /// Describes what a recording has of a range.
    pub(super) fn damage(&self, recording_id: i64, range: Range<i64>) -> Option<Damage> {
        self.describe([(recording_id, range)]).next()
    }

    /// Describes what the recordings have of these ranges. It parses each recording's channel only once.
    pub(super) fn describe(
        &self,
        ranges: impl IntoIterator<Item = (i64, Range<i64>)>,
    ) -> impl Iterator<Item = Damage> {
        let mut last: Option<(Extent<'_>, Damage)> = None;
        ranges.into_iter().filter_map(move |(id, range)| {
            if last.as_ref().is_none_or(|it| it.1.recording_id != id) {
                let extent = self.extent(id)?;
                let damage = describe_range(extent.recording, 0..0, self.context.replay_checksum);
                last = Some((extent, damage));
            }
            let (extent, damage) = last.as_ref()?;
            let range = extent.clip(range)?;
            Some(Damage { range, ..*damage })
        })
    }
}

impl Extent<'_> {
    pub(super) fn clip(&self, range: Range<i64>) -> Option<Range<i64>> {
        Some(range.start.max(self.range.start)..range.end.min(self.range.end))
            .filter(|it| !it.is_empty())
    }

    /// Returns as much of the beginning of a range as one read can verify.
    pub(super) fn first_chunk(&self, range: Range<i64>) -> Option<Range<i64>> {
        let Range { start, end } = self.clip(range)?;
        let segment_end = self
            .recording
            .geometry
            .next_base(self.recording.segment_base(start));
        Some(start..end.min(segment_end).min((start & -CHUNK) + CHUNK))
    }
}
