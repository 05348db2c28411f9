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
    /// Where it begins.
    pub position: i64,
    /// Of its header: `0x80` where it begins a message, `0x40` where it ends one.
    pub flags: u8,
    /// What follows its header.
    pub payload: &'a [u8],
}

impl ArchiveTool<'_> {
    /// Gives the data frames of a recording to `visit`, until that breaks off. One without a stop is read as far as it is whole.
    ///
    /// # Errors
    /// [`ToolError`] for an unknown id, and at the first frame or file that is not as it should be.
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
        // In this order, or a live recorder may have come to a file that is not listed.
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
