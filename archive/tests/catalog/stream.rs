//! Test fixtures: a stream in a log buffer, its recorder, and files whose writes complete only when
//! the test says so.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use taranis_archive::{
    catalog::{Catalog, Recording},
    context::WriteMode,
    recorder::{Piece, Writer, WriterSettings},
    segment::Geometry,
};
use taranis_runtime::{
    io::{
        BlockingOp, Completion, Disk, Durability, File, FileAccess, MemoryDisk, Opening, Outcome,
        Ticket,
    },
    mem::{Region, Span},
    testing::held::{HeldOp, HeldQueues},
};
use taranis_transport::log::{
    Appender, Cleaner, Constants, Kind, Latch, Reader, Refused, Shape, layout::log_length, testing,
};

pub(crate) const TERM_LENGTH: i32 = 64 * 1024;
pub(crate) const TERM: i64 = TERM_LENGTH as i64;
pub(crate) const SECTOR: usize = 512;
pub(crate) const INITIAL_TERM_ID: i32 = i32::MAX;

/// A publication's log buffer, whose only subscriber is the recorder.
pub(crate) struct Stream {
    appender: Appender,
    cleaner: Cleaner,
    pub(crate) reader: Reader,
}

impl Stream {
    pub(crate) fn new(position: i64, session_id: i32, mtu: i32) -> Self {
        let constants = Constants {
            kind: Kind::Exclusive,
            session_id,
            stream_id: 1001,
            initial_term_id: INITIAL_TERM_ID,
            mtu,
            term_length: TERM_LENGTH,
            ..Constants::default()
        };
        let region = Region::heap(log_length(TERM_LENGTH, constants.page_size));
        let mut log = testing::create(region, constants, position).unwrap();
        let counter = Region::heap(8).word64(0).unwrap();
        counter.store_relaxed(position);
        Self {
            appender: log.take_appender().unwrap(),
            cleaner: log.take_cleaner(position).unwrap(),
            reader: log.reader(counter, Latch::new()),
        }
    }

    /// Publishes a message unless the recorder is too far behind, and returns whether it was
    /// published.
    pub(crate) fn offer(&mut self, message: &[u8]) -> bool {
        let limit = self.limit();
        loop {
            match self.appender.offer(message, limit) {
                Err(Refused::AdminAction) => {}
                taken => return taken.is_ok(),
            }
        }
    }

    /// Publishes a padding frame.
    pub(crate) fn pad(&mut self, length: usize) {
        let limit = self.limit();
        loop {
            match self.appender.append_padding(length, limit) {
                Err(Refused::AdminAction) => {}
                _ => return,
            }
        }
    }

    /// Releases the log buffer up to `position` for reuse. Like the driver, it cleans up to the
    /// position of the only subscriber.
    pub(crate) fn commit(&mut self, position: i64) {
        self.reader.commit(position);
        while self.cleaner.position() < position {
            self.cleaner.clean(position);
        }
    }

    fn limit(&self) -> i64 {
        self.reader.position() + TERM / 2
    }
}

/// A recording in progress, with the expected content of its files.
pub(crate) struct RecorderFixture {
    pub(crate) directory: PathBuf,
    pub(crate) disk: MemoryDisk,
    pub(crate) queues: HeldQueues,
    pub(crate) writer: Writer,
    pub(crate) stream: Stream,
    pub(crate) pending: Vec<Pending>,
    /// The expected bytes, starting at the base position of the recording's first segment.
    pub(crate) expected_content: ExpectedContent,
    open: BTreeMap<File, PathBuf>,
    opened: Option<PathBuf>,
}

/// An in-flight write.
pub(crate) struct Pending {
    pub(crate) ticket: Ticket,
    pub(crate) path: PathBuf,
    pub(crate) span: Span,
    pub(crate) at: u64,
    pub(crate) file: File,
    /// A copy of the bytes at submission. They must not change, because the kernel may read them at
    /// any time before the completion.
    bytes: Vec<u8>,
}

/// The expected bytes of a recording, and the end positions of its frames.
#[derive(Clone, Debug, Default)]
pub(crate) struct ExpectedContent {
    pub(crate) base: i64,
    pub(crate) bytes: Vec<u8>,
    pub(crate) frame_ends: Vec<i64>,
}

pub(crate) fn recording(start: i64, segment_length: i32, session_id: i32) -> Recording {
    let mut catalog = Catalog::new(1 << 16, None);
    let new = new_recording(start, segment_length, session_id);
    let (id, _) = catalog.added(new).unwrap();
    catalog.get(id).unwrap().clone()
}

pub(crate) fn new_recording(start: i64, segment_length: i32, session_id: i32) -> Recording {
    let shape = Shape::new(TERM_LENGTH, INITIAL_TERM_ID).unwrap();
    Recording {
        id: 0,
        control_session_id: 0,
        correlation_id: 0,
        start_timestamp_ms: 1_700_000_000_000,
        start_position: start,
        stop: None,
        geometry: Geometry::new(shape, segment_length).unwrap(),
        mtu_length: 1408,
        session_id,
        stream_id: 1001,
        stripped_channel: "aeron:ipc".to_owned(),
        original_channel: "aeron:ipc?alias=test".to_owned(),
        source_identity: "aeron:ipc".to_owned(),
    }
}

