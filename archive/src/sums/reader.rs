//! Reads and verifies ranges of a segment file in an agent's duty cycle.

use std::{
    io::ErrorKind,
    ops::Range,
    path::Path,
    task::{Poll, ready},
};

use taranis_runtime::{
    cycle::Cycle,
    io::{Completion, FileOps, IoFailure, Opening},
    mem::Region,
};

use super::{
    CHUNK, ENTRY, Entry, LazyFile, PAGE, SECTOR, Verdict, offset_of, path_of, sectors, widen,
};
use crate::segment::SegmentName;

/// A reader of one segment and its checksums. It reads the entries before the data, because the
/// recorder writes them after it.
#[derive(Debug)]
pub(crate) struct SectorReader {
    segment: SegmentName,
    data: Part,
    sums: Part,
    is_direct: bool,
    /// Whether the segment is damaged if it has no checksum file.
    needs_sums: bool,
    range: Range<i64>,
    /// The position up to which the recorder had stored the entries that [`Self::follow`] has read.
    stored: i64,
}

/// A range of one of the two files.
#[derive(Debug)]
struct Part {
    file: LazyFile,
    is_missing: bool,
    buffer: Region,
    /// The file offsets that the buffer is for, and the one that the read has reached.
    range: Range<i64>,
    next: i64,
    /// Whether a read has failed, so that the pages are read one by one.
    has_failed: bool,
    unreadable: Vec<Range<i64>>,
    bytes: Vec<u8>,
}

impl SectorReader {
    /// Creates a reader for ranges of at most `capacity` bytes, which is at most [`CHUNK`].
    pub(crate) fn new(directory: &Path, segment: SegmentName, capacity: i64) -> Self {
        debug_assert!(capacity <= CHUNK);
        let file = |path| LazyFile::new(path, Opening::Existing);
        Self {
            segment,
            data: Part::new(file(segment.path_in(directory)), capacity + 2 * PAGE),
            sums: Part::new(file(path_of(directory, segment)), 2 * PAGE),
            is_direct: false,
            needs_sums: false,
            range: 0..0,
            stored: 0,
        }
    }

    /// Creates a reader for the sector that contains the byte before `position`.
    pub(crate) fn before(directory: &Path, segment: SegmentName, position: i64) -> Self {
        let mut reader = Self::new(directory, segment, SECTOR);
        reader.begin((position - 1) & -SECTOR..position);
        reader
    }

    /// Makes the reader bypass the page cache.
    pub(crate) fn direct(self) -> Self {
        let is_direct = true;
        Self { is_direct, ..self }
    }

    /// Sets whether a missing checksum file makes the segment damaged instead of unchecked.
    pub(crate) const fn need_sums(&mut self, needs_sums: bool) {
        self.needs_sums = needs_sums;
    }

    pub(crate) const fn segment(&self) -> SegmentName {
        self.segment
    }

    pub(crate) fn range(&self) -> Range<i64> {
        self.range.clone()
    }

    /// Starts to read a range of positions, after the previous read has finished.
    pub(crate) fn begin(&mut self, range: Range<i64>) {
        let (whole, base) = (widen(&range, SECTOR), self.segment.base);
        let unit = if self.is_direct { PAGE } else { 1 };
        let entry = |position| offset_of(self.segment, position).cast_signed();
        self.sums
            .begin(widen(&(entry(whole.start)..entry(whole.end)), unit));
        self.data
            .begin(widen(&(whole.start - base..whole.end - base), unit));
        self.range = range;
    }

    /// Like [`Self::begin`], but keeps the page of entries if it covers this range too. Call this only
    /// while no entry is rewritten. The recorder has stored the entries up to `stored`.
    pub(crate) fn follow(&mut self, range: Range<i64>, stored: i64) {
        let (page, has_failed) = (self.sums.range.clone(), self.sums.has_failed);
        let is_next = range.start == self.range.end && range.end <= self.stored;
        self.begin(range);
        if is_next && !has_failed && self.sums.range == page {
            self.sums.next = page.end;
        } else {
            self.stored = stored;
        }
    }

    /// Advances the read. A missing file or a failed read is no error, but shows in the verdicts.
    pub(crate) fn poll(&mut self, cycle: &mut Cycle<'_>) -> Poll<Result<(), IoFailure>> {
        ready!(self.poll_entries(cycle))?;
        self.data.poll(self.is_direct, cycle)
    }

    pub(crate) const fn capacity(&self) -> i64 {
        self.data.bytes.len() as i64 - 2 * PAGE
    }

    /// Reads only the entries. [`Self::poll`] can still add the data.
    pub(crate) fn poll_entries(&mut self, cycle: &mut Cycle<'_>) -> Poll<Result<(), IoFailure>> {
        self.sums.poll(self.is_direct, cycle)
    }

    /// Reads the same range again, after a write that may have created the files.
    pub(crate) fn repeat(&mut self) {
        (self.sums.is_missing, self.data.is_missing) = (false, false);
        self.begin(self.range());
    }

