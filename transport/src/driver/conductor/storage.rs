//! The files of log buffers: their paths, their creation if the file system has enough free space,
//! and their removal (spec 01 §12.3, 04 §2.3).

use std::{collections::VecDeque, path::PathBuf};

use taranis_runtime::{
    io::{BlockingOp, BlockingOps, Outcome},
    mem::{Pages, Region, RegionMapper, counters::AtomicCounter},
};

use super::{
    commands::{
        reply::{Refusal, Reply},
        work::unexpected,
    },
    counters::DriverCounters,
    reservations::{Reservation, Reservations},
    streams::prefaults::Prefaults,
};
use crate::{
    command::ErrorCode,
    counters::SystemCounter,
    driver::{context::DriverSettings, event_log::Code},
};

/// The number of queued removals from which the conductor takes no further commands.
const QUEUED_MAX: usize = 64;

/// A log buffer that is to be created.
#[derive(Debug)]
pub(crate) struct NewLog {
    /// The registration id of the publication, or the correlation id of the image.
    pub(crate) id: i64,
    pub(crate) path: PathBuf,
    pub(crate) len: usize,
    pub(crate) is_sparse: bool,
}

/// The driver's store of log buffer files.
pub(crate) struct LogStore {
    directory: PathBuf,
    /// The free space at which storage counts as low, or `None` if the space is not checked.
    low_threshold: Option<u64>,
    is_low: bool,
    defers_allocation: bool,
    /// Empty unless allocation is deferred.
    reservations: Reservations,
    mapped_bytes: AtomicCounter,
    /// Queued blocking operations whose result is not awaited: unlinking and unmapping logs.
    queued: VecDeque<BlockingOp>,
}

impl LogStore {
    pub(crate) fn new(
        directory: PathBuf,
        settings: &DriverSettings,
        counters: &DriverCounters,
    ) -> Self {
        Self {
            directory,
            low_threshold: settings
                .perform_storage_checks
                .then_some(settings.low_file_store_warning_threshold.0),
            is_low: false,
            defers_allocation: false,
            reservations: Reservations::default(),
            mapped_bytes: counters.system(SystemCounter::BytesCurrentlyMapped).clone(),
            queued: VecDeque::new(),
        }
    }

    /// Leaves the allocation of logs that are not sparse to the pre-faulting, because huge pages
    /// must be requested before any page is allocated. Only the storage check can reserve their
    /// space until then, so without it nothing is deferred.
    pub(super) fn defer_allocation(&mut self) {
        self.defers_allocation = self.low_threshold.is_some();
    }

    pub(super) fn publication_path(&self, registration_id: i64) -> PathBuf {
        self.path("publications", registration_id)
    }

    pub(super) fn image_path(&self, correlation_id: i64) -> PathBuf {
        self.path("images", correlation_id)
    }

    fn path(&self, folder: &str, id: i64) -> PathBuf {
        self.directory.join(folder).join(format!("{id}.logbuffer"))
    }

    /// Returns the blocking operation that creates a log buffer, if there is space for all of it.
    ///
    /// Touching a sparse page on a full file system kills the process, which may be a client. When
    /// storage is low, the pages are therefore allocated up front, even if a sparse log was
    /// requested. Space that is reserved for other logs does not count as usable.
    pub(super) fn create(
        &mut self,
        log: NewLog,
        names: &RegionMapper,
        prefaults: &Prefaults,
        reply: &mut Reply,
        now_ms: i64,
    ) -> Result<BlockingOp, Refusal> {
        let NewLog {
            id,
            path,
            len,
            is_sparse,
        } = log;
        let usable = if self.low_threshold.is_some() {
            let reserved = self.reservations.bytes(|id| prefaults.left_of(id));
            let free = names.free_bytes(&self.directory).unwrap_or(0);
            free.saturating_sub(reserved)
        } else {
            u64::MAX
        };
        let directory = self.directory.display();
        if usable < len as u64 {
            let text = format!(
                "insufficient usable storage for new log of length={len} usable={usable} in {directory}"
            );
            return Err(Refusal::new(ErrorCode::StorageSpace, text));
        }
        let threshold = self.low_threshold.unwrap_or(0);
        let is_low = usable <= threshold;
        if is_low && !self.is_low {
            // Warn only once until space recovers, because each warning would be a distinct log
            // entry.
            let warning = format!(
                "space is running low: threshold={threshold} usable={usable} in {directory}"
            );
            reply.warn(now_ms, &warning);
        }
        self.is_low = is_low;
        let pages = if (is_sparse || self.defers_allocation) && !is_low {
            Pages::Sparse
        } else {
            Pages::Populated
        };
        if self.defers_allocation && (!is_sparse || is_low) {
            self.reservations.add(Reservation {
                id,
                path: path.clone(),
                len,
                is_deferred: !is_low,
            });
        }
        Ok(BlockingOp::CreateShared { path, len, pages })
    }

    /// Releases the space of a log buffer whose creation was not submitted.
    pub(super) fn cancel(&mut self, id: i64) {
        self.reservations.on_failed(id);
    }

    /// Returns the log buffer that a blocking operation has mapped, and counts its bytes as mapped.
    pub(super) fn mapped(&mut self, id: i64, outcome: Outcome) -> Result<Region, Refusal> {
        let Outcome::Region(region) = outcome else {
            self.reservations.on_failed(id);
            return Err(unexpected("map log buffer", &outcome));
        };
        self.reservations.on_created(id);
        self.mapped_bytes.add(region.len() as i64);
        Ok(region)
    }

    /// Queues the unmapping of a log buffer and the removal of its file, both of which may block.
    pub(super) fn free(&mut self, path: PathBuf, region: Region, reply: &Reply) {
        self.mapped_bytes.add(-(region.len() as i64));
        self.reservations.on_removed(&path);
        let is_image = path.parent().is_some_and(|it| it.ends_with("images"));
        let code = if is_image {
            Code::ImageCleanup
        } else {
            Code::PublicationCleanup
        };
        reply.events.note(code, || path.display().to_string());
        self.queued.push_back(BlockingOp::Unlink { path });
        self.queued.push_back(BlockingOp::Free { region });
    }

    pub(super) fn has_room(&self) -> bool {
        self.queued.len() < QUEUED_MAX
    }

    pub(super) fn has_output(&self) -> bool {
        !self.queued.is_empty()
    }

    /// Submits the queued operations, as far as there is room.
    pub(super) fn flush(&mut self, blocking_ops: &mut BlockingOps) {
        while let Some(blocking_op) = self.queued.front() {
            if blocking_ops.ask(blocking_op.clone()).is_err() {
                return;
            }
            self.queued.pop_front();
        }
    }
}
