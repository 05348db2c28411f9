//! The recorder's side of a recording, which writes one image to its segment files (07 §4.2).
//!
//! It shares these atomic values with the other archive agents:
//!
//! | Value | Single writer | Ordering | Readers |
//! |---|---|---|---|
//! | recorded | The recorder, before it updates the `rec-pos` counter and the image's position | Release | The conductor and the replayer |
//! | stop | The conductor | Release | The recorder |

use taranis_runtime::{
    cycle::Cycle,
    io::{Completion, FileOps},
    mem::Word64,
};
use taranis_transport::client::{Counter, Image};

use super::{Piece, ProgressSlot, Writer};
use crate::worker::{Session, Transfers};

/// The atomic values that the conductor and the recorder share for one recording.
#[derive(Clone, Debug)]
pub(crate) struct RecordingAtomics {
    recorded: Word64,
    stop: Word64,
}

/// The recorder's state for one image that is being recorded.
#[derive(Debug)]
pub(crate) struct RecordingSession {
    pub(crate) recording_id: i64,
    pub(crate) writer: Writer,
    pub(crate) image: Image,
    pub(crate) slot: Option<ProgressSlot>,
    /// The `rec-pos` counter, which is set when the recording starts.
    pub(crate) counter: Option<Counter>,
    pub(crate) words: RecordingAtomics,
    /// The time at which the current write started, for the write time counters.
    writing_since_ns: i64,
    is_stopping: bool,
    is_over: bool,
}

impl RecordingAtomics {
    /// Returns the recorded position, which has also been saved for recovery.
    pub(crate) fn position(&self) -> i64 {
        self.recorded.load_acquire()
    }

    /// Asks the recorder to stop reading from the image. Data that was already read is still
    /// written.
    pub(crate) fn stop(&self) {
        self.stop.store_release(1);
    }
}

impl RecordingSession {
    pub(crate) fn new(
        recording_id: i64,
        writer: Writer,
        image: Image,
        slot: Option<ProgressSlot>,
    ) -> Self {
        Self {
            recording_id,
            words: RecordingAtomics {
                recorded: Word64::alone(writer.recorded().position()),
                stop: Word64::alone(0),
            },
            writer,
            image,
            slot,
            counter: None,
            writing_since_ns: 0,
            is_stopping: false,
            is_over: false,
        }
    }

    fn write(&mut self, cycle: &mut Cycle<'_>) -> usize {
        let mut work = 0;
        self.writer.begin_turn();
        while !self.is_stopping
            && let Some(limit) = self.writer.limit()
            && let Some(block) = self.image.block(self.writer.next_position(), limit)
        {
            self.writer.take(&Piece::of(&block), cycle.files);
            work += 1;
        }
        work + self.writer.work(cycle.files, cycle.chores)
    }

    /// Publishes the recorded position. The value shared with the conductor is updated before the
    /// `rec-pos` counter, so a client that reads the counter and then queries the conductor never
    /// gets a lower position.
    fn acknowledge(&mut self) {
        let recorded = self.writer.recorded();
        if let Some(slot) = &self.slot {
            slot.advance(recorded);
        }
        self.words.recorded.store_release(recorded.position());
        if let Some(counter) = &self.counter {
            counter.set(recorded.position());
        }
        self.image.commit(recorded.position());
    }

    /// Returns whether the recording must end, because the image has ended or a write has failed.
    fn is_at_end(&self) -> bool {
        let info = self.image.info();
        let has_all = self.writer.next_position() >= info.end_of_stream_position();
        self.writer.failed().is_some()
            || self.image.is_closed()
            || (info.is_end_of_stream() && has_all)
    }
}

impl Session for RecordingSession {
    const ROLE: &'static str = "archive-recorder";

    fn ended(&mut self, completion: Completion, files: &mut FileOps) -> Option<Completion> {
        self.writer.ended(completion, files)
    }

    fn turn(&mut self, cycle: &mut Cycle<'_>, writes: &mut Transfers) -> usize {
        let (now_ns, acknowledged) = (cycle.now.mono_ns, self.words.position());
        if self.writer.next_position() == acknowledged {
            self.writing_since_ns = now_ns;
        }
        self.is_stopping |= self.words.stop.load_acquire() != 0;
        let mut work = self.write(cycle);
        let written = self.writer.recorded().position() - acknowledged;
        if written > 0 {
            writes.add(written, now_ns - self.writing_since_ns);
            self.writing_since_ns = now_ns;
            self.acknowledge();
            work += 1;
        }
        self.is_stopping |= self.is_at_end();
        if self.is_stopping && self.writer.is_settled() {
            self.writer.close(cycle.files);
            self.is_over = true;
        }
        work
    }

    fn stop(&mut self) {
        self.is_stopping = true;
    }

    fn is_over(&self) -> bool {
        self.is_over
    }
}
