//! Verifies the recorded checksums of replayed frames before any subscriber can see the frames
//! (07 §7.3).

use taranis_runtime::mem::Span;
use taranis_transport::log::{
    frame::aligned,
    load::{FirstHeader, is_filler},
};

use crate::{
    checksum::Checksum,
    frame::{FrameHeader, HEADER},
};

/// The checksum verifier of one replay.
#[derive(Debug)]
pub(super) struct Checksums {
    checksum: Checksum,
    /// The part of the log buffer that received the last read, excluding its first frame header.
    room: Option<Span>,
    /// A private copy of the frames, because the log buffer is shared memory and cannot be borrowed
    /// as a slice.
    copy: Vec<u8>,
}

/// A frame whose computed checksum differs from the recorded one.
pub(super) struct Mismatch {
    /// The frame's offset from the start of the read.
    pub(super) offset: usize,
    pub(super) recorded: i32,
    pub(super) computed: i32,
}

impl Checksums {
    pub(super) const fn new(checksum: Checksum) -> Self {
        Self {
            checksum,
            room: None,
            copy: Vec::new(),
        }
    }

    pub(super) fn expect_in(&mut self, room: &Span) {
        self.room = Some(room.clone());
    }

    /// Returns the first mismatch among the frames that would be published. The read returned
    /// `filled` bytes, and the replay still needs `wanted` bytes, so those are the whole data
    /// frames that start before offset `wanted`.
    pub(super) fn mismatch(
        &mut self,
        first: &FirstHeader,
        filled: usize,
        wanted: i64,
    ) -> Option<Mismatch> {
        let room = self.room.take()?;
        self.copy.resize(filled, 0);
        let frames = &mut *self.copy;
        let (header, rest) = frames.split_first_chunk_mut()?;
        *header = *first;
        room.read(rest);
        self.mismatch_in(&self.copy, wanted)
    }

    /// Like [`Self::mismatch`], for bytes in private memory.
    pub(super) fn mismatch_in(&self, frames: &[u8], wanted: i64) -> Option<Mismatch> {
        let mut offset = 0;
        while (offset as i64) < wanted {
            let header = FrameHeader::read(frames.get(offset..)?)?;
            let length = usize::try_from(aligned(header.length)).ok()?;
            if header.is_padding {
                offset += (length >= HEADER && is_filler(&frames[offset..])).then_some(length)?;
                continue;
            }
            let computed = self.checksum.of(frames[offset..].get(HEADER..length)?);
            if computed != header.session_id {
                return Some(Mismatch {
                    offset,
                    recorded: header.session_id,
                    computed,
                });
            }
            offset += length;
        }
        None
    }
}
