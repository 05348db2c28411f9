//! Buffers for copies of frames with their checksums inserted (06 §3.2). The copies are needed
//! because the recorder must not modify the term buffer. A synced direct write needs a copy too, which
//! includes its partial pages.

use taranis_runtime::{
    io::Durability,
    mem::{Region, Span},
};
use taranis_transport::log::frame::aligned;

use super::{WriterSettings, flight::WRITES_MAX, pages::PAGE};
use crate::{
    checksum::Checksum,
    context::WriteMode,
    frame::{FrameHeader, HEADER, put_session_id},
};

/// Buffers for copies of frames, one for each write that can be in flight.
#[derive(Debug)]
pub(super) struct Copies {
    checksum: Option<Checksum>,
    region: Region,
    slot_length: usize,
    in_use: [bool; WRITES_MAX],
    scratch: Vec<u8>,
    /// The length of the last copy, which `scratch` still holds.
    last_length: usize,
}

impl Copies {
    /// Creates buffers for copies of at most `length_max` bytes, if these settings need any.
    pub(super) fn if_needed(settings: &WriterSettings, length_max: usize) -> Option<Self> {
        let is_padded =
            (settings.mode, settings.durability) == (WriteMode::Direct, Durability::OnDisk);
        // The extra page lets a copy have the same offset within a page as it has in the file.
        let slot_length = length_max.next_multiple_of(PAGE) + PAGE;
        (is_padded || settings.checksum.is_some()).then(|| Self {
            checksum: settings.checksum,
            region: Region::heap(slot_length * WRITES_MAX),
            slot_length,
            in_use: [false; WRITES_MAX],
            scratch: vec![0; length_max],
            last_length: 0,
        })
    }

    /// Copies whole frames into a free slot, at the same offset within a page as `file_offset`, and
    /// replaces each data frame's session id with its checksum, if any. Returns the slot and the copy.
    pub(super) fn copy(&mut self, frames: &Span, file_offset: u64) -> (usize, Span) {
        let slot = self
            .in_use
            .iter()
            .position(|in_use| !in_use)
            .expect("there are as many copies as writes");
        self.in_use[slot] = true;
        let bytes = &mut self.scratch[..frames.len()];
        frames.read(bytes);
        if let Some(checksum) = self.checksum {
            put_checksums(bytes, checksum);
        }
        self.last_length = bytes.len();
        let at = slot * self.slot_length + (file_offset % PAGE as u64) as usize;
        self.region
            .write(at, bytes)
            .expect("a copy is no longer than its slot");
        let span = self.region.span(at, bytes.len());
        (slot, span.expect("a copy lies inside its slot"))
    }

    /// Returns the bytes of the last copy, if they have checksums.
    #[inline]
    pub(super) fn last_checksummed(&self) -> Option<&[u8]> {
        self.checksum.map(|_| &self.scratch[..self.last_length])
    }

    pub(super) fn give_back(&mut self, slot: usize) {
        self.in_use[slot] = false;
    }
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
