//! The recorder's side of a recording, which writes one image to its segment files (07 §4.2).
//!
//! It shares these atomic values with the other archive agents:
//!
//! | Value | Single writer | Ordering | Readers |
//! |---|---|---|---|
//! | recorded | The recorder, before it updates the `rec-pos` counter and the image's position | Release | The conductor and the replayer |
//! | synced | The recorder, once per segment of a recording with checksums | Release | The conductor |
//! | stop | The conductor | Release | The recorder |
//! | repair end | The conductor, before it requests the checksums | Release | The recorder |
//! | cached end | The recorder, once it has reopened a segment | Release | The conductor |

use std::path::PathBuf;

use taranis_runtime::{
    clock::Now,
    cycle::{Cycle, Queues},
    io::{BlockingOps, Completion, FileOps, Wake},
    mem::Word64,
    sim::checks_all_invariants,
};
use taranis_transport::client::{Counter, Image};

use super::{
    Piece, ProgressSlot, Writer,
    ahead::NextSegment,
    mapped::SegmentMaps,
    write::{OPENING, invariants::Positions},
};
use crate::{
    sums::{SumAtomics, SumWriter},
    worker::{Session, Transfers},
};

/// The time without data that counts as a pause in the stream, in which all full segments are
/// synced. It is long enough that a briefly descheduled publisher does not cause one.
const PAUSE_NS: i64 = 5_000_000;

/// The values of the shared word `stop`, which is 0 while the recording goes on.
const STOP: i64 = 1;
const DRAIN: i64 = 2;

/// The atomic values that the conductor and the recorder share for one recording.
#[derive(Clone, Debug)]
pub(crate) struct RecordingAtomics {
    recorded: Word64,
    synced: Word64,
    stop: Word64,
    /// The end of a range in the last page that the conductor wants to repair.
    repair_end: Word64,
    /// The position before which the recorder makes no more direct writes.
    cached_end: Word64,
    sums: Option<SumAtomics>,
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
    map: Option<SegmentMaps>,
    next: Option<NextSegment>,
    sums: Option<Box<SumWriter>>,
    /// The writer of checksums, if its write to an existing file has failed.
    pub(crate) failed_sums: Option<Box<SumWriter>>,
    /// The time from which the stream counts as paused, if a sync waits for that.
    pause_ns: Option<i64>,
    /// Whether the next duty cycle has work even without new data.
    is_pending: bool,
    /// The position up to which the image is still recorded, once it is to be drained.
    drain_to: Option<i64>,
    phase: Phase,
    /// The positions at the last check of the invariants.
    checked: Positions,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Recording,
    /// No more data is taken from the image, and the last writes are completing.
    Stopping,
    Over,
}

impl RecordingAtomics {
    /// Returns the recorded position, which has also been saved for recovery.
    pub(crate) fn position(&self) -> i64 {
        self.recorded.load_acquire()
    }

    /// Returns a position up to which the data is on disk. It advances about once per segment.
    pub(crate) fn synced(&self) -> i64 {
        self.synced.load_acquire()
    }

    pub(crate) fn sums(&self) -> Option<&SumAtomics> {
        self.sums.as_ref()
    }

    /// Returns the position up to which the recording can be verified. If recorded data before `wanted`
    /// cannot, this asks the recorder to store its checksums, and says whether that request is new.
    pub(crate) fn verifiable(&self, wanted: i64) -> (i64, bool) {
        let Some(sums) = &self.sums else {
            return (i64::MAX, false);
        };
        let stored = sums.stored();
        (
            stored,
            stored < wanted.min(self.position()) && sums.request(),
        )
    }

    /// Returns whether the last page may be repaired up to `end`. A direct writer holds that page in
    /// memory and would write it again, so this asks it to use the page cache instead.
    pub(crate) fn release_last_page(&self, end: i64) -> bool {
        let is_released = end <= self.cached_end.load_acquire();
        if let Some(sums) = self.sums.as_ref().filter(|_| !is_released) {
            self.repair_end.store_release(end);
            sums.request();
        }
        is_released
    }

    /// Asks the recorder to stop reading from the image. Data that was already read is still
    /// written.
    pub(crate) fn stop(&self) {
        self.stop.store_release(STOP);
    }

