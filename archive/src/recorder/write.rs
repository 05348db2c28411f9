//! The writer of one recording, which writes blocks of frames from the stream to segment files
//! (07 §4.2).

use std::collections::VecDeque;

use taranis_runtime::{
    io::{
        BlockingOps, Completion, Durability, File, FileAccess, FileOps, IoFailure, Outcome, Ticket,
    },
    mem::Span,
};

pub use super::settings::WriterSettings;
use super::{
    Recorded,
    block::Piece,
    copies::Copies,
    flight::{Flight, Hold, Write},
    open::{OpenSegment, Opening, SegmentOpener},
    pages::{OpenPages, PAGE},
};
use crate::{
    catalog::Recording,
    context::WriteMode,
    error::ErrorCode,
    io_failure::{code_of, failure_of},
    segment::{Geometry, SegmentName},
};

/// Most bytes that are staged in one turn where writes go past the page cache, or are copied: a larger direct write keeps
/// the thread in the kernel for long.
pub const BYTES_PER_TURN: usize = 128 * 1024;

/// Segment files of a recording that a power cut can take bytes of, whatever the sync level: the last ones. The one that is written, and
/// the full ones before it that are on their way to the disk.
pub const UNSYNCED_SEGMENTS: usize = 16;

/// What a writer was doing if it failed to open or create a file.
pub(crate) const OPENING: &str = "opening a segment";

/// Turns without a byte that are a pause. A publisher that is scheduled out for a moment makes none.
const TURNS_OF_A_PAUSE: u32 = 64;

/// Writes one recording's frames to its segment files.
///
/// In each turn: [`Self::take`] the pieces that [`Self::limit`] has room for, from [`Self::next_position`] on;
/// [`Self::work`]; give it the completions with [`Self::ended`]. [`Self::recorded`] follows the completed writes: the end of
/// the contiguous part, at a frame's end. Say it in this order: [`ProgressSlot::advance`](super::ProgressSlot::advance), the
/// rec-pos counter, the image's position.
///
/// * *buffered*: one write per piece, straight from the term buffer.
/// * *direct*: whole pages straight from the term buffer; a page that is not whole goes through a page of the writer's,
///   zero beyond the position, and is written when nothing else is under way: so under load it is written once, full.
/// * A recording that is extended goes on in the file it has, in the same way: the page that it stopped in is read first.
/// * A file that is full is synced, whatever the sync level: in the stream's next pause, or when some more are full. Only
///   [`UNSYNCED_SEGMENTS`] may lack bytes after a power cut, so a recording that is faster than its disk for longer than that waits for it.
///
/// # Threading
/// Belongs to the recorder.
#[derive(Debug)]
pub struct Writer {
    settings: WriterSettings,
    recording_id: i64,
    geometry: Geometry,
    segment: SegmentOpener,
    full: VecDeque<FullSegment>,
    /// Files that may lack bytes, with the open one.
    unsynced_max: usize,
    /// Everything before was taken.
    taken: i64,
    /// Where it was a turn ago, and how many turns it has been there.
    paused: (i64, u32),
    recorded: i64,
    bytes_left: usize,
    flight: Flight,
    /// A direct write that ends may hold its file's extents while it waits for the disk, and with them this thread in the next write.
    is_one_at_a_time: bool,
    loading: Loading,
    pages: Option<OpenPages>,
    copies: Option<Copies>,
    failed: Option<WriteFailed>,
}

/// A file that is written whole, on its way to the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct FullSegment {
    file: File,
    /// Position behind it.
    end: i64,
    /// `None` while the queue for file operations was full.
    sync: Option<Ticket>,
}

/// Whether the page that the recording goes on in is here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Loading {
    /// It is to be read.
    Wanted,
    UnderWay(Ticket),
    Done,
}

/// A recording can't be written on: it ends at what is recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("recording {recording_id}: {doing} at position {position} failed: {failure}")]
pub struct WriteFailed {
    /// The recording.
    pub recording_id: i64,
    /// What was being done.
    pub doing: &'static str,
    /// Where the file's bytes begin, or the first that are not recorded.
    pub position: i64,
    /// What the system said.
    pub failure: IoFailure,
}

impl WriteFailed {
    /// Aeron's code for it.
    pub fn code(&self) -> ErrorCode {
        code_of(self.failure)
    }
}

impl Writer {
    /// The writer of a new recording.
    pub fn new(settings: WriterSettings, recording: &Recording) -> Self {
        Self::at(settings, recording, recording.start_position, Opening::New)
    }

    /// The writer of a recording that goes on where it stopped.
    pub fn extending(settings: WriterSettings, recording: &Recording, stop: i64) -> Self {
        let has_bytes = stop != recording.start_position && stop != recording.segment_base(stop);
        Self::at(settings, recording, stop, Opening::Existing { has_bytes })
    }

