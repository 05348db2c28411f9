//! The check that the file system has enough free space for a new log buffer (spec 01 §12.3,
//! 04 §2.3).

use std::path::PathBuf;

use taranis_runtime::{
    io::BlockingOp,
    mem::{Pages, RegionMapper},
};

use super::{core::ConductorTables, reply::Refusal};
use crate::command::ErrorCode;

/// A log buffer that is to be created.
#[derive(Debug)]
pub(crate) struct NewLog {
    pub(crate) path: PathBuf,
    pub(crate) len: usize,
    pub(crate) is_sparse: bool,
}

impl ConductorTables {
    /// Returns the blocking operation that creates a log buffer, if there is space for all of it.
    ///
    /// Touching a sparse page on a full file system kills the process, which may be a client. When
    /// storage is low, the pages are therefore allocated up front, even if a sparse log was
    /// requested.
    pub(super) fn make_log(
        &mut self,
        log: NewLog,
        names: &RegionMapper,
    ) -> Result<BlockingOp, Refusal> {
        let NewLog {
            path,
            len,
            is_sparse,
        } = log;
        let usable = if self.settings.perform_storage_checks {
            names.free_bytes(&self.directory).unwrap_or(0)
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
        let threshold = self.settings.low_file_store_warning_threshold.0;
        let is_low = usable <= threshold;
        if is_low && !self.is_storage_low {
            // Warn only once until space recovers, because each warning would be a distinct log
            // entry.
            let warning = format!(
                "space is running low: threshold={threshold} usable={usable} in {directory}"
            );
            self.reply.warn(self.now.epoch_ms(), &warning);
        }
        self.is_storage_low = is_low;
        let pages = if is_sparse && !is_low {
            Pages::Sparse
        } else {
            Pages::Populated
        };
        Ok(BlockingOp::CreateShared { path, len, pages })
    }
}
