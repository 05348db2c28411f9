//! The writer of one recording, which writes blocks of frames from the stream to segment files
//! (07 §4.2).

mod copying;
mod direct;
mod failure;
pub(super) mod invariants;
mod mode;

use taranis_runtime::io::{
    BlockingOps, Completion, Durability, File, FileAccess, FileOps, IoFailure, Outcome, Ticket,
};

pub use self::failure::WriteFailed;
pub(crate) use self::failure::{OPENING, SYNCING};
use self::mode::{Mode, copy_length_max};
pub use super::settings::WriterSettings;
use super::{
    Recorded,
    ahead::Upcoming,
    block::Piece,
    flight::{Write, WriteQueue},
    full::FullSegments,
    mapped::SegmentMap,
    open::{OpenSegment, Opening, SegmentOpener},
    pages::{OpenPages, PAGE},
    write_back::WriteBack,
    zeros::Zeros,
};
use crate::{
    catalog::Recording,
    context::{WriteMode, file_access},
    io_failure::failure_of,
    segment::{Geometry, SegmentName},
};

/// The maximum number of bytes that are taken per duty cycle for direct or checksummed writes that this
/// thread makes. A larger direct write would keep it in the kernel for too long.
pub(crate) const BYTES_PER_TURN: usize = 128 * 1024;

/// The longest piece that is added to a batch. It stays in the processor's cache from its copy to its
/// last checksum. The longest frame fits.
const BATCH_PIECE_MAX: usize = 64 * 1024;

/// The maximum number of a recording's last segment files that can lose data in a power failure, at
/// any sync level. They are the open segment and the full ones that are not yet synced.
pub const UNSYNCED_SEGMENTS: usize = 16;

/// Writes the frames of one recording to its segment files.
///
/// A piece is a block of whole frames from one term, or one padding frame. In each duty cycle, pass
/// pieces from [`Self::next_position`] on to [`Self::take`] while [`Self::limit`] allows it, call
/// [`Self::work`], and pass completions to [`Self::ended`]. [`Self::recorded`] is the end of the
/// contiguous completed writes, and is always a frame boundary. Publish it in this order:
/// [`ProgressSlot::advance`](super::ProgressSlot::advance), the `rec-pos` counter, the image's
/// position.
///
/// * In *buffered* mode, each piece is one write, straight from the term buffer. If it is synced
///   and has no checksums, an unsynced write of all but its first header comes first.
/// * In *direct* mode, whole pages are written straight from the term buffer. A partial page is
///   copied to a zero-padded buffer and written when no other write is in flight, so under load
///   each page is written only once.
/// * Frames that get checksums are written from a copy. So are those of a synced direct write, together
///   with their partial pages. If writes are synced, consecutive pieces share one copy and one write.
/// * An extension continues in the existing file. In direct mode, it first reads the page in which
///   the recording stopped.
/// * A full segment is synced at any sync level, in the stream's next pause or once several more
///   are full. At most [`UNSYNCED_SEGMENTS`] may be unsynced, so a recording that outruns its disk
///   for longer than that has to wait.
///
/// # Threading
/// A writer belongs to the recorder.
#[derive(Debug)]
pub struct Writer {
    settings: WriterSettings,
    recording_id: i64,
    geometry: Geometry,
    segment: SegmentOpener,
    full: FullSegments,
    pub(super) write_back: WriteBack,
    /// The position up to which frames have been taken from the image.
    taken: i64,
    is_paused: bool,
    recorded: i64,
    /// The end of the last full segment that was synced, or 0.
    synced: i64,
    bytes_left: usize,
    flight: WriteQueue,
    /// Whether only one block of frames may be in flight. A completing direct write may hold the
    /// file's extent lock while it waits for the disk, which would block this thread in the next
    /// write.
    is_one_at_a_time: bool,
    loading: PageLoad,
    /// The partial page, while the segment is open for direct writes. That can change with each segment.
    pages: Option<OpenPages>,
    mode: Mode,
    longest_frame: i32,
    failed: Option<WriteFailed>,
}

