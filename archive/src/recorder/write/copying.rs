//! The writer's handling of frames that are written from a copy, one piece or one batch at a time.

use taranis_runtime::{
    io::{Durability, FileAccess, FileOps},
    mem::Span,
};

use super::{BYTES_PER_TURN, Writer};
use crate::{
    context::WriteMode,
    recorder::{
        batch::Batch,
        block::Piece,
        copies::Copies,
        flight::{Write, WriteBuffer},
        open::OpenSegment,
    },
};

/// The longest synced write that the helper thread makes, before and in a flood. There, each commits the file
/// system's journal, which takes much of a core unless the writes are long.
const HELPER_WRITE_MAX: usize = 1 << 20;
const FLOOD_WRITE_MAX: usize = 4 << 20;

impl Writer {
    pub(super) fn allocate_copies(&mut self) {
        let (length_max, term_length) = (
            self.copy_length_max().min(HELPER_WRITE_MAX),
            self.geometry.shape().term_length(),
        );
        self.copies = Copies::if_needed(&self.settings, length_max);
        let is_batched = self.copies.is_some() && self.settings.durability == Durability::OnDisk;
        self.batch = is_batched.then(|| Batch::new(length_max, term_length, self.longest_frame));
    }

    pub(super) fn copy_length_max(&self) -> usize {
        let is_on_helper = self.zeros.is_some() || self.settings.mode == WriteMode::Buffered;
        if is_on_helper && self.settings.durability == Durability::OnDisk {
            // Recovery knows that a write is no longer than the greater of the first two.
            (self.settings.io_length_max).clamp(BYTES_PER_TURN, FLOOD_WRITE_MAX)
        } else {
            BYTES_PER_TURN
        }
    }

    /// Copies the piece that is about to be taken, if it is written from a copy. Returns its bytes as they
    /// will be in the file.
    #[inline]
    pub(in crate::recorder) fn copy(&mut self, piece: &Piece) -> Option<&[u8]> {
        let copies = self.copies.as_mut().filter(|_| !piece.is_padding)?;
        Some(copies.append(piece))
    }

    /// Writes the batch's data frames, or else its padding frame, if no write is in flight. A full batch is
    /// queued behind one. Returns the work count.
    #[inline]
    pub(super) fn write_batch(&mut self, to: OpenSegment, files: &mut FileOps) -> usize {
        let flight = &self.flight;
        let is_due =
            |it: &&mut Batch| flight.is_empty() || flight.has_room_behind() && it.is_full();
        let Some(batch) = self.batch.as_mut().filter(is_due) else {
            return 0;
        };
        if let Some(frames) = batch.take_frames()
            && let Some((slot, span)) = self.copies.as_mut().and_then(Copies::finish)
        {
            self.choose_thread(frames.start, span.len());
            let (span, at) = self.complete_pages(span, to.offset(frames.start));
            let write = Write::new(to.file, span, at, frames.end, WriteBuffer::Copy(slot));
            self.flight.add(write, files);
            self.grow_in_flood();
        } else if let Some(padding) = batch.take_padding() {
            self.choose_thread(padding.position, padding.span.len());
            match to.access {
                FileAccess::Buffered => self.take_buffered(&padding, to, files),
                FileAccess::Direct => self.take_padding(&padding, to, files),
            }
        } else {
            return 0;
        }
        1
    }

    #[inline]
    fn grow_in_flood(&mut self) {
        let length_max = self.copy_length_max();
        if let (Some(batch), Some(copies)) = (&mut self.batch, &mut self.copies)
            && batch.grow(length_max)
        {
            copies.grow(length_max);
        }
    }

    /// Returns the memory to write a piece from: the term buffer, or a copy with checksums.
    #[inline]
    pub(super) fn source(&mut self, piece: &Piece) -> (Span, WriteBuffer) {
        match self.copies.as_mut().and_then(Copies::finish) {
            Some((slot, span)) => (span, WriteBuffer::Copy(slot)),
            None => (piece.span.clone(), WriteBuffer::Term),
        }
    }

    /// Releases the buffer that a write has held.
    #[inline]
    pub(super) fn give_back(&mut self, hold: WriteBuffer) {
        match (hold, &mut self.pages, &mut self.copies) {
            (WriteBuffer::Page(page), Some(pages), _) => pages.give_back(page),
            (WriteBuffer::Copy(slot), _, Some(copies)) => copies.give_back(slot),
            _ => {}
        }
    }
}
