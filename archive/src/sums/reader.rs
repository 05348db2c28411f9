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
    mem::{Region, buffer::Buffer},
};

use super::{
    CHUNK, ENTRY, Entry, LazyFile, PAGE, SECTOR, Verdict, offset_of, path_of, runs, sectors, widen,
};
use crate::{io_failure::is_damage, segment::SegmentName};

const IS_READ: &str = "the bytes are used only after their read has completed";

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
    capacity: i64,
    range: Range<i64>,
    /// The position up to which the recorder had stored the entries that [`Self::follow`] has read.
    stored: i64,
}

/// A range of one of the two files.
#[derive(Debug)]
struct Part {
    file: LazyFile,
    is_missing: bool,
    buffer: Buffer,
    /// The memory for a read that must be wider than the part that is wanted.
    bounce: Option<Region>,
    /// The file offsets that the buffer is for, and the one that the read has reached.
    range: Range<i64>,
    next: i64,
    /// Whether a read has failed, so that the pages are read one by one.
    has_failed: bool,
    unreadable: Vec<Range<i64>>,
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
            capacity,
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

    /// Advances the read. A missing file or a page that the disk cannot read is no error, but shows in
    /// the verdicts.
    pub(crate) fn poll(&mut self, cycle: &mut Cycle<'_>) -> Poll<Result<(), IoFailure>> {
        ready!(self.poll_entries(cycle))?;
        self.data.poll(self.is_direct, cycle)
    }

    pub(crate) const fn capacity(&self) -> i64 {
        self.capacity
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
        &self.data.bytes()[(range.start - first) as usize..(range.end - first) as usize]
    }

    /// Returns the entry of a sector that was read, if it is valid.
    pub(crate) fn entry(&self, position: i64) -> Option<Entry> {
        Entry::decode(self.word(position), position)
    }

    fn word(&self, position: i64) -> u64 {
        let word = self.words(position).first_chunk::<{ ENTRY as usize }>();
        word.map_or(0, |word| u64::from_le_bytes(*word))
    }

    /// Returns the encoded entries from that of a sector on.
    fn words(&self, position: i64) -> &[u8] {
        let at = offset_of(self.segment, position) as usize - self.sums.range.start as usize;
        &self.sums.bytes()[at..]
    }

    /// Returns the end of the range's whole sectors if they are all sound, and otherwise its start.
    fn sound_to(&self) -> i64 {
        let (start, end) = (self.range.start & -SECTOR, self.range.end & -SECTOR);
        let words = &self.words(start)[..((end - start) / SECTOR * ENTRY) as usize];
        let is_read = self.has_sums() && self.data.unreadable.is_empty();
        if is_read && runs::is_sound(start, words, self.bytes(start..end)) {
            return end;
        }
        start
    }

    /// Verifies the sectors that were read, and returns their positions with the results.
    pub(crate) fn verdicts(&self) -> impl Iterator<Item = (i64, Verdict)> {
        self.verdicts_from(self.range.start)
    }

