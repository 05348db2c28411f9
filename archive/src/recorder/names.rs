//! Background directory syncs that make newly created segment files durable while the recording
//! continues.

use std::path::PathBuf;

use taranis_runtime::io::{BlockingOp, BlockingOps, IoFailure, Outcome, Ticket};

use crate::io_failure::failure_of;

/// Tracks a recording's new segment files whose directory entries are not yet synced. A power
/// failure could lose those files entirely.
#[derive(Debug, Default)]
pub(super) struct DirectorySync {
    unsynced: usize,
    /// The directory sync in progress, and the number of files that it covers.
    under_way: Option<(Ticket, usize)>,
}

impl DirectorySync {
    /// Records that a segment file was created.
    pub(super) fn added(&mut self) {
        self.unsynced += 1;
    }

    pub(super) fn unsynced(&self) -> usize {
        self.unsynced
    }

    /// Returns whether a directory sync is needed and none is in progress.
    pub(super) fn has_work(&self) -> bool {
        self.unsynced > 0 && self.under_way.is_none()
    }

    pub(super) fn owns(&self, ticket: Ticket) -> bool {
        self.under_way.is_some_and(|(own, _)| own == ticket)
    }

    /// Submits a directory sync if one is needed, using the path of the newest file. Returns the
    /// work count.
    pub(super) fn work(
        &mut self,
        newest: impl FnOnce() -> PathBuf,
        blocking_ops: &mut BlockingOps,
    ) -> usize {
        if !self.has_work() {
            return 0;
        }
        let submitted = blocking_ops.ask(BlockingOp::sync_name(newest()));
        self.under_way = submitted.ok().map(|ticket| (ticket, self.unsynced));
        usize::from(self.under_way.is_some())
    }

    /// Handles the completion of a directory sync.
    pub(super) fn ended(&mut self, outcome: &Outcome) -> Result<(), IoFailure> {
        let Some((_, count)) = self.under_way.take() else {
            return Ok(());
        };
        match outcome {
            Outcome::Done => {
                self.unsynced -= count;
                Ok(())
            }
            other => Err(failure_of(other)),
        }
    }
}
