//! Buffers for copies of frames with their checksums inserted (06 §3.2). The copies are needed
//! because the recorder must not modify the term buffer. A synced direct write needs a copy too, which
//! includes its partial pages.

use std::{iter, ops::Range};

use taranis_runtime::{
    io::Durability,
    mem::{Span, buffer::Buffer},
};
use taranis_transport::log::frame::aligned;

use super::{Piece, WriterSettings, flight::WRITES_MAX, pages::PAGE};
use crate::{
    checksum::Checksum,
    context::WriteMode,
    frame::{FrameHeader, HEADER, put_session_id},
};

/// Buffers for copies of frames, one for each write that can be in flight or in preparation.
#[derive(Debug)]
pub(super) struct Copies {
    checksum: Option<Checksum>,
    /// Each buffer, and whether a copy or its write holds it.
    slots: Vec<(Buffer, bool)>,
    open: Option<OpenCopy>,
    /// The length of the buffers, once a flood needs longer ones.
    flood_length: usize,
}

/// The copy to which frames are appended.
#[derive(Debug)]
struct OpenCopy {
    slot: usize,
    bytes: Range<usize>,
    /// The position after its last frame.
    next_position: i64,
}

impl Copies {
    /// Creates buffers for copies of at most `length_max` bytes, if these settings need any.
    pub(super) fn if_needed(settings: &WriterSettings, length_max: usize) -> Option<Self> {
        let is_synced = settings.durability == Durability::OnDisk;
        let is_padded = is_synced && settings.mode == WriteMode::Direct;
        let slot = || (Buffer::new(buffer_length(length_max)), false);
        let count = if is_synced { 2 } else { WRITES_MAX };
        (is_padded || settings.checksum.is_some()).then(|| Self {
            checksum: settings.checksum,
            slots: iter::repeat_with(slot).take(count).collect(),
            open: None,
            flood_length: 0,
        })
    }

    /// Lets the copies that are opened from now on have this length. Only a recording with a flood pays for
    /// the huge pages.
    pub(super) fn grow(&mut self, length_max: usize) {
        self.flood_length = buffer_length(length_max);
    }

    /// Appends data frames to the open copy, unless they are its last ones already, and replaces the session
    /// id of each with its checksum, if any. Returns their bytes in the copy.
    #[inline]
    pub(super) fn append(&mut self, frames: &Piece) -> &[u8] {
        let open = self.open.get_or_insert_with(|| {
            let free = self.slots.iter().position(|(_, in_use)| !in_use);
            let slot = free.expect("there are as many copies as writes");
            let buffer = &mut self.slots[slot].0;
            if buffer
                .bytes()
                .is_some_and(|it| it.len() < self.flood_length)
            {
                *buffer = Buffer::in_huge_pages(self.flood_length);
            }
            // A segment's base position is a multiple of the page length.
            let at = frames.position as usize % PAGE;
            OpenCopy {
                slot,
                bytes: at..at,
                next_position: frames.position,
            }
        });
        let (buffer, in_use) = &mut self.slots[open.slot];
        let is_new = open.next_position < frames.next_position;
        if is_new {
            open.bytes.end += frames.span.len();
            (open.next_position, *in_use) = (frames.next_position, true);
        }
        let bytes = buffer.bytes_mut().expect("no write holds an open copy");
        let bytes = &mut bytes[open.bytes.end - frames.span.len()..open.bytes.end];
        if is_new {
            frames.span.read(bytes);
            if let Some(checksum) = self.checksum {
                put_checksums(bytes, checksum);
            }
        }
        bytes
    }

    /// Ends the open copy, and returns its slot and its bytes for a write.
    #[inline]
    pub(super) fn finish(&mut self) -> Option<(usize, Span)> {
        let OpenCopy { slot, bytes, .. } = self.open.take()?;
        Some((slot, self.slots[slot].0.lend(bytes)))
    }

    /// Frees a slot, once no span of it is left.
    #[inline]
    pub(super) fn give_back(&mut self, slot: usize) {
        self.slots[slot].1 = false;
    }
}

/// The extra page lets a copy have the same offset within a page as it has in the file.
const fn buffer_length(copy_length: usize) -> usize {
    copy_length.next_multiple_of(PAGE) + PAGE
}

/// Replaces the session id of each data frame with the frame's checksum.
fn put_checksums(frames: &mut [u8], checksum: Checksum) {
    let mut rest = frames;
    while let Some(header) = FrameHeader::read(rest) {
        // The lengths were checked when the frames were read, but another process can modify the
        // term buffer, so check them again.
        let step = usize::try_from(aligned(header.length)).unwrap_or(0);
        if step < HEADER || step > rest.len() {
            return;
        }
        let (frame, next) = rest.split_at_mut(step);
        if !header.is_padding {
            let value = checksum.of(&frame[HEADER..]);
            put_session_id(frame, value);
        }
        rest = next;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(payload: &[u8], frame_type: u8) -> Vec<u8> {
        let mut frame = vec![0; 32];
        frame[..4].copy_from_slice(&(32 + payload.len() as i32).to_le_bytes());
        frame[6] = frame_type;
        frame[12..16].copy_from_slice(&[9; 4]);
        frame.extend(payload);
        frame.resize(frame.len().next_multiple_of(32), 0);
        frame
    }

    /// The checksum covers the payload and its alignment padding, and padding frames are left
    /// unchanged (06 §3.2).
    #[test]
    fn a_data_frames_session_id_becomes_its_checksum() {
        let mut frames = [frame(b"abc", 1), frame(b"defg", 0), frame(&[7; 40], 1)].concat();
        let before = frames.clone();
        put_checksums(&mut frames, Checksum::Crc32);
        let mut padded = b"abc".to_vec();
        padded.resize(32, 0);
        assert_eq!(frames[12..16], Checksum::Crc32.of(&padded).to_le_bytes());
        assert_eq!(frames[64..128], before[64..128]);
        let last = Checksum::Crc32.of(&before[160..224]);
        assert_eq!(frames[140..144], last.to_le_bytes());
    }

    #[test]
    fn an_invalid_frame_length_stops_checksumming() {
        for length in [-1_i32, 0, 31, i32::MAX, 4096] {
            let mut frames = frame(b"abc", 1);
            frames[..4].copy_from_slice(&length.to_le_bytes());
            let before = frames.clone();
            put_checksums(&mut frames, Checksum::Crc32c);
            if length <= 0 || length > 64 {
                assert_eq!(frames, before, "{length}");
            }
        }
    }
}
