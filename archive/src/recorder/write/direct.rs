//! The writer's handling of whole, partial and zeroed pages in direct mode.

use taranis_runtime::{
    io::{File, FileAccess, FileOps, Outcome},
    mem::Span,
};

use super::{BYTES_PER_TURN, PageLoad, Writer};
use crate::{
    catalog::Recording,
    context::WriteMode,
    io_failure::failure_of,
    recorder::{
        block::Piece,
        flight::{Write, WriteBuffer, part},
        open::OpenSegment,
        pages::PAGE,
        zeros::{Target, Zeros},
    },
};

impl Writer {
    /// Uses direct I/O if the file system supports it, and writes zeros ahead. Call this before the first
    /// duty cycle, and only if writes are synced.
    pub(crate) fn prefer_zeroed_blocks(&mut self, recording: &Recording) {
        if !self.is_direct() {
            self.prefer_direct();
        }
        self.choose_mode(Some(Box::new(Zeros::new(recording))));
    }

    pub(in crate::recorder) fn is_direct(&self) -> bool {
        self.settings.mode == WriteMode::Direct
    }

    /// Tells the zeros how long the last writes have taken.
    #[inline]
    pub(in crate::recorder) fn on_written(&mut self, took_ns: i64) {
        if let Some(zeros) = self.mode.zeros_mut() {
            zeros.on_written(took_ns);
        }
    }

    /// Advances the zeros, and returns the work count. `next` is the file that was created ahead, and the
    /// base position of its segment.
    #[inline]
    pub(in crate::recorder) fn write_zeros(
        &mut self,
        next: Option<(File, i64)>,
        is_stopping: bool,
        now_ns: i64,
        files: &mut FileOps,
    ) -> usize {
        let Some(zeros) = self.mode.zeros_mut() else {
            return 0;
        };
        let open = self.segment.open();
        let open = open.filter(|it| it.access == FileAccess::Direct);
        let target_of = |position| {
            let open = open?;
            let mut segments = [(open.file, open.base)].into_iter().chain(next);
            segments.find_map(|(file, base)| {
                let end = self.geometry.next_base(base);
                let offset = u64::try_from(position - base).ok()?;
                (position < end).then_some(Target { file, offset, end })
            })
        };
        let taken = (!is_stopping && self.failed.is_none()).then_some(self.taken);
        zeros.work(taken, now_ns, target_of, files)
    }

    /// Keeps a write of `length` bytes on the ring only if it is short, and goes into zeroed blocks.
    #[inline]
    pub(super) fn choose_thread(&mut self, position: i64, length: usize) {
        if let Some(zeros) = self.mode.zeros_mut() {
            let is_zeroed = zeros.on_write(position..position + length as i64);
            self.flight
                .use_helper(!is_zeroed || length > BYTES_PER_TURN);
        }
    }

    /// In direct mode, widens a copy of frames and its file offset to whole pages.
    #[inline]
    pub(super) fn complete_pages(&mut self, frames: Span, at: u64) -> (Span, u64) {
        let Some(pages) = &mut self.pages else {
            return (frames, at);
        };
        let at = at - pages.filled() as u64;
        (pages.complete(&frames), at)
    }

    /// Takes data frames in direct mode: fills up the buffer of the partial page, submits the whole
    /// pages, and copies the remainder into a new page buffer.
    pub(super) fn take_pages(&mut self, piece: &Piece, to: OpenSegment, files: &mut FileOps) {
        let at = to.offset(piece.position);
        let (span, hold) = self.source(piece);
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
        } else if let (WriteBuffer::Copy(slot), Some(copies)) = (hold, self.mode.copies_mut()) {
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

    /// Makes the rest of the open segment go through the page cache, if the data before `end` is in that
    /// segment. Returns the segment's end once that is so.
    pub(in crate::recorder) fn use_cache_for(&mut self, end: i64) -> Option<i64> {
        let open = self.segment.open().filter(|it| it.base < end)?;
        if open.access == FileAccess::Direct && self.loading == PageLoad::Done {
            self.loading = PageLoad::Releasing;
        }
        (open.access == FileAccess::Buffered).then(|| self.geometry.next_base(open.base))
    }

    /// Reopens the segment for buffered writes if that is wanted, once no direct write is in flight.
    #[inline]
    pub(super) fn release_page(&mut self, files: &mut FileOps) -> usize {
        let is_due = self.loading == PageLoad::Releasing
            && self.flight.is_empty()
            && self.mode.zeros().is_none_or(Zeros::is_settled);
        if is_due {
            self.segment.reopen_buffered(files);
        }
        usize::from(is_due)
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
