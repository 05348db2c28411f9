//! Page buffers for direct I/O. Data that does not fill a whole page of the term buffer is copied
//! here and written from here.

use taranis_runtime::mem::{Region, Span};

use super::flight::WRITES_MAX;

/// The unit of size and alignment for direct writes.
pub(super) const PAGE: usize = 4096;
/// The number of page buffers: one per in-flight write, plus the one being filled.
const PAGES: usize = WRITES_MAX + 1;

/// The page buffers of a recording. The "open" page is the one being filled: it contains the
/// current position, and holds zeros after that position.
#[derive(Debug)]
pub(super) struct OpenPages {
    region: Region,
    in_use: [bool; PAGES],
    /// The index of the page being filled.
    open: usize,
    /// The number of filled bytes in the open page, from 0 to 4,095.
    filled: usize,
    /// Whether the open page has bytes that were not yet submitted for writing.
    dirty: bool,
    /// The buffer through which bytes are copied between regions.
    scratch: Vec<u8>,
}

impl OpenPages {
    pub(super) fn new() -> Self {
        let mut in_use = [false; PAGES];
        in_use[0] = true;
        Self {
            region: Region::heap(PAGES * PAGE),
            in_use,
            open: 0,
            filled: 0,
            dirty: false,
            scratch: vec![0; PAGE],
        }
    }

    /// Returns the number of filled bytes in the open page.
    pub(super) fn filled(&self) -> usize {
        self.filled
    }

    pub(super) fn is_dirty(&self) -> bool {
        self.dirty
    }

    /// Resets the open page. It is zeroed, and appending starts at offset `filled`. The file's
    /// bytes before that offset are zeros too, or must be read into the page first.
    pub(super) fn begin(&mut self, filled: usize) {
        self.filled = filled;
        self.dirty = false;
        self.zero_from(0);
    }

    /// Returns the open page's memory, so that an extension can read the recording's last partial
    /// page into it.
    pub(super) fn load(&self) -> Span {
        self.span(self.open)
    }

    /// Finishes reading the open page from the file, by zeroing everything after the filled bytes.
    pub(super) fn loaded(&self) {
        self.zero_from(self.filled);
    }

    /// Appends bytes to the open page. They must fit.
    pub(super) fn append(&mut self, bytes: &Span) {
        let copy = &mut self.scratch[..bytes.len()];
        bytes.read(copy);
        self.region
            .write(self.open * PAGE + self.filled, copy)
            .expect("the caller appends no more than the page has room for");
        self.filled += bytes.len();
        self.dirty = true;
    }

    /// Completes a copy of the next frames to whole pages, and returns those. The open page's bytes go
    /// before the frames, and zeros after them. Their last partial page becomes the open page.
    pub(super) fn complete(&mut self, frames: &Span) -> Span {
        const HAS_ROOM: &str = "a copy has room for its first and last page";
        let (region, start) = (frames.region(), frames.offset() - self.filled);
        let end = frames.offset() + frames.len();
        let (open, head) = (self.span(self.open), &mut self.scratch[..self.filled]);
        open.read(head);
        region.write(start, head).expect(HAS_ROOM);
        let whole = region.span(start, end.next_multiple_of(PAGE) - start);
        let whole = whole.expect(HAS_ROOM);
        region.zero(end, start + whole.len() - end).expect(HAS_ROOM);
        let last = end / PAGE * PAGE;
        if last > start {
            self.begin(0);
        }
        let from = last.max(frames.offset());
        self.append(&region.span(from, end - from).expect(HAS_ROOM));
        self.dirty = false;
        whole
    }

    /// Skips `count` bytes, which stay zero.
    pub(super) fn skip(&mut self, count: usize) {
        self.filled += count;
    }

    /// Returns the partly filled page for writing. The page stays open.
    pub(super) fn write_open(&mut self) -> Span {
        self.dirty = false;
        self.span(self.open)
    }

    /// Returns the index and the memory of the page that is now full, and opens a new page.
    pub(super) fn write_full(&mut self) -> (usize, Span) {
        let full = self.open;
        self.open = self
            .in_use
            .iter()
            .position(|in_use| !in_use)
            .expect("there are more pages than writes");
        self.in_use[self.open] = true;
        self.begin(0);
        (full, self.span(full))
    }

    /// Releases a full page after its write has completed.
    pub(super) fn give_back(&mut self, page: usize) {
        self.in_use[page] = false;
    }

    fn zero_from(&self, offset: usize) {
        self.region
            .zero(self.open * PAGE + offset, PAGE - offset)
            .expect("every page lies inside the region");
    }

    fn span(&self, page: usize) -> Span {
        self.region
            .span(page * PAGE, PAGE)
            .expect("every page lies inside the region")
    }
}
