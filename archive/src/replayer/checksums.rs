//! Verifies the recorded checksums of replayed frames before any subscriber can see the frames
//! (07 §7.3).

use taranis_runtime::mem::Span;
use taranis_transport::log::{frame::aligned, load::FirstHeader};

use crate::{
    checksum::Checksum,
    frame::{FrameHeader, HEADER},
};

/// The checks of one replay.
#[derive(Debug)]
pub(super) struct Checksums {
    checksum: Checksum,
    /// Where the last read went, but for its first header.
    room: Option<Span>,
    /// A log is shared memory, of which there are no slices.
    copy: Vec<u8>,
}

/// A frame that is not as it was recorded.
pub(super) struct Mismatch {
    /// Bytes from the begin of the read.
    pub(super) offset: usize,
    pub(super) recorded: i32,
    pub(super) computed: i32,
}

impl Checksums {
    /// For reads of at most that length.
    pub(super) fn new(checksum: Checksum, read_length: usize) -> Self {
        Self {
            checksum,
            room: None,
            copy: vec![0; read_length],
        }
    }

    pub(super) fn expect_in(&mut self, room: &Span) {
        self.room = Some(room.clone());
    }

    /// The first among the frames that would be published: whole data frames within `filled` bytes that begin before `wanted`.
    pub(super) fn mismatch(
        &mut self,
        first: &FirstHeader,
        filled: usize,
        wanted: i64,
    ) -> Option<Mismatch> {
        let frames = &mut self.copy[..filled];
        let (header, rest) = frames.split_first_chunk_mut()?;
        *header = *first;
        self.room.take()?.read(rest);
        let mut offset = 0;
        while (offset as i64) < wanted {
            let header = FrameHeader::read(&frames[offset..]).filter(|one| !one.is_padding)?;
            let length = usize::try_from(aligned(header.length)).ok()?;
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