    fn at(
        settings: WriterSettings,
        recording: &Recording,
        position: i64,
        opening: Opening,
    ) -> Self {
        let copies = settings
            .checksum
            .map(|checksum| Copies::new(checksum, BYTES_PER_TURN));
        let pages = (settings.mode == WriteMode::Direct).then(OpenPages::new);
        Self {
            recording_id: recording.id,
            geometry: recording.geometry,
            segment: SegmentOpener::new(
                SegmentName {
                    recording_id: recording.id,
                    base: recording.segment_base(position),
                },
                recording.geometry,
                settings.mode.access(),
                settings.durability,
                opening,
            ),
            full: VecDeque::with_capacity(UNSYNCED_SEGMENTS),
            unsynced_max: UNSYNCED_SEGMENTS,
            taken: position,
            paused: (position, 0),
            recorded: position,
            bytes_left: 0,
            flight: Flight::new(settings.durability),
            is_one_at_a_time: false,
            loading: Loading::Done,
            pages,
            copies,
            failed: None,
            settings,
        }
    }

    /// Fewer files than [`UNSYNCED_SEGMENTS`] may lack bytes. With 1, a full one is on the disk before the next gets any.
    #[must_use]
    pub fn with_unsynced_segments(mut self, count: usize) -> Self {
        self.unsynced_max = count.clamp(1, UNSYNCED_SEGMENTS);
        self
    }

    /// Goes past the page cache if the file system lets it, one piece at a time. Before the first turn.
    pub(crate) fn prefer_direct(&mut self) {
        self.settings.mode = WriteMode::Direct;
        self.pages = Some(OpenPages::new());
        self.is_one_at_a_time = true;
        self.segment.prefer_direct();
    }

    /// A new turn, with its share of bytes.
    pub fn begin_turn(&mut self) {
        let is_waiting = self.segment.open().is_some() && self.flight.is_empty();
        self.paused = match self.paused {
            (at, turns) if at == self.taken && is_waiting => (at, turns.saturating_add(1)),
            _ => (self.taken, 0),
        };
        let is_buffered = self.settings.mode == WriteMode::Buffered && self.copies.is_none();
        self.bytes_left = if is_buffered {
            self.settings.io_length_max
        } else {
            BYTES_PER_TURN
        };
    }

    /// Most bytes of the next piece; `None` when nothing can be taken now. A padding frame may be longer.
    #[inline]
    pub fn limit(&self) -> Option<usize> {
        let open = self.segment.open()?;
        let is_direct = open.access == FileAccess::Direct;
        // A direct piece may end in two writes: of the page before it, filled up, and of its own pages.
        let writes = if is_direct { 2 } else { 1 };
        let left_in_segment = self.geometry.next_base(open.base) - self.taken;
        let is_possible = self.failed.is_none()
            && self.loading == Loading::Done
            && self.bytes_left > 0
            && left_in_segment > 0
            && self.full.len() < self.unsynced_max
            && self.segment.unsynced_names() <= self.unsynced_max
            && self.flight.room() >= writes
            && (!self.is_one_at_a_time || self.flight.is_empty())
            && !self.flight.has_open_page();
        is_possible.then_some(self.bytes_left)
    }

    /// Where the next piece begins.
    pub fn next_position(&self) -> i64 {
        self.taken
    }

    /// How far the recording is written.
    #[inline]
    pub fn recorded(&self) -> Recorded {
        Recorded::completed(self.recorded)
    }

    /// Why nothing more is written.
    pub fn failed(&self) -> Option<WriteFailed> {
        self.failed
    }

    /// Whether everything that was taken is recorded, or never will be; its files stay there, and nothing is with the system.
    pub fn is_settled(&self) -> bool {
        let is_loading = matches!(self.loading, Loading::UnderWay(_));
        let is_opening = self.segment.ticket().is_some() || is_loading;
        let is_named = self.segment.unsynced_names() == 0 || self.failed.is_some();
        // The next file is there before the recording ends.
        let is_full = self.segment.open().is_some_and(|open| self.is_full(&open));
        let is_written = self.recorded == self.taken && !is_full || self.failed.is_some();
        is_written && is_named && !is_opening && !self.flight.is_staged()
    }

