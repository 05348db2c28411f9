//! Handlers for requests that truncate or purge a recording (07 §5.2, §5.3).

use taranis_runtime::{
    cycle::Cycle,
    io::{Completion, FileOps},
};

use super::{
    core::ConductorState,
    removal::{RemovalScope, RemovalWaiter},
    requests::{ClientRequest, Refusal},
};
use crate::{catalog::Recording, error::ErrorCode, frame_check::FrameCheck};

/// A request to truncate inside a segment, which waits while the frame header at that position is
/// read. If no frame starts at the position, the request fails and nothing changes.
#[derive(Debug)]
pub(super) struct Truncation {
    asked: ClientRequest,
    recording: Recording,
    position: i64,
    check: FrameCheck,
}

impl Truncation {
    pub(super) fn recording_id(&self) -> i64 {
        self.recording.id
    }

    /// Handles the result of an I/O operation if this truncation submitted it, and otherwise
    /// returns it to the caller.
    pub(super) fn ended(
        &mut self,
        completion: Completion,
        files: &mut FileOps,
    ) -> Option<Completion> {
        self.check.ended(completion, files)
    }
}

impl ConductorState {
    pub(super) fn truncate(
        &mut self,
        asked: ClientRequest,
        id: i64,
        position: i64,
    ) -> Result<(), Refusal> {
        let recording = self.recording(id)?.clone();
        let Some(stop) = recording.stop.filter(|_| !self.is_active(id)) else {
            return Err(Refusal::new(
                ErrorCode::ActiveRecording,
                "cannot truncate active recording",
            ));
        };
        let start = recording.start_position;
        if position < start || position > stop.position || position % 32 != 0 {
            let reason = format!(
                "invalid position {position}: start={start} stop={} alignment=32",
                stop.position
            );
            return Err(Refusal::new(ErrorCode::InvalidPosition, reason));
        }
        self.check_no_file_operation(id)?;
        let base = recording.segment_base(position);
        if position == base || position == start || position == stop.position {
            return self.cut(asked, &recording, position);
        }
        let check = FrameCheck::new(&self.context.dir, &recording, position);
        self.truncations.push(Truncation {
            asked,
            recording,
            position,
            check,
        });
        Ok(())
    }

    pub(super) fn purge(&mut self, asked: ClientRequest, id: i64) -> Result<(), Refusal> {
        let recording = self.recording(id)?;
        if self.replays.iter().any(|replay| replay.reads(id)) {
            let reason = format!("cannot purge recording with active replay {id}");
            return Err(Refusal::new(ErrorCode::ActiveRecording, reason));
        }
        if recording.stop.is_none() || self.is_active(id) {
            return Err(Refusal::new(
                ErrorCode::ActiveRecording,
                format!("cannot purge active recording {id}"),
            ));
        }
        self.check_no_file_operation(id)?;
        let changes = self.catalog.purged(id)?;
        self.stage(changes);
        self.remove(id, RemovalScope::EVERYTHING, RemovalWaiter::Purged(asked));
        Ok(())
    }

    /// Moves the stop position and removes the data after it. This runs even if the position is
    /// unchanged, to remove data left by a crash.
    fn cut(
        &mut self,
        asked: ClientRequest,
        recording: &Recording,
        position: i64,
    ) -> Result<(), Refusal> {
        let changes = self.catalog.stop_moved(recording.id, position)?;
        self.stage(changes);
        self.abort_replays_of(recording.id);
        let scope = if position == recording.start_position {
            RemovalScope::EVERYTHING
        } else {
            RemovalScope::behind(recording, position)
        };
        self.remove(recording.id, scope, RemovalWaiter::Cut(asked));
        Ok(())
    }

    pub(super) fn turn_truncations(&mut self, cycle: &mut Cycle<'_>) -> usize {
        let mut work = 0;
        let mut at = 0;
        while let Some(truncation) = self.truncations.get_mut(at) {
            let Some(verdict) = truncation.check.turn(cycle.files, cycle.chores) else {
                at += 1;
                continue;
            };
            let truncation = self.truncations.remove(at);
            let position = truncation.position;
            let done = match verdict {
                Ok(true) => self.cut(truncation.asked, &truncation.recording, position),
                Ok(false) => {
                    let reason = format!("{position} position not aligned to a data header");
                    Err(Refusal::generic(reason))
                }
                Err(reason) => Err(Refusal::generic(reason)),
            };
            if let Err(refusal) = done {
                self.refuse(truncation.asked, &refusal);
            }
            work += 1;
        }
        work
    }
}