pub(crate) fn settings(mode: WriteMode) -> WriterSettings {
    WriterSettings {
        directory: PathBuf::from("/archive"),
        mode,
        durability: Durability::Taken,
        checksum: None,
        io_length_max: 1 << 20,
    }
}

impl RecorderFixture {
    pub(crate) fn new(settings: WriterSettings, recording: &Recording, mtu: i32) -> Self {
        let directory = settings.directory.clone();
        let mut disk = MemoryDisk::default();
        disk.create_directory(&directory).unwrap();
        let start = recording.start_position;
        let base = recording.segment_base(start);
        let expected_content = ExpectedContent {
            base,
            bytes: vec![0; (start - base) as usize],
            frame_ends: vec![start],
        };
        let writer = Writer::new(settings, recording);
        let stream = Stream::new(start, recording.session_id, mtu);
        Self::over(directory, disk, writer, stream, expected_content)
    }

    /// Creates the fixture for a recording that is extended on existing files.
    pub(crate) fn over(
        directory: PathBuf,
        disk: MemoryDisk,
        writer: Writer,
        stream: Stream,
        expected_content: ExpectedContent,
    ) -> Self {
        Self {
            directory,
            disk,
            queues: HeldQueues::new(),
            writer,
            stream,
            pending: Vec::new(),
            expected_content,
            open: BTreeMap::new(),
            opened: None,
        }
    }

    /// Runs one duty cycle of the recorder. Blocking operations run at once, but writes stay
    /// pending.
    pub(crate) fn turn(&mut self) {
        self.writer.begin_turn(false);
        while let Some(limit) = self.writer.limit() {
            let position = self.writer.next_position();
            let Some(block) = self.stream.reader.block(position, limit) else {
                break;
            };
            let piece = Piece::of(&block);
            self.expected_content.append(&piece, block.bytes());
            self.writer.take(&piece, &mut self.queues.files);
        }
        let HeldQueues {
            files,
            blocking_ops,
        } = &mut self.queues;
        self.writer.work(files, blocking_ops);
        self.hold();
        self.do_blocking_ops();
    }

    /// Completes the pending write at `index` in full.
    pub(crate) fn complete(&mut self, index: usize) {
        let write = self.pending.remove(index);
        write.land(&mut self.disk, |_| true);
        self.deliver_completion(write.ticket, Outcome::Moved(write.span.len()));
    }

    pub(crate) fn complete_all(&mut self) {
        while !self.pending.is_empty() {
            self.complete(0);
        }
    }

    /// Passes a completion to the writer, and lets the stream reuse the bytes that are now
    /// recorded.
    pub(crate) fn deliver_completion(&mut self, ticket: Ticket, outcome: Outcome) {
        let completion = Completion { ticket, outcome };
        let foreign = self.writer.ended(completion, &mut self.queues.files);
        assert!(foreign.is_none());
        self.hold();
        self.stream.commit(self.recorded());
    }

    pub(crate) fn recorded(&self) -> i64 {
        self.writer.recorded().position()
    }

    /// Runs duty cycles until all published messages are recorded.
    pub(crate) fn settle(&mut self) {
        for _ in 0..1_000 {
            self.turn();
            self.complete_all();
            let is_all = self.stream.reader.block(self.recorded(), 1 << 20).is_none();
            if is_all && self.writer.is_settled() {
                return;
            }
        }
        panic!("does not settle: {:?}", self.writer);
    }

    /// Asserts that the files hold the expected bytes up to `position`.
    pub(crate) fn check_recorded(&self, recording: &Recording, position: i64) {
        self.expected_content
            .check(&self.disk, &self.directory, recording, position);
    }

    fn hold(&mut self) {
        for op in self.queues.take_file_ops() {
            match op {
                HeldOp::Adopt { file } => {
                    self.open.insert(file, self.opened.take().unwrap());
                }
                HeldOp::Write {
                    ticket,
                    file,
                    span,
                    at,
                    ..
                } => {
                    let mut bytes = vec![0; span.len()];
                    span.read(&mut bytes);
                    let write = Pending {
                        ticket,
                        path: self.open[&file].clone(),
                        span,
                        at,
                        file,
                        bytes,
                    };
                    let overlaps = self.pending.iter().any(|other| write.overlaps(other));
                    assert!(!overlaps, "two writes of the same bytes are under way");
                    self.pending.push(write);
                }
                HeldOp::Release { file, .. } => {
                    let in_use = self.pending.iter().any(|write| write.file == file);
                    assert!(!in_use, "released with a write under way");
                    self.open.remove(&file);
                }
                HeldOp::Read {
                    ticket,
                    file,
                    span,
                    at,
                } => {
                    let mut bytes = vec![0; span.len()];
                    let count = self.disk.read_at(&self.open[&file], at, &mut bytes);
                    span.region().write(span.offset(), &bytes).unwrap();
                    self.deliver_completion(ticket, Outcome::Moved(count.unwrap()));
                }
                HeldOp::Sync { ticket, file } => {
                    let in_use = self.pending.iter().any(|write| write.file == file);
                    assert!(!in_use, "synced with a write under way");
                    self.deliver_completion(ticket, Outcome::Done);
                }
            }
        }
    }