    /// Takes the frames from [`Self::next_position`] on.
    ///
    /// # Panics
    /// For a piece that is not the next one, or when [`Self::limit`] had no room for one.
    pub fn take(&mut self, piece: &Piece, files: &mut FileOps) {
        assert!(self.limit().is_some(), "there was no room for a piece");
        assert_eq!(piece.position, self.taken, "pieces are taken in order");
        let Some(to) = self.segment.open() else {
            return;
        };
        assert!(
            piece.is_well_formed() && piece.next_position <= self.geometry.next_base(to.base),
            "a piece is whole frames of one segment, or the header of one padding frame"
        );
        self.bytes_left = self.bytes_left.saturating_sub(piece.span.len());
        match (to.access, piece.is_padding) {
            (FileAccess::Buffered, _) => self.take_buffered(piece, to, files),
            (FileAccess::Direct, true) => self.take_padding(piece, to, files),
            (FileAccess::Direct, false) => self.take_pages(piece, to, files),
        }
        self.taken = piece.next_position;
    }

    /// Opens files, and writes the page that is not whole when nothing else is under way. Once per turn, at its end.
    pub fn work(&mut self, files: &mut FileOps, chores: &mut BlockingOps) -> usize {
        if self.failed.is_some() {
            return 0;
        }
        let mut work = self.flight.stage(files) + self.sync_full(files);
        match self.segment.open() {
            Some(open) if self.is_full(&open) => {
                work += self.roll(files);
            }
            Some(open) if self.loading == Loading::Wanted => work += self.load_page(open, files),
            Some(open) => work += self.write_open_page(open, files),
            None => {}
        }
        work + self.segment.work(&self.settings.directory, chores)
    }

    fn is_full(&self, open: &OpenSegment) -> bool {
        self.recorded == self.geometry.next_base(open.base)
    }

    /// The open file is full. The next one is begun, unless too many before it are not on the disk yet.
    fn roll(&mut self, files: &mut FileOps) -> usize {
        if self.full.len().max(self.segment.unsynced_names()) + 1 >= UNSYNCED_SEGMENTS {
            return 0;
        }
        let Some(file) = self.segment.roll() else {
            return 0;
        };
        if self.settings.durability == Durability::OnDisk {
            files.release(file);
            return 1;
        }
        self.full.push_back(FullSegment {
            file,
            end: self.recorded,
            sync: None,
        });
        self.sync_full(files)
    }

    fn sync_full(&mut self, files: &mut FileOps) -> usize {
        let (_, turns) = self.paused;
        let at_leisure = if turns < TURNS_OF_A_PAUSE {
            // They wait for a pause: a disk that is flushed holds up what is written next.
            self.unsynced_max / 2
        } else {
            0
        };
        let due = self.full.len().saturating_sub(at_leisure);
        let mut work = 0;
        for full in self.full.iter_mut().take(due) {
            if full.sync.is_some() {
                continue;
            }
            full.sync = files.sync(full.file).ok();
            work += usize::from(full.sync.is_some());
        }
        work
    }

    fn full_synced(&mut self, full: FullSegment, outcome: &Outcome, files: &mut FileOps) {
        files.release(full.file);
        if !matches!(outcome, Outcome::Done) {
            // What it lacks is not known: the next start finds out.
            self.fail("syncing a segment", full.end, failure_of(outcome));
        }
    }

    /// Takes the end of an operation, if it is one of this writer's. Gives it back otherwise.
    pub fn ended(&mut self, completion: Completion, files: &mut FileOps) -> Option<Completion> {
        if self.flight.owns(completion.ticket) {
            self.write_ended(completion.ticket, &completion.outcome);
            return None;
        }
        if self.loading == Loading::UnderWay(completion.ticket) {
            self.page_loaded(&completion.outcome);
            return None;
        }
        let ticket = Some(completion.ticket);
        if let Some(at) = self.full.iter().position(|full| full.sync == ticket)
            && let Some(full) = self.full.remove(at)
        {
            self.full_synced(full, &completion.outcome, files);
            return None;
        }
        if self.segment.names().owns(completion.ticket) {
            if let Err(failure) = self.segment.names().ended(&completion.outcome) {
                self.fail("syncing the directory", self.taken, failure);
            }
            return None;
        }
        if self.segment.ticket() != Some(completion.ticket) {
            return Some(completion);
        }
        match self.segment.ended(completion.outcome, files) {
            Ok(Some(open)) => self.opened(open),
            Ok(None) => {}
            Err(failure) => self.fail(OPENING, self.taken, failure),
        }
        None
    }

    /// Closes the file. Only when it [is settled](Self::is_settled).
    pub fn close(&mut self, files: &mut FileOps) {
        // Behind their syncs: who extends the recording knows nothing of these files.
        for full in self.full.drain(..) {
            if full.sync.is_none() {
                // Where the queue is full, the system writes them in its own time.
                let _ = files.sync(full.file);
            }
            files.release(full.file);
        }
        self.segment.close(files);
    }

