//! Deletes the catalog entries and segment files that no valid recording needs (07 §10).

use super::{ArchiveTool, ToolError, at, replace_catalog};
use crate::{catalog::repair::id_of, codecs::RecordingState, segment::SegmentName, sums};

/// The temporary name of the compacted catalog, as in Aeron.
const COMPACT_NAME: &str = "archive.catalog.compact";

/// A summary of the entries and files that were deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CleanupSummary {
    /// The recording ids of the deleted catalog entries.
    pub entries: Vec<i64>,
    /// The names of the deleted segment files.
    pub files: Vec<String>,
    /// The total length of the deleted entries and files in bytes.
    pub bytes: u64,
}

impl ArchiveTool<'_> {
    /// Removes the invalid and deleted entries together with their files. Their ids are never
    /// reused.
    ///
    /// # Errors
    /// [`ToolError::Damaged`] if an entry has an invalid descriptor but is still marked valid, or
    /// [`ToolError::File`].
    pub fn compact(&mut self) -> Result<CleanupSummary, ToolError> {
        if let Some(&id) = self.damaged.first() {
            let problem = "has an invalid descriptor: verify it, or mark it invalid".to_owned();
            return Err(ToolError::Damaged { id, problem });
        }
        let entries: Vec<i64> = self
            .catalog
            .ids()
            .filter(|id| self.catalog.get(*id).is_none())
            .collect();
        // Mark the entries as deleted first. An entry with missing files must not become valid
        // again, and the next startup removes any files that a deleted entry still has.
        for &id in &entries {
            if self.catalog.state(id) == Some(RecordingState::Invalid) {
                let changes = self.catalog.set_state(id, RecordingState::Deleted);
                self.write(changes)?;
            }
        }
        let deleted = self
            .delete(|_, name| id_of(name).is_some_and(|id| entries.binary_search(&id).is_ok()))?;
        let end = self.catalog.end();
        self.catalog.compact();
        if self.may_write {
            replace_catalog(
                self.disk,
                &self.directory,
                COMPACT_NAME,
                &self.catalog.image(),
            )?;
        }
        Ok(CleanupSummary {
            entries,
            bytes: deleted.bytes + end - self.catalog.end(),
            files: deleted.files,
        })
    }

    /// Deletes the segment files before the start and after the stop of one recording, or of all
    /// recordings. This includes detached segments.
    ///
    /// # Errors
    /// [`ToolError::Edit`] for an unknown id, or [`ToolError::File`].
    pub fn delete_orphaned_segments(
        &mut self,
        only: Option<i64>,
    ) -> Result<CleanupSummary, ToolError> {
        let ids = self.ids(only)?;
        self.delete(|tool, name| {
            let segment = SegmentName::parse(name)
                .ok()
                .flatten()
                .or_else(|| sums::segment_of(name));
            id_of(name).is_some_and(|id| ids.binary_search(&id).is_ok())
                && segment.is_none_or(|segment| tool.is_outside(segment))
        })
    }

    fn is_outside(&self, segment: SegmentName) -> bool {
        let Ok(recording) = self.recording(segment.recording_id) else {
            return false;
        };
        segment.base < recording.segment_base(recording.start_position)
            || recording
                .stop
                .is_some_and(|stop| segment.base > stop.position)
    }

    fn delete(
        &mut self,
        should_delete: impl Fn(&Self, &str) -> bool,
    ) -> Result<CleanupSummary, ToolError> {
        let mut tidied = CleanupSummary::default();
        for entry in self
            .disk
            .list(&self.directory)
            .map_err(at(&self.directory))?
        {
            if !should_delete(self, &entry.name) {
                continue;
            }
            if self.may_write {
                let path = self.directory.join(&entry.name);
                self.disk.remove(&path).map_err(at(&path))?;
            }
            tidied.bytes += entry.len;
            tidied.files.push(entry.name);
        }
        Ok(tidied)
    }
}