    fn verdicts_from(&self, position: i64) -> impl Iterator<Item = (i64, Verdict)> {
        sectors(position..self.range.end).map(|(at, length)| {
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
        let is_damaged = |it| it == Verdict::Damaged;
        let mut rest = self.verdicts_from(self.sound_to());
        rest.any(|(_, it)| is_damaged(it))
            .then(|| self.first_run(is_damaged))?
    }
}

impl Part {
    fn new(file: LazyFile, capacity: i64) -> Self {
        Self {
            file,
            is_missing: false,
            buffer: Buffer::new(capacity as usize),
            bounce: None,
            range: 0..0,
            next: 0,
            has_failed: false,
            unreadable: Vec::new(),
        }
    }

    fn bytes(&self) -> &[u8] {
        self.buffer.bytes().expect(IS_READ)
    }

    /// Returns the place of some file offsets in the buffer.
    fn place(&self, offsets: &Range<i64>) -> Range<usize> {
        (offsets.start - self.range.start) as usize..(offsets.end - self.range.start) as usize
    }

    fn bytes_at(&mut self, offsets: &Range<i64>) -> &mut [u8] {
        let place = self.place(offsets);
        &mut self.buffer.bytes_mut().expect(IS_READ)[place]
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
            if is_direct && !self.is_missing {
                self.file.bypass_cache(FileOps::of(cycle));
                ready!(self.file.open(cycle))?;
            }
            let limit = if self.has_failed {
                (self.next & -PAGE) + PAGE
            } else {
                i64::MAX
            };
            let end = self.range.end.min(limit);
            let count = match ready!(self.read(self.next..end, cycle)) {
                Ok(count) => count,
                // Not every file system tells which alignment it needs.
                Err(failure)
                    if failure.kind() == ErrorKind::InvalidInput
                        && self.file.use_cache(FileOps::of(cycle)) =>
                {
                    continue;
                }
                Err(failure) if !is_damage(&failure.into()) => return Poll::Ready(Err(failure)),
                Err(_) if !std::mem::replace(&mut self.has_failed, true) => continue,
                Err(_) => 0,
            };
            let rest = self.next + count..end;
            if !rest.is_empty() {
                self.bytes_at(&rest).fill(0);
                self.unreadable.push(rest);
            }
            self.next = end;
        }
        Poll::Ready(Ok(()))
    }

    /// Reads a part of the range into the buffer, and returns how much of it the file has.
    fn read(&mut self, part: Range<i64>, cycle: &mut Cycle<'_>) -> Poll<Result<i64, IoFailure>> {
        if self.is_missing {
            return Poll::Ready(Ok(0));
        }
        let (whole, place) = (widen(&part, self.file.alignment()), self.place(&part));
        let at = whole.start.cast_unsigned();
        if whole == part && place.start as i64 % self.file.alignment() == 0 {
            let read = self.file.read(self.buffer.lend(place), at, cycle);
            return read.map_ok(|count| count as i64);
        }
        let length = (whole.end - whole.start) as usize;
        self.bounce.take_if(|it| it.len() < length);
        let bounce = self
            .bounce
            .get_or_insert_with(|| Region::heap(length))
            .clone();
        let span = bounce.span(0, length).expect("the region is long enough");
        let read = ready!(self.file.read(span, at, cycle))?;
        let count = (whole.start + read as i64).clamp(part.start, part.end) - part.start;
        let into = self.bytes_at(&(part.start..part.start + count));
        let copied = bounce.read((part.start - whole.start) as usize, into);
        copied.expect("the part lies in what was read");
        Poll::Ready(Ok(count))
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, sync::mpsc};

    use taranis_runtime::{
        agent::{Agent, Fault, WorkStatus},
        cycle::Rng,
        halt::Halt,
        invoker::Invoker,
        io::{completions, plain::PlainBackend},
        mem::RegionMapper,
        testing::{FreshDir, refuse::refusing, until},
    };

    use super::*;

    const PREAD64: i64 = if cfg!(target_arch = "x86_64") { 17 } else { 67 };
    const PREADV2: i64 = if cfg!(target_arch = "x86_64") {
        327
    } else {
        286
    };

    /// The first damage, or the number of the error.
    type Finding = Result<Option<Range<i64>>, i32>;

    struct Reading(SectorReader, mpsc::Sender<Finding>);

    impl Agent for Reading {
        fn name(&self) -> &'static str {
            "reading"
        }

        fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
            for completion in completions::drain(cycle.mail) {
                self.0.ended(completion);
            }
            if let Poll::Ready(read) = self.0.poll(cycle) {
                let found = read.map(|()| self.0.first_damage());
                self.1.send(found.map_err(|it| it.errno)).unwrap();
            }
            Ok(WorkStatus::Worked(1))
        }
    }

    /// Reads a segment as a scrub does, while the system call for reads fails with `errno`.
    fn scrub_while_reads_fail(errno: i32) -> Finding {
        let (directory, (sender, findings)) = (FreshDir::on_disk("reader"), mpsc::channel());
        let segment = SegmentName {
            recording_id: 0,
            base: 0,
        };
        fs::write(segment.path_in(directory.path()), [7; 2 * PAGE as usize]).unwrap();
        let run = move || {
            let mut reader = SectorReader::new(directory.path(), segment, CHUNK).direct();
            reader.begin(0..2 * PAGE);
            let mut invoker = Invoker::new(
                vec![Box::new(Reading(reader, sender))],
                Box::new(|| Box::new(PlainBackend::new(RegionMapper::of_files(), None))),
                Rng::with_seed(1),
                Halt::new(),
                Box::new(|_, fault| panic!("{fault}")),
            );
            until("the read ends", || {
                invoker.cycle().unwrap();
                findings.try_recv().ok()
            })
        };
        refusing(PREADV2, errno, || refusing(PREAD64, errno, run))
    }

    #[test]
    fn only_an_error_of_the_medium_is_damage() {
        // EIO, ENODATA and EBADMSG.
        for errno in [5, 61, 74] {
            assert_eq!(scrub_while_reads_fail(errno), Ok(Some(0..2 * PAGE)));
        }
        // EINVAL, ENOMEM, EACCES and ESTALE.
        for errno in [22, 12, 13, 116] {
            assert_eq!(scrub_while_reads_fail(errno), Err(errno));
        }
    }
}
