//! The writer's handling of whole and partial pages in direct mode.

use taranis_runtime::io::{FileOps, Outcome};

use super::{PageLoad, Writer};
use crate::{
    io_failure::failure_of,
    recorder::{
        block::Piece,
        flight::{Write, WriteBuffer, part},
        open::OpenSegment,
        pages::PAGE,
    },
};

impl Writer {
    /// Takes data frames in direct mode: fills up the buffer of the partial page, submits the whole
    /// pages, and copies the remainder into a new page buffer.
    pub(super) fn take_pages(&mut self, piece: &Piece, to: OpenSegment, files: &mut FileOps) {
        let at = to.offset(piece.position);
        let (span, hold) = self.source(piece, at);
        let Some(pages) = &mut self.pages else { return };
        let recorded_to = |end: usize| {
            if end == span.len() {
                piece.next_position
            } else {
                piece.position
            }
        };
        let mut done = 0;
        if pages.filled() > 0 {
            done = (PAGE - pages.filled()).min(span.len());
            pages.append(&part(&span, 0, done));
            if pages.filled() == PAGE {
                let page_at = at + done as u64 - PAGE as u64;
                let (page, full) = pages.write_full();
                let hold = WriteBuffer::Page(page);
                let write = Write::new(to.file, full, page_at, recorded_to(done), hold);
                self.flight.add(write, files);
            }
        }
        let whole = (span.len() - done) / PAGE * PAGE;
        if whole > 0 {
            let (bytes, at) = (part(&span, done, whole), at + done as u64);
            done += whole;
            let write = Write::new(to.file, bytes, at, recorded_to(done), hold);
            self.flight.add(write, files);
        } else if let (WriteBuffer::Copy(slot), Some(copies)) = (hold, &mut self.copies) {
            copies.give_back(slot);
        }
        if done < span.len() {
            pages.append(&part(&span, done, span.len() - done));
        }
    }

    /// Takes a padding frame in direct mode. Only its header is written, because the rest has been
    /// zero since the file was created.
    pub(super) fn take_padding(&mut self, piece: &Piece, to: OpenSegment, files: &mut FileOps) {
        let Some(pages) = &mut self.pages else { return };
        let at = to.offset(piece.position);
        let end = to.offset(piece.next_position);
        pages.append(&piece.span);
        let page_end = (at / PAGE as u64 + 1) * PAGE as u64;
        if end < page_end {
            pages.skip((end - at) as usize - piece.span.len());
            return;
        }
        let (page, full) = pages.write_full();
        let at = page_end - PAGE as u64;
        let hold = WriteBuffer::Page(page);
        let write = Write::new(to.file, full, at, piece.next_position, hold);
        self.flight.add(write, files);
        pages.begin((end % PAGE as u64) as usize);
    }

    pub(super) fn load_page(&mut self, from: OpenSegment, files: &mut FileOps) -> usize {
        let Some(pages) = &self.pages else { return 0 };
        let at = from.offset(self.taken) - pages.filled() as u64;
        let Ok(ticket) = files.read(from.file, pages.load(), at) else {
            return 0;
        };
        self.loading = PageLoad::InFlight(ticket);
        1
    }

    pub(super) fn page_loaded(&mut self, outcome: &Outcome) {
        self.loading = PageLoad::Done;
        match (outcome, &self.pages) {
            (Outcome::Moved(PAGE), Some(pages)) => pages.loaded(),
            (other, _) => self.fail("reading a page", self.taken, failure_of(other)),
        }
    }

    pub(super) fn write_open_page(&mut self, to: OpenSegment, files: &mut FileOps) -> usize {
        let is_free = self.flight.is_empty();
        let Some(pages) = self
            .pages
            .as_mut()
            .filter(|pages| is_free && pages.is_dirty())
        else {
            return 0;
        };
        let at = to.offset(self.taken) - pages.filled() as u64;
        let span = pages.write_open();
        let write = Write::new(to.file, span, at, self.taken, WriteBuffer::OpenPage);
        self.flight.add(write, files);
        1
    }
}