    fn do_blocking_ops(&mut self) {
        for (ticket, blocking_op) in self.queues.take_blocking_ops() {
            if let BlockingOp::Rename { from, to } = &blocking_op {
                assert_eq!(from, to, "the name is synced, and stays");
                self.deliver_completion(ticket, Outcome::Done);
                continue;
            }
            let BlockingOp::OpenFile {
                path,
                access,
                opening,
            } = blocking_op
            else {
                panic!("{blocking_op:?}");
            };
            let made = match opening {
                Opening::New { len } | Opening::NewUnsynced { len } => {
                    self.disk.create(&path, &[], len)
                }
                Opening::Existing | Opening::OrEmpty => self.disk.read(&path).map(|_| ()),
            };
            let outcome = match made {
                Ok(()) => {
                    self.opened = Some(path);
                    Outcome::File(HeldQueues::token(access, 0))
                }
                Err(error) => {
                    assert_eq!(error.kind(), std::io::ErrorKind::NotFound);
                    Outcome::Failed(taranis_runtime::io::IoFailure { errno: 2 })
                }
            };
            self.deliver_completion(ticket, outcome);
        }
    }
}

impl Pending {
    /// Copies this write's bytes to the file, but only the 512-byte sectors for whose index `lands`
    /// returns true.
    pub(crate) fn land(&self, disk: &mut MemoryDisk, mut lands: impl FnMut(usize) -> bool) {
        let mut bytes = vec![0; self.span.len()];
        self.span.read(&mut bytes);
        assert!(
            bytes == self.bytes,
            "the buffer changed while its write was in flight"
        );
        let mut from = 0;
        let mut sector = 0;
        while from < bytes.len() {
            let at = self.at + from as u64;
            let to = (from + SECTOR - (at as usize % SECTOR)).min(bytes.len());
            if lands(sector) {
                disk.write_at(&self.path, at, &bytes[from..to]).unwrap();
            }
            from = to;
            sector += 1;
        }
    }

    fn overlaps(&self, other: &Self) -> bool {
        let end = |write: &Self| write.at + write.span.len() as u64;
        self.file == other.file && self.at < end(other) && other.at < end(self)
    }

    /// Returns whether the write meets the alignment that `access` requires.
    pub(crate) fn is_aligned(&self, access: FileAccess) -> bool {
        let parts = [self.at as usize, self.span.len(), self.span.as_ptr().addr()];
        access == FileAccess::Buffered || parts.iter().all(|part| part % 4096 == 0)
    }
}

impl ExpectedContent {
    pub(crate) fn append(&mut self, piece: &Piece, bytes: &[u8]) {
        assert_eq!(self.base + self.bytes.len() as i64, piece.position);
        self.bytes.extend(bytes);
        let end = (piece.next_position - self.base) as usize;
        self.bytes.resize(end, 0);
        let mut at = (piece.position - self.base) as usize;
        while at < end {
            let length = i32::from_le_bytes(self.bytes[at..at + 4].try_into().unwrap());
            at += (length as usize).next_multiple_of(32);
            self.frame_ends.push(self.base + at as i64);
        }
        assert_eq!(at, end);
    }

    /// Discards the expected bytes after `position`, because they were not recorded.
    pub(crate) fn cut(&mut self, position: i64) {
        self.bytes.truncate((position - self.base) as usize);
        self.frame_ends.retain(|end| *end <= position);
    }

    pub(crate) fn check(
        &self,
        disk: &dyn Disk,
        directory: &Path,
        recording: &Recording,
        position: i64,
    ) {
        assert!(
            self.frame_ends.contains(&position),
            "{position} is not the end of a frame"
        );
        let differs = self.first_difference(disk, directory, recording, position);
        assert_eq!(
            differs, None,
            "position of a byte that is not what was recorded"
        );
    }

    pub(crate) fn agrees(&self, disk: &dyn Disk, recording: &Recording, position: i64) -> bool {
        let directory = Path::new("/archive");
        self.first_difference(disk, directory, recording, position)
            .is_none()
    }

    fn first_difference(
        &self,
        disk: &dyn Disk,
        directory: &Path,
        recording: &Recording,
        position: i64,
    ) -> Option<i64> {
        let segment = i64::from(recording.geometry.segment_length());
        let mut base = self.base;
        while base < position {
            let path = directory.join(format!("{}-{base}.rec", recording.id));
            let file = disk.read(&path).unwrap();
            assert_eq!(file.len() as i64, segment);
            let from = (base - self.base) as usize;
            let to = ((position - self.base) as usize).min(from + segment as usize);
            let expected_content = &self.bytes[from..to];
            if let Some(at) =
                (0..expected_content.len()).find(|at| file[*at] != expected_content[*at])
            {
                return Some(base + at as i64);
            }
            base += segment;
        }
        None
    }
}
