//! Deletes the catalog entries and segment files that no valid recording needs (07 §10).

use super::{ArchiveTool, ToolError, at, replace_catalog};
use crate::{
    catalog::{Recording, repair::id_of},
    codecs::RecordingState,
    segment::SegmentName,
};

/// Aeron's name of the catalog that is to take the old one's place.
const COMPACT_NAME: &str = "archive.catalog.compact";

/// What was deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Tidied {
    /// Entries, by their ids.
    pub entries: Vec<i64>,
    /// Segment files, by their names.
    pub files: Vec<String>,
    /// Bytes of both.
    pub bytes: u64,
}

impl ArchiveTool<'_> {
    /// Deletes the entries that are not valid, with their files. Their ids never come back.
    ///
    /// # Errors
    /// [`ToolError::Damaged`] for an entry that nobody has marked invalid yet; [`ToolError::File`].
    pub fn compact(&mut self) -> Result<Tidied, ToolError> {
        if let Some(&id) = self.damaged.first() {
            let problem =
                "is valid and describes no recording: verify it, or mark it invalid".to_owned();
            return Err(ToolError::Damaged { id, problem });
        }
        let entries: Vec<i64> = self
            .catalog
            .ids()
            .filter(|id| self.catalog.get(*id).is_none())
            .collect();
        // An entry that lacks files must not become valid again, and the next start removes those of a deleted one.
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
        Ok(Tidied {
            entries,
            bytes: deleted.bytes + end - self.catalog.end(),
            files: deleted.files,
        })
    }

    /// Deletes the files before the start and behind the stop of all recordings, or of one: detached segments, too.
    ///
    /// # Errors
    /// [`ToolError::Edit`] for an id that no entry has; [`ToolError::File`].
    pub fn delete_orphaned_segments(&mut self, only: Option<i64>) -> Result<Tidied, ToolError> {
        let ids = self.ids(only)?;
        self.delete(|tool, name| {
            let segment = SegmentName::parse(name).ok().flatten();
            id_of(name).is_some_and(|id| ids.binary_search(&id).is_ok())
                && segment.is_none_or(|segment| tool.is_outside(segment))
        })
    }

    fn is_outside(&self, segment: SegmentName) -> bool {
        let descriptor = self.catalog.descriptor(segment.recording_id);
        let Some(Ok(recording)) = descriptor.as_ref().map(Recording::of) else {
            return false;
        };
        segment.base < recording.segment_base(recording.start_position)
            || recording
                .stop
                .is_some_and(|stop| segment.base > stop.position)
    }

    fn delete(&mut self, is_doomed: impl Fn(&Self, &str) -> bool) -> Result<Tidied, ToolError> {
        let mut tidied = Tidied::default();
        for entry in self
            .disk
            .list(&self.directory)
            .map_err(at(&self.directory))?
        {
            if !is_doomed(self, &entry.name) {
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
