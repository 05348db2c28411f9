//! Seals: marks on catalog entries which say that a stopped recording is completely on disk.
//!
//! Recovery never examines or cuts a sealed recording. A seal is a hash that covers where the
//! recording stopped and its latest start or extension. A truncation or an extension therefore
//! voids the seal, even if Aeron's archive makes the change.

use super::{
    Catalog, Changes, Recording,
    layout::{ENTRY_BLOCK_LENGTH, ENTRY_HEADER_LENGTH, ENTRY_SEAL},
    recover::run_tag,
};

/// The bytes of a seal in an entry's header. They are zero if the entry was never sealed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Seal(pub(super) [u8; 4]);

impl Seal {
    /// Marks a recording for which a write or a sync has failed. Linux reports such a failure only
    /// once, so a later sync that succeeds proves nothing.
    const FORBIDDEN: Self = Self([0xff; 4]);

    pub(super) fn of_entry(entry: &[u8]) -> Self {
        let bytes = entry.get(ENTRY_SEAL).and_then(<[u8]>::first_chunk);
        Self(bytes.copied().unwrap_or_default())
    }

    /// Computes the seal that is valid for a stopped recording in its current state. It is neither
    /// zero nor [`Self::FORBIDDEN`].
    fn fitting(recording: &Recording) -> Option<Self> {
        let stop = recording.stop?;
        let parts = [stop.position, stop.timestamp_ms, run_tag(recording)];
        let hash = crc32c::crc32c(&parts.map(i64::to_le_bytes).concat());
        Some(Self((hash >> 1 | 1).to_le_bytes()))
    }
}

impl Catalog {
    /// Returns whether all bytes of a recording were synced after it stopped.
    pub(super) fn is_sealed(&self, recording: &Recording) -> bool {
        let slot = self.entries.get(&recording.id);
        slot.is_some_and(|slot| Some(slot.seal) == Seal::fitting(recording))
    }

    /// Returns the recording if it may be sealed: it has stopped, and none of its writes or syncs
    /// is known to have failed.
    pub(crate) fn sealable(&self, id: i64) -> Option<&Recording> {
        let is_trusted = self.entries.get(&id)?.seal != Seal::FORBIDDEN;
        self.get(id).filter(|it| is_trusted && it.stop.is_some())
    }

    /// Seals a recording whose files were synced. The write also makes its stop position durable.
    pub(crate) fn sealed(&mut self, id: i64) -> Changes {
        let seal = self.sealable(id).and_then(Seal::fitting);
        seal.map_or_else(Changes::default, |seal| self.set_seal(id, seal).forced())
    }

    /// Prevents a recording from ever being sealed, because some of its bytes may have been lost.
    pub(crate) fn seal_forbidden(&mut self, id: i64) -> Changes {
        self.set_seal(id, Seal::FORBIDDEN)
    }

    fn set_seal(&mut self, id: i64, seal: Seal) -> Changes {
        let mut changes = Changes::default();
        if let Some(slot) = self.entries.get_mut(&id) {
            slot.seal = seal;
            let entry = [slot.header(), slot.body()].concat();
            let bytes = &entry[ENTRY_SEAL.start..ENTRY_HEADER_LENGTH + ENTRY_BLOCK_LENGTH];
            changes.write_if_room(slot.at + ENTRY_SEAL.start as u64, bytes.to_vec());
        }
        changes
    }
}