    fn take_buffered(&mut self, piece: &Piece, to: OpenSegment, files: &mut FileOps) {
        let at = to.offset(piece.position);
        let (span, hold) = self.source(piece, at);
        self.flight.add(
            Write {
                file: to.file,
                span,
                at,
                recorded_to: piece.next_position,
                hold,
            },
            files,
        );
    }

    /// Frames that lie in pages: fills the page before, gives the whole pages to the system, begins the next one.
    fn take_pages(&mut self, piece: &Piece, to: OpenSegment, files: &mut FileOps) {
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
                let recorded_to = recorded_to(done);
                self.flight.add(
                    Write {
                        file: to.file,
                        span: full,
                        at: page_at,
                        recorded_to,
                        hold: Hold::Page(page),
                    },
                    files,
                );
            }
        }
        let whole = (span.len() - done) / PAGE * PAGE;
        if whole > 0 {
            let (bytes, at) = (part(&span, done, whole), at + done as u64);
            done += whole;
            self.flight.add(
                Write {
                    file: to.file,
                    span: bytes,
                    at,
                    recorded_to: recorded_to(done),
                    hold,
                },
                files,
            );
        } else if let (Hold::Copy(slot), Some(copies)) = (hold, &mut self.copies) {
            copies.give_back(slot);
        }
        if done < span.len() {
            pages.append(&part(&span, done, span.len() - done));
        }
    }

    /// A padding frame: its header is written; the file's bytes behind it are zeros since it was made.
    fn take_padding(&mut self, piece: &Piece, to: OpenSegment, files: &mut FileOps) {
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
        let hold = Hold::Page(page);
        self.flight.add(
            Write {
                file: to.file,
                span: full,
                at,
                recorded_to: piece.next_position,
                hold,
            },
            files,
        );
        pages.begin((end % PAGE as u64) as usize);
    }

    fn load_page(&mut self, from: OpenSegment, files: &mut FileOps) -> usize {
        let Some(pages) = &self.pages else { return 0 };
        let at = from.offset(self.taken) - pages.filled() as u64;
        let Ok(ticket) = files.read(from.file, pages.load(), at) else {
            return 0;
        };
        self.loading = Loading::UnderWay(ticket);
        1
    }

    fn page_loaded(&mut self, outcome: &Outcome) {
        self.loading = Loading::Done;
        match (outcome, &self.pages) {
            (Outcome::Moved(PAGE), Some(pages)) => pages.loaded(),
            (other, _) => self.fail("reading a page", self.taken, failure_of(other)),
        }
    }

    fn write_open_page(&mut self, to: OpenSegment, files: &mut FileOps) -> usize {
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
        self.flight.add(
            Write {
                file: to.file,
                span,
                at,
                recorded_to: self.taken,
                hold: Hold::OpenPage,
            },
            files,
        );
        1
    }

    /// What a piece is written from: the term buffer, or a copy with checksums.
    fn source(&mut self, piece: &Piece, at: u64) -> (Span, Hold) {
        match &mut self.copies {
            Some(copies) if !piece.is_padding => {
                let (slot, span) = copies.copy(&piece.span, at);
                (span, Hold::Copy(slot))
            }
            _ => (piece.span.clone(), Hold::Term),
        }
    }

    fn write_ended(&mut self, ticket: Ticket, outcome: &Outcome) {
        match self.flight.ended(ticket, outcome) {
            Ok(Some(Hold::Page(page))) => {
                if let Some(pages) = &mut self.pages {
                    pages.give_back(page);
                }
            }
            Ok(Some(Hold::Copy(slot))) => {
                if let Some(copies) = &mut self.copies {
                    copies.give_back(slot);
                }
            }
            Ok(Some(Hold::Term | Hold::OpenPage) | None) => {}
            Err(failure) => self.fail("writing", self.recorded, failure),
        }
        if let Some(recorded) = self.flight.contiguous() {
            self.recorded = recorded;
        }
    }

    fn opened(&mut self, open: OpenSegment) {
        let block = match open.access {
            FileAccess::Buffered => {
                (self.settings.mode, self.pages) = (WriteMode::Buffered, None);
                1
            }
            FileAccess::Direct => PAGE,
        };
        self.flight.set_block(block);
        if let Some(pages) = &mut self.pages {
            let filled = open.offset(self.taken) % PAGE as u64;
            pages.begin(filled as usize);
            if filled > 0 && !open.is_new {
                self.loading = Loading::Wanted;
            }
        }
    }

    fn fail(&mut self, doing: &'static str, position: i64, failure: IoFailure) {
        self.failed = self.failed.or(Some(WriteFailed {
            recording_id: self.recording_id,
            doing,
            position,
            failure,
        }));
    }
}

fn part(span: &Span, from: usize, length: usize) -> Span {
    span.region()
        .span(span.offset() + from, length)
        .expect("a part of a span lies inside its region")
}
