//! A test harness with an in-memory cluster directory. It simulates a process crash at each point
//! of a sequence of writes.

use std::path::{Path, PathBuf};

use taranis_runtime::{
    io::{BlockingOp, Completion, Disk as _, FileAccess, MemoryDisk, Opening, Outcome, Ticket},
    testing::held::{HeldOp, HeldQueues},
};

use super::AsyncFile;

pub(crate) const DIRECTORY: &str = "/cluster";
/// The unit that a disk writes atomically.
const SECTOR: u64 = 512;

/// A crash point. The first `after` operations complete and are reported. If the next one is a
/// write, only its first `torn` bytes reach the file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CrashPoint {
    pub(crate) after: usize,
    pub(crate) torn: usize,
}

/// A harness that runs a writer's operations one at a time against an in-memory disk.
pub(crate) struct Bench {
    pub(crate) disk: MemoryDisk,
    /// The number of bytes in the writes that have completed.
    pub(crate) written: usize,
    queues: HeldQueues,
    /// The path that writes go to. Between the creation and the renaming of a replacement file, it
    /// is the replacement's path.
    target: PathBuf,
}

impl Bench {
    pub(crate) fn new(disk: MemoryDisk, name: &str) -> Self {
        Self {
            disk,
            written: 0,
            queues: HeldQueues::new(),
            target: Path::new(DIRECTORY).join(name),
        }
    }

    /// Runs all queued writes to completion.
    pub(crate) fn run(&mut self, file: &mut dyn AsyncFile) {
        let never = CrashPoint {
            after: usize::MAX,
            torn: 0,
        };
        assert!(self.run_to(file, never).is_none());
    }

    /// Runs operations up to the crash point. Returns the length of the interrupted write, 0 if
    /// another kind of operation was interrupted, or `None` if all operations completed first.
    pub(crate) fn run_to(
        &mut self,
        file: &mut dyn AsyncFile,
        crash_point: CrashPoint,
    ) -> Option<usize> {
        let mut completed = 0;
        loop {
            file.work(&mut self.queues.files, &mut self.queues.blocking_ops)
                .unwrap();
            let mut blocking_ops = self.queues.take_blocking_ops();
            let mut ops = self.queues.take_file_ops();
            ops.retain(|op| !matches!(op, HeldOp::Adopt { .. }));
            assert!(
                blocking_ops.len() + ops.len() <= 1,
                "one operation at a time"
            );
            if blocking_ops.is_empty() && ops.is_empty() {
                return None;
            }
            if completed == crash_point.after {
                return Some(ops.pop().map_or(0, |op| self.tear(&op, crash_point.torn)));
            }
            let (ticket, outcome) = match (blocking_ops.pop(), ops.pop()) {
                (Some((ticket, blocking_op)), _) => (ticket, self.blocking_op(blocking_op)),
                (_, Some(op)) => self.whole(&op),
                (None, None) => return None,
            };
            let HeldQueues {
                files,
                blocking_ops,
            } = &mut self.queues;
            let completion = Completion { ticket, outcome };
            assert!(file.take(completion, files, blocking_ops).is_none());
            completed += 1;
        }
    }

    fn whole(&mut self, op: &HeldOp) -> (Ticket, Outcome) {
        match op {
            HeldOp::Write {
                ticket, span, at, ..
            } => {
                let mut bytes = vec![0; span.len()];
                span.read(&mut bytes);
                self.disk.write_at(&self.target, *at, &bytes).unwrap();
                self.written += bytes.len();
                (*ticket, Outcome::Moved(bytes.len()))
            }
            HeldOp::Release { ticket, .. } => (*ticket, Outcome::Done),
            other => panic!("neither file reads or syncs by itself: {other:?}"),
        }
    }

    /// Applies part of a write and returns its full length. An overwrite within one sector is
    /// atomic, but a write that extends the file may stop at any byte.
    fn tear(&mut self, op: &HeldOp, torn: usize) -> usize {
        let HeldOp::Write { span, at, .. } = op else {
            return 0;
        };
        let mut bytes = vec![0; span.len()];
        span.read(&mut bytes);
        let there = self.disk.read(&self.target).unwrap().len() as u64;
        let end = at + bytes.len() as u64;
        let is_in_place =
            end.min(at + torn as u64 + 1) <= there && at / SECTOR == (end - 1) / SECTOR;
        if !is_in_place {
            let torn = torn.min(bytes.len());
            self.disk
                .write_at(&self.target, *at, &bytes[..torn])
                .unwrap();
        }
        bytes.len()
    }

    fn blocking_op(&mut self, blocking_op: BlockingOp) -> Outcome {
        match blocking_op {
            BlockingOp::OpenFile { path, opening, .. } => {
                if let Opening::New { len } = opening {
                    self.disk.create(&path, &[], len).unwrap();
                    self.target.clone_from(&path);
                }
                let len = self.disk.read(&path).unwrap().len() as u64;
                Outcome::File(HeldQueues::token(FileAccess::Buffered, len))
            }
            BlockingOp::Unlink { path } => {
                self.disk.remove(&path).unwrap();
                Outcome::Done
            }
            BlockingOp::Rename { from, to } => {
                let bytes = self.disk.read(&from).unwrap();
                self.disk.remove(&from).unwrap();
                self.disk.remove(&to).unwrap();
                self.disk.create(&to, &bytes, 0).unwrap();
                self.target = to;
                Outcome::Done
            }
            other => panic!("{other:?}"),
        }
    }
}

/// Calls `live` with each crash point in turn, until it returns `None` to show that all its writes
/// completed.
pub(crate) fn for_each_crash_point(mut live: impl FnMut(CrashPoint) -> Option<usize>) {
    for after in 0.. {
        let mut torn = 0;
        loop {
            match live(CrashPoint { after, torn }) {
                None => return,
                Some(len) if torn >= len => break,
                // Try every prefix of a short write, but only a sample for a long one.
                Some(len) if len <= 1024 => torn += 1,
                Some(len) => torn = (2 * torn + 15).min(len),
            }
        }
    }
}
