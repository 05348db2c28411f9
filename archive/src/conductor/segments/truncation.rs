//! Truncations inside a segment, which must first check that a frame starts at the position
//! (07 §5.2).

use std::path::Path;

use taranis_runtime::{
    cycle::Cycle,
    io::{Completion, FileOps},
};

use crate::{catalog::Recording, control::ClientRequest, error::Refusal, frame_check::FrameCheck};

/// A request to truncate a recording.
#[derive(Debug)]
pub(crate) struct Truncation {
    pub(crate) client_request: ClientRequest,
    pub(crate) recording: Recording,
    pub(crate) position: i64,
}

/// The truncations that wait while the frame header at their position is read. If no frame starts
/// there, the request fails and nothing changes.
#[derive(Debug, Default)]
pub(crate) struct Truncations {
    waiting: Vec<(Truncation, FrameCheck)>,
}

impl Truncations {
    pub(crate) fn add(&mut self, truncation: Truncation, directory: &Path, has_sums: bool) {
        let check = FrameCheck::new(
            directory,
            &truncation.recording,
            truncation.position,
            has_sums,
        );
        self.waiting.push((truncation, check));
    }

    pub(super) fn involve(&self, id: i64) -> bool {
        self.waiting.iter().any(|(one, _)| one.recording.id == id)
    }

    pub(super) fn are_busy(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Handles the result of an I/O operation if a check submitted it, and otherwise returns it to
    /// the caller.
    pub(crate) fn ended(
        &mut self,
        completion: Completion,
        files: &mut FileOps,
    ) -> Option<Completion> {
        let mut waiting = self.waiting.iter_mut();
        waiting.try_fold(completion, |left, (_, check)| check.ended(left, files))
    }

    /// Advances the checks, and takes a truncation whose check has finished, with the result.
    pub(crate) fn poll(
        &mut self,
        cycle: &mut Cycle<'_>,
    ) -> Option<(Truncation, Result<(), Refusal>)> {
        let mut waiting = self.waiting.iter_mut().enumerate();
        let (at, verdict) = waiting.find_map(|(at, (_, check))| Some((at, check.turn(cycle)?)))?;
        let (truncation, _) = self.waiting.remove(at);
        let position = truncation.position;
        let verdict = match verdict {
            Ok(true) => Ok(()),
            Ok(false) => Err(format!("{position} position not aligned to a data header")),
            Err(reason) => Err(reason),
        };
        Some((truncation, verdict.map_err(Refusal::generic)))
    }
}
