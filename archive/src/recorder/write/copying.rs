//! The writer's handling of frames that are written from a copy, one piece or one batch at a time.

use taranis_runtime::{
    io::{FileAccess, FileOps},
    mem::Span,
};

use super::{
    Writer,
    mode::{Mode, copy_length_max},
};
use crate::recorder::{
    block::Piece,
    copies::Copies,
    flight::{Write, WriteBuffer},
    open::OpenSegment,
};

impl Writer {
    /// Copies the piece that is about to be taken, if it is written from a copy. Returns its bytes as they
    /// will be in the file.
    #[inline]
    pub(in crate::recorder) fn copy(&mut self, piece: &Piece) -> Option<&[u8]> {
        let copies = self.mode.copies_mut().filter(|_| !piece.is_padding)?;
        Some(copies.append(piece))
    }

    /// Writes the batch's data frames, or else its padding frame, if no write is in flight. A full batch is
    /// queued behind one. Returns the work count.
    #[inline]
    pub(super) fn write_batch(&mut self, to: OpenSegment, files: &mut FileOps) -> usize {
        let Mode::Batched { copies, batch, .. } = &mut self.mode else {
            return 0;
        };
        let is_due = self.flight.is_empty() || self.flight.has_room_behind() && batch.is_full();
        if !is_due {
            return 0;
        }
        if let Some(frames) = batch.take_frames()
            && let Some((slot, span)) = copies.finish()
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
        if let Mode::Batched {
            copies,
            batch,
            zeros,
        } = &mut self.mode
        {
            let length_max = copy_length_max(&self.settings, zeros.is_some());
            if batch.grow(length_max) {
                copies.grow(length_max);
            }
        }
    }

    /// Returns the memory to write a piece from: the term buffer, or a copy with checksums.
    #[inline]
    pub(super) fn source(&mut self, piece: &Piece) -> (Span, WriteBuffer) {
        match self.mode.copies_mut().and_then(Copies::finish) {
            Some((slot, span)) => (span, WriteBuffer::Copy(slot)),
            None => (piece.span.clone(), WriteBuffer::Term),
        }
    }

    /// Releases the buffer that a write has held.
    #[inline]
    pub(super) fn give_back(&mut self, hold: WriteBuffer) {
        match (hold, &mut self.pages, self.mode.copies_mut()) {
            (WriteBuffer::Page(page), Some(pages), _) => pages.give_back(page),
            (WriteBuffer::Copy(slot), _, Some(copies)) => copies.give_back(slot),
            _ => {}
        }
    }
}
