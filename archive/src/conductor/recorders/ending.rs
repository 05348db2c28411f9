//! The end of a recording, between its last write and the storing of its stop position.
//!
//! Data without its checksums would count as damaged. If their write has failed, the recording
//! therefore stays active until a retry succeeds. After a crash or a shutdown meanwhile, recovery
//! takes them from the progress file.

use taranis_runtime::{
    cycle::Cycle,
    io::{Completion, FileOps},
};
use taranis_transport::client::Image;

use crate::{
    catalog::{Mark, Stop},
    conductor::services::Services,
    error::Refusal,
    recorder::{
        ProgressSlot, RecordingSession, WriteFailed,
        write::{OPENING, SYNCING},
    },
    sums::SumWriter,
};

/// The interval at which a failed write of checksums is repeated.
const RETRY_NS: i64 = 100_000_000;

/// What remains to be done for a recording whose session has ended.
#[derive(Debug)]
pub(super) struct Ending {
    pub(super) position: i64,
    pub(super) slot: Option<ProgressSlot>,
    failed: Option<WriteFailed>,
    /// The writer of the checksums that are not stored yet. It arrives without open files.
    sums: Option<Box<SumWriter>>,
    retry_ns: i64,
}

impl Ending {
    /// Takes a session apart, and returns its image too.
    pub(super) fn of(session: RecordingSession) -> (Self, Image) {
        let ending = Self {
            position: session.writer.recorded().position(),
            slot: session.slot,
            failed: session.writer.failed(),
            sums: session.failed_sums,
            retry_ns: 0,
        };
        (ending, session.image)
    }

    pub(super) const fn is_done(&self) -> bool {
        self.sums.is_none()
    }

    /// Returns when [`Self::work`] must be called, unless a completion arrives.
    pub(super) fn due_ns(&self) -> i64 {
        let sums = self.sums.as_ref().filter(|it| !it.is_waiting());
        sums.map_or(i64::MAX, |_| self.retry_ns)
    }

    /// Takes the completion of a write of checksums, and returns any other.
    pub(super) fn ended(
        &mut self,
        completion: Completion,
        files: &mut FileOps,
    ) -> Option<Completion> {
        match &mut self.sums {
            Some(sums) => sums.ended(completion, files),
            None => Some(completion),
        }
    }

    /// Advances the writing of the checksums, and returns the work count.
    pub(super) fn work(&mut self, cycle: &mut Cycle<'_>) -> usize {
        let now_ns = cycle.now.mono_ns;
        let is_due = now_ns >= self.due_ns();
        let Some(sums) = self.sums.as_mut().filter(|_| is_due) else {
            return 0;
        };
        match sums.work(cycle) {
            Err(_) if sums.has_file() => self.retry_ns = now_ns + RETRY_NS,
            Ok(_) if !sums.is_settled() => {}
            // A segment whose checksum file cannot be created is used unverified.
            _ => self.close(FileOps::of(cycle)),
        }
        1
    }

    pub(super) fn close(&mut self, files: &mut FileOps) {
        if let Some(mut sums) = self.sums.take() {
            sums.close(files);
        }
    }

    /// Stores the stop position, and returns the mark of that write.
    pub(super) fn store(&self, id: i64, services: &mut Services) -> Option<Mark> {
        let stop = Stop {
            position: self.position,
            timestamp_ms: services.now.epoch_ms(),
        };
        let stopped = services.store.edit_run(|catalog| {
            // The file that could not be created may be a checksum file.
            if self.failed.is_some() {
                catalog.limit_coverage(id);
            }
            catalog.stopped(id, stop)
        });
        // After a failed write or sync, the recording must never be sealed (marked as completely on
        // disk). A failure to open a segment file is exempt, because it loses no recorded data.
        match self.failed.map(|it| it.doing) {
            None | Some(OPENING) => {}
            Some(SYNCING) => services.store.on_failed_sync(id),
            Some(_) => services.store.forbid_seal(id),
        }
        let report = |refusal: &Refusal| {
            let text = format!("recording {id}: {}", refusal.words);
            services.health.report_error(&text);
        };
        stopped.inspect_err(report).ok()
    }
}
