//! Catalog operations for the archive tool, which also reads and changes invalid and deleted
//! entries (07 §10).

use taranis_runtime::sbe::Decode as _;

use super::{
    Catalog, Changes,
    index::Held,
    layout::{BadCatalog, ENTRY_CHECKSUM_AT, ENTRY_STATE_AT},
};
use crate::{
    checksum::Checksum,
    codecs::{
        RecordingState,
        catalog::{RecordingDescriptor, acting},
    },
};

impl Catalog {
    /// As [`Self::decode`], but valid entries that describe no recording are read as invalid ones; gives their ids.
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

    /// Of all entries, in ascending order.
    pub(crate) fn ids(&self) -> impl Iterator<Item = i64> {
        self.entries.keys().copied()
    }

    /// What an entry of any state says.
    pub(crate) fn descriptor(&self, id: i64) -> Option<RecordingDescriptor<'_>> {
        match &self.entries.get(&id)?.entry {
            Held::Valid(recording) => Some(recording.descriptor()),
            Held::Other(_, body) => {
                RecordingDescriptor::decode_body(acting::<RecordingDescriptor<'_>>(), body).ok()
            }
        }
    }

    /// An entry gets the checksum of what it says now.
    pub(crate) fn checksummed(&mut self, id: i64, checksum: Checksum) -> Changes {
        let mut changes = Changes::default();
        if let Some(slot) = self.entries.get_mut(&id) {
            slot.checksum = checksum.of(&slot.body());
            changes.write(
                slot.at + ENTRY_CHECKSUM_AT,
                slot.checksum.to_le_bytes().to_vec(),
            );
        }
        changes
    }

    /// Keeps the valid entries alone, in a file that ends with them: [`Self::image`] is to take the old one's place.
    pub(crate) fn compact(&mut self) {
        self.retain(|_, slot| matches!(slot.entry, Held::Valid(_)));
        self.capacity = self.end;
    }
}