    /// Asks the recorder to stop after the data that the image holds now.
    pub(crate) fn drain(&self) {
        if self.stop.load_relaxed() == 0 {
            self.stop.store_release(DRAIN);
        }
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
                synced: Word64::alone(0),
                stop: Word64::alone(0),
                repair_end: Word64::alone(0),
                cached_end: Word64::alone(if writer.is_direct() { 0 } else { i64::MAX }),
                sums: None,
            },
            checked: Positions::of(&writer, writer.recorded().position()),
            writer,
            image,
            slot,
            counter: None,
            writing_since_ns: 0,
            map: None,
            next: None,
            sums: None,
            failed_sums: None,
            pause_ns: None,
            is_pending: true,
            drain_to: None,
            phase: Phase::Recording,
        }
    }

    /// Makes small writes go through mappings of the segment files in `directory`.
    pub(crate) fn map_segments(&mut self, directory: PathBuf) {
        self.map = Some(SegmentMaps::new(directory, self.recording_id));
    }

    /// Makes the recording have sector checksums. Its segment files in `directory` are then created
    /// ahead, because recovery can tell whether other software has changed such a recording.
    pub(crate) fn set_sums(&mut self, sums: SumWriter, directory: PathBuf) {
        self.next = Some(NextSegment::new(directory));
        self.words.sums = Some(sums.atomics());
        self.sums = Some(Box::new(sums));
    }

    fn sums_have_room(&self) -> bool {
        self.sums.as_ref().is_none_or(|it| it.has_room())
    }

    fn sums_due_ns(&self) -> i64 {
        self.sums.as_ref().map_or(i64::MAX, |it| it.due_ns())
    }

    /// Advances the writing of checksums. A failure ends the recording.
    #[cold]
    fn store_sums(&mut self, cycle: &mut Cycle<'_>) -> usize {
        let worked = self.sums.as_mut().map_or(Ok(0), |it| it.work(cycle));
        self.save_sums();
        self.share_synced();
        self.make_way_for_repair();
        worked.unwrap_or_else(|failure| {
            let doing = match self.sums.take() {
                Some(sums) if sums.has_file() => {
                    self.failed_sums = Some(sums);
                    "writing checksums"
                }
                Some(mut sums) => {
                    sums.close(FileOps::of(cycle));
                    OPENING
                }
                None => OPENING,
            };
            self.writer
                .fail(doing, self.writer.recorded().position(), failure);
            self.stop();
            1
        })
    }

    fn make_way_for_repair(&mut self) {
        let end = self.words.repair_end.load_acquire();
        if end > self.words.cached_end.load_relaxed()
            && let Some(cached_end) = self.writer.use_cache_for(end)
        {
            self.words.cached_end.store_release(cached_end);
        }
    }

    /// Tells the conductor how far the data is on disk, if that has entered another segment.
    #[cold]
    fn share_synced(&self) {
        let (old, new) = (self.words.synced(), self.writer.synced());
        if let Some(sums) = &self.sums
            && new > old
            && (old == 0 || sums.segment_base(new - 1) > sums.segment_base(old - 1))
        {
            self.words.synced.store_release(new);
        }
    }

    /// Saves the checksums from the acknowledged position on for recovery.
    #[inline]
    fn save_sums(&self) {
        let sums = self.sums.as_ref().or(self.failed_sums.as_ref());
        if let (Some(slot), Some(sums)) = (&self.slot, sums) {
            slot.save_sums(sums, self.words.position(), self.writer.recorded());
        }
    }

    /// Returns whether the image has frames that the writer can take.
    fn has_data(&self) -> bool {
        let next = self.writer.next_position();
        self.image.has_data()
            && self.sums_have_room()
            && self.writer.limit_of_next_turn().is_some_and(|limit| {
                next == self.writer.recorded().position() || self.image.block(next, limit).is_some()
            })
    }

    fn is_stop_requested(&self) -> bool {
        self.words.stop.load_acquire() != 0
    }

    /// Returns whether the conductor wants nothing more to be taken from the image.
    fn is_stop_due(&mut self) -> bool {
        match self.words.stop.load_acquire() {
            0 => false,
            DRAIN => self.is_drained(),
            _ => true,
        }
    }

    /// Neither a publisher that goes on nor one that is stuck in a claim may delay the end. A
    /// network image holds at most half a term.
    #[cold]
    fn is_drained(&mut self) -> bool {
        let (next, image) = (self.writer.next_position(), &self.image);
        let window = i64::from(image.info().shape().term_length() / 2);
        let end = image.publisher_position().unwrap_or(next + window);
        let longest_frame = image.info().mtu_length() as usize;
        next >= *self.drain_to.get_or_insert(end) || image.block(next, longest_frame).is_none()
    }

    /// Starts stopping if `is_due`, and returns the work count.
    fn stop_if(&mut self, is_due: bool) -> usize {
        let is_new = is_due && self.phase == Phase::Recording;
        if is_new {
            self.phase = Phase::Stopping;
        }
        usize::from(is_new)
    }

    fn write(&mut self, cycle: &mut Cycle<'_>) -> usize {
        let mut work = 0;
        let is_paused = self.pause_ns.is_some_and(|at| cycle.now.mono_ns >= at);
        self.writer.begin_turn(is_paused);
        while self.phase == Phase::Recording
            && self.sums_have_room()
            && let Some(limit) = self.writer.limit()
            && let Some(block) = self.image.block(self.writer.next_position(), limit)
        {
            let (piece, writer) = (Piece::of(&block), &mut self.writer);
            if let Some(sums) = &mut self.sums {
                let bytes = writer.copy(&piece).unwrap_or_else(|| block.bytes());
                sums.add(bytes, piece.next_position);
            }
            if !self
                .map
                .as_mut()
                .is_some_and(|it| writer.store(&piece, it.open()))
            {
                writer.take(&piece, FileOps::of(cycle));
            }
            work += 1;
        }
        if let Some(next) = &mut self.next {
            work += next.work(&mut self.writer, self.phase != Phase::Recording, cycle);
        }
        let queues = Queues::of(cycle);
        work + self.writer.work(queues.files, queues.blocking_ops)
    }

    /// Returns the time of the next step of a write-back, or of the syncs that wait for a pause.
    #[inline]
    fn disk_due_ns(&self) -> i64 {
        let pause_ns = self.pause_ns.unwrap_or(i64::MAX);
        pause_ns.min(self.writer.write_back.due_ns())
    }

    /// Publishes the recorded position. The value shared with the conductor is updated before the
    /// `rec-pos` counter, so a client that reads the counter and then queries the conductor never
    /// gets a lower position.
    fn acknowledge(&mut self, now_ns: i64) {
        let recorded = self.writer.recorded();
        if let Some(sums) = self.sums.as_mut().or(self.failed_sums.as_mut()) {
            sums.on_recorded(recorded.position(), now_ns);
        }
        self.save_sums();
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
        let was_syncing = self.writer.is_syncing(completion.ticket);
        let mut left = self.writer.ended(completion, files);
        if was_syncing {
            self.share_synced();
        }
        if let Some(map) = &mut self.map {
            left = left.and_then(|left| map.ended(left));
        }
        if let Some(next) = &mut self.next {
            left = left.and_then(|left| next.ended(left, &mut self.writer, files));
        }
        if let Some(sums) = self.sums.as_mut().or(self.failed_sums.as_mut()) {
            left = left.and_then(|left| sums.ended(left, files));
        }
        self.is_pending |= left.is_none();
        left
    }

    fn has_work(&self, now_ns: i64) -> bool {
        self.is_pending
            || self.has_data()
            || now_ns >= self.sums_due_ns()
            || now_ns >= self.disk_due_ns()
            || self.is_stop_requested()
            || self.is_at_end()
    }

    fn request_wake(&self, now: Now, wake: &mut Wake) {
        if self.is_pending {
            wake.tick(now);
        }
        wake.at(self.sums_due_ns().max(now.mono_ns));
        wake.at(self.disk_due_ns());
    }

    fn turn(&mut self, cycle: &mut Cycle<'_>, writes: &mut Transfers) -> usize {
        let (now_ns, acknowledged) = (cycle.now.mono_ns, self.words.position());
        if self.writer.next_position() == acknowledged {
            self.writing_since_ns = now_ns;
        }
        let is_stop_due = self.is_stop_due();
        let mut work = self.stop_if(is_stop_due) + self.write(cycle);
        let written = self.writer.recorded().position() - acknowledged;
        if written > 0 {
            let took_ns = now_ns - self.writing_since_ns;
            writes.add(written, took_ns);
            self.writer.on_written(took_ns);
            self.writing_since_ns = now_ns;
            self.acknowledge(now_ns);
            self.pause_ns = None;
            work += 1;
        }
        work += self.stop_if(self.is_at_end());
        if now_ns >= self.sums_due_ns() || self.phase == Phase::Stopping {
            work += self.store_sums(cycle);
        }
        let is_stopping = self.phase == Phase::Stopping;
        let next = self.next.as_ref().and_then(NextSegment::ready);
        if let Some(map) = &mut self.map {
            let open = self.writer.open_base().filter(|_| !is_stopping);
            let next = next.filter(|_| !is_stopping).map(|(_, base)| base);
            work += map.work(open, next, BlockingOps::of(cycle));
        }
        work += (self.writer).write_zeros(next, is_stopping, now_ns, FileOps::of(cycle));
        if is_stopping
            && self.writer.is_settled()
            && self.map.iter().all(SegmentMaps::is_closed)
            && self.next.iter().all(NextSegment::is_settled)
            && self.sums.iter().all(|it| it.is_settled())
        {
            self.phase = Phase::Over;
        }
        work += self.writer.write_back(now_ns, FileOps::of(cycle));
        let pause_ns = self.pause_ns.unwrap_or(now_ns + PAUSE_NS);
        self.pause_ns = (!is_stopping && self.writer.awaits_pause()).then_some(pause_ns);
        self.is_pending =
            is_stopping || self.writer.has_work() || self.map.iter().any(SegmentMaps::has_work);
        if checks_all_invariants() {
            (self.checked).check_and_advance(&self.writer, self.words.position());
        }
        work
    }

    fn stop(&mut self) {
        self.stop_if(true);
        self.is_pending = true;
    }

    fn is_over(&self) -> bool {
        self.phase == Phase::Over
    }

    fn release(&mut self, files: &mut FileOps) {
        if let Some(sums) = self.sums.as_mut().or(self.failed_sums.as_mut()) {
            sums.close(files);
        }
        self.writer.close(files);
    }
}
