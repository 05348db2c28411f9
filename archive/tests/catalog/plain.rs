//! Tests that make a whole recording on a real disk, through the I/O backend that uses ordinary
//! system calls instead of io_uring.

use std::{path::Path, sync::mpsc};

use taranis_archive::{
    catalog::{self, Catalog, CatalogFile, Changes, Stop, layout::FILE_NAME, setup},
    checksum::Checksum,
    context::WriteMode,
    recorder::{Piece, Writer, WriterSettings},
};
use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    cycle::{Cycle, Queues, Rng},
    halt::Halt,
    invoker::{CycleStatus, Invoker},
    io::{
        BlockingOp, BlockingOps, Disk as _, Durability, FileAccess, FileOps, Opening, OsDisk,
        Outcome, Ticket, completions, plain::PlainBackend,
    },
    mem::RegionMapper,
    testing::dir::FreshDir,
};

use super::stream::{ExpectedContent, Stream, new_recording};

/// The messages to record and the settings to record them with.
#[derive(Clone)]
pub(crate) struct Plan {
    pub(crate) new: catalog::Recording,
    pub(crate) settings: WriterSettings,
    pub(crate) messages: Vec<Vec<u8>>,
}

impl Plan {
    pub(crate) fn new(directory: &Path, mode: WriteMode, start: i64) -> Self {
        let lengths = (0..200).map(|step| step * 37 % 3000);
        let messages = lengths.map(|length| vec![length as u8; length]).collect();
        Self {
            new: new_recording(start, 65_536, 7),
            settings: WriterSettings {
                directory: directory.to_owned(),
                mode,
                durability: Durability::Taken,
                checksum: None,
                io_length_max: 65_536,
            },
            messages,
        }
    }

    fn checksum(&self) -> Option<Checksum> {
        self.settings.checksum
    }
}

/// Opens the catalog of the plan's directory, adds a recording, records all messages, and stops it.
pub(crate) fn record(plan: &Plan) -> (Catalog, ExpectedContent, i64) {
    let directory = plan.settings.directory.clone();
    let catalog = catalog::open(&mut OsDisk, &directory, 4096, plan.checksum()).unwrap();
    let (result_sender, result_receiver) = mpsc::channel();
    let agent = Recorder {
        plan: plan.clone(),
        state: State::New,
        catalog,
        file: None,
        pending: None,
        result_sender,
    };
    run(Box::new(agent));
    result_receiver.recv().unwrap()
}

pub(crate) fn run(agent: Box<dyn Agent>) {
    let on_fault = |name: &str, fault: &Fault| panic!("{name}: {fault}");
    let mut invoker = Invoker::new(
        vec![agent],
        Box::new(|| Box::new(PlainBackend::new(RegionMapper::of_files(), None))),
        Rng::with_seed(1),
        Halt::new(),
        Box::new(on_fault),
    );
    for _ in 0..5_000_000 {
        if invoker.cycle().unwrap() == CycleStatus::Ended {
            return;
        }
        // Yield while waiting, because direct writes complete only when the disk has the data.
        std::thread::yield_now();
    }
    panic!("the agent did not finish");
}

struct Recorder {
    plan: Plan,
    state: State,
    catalog: Catalog,
    file: Option<CatalogFile>,
    pending: Option<Ticket>,
    result_sender: mpsc::Sender<(Catalog, ExpectedContent, i64)>,
}

enum State {
    New,
    Opening,
    Recording(Box<Recording>),
    Stopping(ExpectedContent, i64),
}

struct Recording {
    id: i64,
    writer: Writer,
    stream: Stream,
    expected_content: ExpectedContent,
    published: usize,
}

impl Recorder {
    fn start(&mut self, cycle: &mut Cycle<'_>) {
        let blocking_op = BlockingOp::OpenFile {
            path: self.plan.settings.directory.join(FILE_NAME),
            access: FileAccess::Buffered,
            opening: Opening::Existing,
        };
        self.pending = Some(BlockingOps::of(cycle).ask(blocking_op).unwrap());
        self.state = State::Opening;
    }

    fn opened(&mut self, outcome: Outcome, cycle: &mut Cycle<'_>) {
        let Outcome::File(token) = outcome else {
            panic!("{outcome:?}");
        };
        let directory = self.plan.settings.directory.clone();
        let durability = self.plan.settings.durability;
        let end = self.catalog.end();
        let file =
            CatalogFile::adopt(directory, token, end, durability, FileOps::of(cycle)).unwrap();
        self.file = Some(file);
        let (id, changes) = self.catalog.added(self.plan.new.clone()).unwrap();
        self.stage(changes);
        let recording = self.catalog.get(id).unwrap();
        let start = recording.start_position;
        let base = recording.segment_base(start);
        let writer = Writer::new(self.plan.settings.clone(), recording);
        self.state = State::Recording(Box::new(Recording {
            id,
            writer,
            stream: Stream::new(start, 7, 1408),
            expected_content: ExpectedContent {
                base,
                bytes: vec![0; (start - base) as usize],
                frame_ends: vec![start],
            },
            published: 0,
        }));
    }

