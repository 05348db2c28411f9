//! Computes a recording's checksums from its frames in memory, and stores them in batches.
//!
//! | Value | Writer | Ordering | Readers |
//! |---|---|---|---|
//! | stored | The recorder, after each write of entries | Release | The conductor and the replayer |
//! | wanted | Set by the conductor and the replayer, and cleared by the recorder | Release | The recorder |
//! | repaired | Set by the conductor, and cleared by the recorder | Release | The recorder |

use std::{collections::VecDeque, path::PathBuf, task::Poll};

use taranis_runtime::{
    cycle::Cycle,
    io::{Completion, Durability, FileOps, IoFailure, Opening},
    mem::{Region, Span, Word64},
};

use super::{CHUNK, ENTRY, Entry, LazyFile, SECTOR, Unstored, offset_of, path_of};
use crate::{
    catalog::Recording,
    recorder::{FullSegments, UNSYNCED_SEGMENTS},
    segment::{Geometry, SegmentName},
};

/// The longest time for which entries stay in memory. It is shorter than a leader's timeout, so
/// that an election rarely waits for their write.
const DELAY_NS: i64 = 250_000_000;
/// The most entries in one write.
const BATCH: usize = 8192;
/// The recording pauses while this many are waiting. They cover the longest write in flight and the next one.
const WAITING_MAX: usize = 3 * BATCH;
/// The most entries that wait for their file instead. Its creation is queued behind the sync of the
/// directory, which takes as long as the disk needs for all data in its cache.
const AWAITING_FILE_MAX: usize = 16 * BATCH;
/// The most blocks of frames whose writes have not completed.
const IN_FLIGHT_MAX: usize = 1024;
const ZEROS: [u8; SECTOR as usize] = [0; _];

/// The values that the writer shares with the readers of an active recording.
#[derive(Clone, Debug)]
pub(crate) struct SumAtomics {
    stored: Word64,
    wanted: Word64,
    repaired: Word64,
}

impl SumAtomics {
    /// Returns the position up to which the checksum files cover the recording.
    pub(crate) fn stored(&self) -> i64 {
        self.stored.load_acquire()
    }

    /// Asks the recorder to store its entries now. Returns whether that request is new.
    pub(crate) fn request(&self) -> bool {
        let is_new = self.wanted.load_acquire() == 0;
        self.wanted.store_release(1);
        is_new
    }

    /// Gives the recorder the encoded entry of its last, partial sector, which has been repaired.
    pub(crate) fn set_repaired(&self, word: u64) {
        self.repaired.store_release(word.cast_signed());
        self.request();
    }
}

/// The state of the checksums at the end of a block of frames.
#[derive(Clone, Copy, Debug)]
struct Checkpoint {
    position: i64,
    /// The entry of the partial sector.
    open: Entry,
    /// The wrapping sum of the CRCs of all full sectors so far.
    crc_sum: u32,
}

/// The writer of one recording's checksum files. It stores an entry only after the write of its
/// data has completed.
#[derive(Debug)]
pub(crate) struct SumWriter {
    directory: PathBuf,
    geometry: Geometry,
    segment: SegmentName,
    file: LazyFile,
    full: FullSegments,
    shared: SumAtomics,
    taken: Checkpoint,
    in_flight: VecDeque<Checkpoint>,
    recorded: Checkpoint,
    /// The entries of the full sectors from the one that contains `stored` on.
    entries: VecDeque<Entry>,
    stored: i64,
    stored_crc_sum: u32,
    due_ns: i64,
    /// The encoded entries of a write. One copy into `buffer` is much cheaper than one per entry.
    encoded: Vec<u8>,
    buffer: Region,
    /// The entries that are being written, and the position that they reach.
    writing: Option<(Span, i64)>,
}

