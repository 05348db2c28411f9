//! Catalog operations for the archive tool, which also reads and changes invalid and deleted
//! entries (07 §10).

use taranis_runtime::sbe::Decode as _;

use super::{
    Catalog, Changes,
    coverage::Coverage,
    index::EntryContent,
    layout::{BadCatalog, ENTRY_STATE_AT},
};
use crate::{
    checksum::Checksum,
    codecs::{
        RecordingState,
        catalog::{RecordingDescriptor, acting},
    },
};

impl Catalog {
    /// Decodes a complete catalog file. An entry whose descriptor has invalid values is treated as
    /// marked invalid instead of failing the call, and its id is returned with the catalog.
    pub(crate) fn decode_damaged(mut file: Vec<u8>) -> Result<(Self, Vec<i64>), BadCatalog> {
        let mut damaged = Vec::new();
        loop {
            match Self::decode(&file, None) {
                Err(BadCatalog::Recording { at, id, .. }) => {
                    let state = (RecordingState::Invalid as i32).to_le_bytes();
                    file[(at + ENTRY_STATE_AT) as usize..][..4].copy_from_slice(&state);
                    damaged.push(id);
                }
                decoded => return Ok((decoded?, damaged)),
            }
        }
    }

    pub(crate) fn use_checksum(&mut self, checksum: Option<Checksum>) {
        self.checksum = checksum;
    }

    /// Returns the ids of all entries in any state, in ascending order.
    pub(crate) fn ids(&self) -> impl Iterator<Item = i64> {
        self.entries.keys().copied()
    }

    /// Returns the descriptor of an entry in any state.
    pub(crate) fn descriptor(&self, id: i64) -> Option<RecordingDescriptor<'_>> {
        match &self.entries.get(&id)?.entry {
            EntryContent::Valid(recording) => Some(recording.descriptor()),
            EntryContent::Other(_, body) => {
                RecordingDescriptor::decode_body(acting::<RecordingDescriptor<'_>>(), body).ok()
            }
        }
    }

    /// Changes which checksum files of a recording count, and which must exist.
    pub(crate) fn covered(&mut self, id: i64, coverage: Coverage) -> Changes {
        let mut changes = Changes::default();
        if let Some(slot) = self
            .entries
            .get_mut(&id)
            .filter(|it| it.coverage != coverage)
        {
            slot.coverage = coverage;
            changes.write(slot.at, slot.header());
        }
        changes
    }

    /// Recomputes and stores the checksum of an entry.
    pub(crate) fn checksummed(&mut self, id: i64, checksum: Checksum) -> Changes {
        let mut changes = Changes::default();
        if let Some(slot) = self.entries.get_mut(&id) {
            slot.checksum = checksum.of(&slot.body());
            // The stamp covers the checksum.
            changes.write(slot.at, slot.header());
        }
        changes
    }

    /// Removes all but the valid entries, and shrinks the capacity to fit. The caller must replace
    /// the file with the new contents, which [`Self::image`] encodes.
    pub(crate) fn compact(&mut self) {
        self.retain(|_, slot| slot.recording().is_some());
        self.capacity = self.end;
    }
}
