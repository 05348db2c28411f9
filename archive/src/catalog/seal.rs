//! Seals: marks on catalog entries which say that a stopped recording is completely on disk.
//!
//! Recovery never examines or cuts a sealed recording. A seal is a hash that covers where the
//! recording stopped and its latest start or extension. A truncation or an extension therefore
//! voids the seal, even if Aeron's archive makes the change.

use super::{
    Changes, Recording,
    index::Slot,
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

impl Slot {
    /// Returns whether all bytes of this entry's recording were synced after it stopped.
    pub(super) fn is_sealed(&self, recording: &Recording) -> bool {
        Some(self.seal) == Seal::fitting(recording)
    }

    /// Returns the recording if it may be sealed: it has stopped, and none of its writes or syncs
    /// is known to have failed.
    pub(super) fn sealable(&self) -> Option<&Recording> {
        self.recording()
            .filter(|it| it.stop.is_some() && self.seal != Seal::FORBIDDEN)
    }

    /// Seals the recording if that is allowed. The write also makes its stop position durable.
    pub(super) fn sealed(&mut self) -> Changes {
        let seal = self.sealable().and_then(Seal::fitting);
        seal.map_or_else(Changes::default, |seal| self.set_seal(seal).forced())
    }

    pub(super) fn seal_forbidden(&mut self) -> Changes {
        self.set_seal(Seal::FORBIDDEN)
    }

    fn set_seal(&mut self, seal: Seal) -> Changes {
        self.seal = seal;
        let entry = self.frame();
        let bytes = &entry[ENTRY_SEAL.start..ENTRY_HEADER_LENGTH + ENTRY_BLOCK_LENGTH];
        let mut changes = Changes::default();
        changes.write_if_room(self.at + ENTRY_SEAL.start as u64, bytes.to_vec());
        changes
    }
}