    fn stage(&mut self, changes: Changes) {
        self.file.as_mut().unwrap().stage(changes);
    }
}

impl Agent for Recorder {
    fn name(&self) -> &str {
        "recorder"
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let completions: Vec<_> = completions::drain(cycle.mail).collect();
        for completion in completions {
            if self.pending == Some(completion.ticket) {
                self.pending = None;
                self.opened(completion.outcome, cycle);
                continue;
            }
            let mut left = Some(completion);
            if let (Some(file), Some(completion)) = (&mut self.file, left.take()) {
                let queues = Queues::of(cycle);
                left = file.take(completion, queues.files, queues.blocking_ops);
            }
            if let (State::Recording(recording), Some(completion)) = (&mut self.state, left) {
                recording.writer.ended(completion, FileOps::of(cycle));
            }
        }
        if let Some(file) = &mut self.file {
            let queues = Queues::of(cycle);
            file.work(queues.files, queues.blocking_ops)
                .map_err(Fault::stop)?;
        }
        match &mut self.state {
            State::New => self.start(cycle),
            State::Opening => {}
            State::Recording(recording) => {
                if let Some(failed) = recording.writer.failed() {
                    return Err(Fault::stop(failed));
                }
                if recording.turn(&self.plan.messages, cycle) {
                    recording.writer.close(FileOps::of(cycle));
                    let (id, position) = (recording.id, recording.writer.recorded().position());
                    let expected_content = recording.expected_content.clone();
                    let stop = Stop {
                        position,
                        timestamp_ms: 1_700_000_001_000,
                    };
                    let changes = self.catalog.stopped(id, stop).unwrap();
                    self.stage(changes);
                    self.state = State::Stopping(expected_content, position);
                }
            }
            State::Stopping(expected_content, position) => {
                if self.file.as_ref().unwrap().is_idle() {
                    let result_receiver =
                        (self.catalog.clone(), expected_content.clone(), *position);
                    self.result_sender.send(result_receiver).unwrap();
                    return Ok(WorkStatus::Finished);
                }
            }
        }
        Ok(WorkStatus::Worked(1))
    }
}

impl Recording {
    /// Runs one duty cycle, and returns whether all messages are recorded.
    fn turn(&mut self, messages: &[Vec<u8>], cycle: &mut Cycle<'_>) -> bool {
        for message in messages.iter().skip(self.published).take(7) {
            if !self.stream.offer(message) {
                break;
            }
            self.published += 1;
        }
        self.writer.begin_turn(false);
        while let Some(limit) = self.writer.limit() {
            let position = self.writer.next_position();
            let Some(block) = self.stream.reader.block(position, limit) else {
                break;
            };
            let piece = Piece::of(&block);
            self.expected_content.append(&piece, block.bytes());
            self.writer.take(&piece, FileOps::of(cycle));
        }
        let queues = Queues::of(cycle);
        self.writer.work(queues.files, queues.blocking_ops);
        let recorded = self.writer.recorded().position();
        self.stream.commit(recorded);
        let is_all = self.stream.reader.block(recorded, 1 << 20).is_none();
        self.published == messages.len() && is_all && self.writer.is_settled()
    }
}

/// The catalog and the segments on disk are correct with buffered and with direct I/O (07 §4.2,
/// 06 §3).
#[test]
fn a_recording_on_disk_is_what_was_published() {
    for mode in [WriteMode::Buffered, WriteMode::Direct] {
        let directory = FreshDir::on_disk("record");
        let mut plan = Plan::new(directory.path(), mode, 64 * 1000);
        plan.settings.durability = Durability::OnDisk;
        let (catalog, expected_content, stop) = record(&plan);
        let recording = catalog.get(0).unwrap();
        assert!(stop > 3 * 65_536, "{mode:?}");
        expected_content.check(&OsDisk, directory.path(), recording, stop);
        let file = OsDisk.read(&directory.join(FILE_NAME)).unwrap();
        assert!(file == catalog.image());
        let again = setup::open(&mut OsDisk, directory.path(), 4096, None).unwrap();
        assert_eq!(again.get(0), Some(recording));
    }
}

/// A new recording never writes into an existing segment file (06 §3.2, 07 §4.2 step 5).
#[test]
fn a_segment_that_is_there_already_ends_the_recording() {
    let directory = FreshDir::on_disk("exists");
    catalog::open(&mut OsDisk, directory.path(), 4096, None).unwrap();
    std::fs::write(directory.join("0-0.rec"), b"other").unwrap();
    let plan = Plan::new(directory.path(), WriteMode::Buffered, 0);
    let failed = std::panic::catch_unwind(|| record(&plan)).unwrap_err();
    let text = failed.downcast_ref::<String>().unwrap();
    assert!(
        text.contains("opening a segment at position 0 failed: File exists"),
        "{text}"
    );
    let left = std::fs::read(directory.join("0-0.rec")).unwrap();
    assert_eq!(left, b"other");
}