impl SumWriter {
    /// Creates the writer for a recording that continues at `position`. `last` is the entry before
    /// that position, if the segment has data.
    pub(crate) fn new(
        directory: PathBuf,
        recording: &Recording,
        position: i64,
        last: Option<Entry>,
    ) -> Self {
        let (segment, filled) = (recording.segment_of(position), position % SECTOR);
        let open = last.filter(|_| filled > 0);
        let start = Checkpoint {
            position,
            open: open.unwrap_or_else(|| Entry::of(&ZEROS[..filled as usize])),
            crc_sum: 0,
        };
        let opening = last.map_or_else(|| creation(&recording.geometry), |_| Opening::Existing);
        Self {
            file: LazyFile::new(path_of(&directory, segment), opening),
            directory,
            geometry: recording.geometry,
            segment,
            full: FullSegments::with_capacity(UNSYNCED_SEGMENTS),
            shared: SumAtomics {
                stored: Word64::alone(position),
                wanted: Word64::alone(0),
                repaired: Word64::alone(0),
            },
            taken: start,
            in_flight: VecDeque::with_capacity(IN_FLIGHT_MAX),
            recorded: start,
            entries: VecDeque::with_capacity(WAITING_MAX + BATCH),
            stored: position,
            stored_crc_sum: 0,
            due_ns: i64::MAX,
            encoded: Vec::with_capacity(BATCH * ENTRY as usize),
            buffer: Region::heap(BATCH * ENTRY as usize),
            writing: None,
        }
    }

    pub(crate) fn atomics(&self) -> SumAtomics {
        self.shared.clone()
    }

    #[inline]
    pub(crate) fn has_room(&self) -> bool {
        let half_segment = || self.geometry.segment_length() as usize / SECTOR as usize / 2;
        let has_room = self.entries.len() < WAITING_MAX
            || !self.file.is_open() && self.entries.len() < half_segment().min(AWAITING_FILE_MAX);
        has_room && self.in_flight.len() < IN_FLIGHT_MAX
    }

    /// Adds the next frames as they are in the file, up to the position `end`. For padding, `frames` is
    /// its header.
    #[inline]
    pub(crate) fn add(&mut self, frames: &[u8], end: i64) {
        let mut rest = frames;
        let taken = &mut self.taken;
        while taken.position < end {
            let room = (SECTOR - i64::from(taken.open.length)).min(end - taken.position) as usize;
            let source = if rest.is_empty() { &ZEROS } else { rest };
            let part;
            (part, rest) = source.split_at(room.min(source.len()));
            taken.open.append(part);
            taken.position += part.len() as i64;
            if taken.position == end {
                taken.open.frame_end = taken.open.length;
            }
            if i64::from(taken.open.length) == SECTOR {
                taken.crc_sum = taken.crc_sum.wrapping_add(taken.open.crc);
                self.entries.push_back(std::mem::take(&mut taken.open));
            }
        }
        self.in_flight.push_back(*taken);
    }

    /// Notes that the data has been written up to `position`, where a block of frames ends.
    #[inline]
    pub(crate) fn on_recorded(&mut self, position: i64, now_ns: i64) {
        while self.recorded.position < position
            && let Some(next) = self.in_flight.pop_front()
        {
            self.recorded = next;
        }
        self.plan(now_ns);
    }

    #[inline]
    fn plan(&mut self, now_ns: i64) {
        let (recorded, end) = (
            self.recorded.position,
            self.geometry.next_base(self.segment.base),
        );
        if recorded > self.stored {
            let is_urgent = recorded >= end.min(self.stored + CHUNK) || !self.file.is_open();
            self.due_ns = self
                .due_ns
                .min(now_ns + if is_urgent { 0 } else { DELAY_NS });
        }
    }

    #[inline]
    pub(crate) const fn unstored(&self) -> Unstored {
        let all = self.recorded.crc_sum.wrapping_add(self.recorded.open.crc);
        Unstored {
            from: self.stored & -SECTOR,
            crc_sum: all.wrapping_sub(self.stored_crc_sum),
        }
    }

    /// Visits the position and the CRC of each recorded sector from the one that contains `from` on.
    /// No entry after `from` may have been stored.
    #[inline]
    pub(crate) fn visit_crcs(&self, from: i64, mut visit: impl FnMut(i64, u32)) {
        let open = self.recorded.position & -SECTOR;
        for position in (from & -SECTOR..open).step_by(SECTOR as usize) {
            let index = position / SECTOR - self.stored / SECTOR;
            visit(position, self.entries[index as usize].crc);
        }
        visit(open, self.recorded.open.crc);
    }

    /// Returns when [`Self::work`] must be called, unless a completion arrives.
    #[inline]
    pub(crate) fn due_ns(&self) -> i64 {
        if self.file.is_waiting() {
            i64::MAX
        } else if self.shared.wanted.load_acquire() == 0 {
            self.due_ns
        } else {
            i64::MIN
        }
    }

    /// Returns whether all recorded data has its entries in the files.
    pub(crate) const fn is_settled(&self) -> bool {
        self.stored == self.recorded.position && self.writing.is_none()
    }