/// The state of a direct writer's partial page, which an extension first reads back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PageLoad {
    /// The page must be read.
    Wanted,
    InFlight(Ticket),
    Done,
    /// The page must be given up, by reopening the segment for buffered writes.
    Releasing,
}

impl Writer {
    /// Creates the writer for a new recording.
    pub fn new(settings: WriterSettings, recording: &Recording) -> Self {
        Self::at(settings, recording, recording.start_position, Opening::New)
    }

    /// Creates the writer that extends a recording from its stop position.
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
        let pages = (settings.mode == WriteMode::Direct).then(OpenPages::new);
        let term_length = recording.geometry.shape().term_length();
        Self {
            recording_id: recording.id,
            geometry: recording.geometry,
            segment: SegmentOpener::new(
                recording.segment_of(position),
                recording.geometry,
                file_access(settings.mode),
                settings.durability,
                opening,
            ),
            full: FullSegments::with_capacity(UNSYNCED_SEGMENTS),
            write_back: WriteBack::default(),
            taken: position,
            is_paused: false,
            recorded: position,
            synced: 0,
            bytes_left: 0,
            flight: WriteQueue::new(settings.durability),
            is_one_at_a_time: false,
            loading: PageLoad::Done,
            pages,
            mode: Mode::new(&settings, term_length, recording.mtu_length, None),
            longest_frame: recording.mtu_length,
            failed: None,
            settings,
        }
    }

    fn choose_mode(&mut self, zeros: Option<Box<Zeros>>) {
        let term_length = self.geometry.shape().term_length();
        self.mode = Mode::new(&self.settings, term_length, self.longest_frame, zeros);
    }

    /// Uses direct I/O, with one block of frames in flight at a time, if the file system supports
    /// it. Call this before the first duty cycle.
    pub(crate) fn prefer_direct(&mut self) {
        self.settings.mode = WriteMode::Direct;
        self.pages = Some(OpenPages::new());
        self.choose_mode(None);
        self.is_one_at_a_time = true;
        self.segment.prefer_direct();
    }

    /// Has the helper thread make all writes, which may wait for the journal commits of other recordings.
    pub(crate) fn prefer_helper(&mut self) {
        self.flight.use_helper(true);
    }

    /// Starts a duty cycle, and resets the number of bytes that may be taken in it. In a pause of
    /// the stream, all full segments are synced.
    pub fn begin_turn(&mut self, is_paused: bool) {
        self.is_paused = is_paused;
        self.bytes_left = self.bytes_per_turn();
    }

    fn bytes_per_turn(&self) -> usize {
        match &self.mode {
            Mode::InPlace if self.settings.mode == WriteMode::Buffered => {
                self.settings.io_length_max.min(8 * BYTES_PER_TURN)
            }
            Mode::InPlace | Mode::Copied(_) => BYTES_PER_TURN,
            Mode::Batched { zeros, .. } => {
                copy_length_max(&self.settings, zeros.is_some()).min(4 * BYTES_PER_TURN)
            }
        }
    }

    fn is_waiting(&self) -> bool {
        self.segment.open().is_some() && self.flight.is_empty()
    }

    /// Returns whether the writer waits for data, and would sync a full segment in a pause.
    pub(super) fn awaits_pause(&self) -> bool {
        self.full.needs_sync(0) && self.is_waiting() && !self.write_back.is_writing()
    }

    /// Returns whether [`Self::work`] has something to do without new data or a completion.
    pub(super) fn has_work(&self) -> bool {
        let is_releasing = self.loading == PageLoad::Releasing;
        let has_page = || {
            self.flight.is_empty() && (is_releasing || self.pages.iter().any(OpenPages::is_dirty))
        };
        let is_due = |open| self.is_full(&open) || self.loading == PageLoad::Wanted || has_page();
        self.flight.has_waiting()
            || self.flight.is_empty() && self.mode.holds_pieces()
            || self.full.needs_sync(self.deferred_syncs())
            || self.segment.has_work()
            || self.mode.zeros().is_some_and(Zeros::has_work)
            || self.segment.open().is_some_and(is_due)
    }

    /// Takes the steps of the write-back that are due, and returns the work count.
    #[inline]
    pub(super) fn write_back(&mut self, now_ns: i64, files: &mut FileOps) -> usize {
        let is_buffered = self.segment.is_buffered();
        let newest = self.full.newest_unsynced().filter(|_| is_buffered);
        let length = self.geometry.segment_length() as u64;
        self.write_back.work(newest, length, now_ns, files)
    }

    /// Returns the base position of the open segment.
    pub(super) fn open_base(&self) -> Option<i64> {
        self.segment.open().map(|open| open.base)
    }

    /// Returns the maximum length of the next piece, or `None` if none can be taken now. A padding
    /// frame may be longer.
    #[inline]
    pub fn limit(&self) -> Option<usize> {
        let limit = self.limit_of_next_turn()?.min(self.bytes_left);
        (limit > 0).then_some(limit)
    }

    /// Returns what [`Self::limit`] will return at the start of the next duty cycle.
    #[inline]
    pub(super) fn limit_of_next_turn(&self) -> Option<usize> {
        let open = self.segment.open()?;
        let is_direct = open.access == FileAccess::Direct;
        // A direct piece may need two writes: one for the partial page that it fills up, and one
        // for its whole pages.
        let writes = if is_direct { 2 } else { 1 };
        let left_in_segment = self.geometry.next_base(open.base) - self.taken;
        let is_possible = self.failed.is_none()
            && self.loading == PageLoad::Done
            && left_in_segment > 0
            && self.full.len() < UNSYNCED_SEGMENTS
            && self.segment.unsynced_names() <= UNSYNCED_SEGMENTS
            && !self.flight.has_open_page();
        match &self.mode {
            _ if !is_possible => None,
            // Both copies are in use.
            Mode::Batched { .. } if self.flight.len() > 1 => None,
            Mode::Batched { batch, zeros, .. } => {
                let limit = batch.room(!self.flight.is_empty())?.min(BATCH_PIECE_MAX);
                (zeros.as_ref()).map_or(Some(limit), |zeros| zeros.limit(self.taken, limit))
            }
            Mode::InPlace | Mode::Copied(_) if self.is_one_at_a_time && !self.flight.is_empty() => {
                None
            }
            Mode::InPlace | Mode::Copied(_) => {
                (self.flight.room() >= writes).then(|| self.bytes_per_turn())
            }
        }
    }

    /// Returns the position at which the next piece must start.
    pub fn next_position(&self) -> i64 {
        self.taken
    }

    /// Returns the position up to which the recording has been written.
    #[inline]
    pub fn recorded(&self) -> Recorded {
        Recorded::completed(self.recorded)
    }

    /// Returns whether a ticket belongs to the sync of a full segment.
    #[inline]
    pub(super) fn is_syncing(&self, ticket: Ticket) -> bool {
        self.full.index_of(ticket).is_some()
    }

    /// Returns a position up to which the data is on disk.
    pub(super) fn synced(&self) -> i64 {
        match self.settings.durability {
            Durability::Taken => self.synced,
            Durability::OnDisk => self.recorded,
        }
    }

    /// Returns the failure that stopped the writer, if any.
    pub fn failed(&self) -> Option<WriteFailed> {
        self.failed
    }

    /// Returns whether the writer can be closed: no write or open is in flight, and either it has
    /// failed, or all data taken is recorded and its files' directory entries are synced.
    pub fn is_settled(&self) -> bool {
        let is_loading = matches!(self.loading, PageLoad::InFlight(_));
        let is_opening = self.segment.ticket().is_some() || is_loading;
        let is_named = self.segment.unsynced_names() == 0 || self.failed.is_some();
        // If the segment is full, the next one must be created before the recording ends.
        let is_full = self.segment.open().is_some_and(|open| self.is_full(&open));
        let is_written = self.recorded == self.taken && !is_full || self.failed.is_some();
        // Late zeros would overwrite the frames of an extension.
        let is_quiet = !self.flight.is_staged() && self.mode.zeros().is_none_or(Zeros::is_settled);
        is_written && is_named && !is_opening && is_quiet
    }

    /// Takes the frames at [`Self::next_position`] for writing.
    ///
    /// # Panics
    /// Panics if the piece is malformed or not the next one, or if [`Self::limit`] returns `None`.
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
        self.copy(piece);
        match (&mut self.mode, to.access) {
            (Mode::Batched { batch, .. }, _) => batch.add(piece),
            (_, FileAccess::Buffered) => self.take_buffered(piece, to, files),
            (_, FileAccess::Direct) if piece.is_padding => self.take_padding(piece, to, files),
            (_, FileAccess::Direct) => self.take_pages(piece, to, files),
        }
        self.taken = piece.next_position;
    }

    /// Like [`Self::take`], but copies the piece into the segment's mapping, after which it is
    /// recorded. Returns `false` and takes nothing if that is not possible now.
    pub(super) fn store(&mut self, piece: &Piece, map: &mut SegmentMap) -> bool {
        let open = self.segment.open();
        let Some(to) = open.filter(|it| it.access == FileAccess::Buffered) else {
            return false;
        };
        let at = to.offset(piece.position);
        if !map.accepts(to.base, at as usize, piece.span.len()) || !self.flight.is_empty() {
            return false;
        }
        self.copy(piece);
        let (span, hold) = self.source(piece);
        let is_stored = map.store(at as usize, &span);
        self.give_back(hold);
        if is_stored {
            self.bytes_left = self.bytes_left.saturating_sub(span.len());
            (self.taken, self.recorded) = (piece.next_position, piece.next_position);
        }
        is_stored
    }

    /// Opens and syncs files, and writes the batch or the partial page if no other write is in flight.
    /// Call this once at the end of each duty cycle.
    pub fn work(&mut self, files: &mut FileOps, blocking_ops: &mut BlockingOps) -> usize {
        if self.failed.is_some() {
            return 0;
        }
        let mut work = self.flight.stage(files) + self.full.sync(self.deferred_syncs(), files);
        match self.segment.open() {
            Some(open) if self.is_full(&open) => {
                work += self.roll(files);
            }
            Some(open) if self.loading == PageLoad::Wanted => work += self.load_page(open, files),
            Some(open) => {
                work += self.write_batch(open, files);
                work += self.write_open_page(open, files) + self.release_page(files);
            }
            None => {}
        }
        work + self.segment.work(&self.settings.directory, blocking_ops)
    }

    fn is_full(&self, open: &OpenSegment) -> bool {
        self.recorded == self.geometry.next_base(open.base)
    }

    /// Returns the segment after the open one, unless the writer has failed.
    #[inline]
    pub(super) fn upcoming(&self) -> Option<Upcoming> {
        let open = self.segment.open().filter(|_| self.failed.is_none())?;
        let (recording_id, base) = (self.recording_id, self.geometry.next_base(open.base));
        Some(Upcoming {
            segment: SegmentName { recording_id, base },
            length: open.offset(base),
            filled: open.offset(self.taken),
            access: self.segment.access(),
            durability: self.settings.durability,
        })
    }

    /// Returns whether the open segment is full, and few enough are unsynced to begin another.
    pub(super) fn may_roll(&self) -> bool {
        self.segment.open().is_some_and(|open| self.is_full(&open))
            && self.full.len().max(self.segment.unsynced_names()) + 1 < UNSYNCED_SEGMENTS
    }

    /// Moves on to a file that was created ahead. The writer [must be ready](Self::may_roll).
    pub(super) fn roll_to(&mut self, file: File, files: &mut FileOps) {
        self.roll(files);
        if let Some(open) = self.segment.take(file) {
            self.opened(open);
        }
    }

    fn on_open_outcome(&mut self, outcome: Outcome, files: &mut FileOps) {
        match self.segment.ended(outcome, files) {
            Ok(Some(open)) => self.opened(open),
            Ok(None) => {}
            Err(failure) => self.fail(OPENING, self.taken, failure),
        }
    }

    /// Moves on from a full segment to the next, unless too many segments are still unsynced.
    fn roll(&mut self, files: &mut FileOps) -> usize {
        if !self.may_roll() {
            return 0;
        }
        let Some(file) = self.segment.roll() else {
            return 0;
        };
        if self.settings.durability == Durability::OnDisk {
            files.release(file);
            return 1;
        }
        self.full.add(file, self.recorded);
        1 + self.full.sync(self.deferred_syncs(), files)
    }

    /// Returns the number of full segments whose syncs wait for a pause in the stream, because a
    /// disk flush stalls later writes.
    fn deferred_syncs(&self) -> usize {
        let newest = self.full.newest_unsynced();
        if self.is_paused || newest.is_some_and(|(_, end)| self.write_back.has_written(end)) {
            0
        } else {
            UNSYNCED_SEGMENTS / 2
        }
    }

    /// Handles the result of an I/O operation if this writer submitted it, and otherwise returns it
    /// to the caller.
    pub fn ended(&mut self, completion: Completion, files: &mut FileOps) -> Option<Completion> {
        if self.flight.owns(completion.ticket) {
            self.write_ended(completion.ticket, &completion.outcome);
            return None;
        }
        if self.loading == PageLoad::InFlight(completion.ticket) {
            self.page_loaded(&completion.outcome);
            return None;
        }
        if let Some((file, end)) = self.full.take_synced(completion.ticket) {
            self.write_back.on_sync(file, &completion.outcome, files);
            // A failed sync does not say which data was lost. The next startup scans for missing
            // data.
            match completion.outcome {
                Outcome::Done => self.synced = self.synced.max(end),
                other => {
                    // An earlier failure, such as that of a write to a full disk, must not hide it.
                    self.failed.take_if(|it| it.doing != SYNCING);
                    self.fail(SYNCING, end, failure_of(&other));
                }
            }
            return None;
        }
        if self.segment.names().owns(completion.ticket) {
            if let Err(failure) = self.segment.names().ended(&completion.outcome) {
                self.fail("syncing the directory", self.taken, failure);
            }
            return None;
        }
        if self.segment.ticket() != Some(completion.ticket) {
            return match self.mode.zeros_mut() {
                Some(zeros) => zeros.ended(completion),
                None => Some(completion),
            };
        }
        self.on_open_outcome(completion.outcome, files);
        None
    }

    /// Closes the writer's files. Call this only when the writer [is settled](Self::is_settled).
    pub fn close(&mut self, files: &mut FileOps) {
        self.full.close(files);
        self.write_back.close(files);
        self.segment.close(files);
    }

    fn take_buffered(&mut self, piece: &Piece, to: OpenSegment, files: &mut FileOps) {
        let at = to.offset(piece.position);
        let (span, hold) = self.source(piece);
        let mut write = Write::new(to.file, span, at, piece.next_position, hold);
        if self.settings.checksum.is_none() && self.settings.durability == Durability::OnDisk {
            write = write.with_header_last();
        }
        self.flight.add(write, files);
    }

    fn write_ended(&mut self, ticket: Ticket, outcome: &Outcome) {
        match self.flight.ended(ticket, outcome) {
            Ok(Some(hold)) => self.give_back(hold),
            Ok(None) => {}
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
            FileAccess::Direct => {
                self.settings.mode = WriteMode::Direct;
                self.pages.get_or_insert_with(OpenPages::new);
                PAGE
            }
        };
        self.loading = PageLoad::Done;
        self.flight.set_block(block);
        if let Some(pages) = &mut self.pages {
            let filled = open.offset(self.taken) % PAGE as u64;
            pages.begin(filled as usize);
            if filled > 0 && !open.is_new {
                self.loading = PageLoad::Wanted;
            }
        }
    }

    pub(super) fn fail(&mut self, doing: &'static str, position: i64, failure: IoFailure) {
        self.failed = self.failed.or(Some(WriteFailed {
            recording_id: self.recording_id,
            doing,
            position,
            failure,
        }));
    }
}
