//! Iterates over the data frames of a recording for the archive tool (07 §10).

use std::ops::ControlFlow;

use super::{ToolError, segments::SegmentReader};
use crate::{catalog::Recording, frame::HEADER};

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

/// Passes each data frame of a recording to `visit`, until it returns `Break`.
pub(super) fn dump(
    reader: &SegmentReader<'_>,
    recording: &Recording,
    mut visit: impl FnMut(RecordedFrame<'_>) -> ControlFlow<()>,
) -> Result<(), ToolError> {
    let end = reader.end_of(recording)?;
    for segment in recording.segments_with_data(end) {
        let goes_on = reader.walk(recording, segment, end, |offset, header, aligned| {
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
