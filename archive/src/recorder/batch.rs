//! The frames that a synced recording gathers for its next write.
//!
//! The disk gets only one synced write at a time. In a flood, the frames of the next one are copied and
//! checksummed meanwhile, and a full batch is queued behind it, so that the disk waits for no thread.

use std::ops::Range;

use super::block::Piece;

/// The length from which a write in flight indicates a flood. After a shorter one, frames stay in the term
/// buffer, because taking them one by one would cost more than it saves.
const FLOOD_WRITE: i64 = 64 << 10;

/// What has been taken from the image, but is in no write yet.
#[derive(Debug)]
pub(super) struct Batch {
    /// The greatest length of the frames of one write.
    length_max: usize,
    term_length: i64,
    longest_frame: usize,
    /// The positions of the data frames. Their bytes are in the open copy.
    frames: Option<Range<i64>>,
    /// A padding frame that follows them, and ends the batch.
    padding: Option<Piece>,
    /// The length of the frames of the last write.
    last_length: i64,
}

impl Batch {
    pub(super) fn new(length_max: usize, term_length: i32, mtu_length: i32) -> Self {
        Self {
            length_max,
            term_length: term_length.into(),
            longest_frame: mtu_length.unsigned_abs() as usize,
            frames: None,
            padding: None,
            last_length: 0,
        }
    }

    #[inline]
    pub(super) const fn is_empty(&self) -> bool {
        self.frames.is_none() && self.padding.is_none()
    }

    /// Returns how many more bytes the batch takes now, if any. Recovery relies on a write lying in one term.
    #[inline]
    pub(super) fn room(&self, is_writing: bool) -> Option<usize> {
        if self.padding.is_some() || is_writing && self.last_length < FLOOD_WRITE {
            return None;
        }
        let Some(frames) = &self.frames else {
            return Some(self.length_max);
        };
        let room = self.length_max - (frames.end - frames.start) as usize;
        (frames.end % self.term_length != 0 && room >= self.longest_frame).then_some(room)
    }

    #[inline]
    pub(super) fn add(&mut self, piece: &Piece) {
        if piece.is_padding {
            self.padding = Some(piece.clone());
        } else {
            let start = self.frames.as_ref().map_or(piece.position, |it| it.start);
            self.frames = Some(start..piece.next_position);
        }
    }

    /// Returns whether it has data frames, and can take no more.
    #[inline]
    pub(super) fn is_full(&self) -> bool {
        self.frames.is_some() && self.room(false).is_none()
    }

    /// Removes the data frames, for a write.
    #[inline]
    pub(super) fn take_frames(&mut self) -> Option<Range<i64>> {
        let frames = self.frames.take()?;
        self.last_length = frames.end - frames.start;
        Some(frames)
    }

    /// Raises the greatest length if the last write has come near it, and returns whether it did. The batch must
    /// have no frames.
    #[inline]
    pub(super) const fn grow(&mut self, length_max: usize) -> bool {
        let grows = length_max > self.length_max && self.last_length as usize > self.length_max / 2;
        if grows {
            self.length_max = length_max;
        }
        grows
    }

    /// Removes the padding frame, once the data frames have been taken.
    #[inline]
    pub(super) fn take_padding(&mut self) -> Option<Piece> {
        self.padding.take()
    }
}