    pub(crate) const fn is_waiting(&self) -> bool {
        self.sums.file.is_waiting() || self.data.file.is_waiting()
    }

    /// Takes the completion of this reader's operation, and returns any other.
    pub(crate) fn ended(&mut self, completion: Completion) -> Option<Completion> {
        self.data.file.ended(self.sums.file.ended(completion)?)
    }

    pub(crate) fn close(&mut self, files: &mut FileOps) {
        self.sums.file.close(files);
        self.data.file.close(files);
    }

    pub(crate) const fn needs_sums(&self) -> bool {
        self.needs_sums
    }

    pub(crate) const fn has_sums(&self) -> bool {
        !self.sums.is_missing
    }

    /// Returns whether the disk could not read a page of the checksum file.
    pub(crate) const fn are_sums_unreadable(&self) -> bool {
        self.sums.has_failed && !self.sums.unreadable.is_empty()
    }

    /// Returns bytes of the sectors that were read, whether or not they are sound.
    pub(crate) fn bytes(&self, range: Range<i64>) -> &[u8] {
        let first = self.segment.base + self.data.range.start;
        &self.data.bytes[(range.start - first) as usize..(range.end - first) as usize]
    }

    /// Returns the entry of a sector that was read, if it is valid.
    pub(crate) fn entry(&self, position: i64) -> Option<Entry> {
        Entry::decode(self.word(position), position)
    }

    fn word(&self, position: i64) -> u64 {
        let at = offset_of(self.segment, position) as usize - self.sums.range.start as usize;
        let word = self.sums.bytes[at..].first_chunk::<{ ENTRY as usize }>();
        word.map_or(0, |word| u64::from_le_bytes(*word))
    }

    /// Verifies the sectors that were read, and returns their positions with the results.
    pub(crate) fn verdicts(&self) -> impl Iterator<Item = (i64, Verdict)> {
        sectors(self.range()).map(|(at, length)| {
            let last = at - self.segment.base + length as i64 - 1;
            let verdict = if self.data.unreadable.iter().any(|it| it.contains(&last)) {
                Verdict::Damaged
            } else if self.has_sums() || self.needs_sums {
                Verdict::of(self.word(at), at, self.bytes(at..at + SECTOR), length)
            } else {
                Verdict::Unchecked
            };
            (at, verdict)
        })
    }

    /// Returns the first part of the range whose sectors all have a verdict that `is_it` accepts.
    pub(crate) fn first_run(&self, is_it: impl Fn(Verdict) -> bool) -> Option<Range<i64>> {
        let mut verdicts = self.verdicts();
        let (start, _) = verdicts.find(|(_, it)| is_it(*it))?;
        let end = verdicts.find(|(_, it)| !is_it(*it));
        Some(start.max(self.range.start)..end.map_or(self.range.end, |(at, _)| at))
    }

    pub(crate) fn first_damage(&self) -> Option<Range<i64>> {
        self.first_run(|it| it == Verdict::Damaged)
    }
}

impl Part {
    fn new(file: LazyFile, capacity: i64) -> Self {
        Self {
            file,
            is_missing: false,
            buffer: Region::heap(capacity as usize),
            range: 0..0,
            next: 0,
            has_failed: false,
            unreadable: Vec::new(),
            bytes: vec![0; capacity as usize],
        }
    }

    fn begin(&mut self, range: Range<i64>) {
        (self.next, self.range, self.has_failed) = (range.start, range, false);
        self.unreadable.clear();
    }

    fn poll(&mut self, is_direct: bool, cycle: &mut Cycle<'_>) -> Poll<Result<(), IoFailure>> {
        while self.next < self.range.end {
            if !self.is_missing {
                match ready!(self.file.open(cycle)) {
                    Err(failure) if failure.kind() == ErrorKind::NotFound => self.is_missing = true,
                    opened => drop(opened?),
                }
            }
            if is_direct {
                self.file.bypass_cache(cycle.files);
            }
            let limit = if self.has_failed {
                (self.next & -PAGE) + PAGE
            } else {
                i64::MAX
            };
            let end = self.range.end.min(limit);
            let (at, length) = (
                (self.next - self.range.start) as usize,
                (end - self.next) as usize,
            );
            let span = self
                .buffer
                .span(at, length)
                .expect("the range fits the capacity");
            let read = if self.is_missing {
                Ok(0)
            } else {
                ready!(
                    self.file
                        .read(span.clone(), self.next.cast_unsigned(), cycle)
                )
            };
            if read.is_err() && !std::mem::replace(&mut self.has_failed, true) {
                continue;
            }
            let (filled, rest) = self.bytes[at..at + length].split_at_mut(read.unwrap_or(0));
            span.read(filled);
            if !rest.is_empty() {
                rest.fill(0);
                self.unreadable.push(end - rest.len() as i64..end);
            }
            self.next = end;
        }
        Poll::Ready(Ok(()))
    }
}
