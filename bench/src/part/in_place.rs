//! A reader on the archive's machine that reads a recording in place, without a replay.

use std::{io, path::Path};

use taranis_runtime::mem::{Region, RegionMapper};

use super::timed::MessageCount;
use crate::{error::BenchError, settings::MESSAGE_MIN, wire::HEADER};

/// The offset of a frame's type in its header, and the type of a padding frame.
const TYPE_AT: usize = 6;
const PADDING: [u8; 2] = [0, 0];

/// Reads the first `length` bytes of a recording that starts at position 0, and counts its
/// messages. Like the subscriber of a replay, it looks only at the start of each message.
pub(super) fn read_recording(
    archive_dir: &Path,
    recording_id: i64,
    length: i64,
) -> Result<MessageCount, BenchError> {
    let (mut taken, mut base) = (MessageCount::default(), 0);
    while base < length as usize {
        let path = archive_dir.join(format!("{recording_id}-{base}.rec"));
        let segment = RegionMapper::of_files_to_read().open(&path);
        let read = segment.and_then(|segment| {
            let end = segment.len().min(length as usize - base);
            base += segment.len();
            read_frames(&segment, end, &mut taken)
        });
        let is_ordered = read.map_err(BenchError::system(path.display().to_string()))?;
        taken.check(is_ordered)?;
    }
    Ok(taken)
}

/// Counts the messages in the frames before `end`, and returns whether they were in order.
fn read_frames(segment: &Region, end: usize, taken: &mut MessageCount) -> io::Result<bool> {
    let (mut header, mut message, mut at) = ([0; 8], [0; MESSAGE_MIN], 0);
    while at < end {
        segment.read(at, &mut header).map_err(io::Error::other)?;
        let length = u32::from_le_bytes([header[0], header[1], header[2], header[3]]) as usize;
        if length < HEADER {
            return Ok(false);
        }
        if header[TYPE_AT..] != PADDING {
            (segment.read(at + HEADER, &mut message)).map_err(io::Error::other)?;
            if !taken.take_start(&message, length - HEADER) {
                return Ok(false);
            }
        }
        at += length.next_multiple_of(HEADER);
    }
    Ok(true)
}
