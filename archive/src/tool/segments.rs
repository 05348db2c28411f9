//! Reads the segment files of an archive directory for the archive tool.

use std::{ops::ControlFlow, path::Path};

use taranis_runtime::{io::Disk, mem::RegionSource};
use taranis_transport::log::{
    Place,
    frame::{HEADER_LENGTH, aligned},
};

use super::{ToolError, at};
use crate::{
    catalog::{
        Recording,
        repair::{Rules, TornTail, plan},
        walk::Window,
    },
    frame::{FrameHeader, HEADER},
    recorder::{Evidence, progress},
    segment::{SegmentFiles, SegmentName},
};

/// A read-only view of the segment files in a directory.
pub(super) struct SegmentReader<'a> {
    pub(super) disk: &'a dyn Disk,
    pub(super) names: &'a dyn RegionSource,
    pub(super) directory: &'a Path,
}

impl SegmentReader<'_> {
    /// Reads the positions that the recorder saved for crash recovery. Without them, stop positions
    /// are found by scanning frames, as for recordings made by Aeron's archive.
    pub(super) fn evidence(&self) -> Evidence {
        let path = self.directory.join(progress::FILE_NAME);
        let cache_id = self.disk.page_cache_id(self.directory).ok();
        Evidence::read_either(self.names, &path, cache_id, self.disk.boot_id()).unwrap_or_else(
            |error| {
                tracing::warn!("{} is ignored: {error}", path.display());
                Evidence::default()
            },
        )
    }

    pub(super) fn segment_files(&self) -> Result<SegmentFiles, ToolError> {
        let entries = self.disk.list(self.directory).map_err(at(self.directory))?;
        Ok(SegmentFiles::among(&entries)?)
    }

    /// Returns a recording's stop position, or else the end of its last intact frame.
    pub(super) fn end_of(&self, recording: &Recording) -> Result<i64, ToolError> {
        if let Some(stop) = recording.stop {
            return Ok(stop.position);
        }
        let rules = Rules {
            torn_tail: TornTail::Cut,
            checksum: None,
            now_ms: 0,
        };
        // Read the positions that the recorder saved for recovery before listing the segment files.
        // In the other order, a running recorder could advance to a file that is not in the
        // listing.
        let (evidence, files) = (self.evidence(), self.segment_files()?);
        plan(
            self.disk,
            self.directory,
            recording,
            &files,
            &evidence,
            rules,
        )
        .map(|repair| repair.stop)
        .map_err(|error| damaged(recording.id, error.to_string()))
    }

    /// Visits a segment's data frames up to `stop`, passing each frame's file offset, header and
    /// aligned payload. Returns false if the visitor stopped early.
    pub(super) fn walk(
        &self,
        recording: &Recording,
        segment: SegmentName,
        stop: i64,
        mut visit: impl FnMut(u64, FrameHeader, &[u8]) -> Result<ControlFlow<()>, String>,
    ) -> Result<bool, ToolError> {
        let path = segment.path_in(self.directory);
        let mut file =
            Window::new(self.disk, &path).ending_at((stop - segment.base).unsigned_abs());
        let mut position = segment.base.max(recording.start_position);
        while position < stop.min(recording.geometry.next_base(segment.base)) {
            let wrong = |problem: String| {
                damaged(
                    recording.id,
                    format!("{segment}, position {position}: {problem}"),
                )
            };
            let short = || wrong("the file ends there".to_owned());
            let offset = (position - segment.base).unsigned_abs();
            let header = FrameHeader::read(file.get(offset, HEADER).map_err(at(&path))?)
                .ok_or_else(short)?;
            check_header(recording, &header, position, stop).map_err(wrong)?;
            if !header.is_padding {
                let length = aligned(header.length) as usize;
                let frame = file.get(offset, length).map_err(at(&path))?;
                let payload = frame.get(HEADER..length).ok_or_else(short)?;
                if visit(offset, header, payload).map_err(wrong)?.is_break() {
                    return Ok(false);
                }
            }
            position += i64::from(aligned(header.length));
        }
        Ok(true)
    }
}

fn check_header(
    recording: &Recording,
    header: &FrameHeader,
    position: i64,
    stop: i64,
) -> Result<(), String> {
    let shape = recording.geometry.shape();
    let (length, longest) = (
        header.length,
        (stop - position).min(shape.left_in_term(position).into()),
    );
    if length < HEADER_LENGTH || i64::from(length) > longest {
        return Err(format!(
            "frameLength={length} (expected={HEADER_LENGTH} to {longest})"
        ));
    }
    let place = Place::of(shape, position);
    let fields = [
        ("termOffset", header.term_offset, place.offset),
        ("termId", header.term_id, place.term_id),
        ("streamId", header.stream_id, recording.stream_id),
    ];
    match fields
        .iter()
        .find(|(_, actual, expected)| actual != expected)
    {
        Some((what, actual, expected)) => Err(format!("{what}={actual} (expected={expected})")),
        None => Ok(()),
    }
}

pub(super) fn damaged(id: i64, problem: impl Into<String>) -> ToolError {
    ToolError::Damaged {
        id,
        problem: problem.into(),
    }
}