    /// Takes the completion of this writer's operation, and returns any other. That includes a
    /// failed sync, which must keep the recording from being sealed.
    pub(crate) fn ended(
        &mut self,
        completion: Completion,
        files: &mut FileOps,
    ) -> Option<Completion> {
        if let Some((file, _)) = self.full.take_synced(completion.ticket) {
            files.release(file);
        }
        self.file.ended(completion)
    }

    /// Starts or continues a write of entries, and returns the work count.
    pub(crate) fn work(&mut self, cycle: &mut Cycle<'_>) -> Result<usize, IoFailure> {
        if self.file.is_waiting() {
            return Ok(0);
        }
        if self.writing.is_none() {
            self.shared.wanted.store_release(0);
            if self.take_repaired() || !self.is_settled() {
                self.writing = Some(self.next_batch());
                self.due_ns = cycle.now.mono_ns;
            }
        }
        let Some((span, end)) = &self.writing else {
            return Ok(0);
        };
        let (at, end) = (offset_of(self.segment, self.stored), *end);
        if self.file.write(span, at, Durability::Taken, cycle)? == Poll::Ready(()) {
            self.on_stored(end, cycle);
        }
        Ok(1)
    }

    /// Continues from the entry of a repaired sector, unless the sector has grown since.
    fn take_repaired(&mut self) -> bool {
        let word = self.shared.repaired.load_acquire().cast_unsigned();
        self.shared.repaired.store_release(0);
        let entry = Entry::decode(word, self.taken.position & -SECTOR);
        let entry =
            entry.filter(|it| it.length == self.taken.open.length && self.in_flight.is_empty());
        if let Some(entry) = entry {
            (self.taken.open, self.recorded.open) = (entry, entry);
        }
        entry.is_some()
    }

    fn next_batch(&mut self) -> (Span, i64) {
        let from = self.stored & -SECTOR;
        let limit = self
            .geometry
            .next_base(self.segment.base)
            .min(from + BATCH as i64 * SECTOR);
        let end = self.recorded.position.min(limit);
        let full = self.entries.iter().take(((end - from) / SECTOR) as usize);
        let entries = full.chain((end % SECTOR > 0).then_some(&self.recorded.open));
        self.encoded.clear();
        entries.fold(from, |position, entry| {
            self.encoded
                .extend_from_slice(&entry.encode(position).to_le_bytes());
            position + SECTOR
        });
        let span = self.buffer.span(0, self.encoded.len());
        let span = span.expect("the buffer holds a batch");
        span.write(&self.encoded);
        (span, end)
    }

    fn on_stored(&mut self, end: i64, cycle: &mut Cycle<'_>) {
        for entry in self
            .entries
            .drain(..(end / SECTOR - self.stored / SECTOR) as usize)
        {
            self.stored_crc_sum = self.stored_crc_sum.wrapping_add(entry.crc);
        }
        (self.stored, self.writing, self.due_ns) = (end, None, i64::MAX);
        self.shared.stored.store_release(end);
        if end == self.geometry.next_base(self.segment.base)
            && let Some(file) = self.file.take()
        {
            self.full.add(file, end);
            self.full.sync(UNSYNCED_SEGMENTS / 2, FileOps::of(cycle));
            self.segment.base = end;
            self.file = LazyFile::new(
                path_of(&self.directory, self.segment),
                creation(&self.geometry),
            );
        }
        self.plan(cycle.now.mono_ns);
    }

    /// Returns the base position of the segment that contains a position.
    pub(crate) fn segment_base(&self, position: i64) -> i64 {
        let length = i64::from(self.geometry.segment_length());
        position - (position - self.segment.base).rem_euclid(length)
    }

    /// Returns whether the current checksum file exists.
    pub(crate) fn has_file(&self) -> bool {
        self.file.exists()
    }

    /// Returns whether only a completion can advance the writer.
    pub(crate) const fn is_waiting(&self) -> bool {
        self.file.is_waiting()
    }

    /// Releases all files. If no operation is in flight, any agent can continue with [`Self::work`],
    /// which opens the current file again.
    pub(crate) fn close(&mut self, files: &mut FileOps) {
        self.full.close(files);
        self.file.close(files);
    }
}

fn creation(geometry: &Geometry) -> Opening {
    let len = i64::from(geometry.segment_length()) / SECTOR * ENTRY;
    Opening::NewUnsynced {
        len: len.cast_unsigned(),
    }
}
