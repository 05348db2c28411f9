//! Iterates over the data frames of a recording for the archive tool (07 §10).

use std::ops::ControlFlow;

use super::{
    ArchiveTool, ToolError,
    verify::{damaged, segments},
};
use crate::{
    catalog::{
        Recording,
        repair::{Rules, plan},
    },
    context::TornTail,
    frame::HEADER,
};

/// A data frame in a segment file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecordedFrame<'a> {
    /// The stream position at which the frame starts.
    pub position: i64,
    /// The header's flags: `0x80` marks the first fragment of a message, and `0x40` the last.
    pub flags: u8,
    /// The bytes after the header.
    pub payload: &'a [u8],
}

impl ArchiveTool<'_> {
    /// Passes each data frame of a recording to `visit`, until it returns `Break`. A recording
    /// without a stop position is read up to its last intact frame.
    ///
    /// # Errors
    /// [`ToolError`] for an unknown id, and at the first invalid frame or file.
    pub fn dump(
        &self,
        id: i64,
        mut visit: impl FnMut(RecordedFrame<'_>) -> ControlFlow<()>,
    ) -> Result<(), ToolError> {
        let recording = self.recording(id)?;
        let end = self.end_of(&recording)?;
        for segment in segments(&recording, end) {
            let goes_on = self.walk(&recording, segment, end, |offset, header, aligned| {
                Ok(visit(RecordedFrame {
                    position: segment.base + offset.cast_signed(),
                    flags: header.flags,
                    payload: &aligned[..header.length as usize - HEADER],
                }))
            })?;
            if !goes_on {
                break;
            }
        }
        Ok(())
    }

    fn end_of(&self, recording: &Recording) -> Result<i64, ToolError> {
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
            &self.directory,
            recording,
            &files,
            &evidence,
            rules,
        )
        .map(|repair| repair.stop)
        .map_err(|error| damaged(recording.id, error.to_string()))
    }
}
