//! Copies the recordings of a snapshot from another archive, one after the other.

use std::mem;

use taranis_transport::client::Aeron;

use crate::{
    archive_ops::{copying::Copy, garbage::Garbage, link::ArchiveLink, replication::Origin},
    module::{context::ModuleContext, error::ModuleError},
    storage::recording_log::{Part, SnapshotSet},
};

/// A snapshot that is being copied to the local archive.
#[derive(Debug)]
pub(crate) struct SetCopy {
    origin: Origin,
    source: SnapshotSet,
    /// The local copies of the first parts.
    parts: Vec<Part>,
    copy: Option<Copy>,
}

impl SetCopy {
    pub(crate) const fn new(origin: Origin, source: SnapshotSet) -> Self {
        Self {
            origin,
            source,
            parts: Vec::new(),
            copy: None,
        }
    }

    /// Has the recordings that were made so far deleted.
    pub(crate) fn abandon(self, garbage: &mut Garbage) {
        let last = self.copy.and_then(|copy| copy.recording_id());
        garbage.discard(self.parts.iter().map(|part| part.recording_id).chain(last));
    }

    /// Advances the copy, and returns the snapshot once all its parts are local.
    pub(crate) fn poll(
        &mut self,
        aeron: &Aeron,
        context: &ModuleContext,
        archive: &mut ArchiveLink,
        garbage: &mut Garbage,
        now_ns: i64,
    ) -> Result<Option<SnapshotSet>, ModuleError> {
        let Some(part) = self.source.parts.get(self.parts.len()) else {
            return Ok(Some(SnapshotSet {
                at: self.source.at,
                parts: mem::take(&mut self.parts),
            }));
        };
        let Some(copy) = &mut self.copy else {
            let wanted = (part.recording_id, None);
            self.copy = Some(Copy::for_member(
                context,
                archive,
                self.origin.clone(),
                wanted,
            ));
            return Ok(None);
        };
        let polled = copy.poll(archive, aeron.counters(), now_ns);
        garbage.hold(copy.recording_id());
        if let Some(copied) = polled? {
            self.parts.push(Part {
                recording_id: copied.id,
                end: Some(copied.end),
                ..*part
            });
            self.copy = None;
        }
        Ok(None)
    }
}
