//! Writes zeros ahead of a synced recording (07 §9.5).
//!
//! The first write to an allocated block changes the file's extents, so a synced one also commits the
//! file system's journal. A write to a block that holds zeros changes no extent.
//!
//! ```text
//!              taken      zeroed.start         zeroed.end
//!   ── frames ───┼── gap ──────┼───── zeros ───────┼── step in flight ──┼── allocated ──
//! ```
//!
//! **Zeros go only to pages after all frames that the writer has taken, and the writer takes no frame
//! that would reach a step in flight.** The gap exists only when zeros begin or were outrun.

mod bandwidth;

use std::{io::ErrorKind, mem, ops::Range, path::Path, sync::LazyLock};

use taranis_runtime::{
    io::{Completion, Disk, Durability, File, FileOps, Outcome, Ticket},
    mem::Region,
};

use self::bandwidth::Bandwidth;
use super::pages::PAGE;
use crate::{
    catalog::Recording,
    context::{Context, is_snapshot, output_alias},
    io_failure::failure_of,
};

/// The longest step. A short segment takes four.
const STEP_MAX: i64 = 512 << 10;
/// The number of steps that the zeros may be ahead.
const LEAD: i64 = 8;
/// The most zeros per second, in bytes.
const RATE: i64 = 256 << 20;
/// Each write pays for twice its length in zeros, and for at least this many.
const SMALL_WRITE: i64 = 16 << 10;
/// The number of small writes that pay for none, so that a short recording gets no zeros.
const SHORT_RECORDING: i64 = 128;

/// The zeros of a step, which all recordings share.
static ZEROS: LazyLock<Region> = LazyLock::new(|| Region::heap(STEP_MAX as usize));

/// Which recordings of an archive are written directly into zeroed blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Zeroing {
    None,
    /// All but snapshots and the output streams of services. Consumers replay those at once, which needs the
    /// page cache.
    Auto,
    /// All but snapshots, because `write_mode` is direct.
    All,
}

impl Zeroing {
    pub(crate) fn includes(self, recording: &Recording) -> bool {
        let channel = &recording.original_channel;
        match self {
            Self::None => false,
            Self::Auto => !is_snapshot(channel) && output_alias(channel).is_none(),
            Self::All => !is_snapshot(channel),
        }
    }
}

/// Returns why an archive that syncs cannot write into zeroed blocks in `directory`, if it cannot.
/// `has_sums` says whether it records sector checksums.
pub fn obstacle_to_zeros(
    context: &Context,
    has_sums: bool,
    disk: &dyn Disk,
    directory: &Path,
) -> Option<String> {
    if !has_sums {
        return Some("integrity.checksums is off".to_owned());
    }
    // In a zeroed block, only a frame's checksum shows that a power failure has torn it.
    if context.record_checksum.is_none() {
        return Some("archive.record_checksum is none".to_owned());
    }
    if !disk.overwrites_in_place(directory) {
        return Some("the file system is neither ext4 nor XFS".to_owned());
    }
    let refusal = disk.try_direct_write(directory).err();
    // After any other error, a recording finds out for itself.
    let refusal = refusal.filter(|it| it.kind() == ErrorKind::Unsupported);
    refusal.map(|it| it.to_string())
}

/// The place of a stream position in a segment file that is open for direct writes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Target {
    pub(super) file: File,
    pub(super) offset: u64,
    /// The stream position at which the segment ends.
    pub(super) end: i64,
}

/// The zeros ahead of one recording. All positions are stream positions at page boundaries.
#[derive(Debug)]
pub(super) struct Zeros {
    recording_id: i64,
    longest_frame: i64,
    /// The length of a step.
    step: i64,
    zeroed: Range<i64>,
    state: State,
    /// The number of zeros that writes have paid for.
    credit: i64,
    bandwidth: Bandwidth,
    /// The earliest time of the next step.
    due_ns: i64,
    /// Whether frames were written in this duty cycle. Only then does a step begin, so that zeros need
    /// no timer.
    has_new_frames: bool,
}

/// The progress of the step from the end of the zeroed range to a position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Idle,
    Writing(Ticket, i64),
    Written(i64),
    Syncing(Ticket, i64),
    /// A step has failed, and no more follow.
    Failed,
}

const fn page_end(position: i64) -> i64 {
    (position + PAGE as i64 - 1) & -(PAGE as i64)
}

impl Zeros {
    pub(super) fn new(recording: &Recording) -> Self {
        // The data path allocates nothing.
        LazyLock::force(&ZEROS);
        let step = STEP_MAX.min(i64::from(recording.geometry.segment_length()) / 4);
        Self {
            recording_id: recording.id,
            longest_frame: recording.mtu_length.into(),
            step,
            zeroed: 0..0,
            state: State::Idle,
            credit: -SHORT_RECORDING * SMALL_WRITE,
            bandwidth: Bandwidth::default(),
            due_ns: i64::MIN,
            has_new_frames: false,
        }
    }

