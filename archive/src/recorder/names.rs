//! Background directory syncs that make newly created segment files durable while the recording
//! continues.

use std::path::PathBuf;

use taranis_runtime::io::{BlockingOp, BlockingOps, IoFailure, Outcome, Ticket};

use crate::io_failure::failure_of;

/// How many of a recording's last files a power cut could take whole, because their directory was not synced since they were made.
#[derive(Debug, Default)]
pub(super) struct Names {
    unsynced: usize,
    /// And how many of them it is for.
    under_way: Option<(Ticket, usize)>,
}

impl Names {
    /// A file was made.
    pub(super) fn added(&mut self) {
        self.unsynced += 1;
    }

    pub(super) fn unsynced(&self) -> usize {
        self.unsynced
    }

    pub(super) fn owns(&self, ticket: Ticket) -> bool {
        self.under_way.is_some_and(|(own, _)| own == ticket)
    }

    /// Asks for the sync that is wanted, with the name of the newest file. Returns the work done.
    pub(super) fn work(
        &mut self,
        newest: impl FnOnce() -> PathBuf,
        chores: &mut BlockingOps,
    ) -> usize {
        if self.unsynced == 0 || self.under_way.is_some() {
            return 0;
        }
        let asked = chores.ask(BlockingOp::sync_name(newest()));
        self.under_way = asked.ok().map(|ticket| (ticket, self.unsynced));
        usize::from(self.under_way.is_some())
    }

    /// The sync ended.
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