    /// Returns whether no step is in flight.
    #[inline]
    pub(super) const fn is_settled(&self) -> bool {
        matches!(self.state, State::Idle | State::Failed)
    }

    pub(super) const fn has_work(&self) -> bool {
        matches!(self.state, State::Written(_))
    }

    /// Returns how many of `wanted` bytes may be written from `taken` on, or `None` if the next frame
    /// has to wait for the step in flight.
    #[inline]
    pub(super) fn limit(&self, taken: i64, wanted: usize) -> Option<usize> {
        if self.is_settled() {
            return Some(wanted);
        }
        let room = self.zeroed.end - taken;
        (room >= self.longest_frame).then(|| wanted.min(room as usize))
    }

    /// Notes a write of frames, and returns whether all of its pages have been written before.
    #[inline]
    pub(super) fn on_write(&mut self, frames: Range<i64>) -> bool {
        let length = frames.end - frames.start;
        self.credit = (self.credit + SMALL_WRITE.max(2 * length)).min(2 * self.step);
        self.bandwidth.on_write(length);
        self.has_new_frames = true;
        let new = page_end(frames.start)..page_end(frames.end);
        new.is_empty() || self.zeroed.start <= new.start && new.end <= self.zeroed.end
    }

    /// Notes how long the frames that are now on disk have waited for it.
    #[inline]
    pub(super) const fn on_written(&mut self, took_ns: i64) {
        self.bandwidth.on_written(took_ns);
    }

    /// Begins or syncs a step, and returns the work count. `taken` is the end of the writer's frames, or
    /// `None` if it takes no more.
    #[inline]
    pub(super) fn work(
        &mut self,
        taken: Option<i64>,
        now_ns: i64,
        target_of: impl Fn(i64) -> Option<Target>,
        files: &mut FileOps,
    ) -> usize {
        let has_new_frames = mem::take(&mut self.has_new_frames);
        let is_wanted = has_new_frames && self.bandwidth.has_room(now_ns);
        match (self.state, taken.filter(|_| is_wanted)) {
            (State::Idle, Some(taken)) if self.credit >= self.step && now_ns >= self.due_ns => {
                // The gap lets the writer go on while the step is in flight.
                let nearest = page_end(taken) + self.step / 2;
                let from = self.zeroed.end.max(nearest);
                let target = target_of(from).filter(|_| from - taken < LEAD * self.step);
                target.map_or(0, |target| self.write(from, target, now_ns, files))
            }
            (State::Written(to), _) => {
                self.state = match target_of(self.zeroed.end).map(|it| files.sync(it.file)) {
                    Some(Ok(ticket)) => State::Syncing(ticket, to),
                    Some(Err(_)) => return 0,
                    // The recording has given up the file.
                    None => State::Idle,
                };
                1
            }
            _ => 0,
        }
    }

    /// The helper thread makes this write, because the change of extents may wait for the journal.
    #[cold]
    fn write(&mut self, from: i64, target: Target, now_ns: i64, files: &mut FileOps) -> usize {
        let length = self.step.min(target.end - from);
        let zeros = ZEROS.span(0, length as usize);
        let zeros = zeros.expect("the buffer holds a step");
        let (file, at) = (target.file, target.offset);
        let Ok(ticket) = files.write_on_helper(file, zeros, at, Durability::Taken) else {
            return 0;
        };
        if from > self.zeroed.end {
            self.zeroed = from..from;
        }
        self.state = State::Writing(ticket, from + length);
        self.credit -= length;
        self.due_ns = now_ns + length * 1_000_000_000 / RATE;
        1
    }

    /// Takes the completion of a step's operation, and returns any other. A failed step leaves
    /// blocks that read as zeros, so the recording goes on.
    pub(super) fn ended(&mut self, completion: Completion) -> Option<Completion> {
        let (State::Writing(ticket, to) | State::Syncing(ticket, to)) = self.state else {
            return Some(completion);
        };
        if ticket != completion.ticket {
            return Some(completion);
        }
        self.state = match completion.outcome {
            // A write may be short.
            Outcome::Moved(count) => {
                State::Written(to.min(self.zeroed.end + (count / PAGE * PAGE) as i64))
            }
            Outcome::Done => {
                self.zeroed.end = to;
                State::Idle
            }
            other => {
                let (id, failure) = (self.recording_id, failure_of(&other));
                tracing::warn!("recording {id} continues without zeros ahead of it: {failure}");
                State::Failed
            }
        };
        None
    }
}
