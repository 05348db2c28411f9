//! Seals: the marks in catalog entries which say how much of a recording is on disk (07 §9.1).
//!
//! A stopped recording that is completely on disk is *sealed*, and recovery never cuts it. Its seal
//! is a hash that covers where the recording stopped and its latest start or extension. A truncation
//! or an extension therefore voids the seal, even if Aeron's archive makes the change.
//!
//! Any other recording with sector checksums stores its *synced position* in the same bytes, as a
//! little-endian word. Recovery never cuts before that position.
//!
//! ```text
//!   bit 0 position / 32   45 sealing is forbidden   46 the end is uncertain   47 one   48 hash
//! ```
//!
//! The position is written together with the entry, so a truncation lowers it atomically. An
//! earlier release zeroes the upper half whenever it edits the entry, and Aeron voids the stamp of
//! the checksums. Either change discards the position.

use super::{
    Changes, Recording,
    coverage::Coverage,
    index::Slot,
    layout::{ENTRY_BLOCK_LENGTH, ENTRY_HEADER_LENGTH, ENTRY_SEAL},
    recover::run_tag,
};

/// The seal of a recording that may not be sealed and has no synced position.
const FORBIDDEN: u64 = u32::MAX as u64;
const POSITION_UNIT: i64 = 32;
const IS_FORBIDDEN: u64 = 1 << 45;
const IS_UNCERTAIN: u64 = 1 << 46;
const HAS_POSITION: u64 = 1 << 47;
const HASH_SHIFT: u32 = 48;

/// What a catalog entry says about the durability of its recording.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Seal {
    /// The hash from when the recording was last sealed, or 0.
    hash: u32,
    /// A frame boundary before which the data and its checksums were synced, or 0.
    synced: i64,
    /// Whether a write or a sync has failed. Linux reports such a failure only once, so a later sync
    /// that succeeds proves nothing about data that has no checksums.
    is_forbidden: bool,
    /// Whether recovery may have ended the recording too early. The next extension clears this.
    is_uncertain: bool,
}

impl Seal {
    /// Decodes the seal of an entry, which holds `recording` if it is valid.
    pub(super) fn of_entry(entry: &[u8], recording: Option<&Recording>) -> Self {
        let bytes = entry.get(ENTRY_SEAL).and_then(<[u8]>::first_chunk);
        let word = bytes.copied().map_or(0, u64::from_le_bytes);
        let mut seal = Self::default();
        match recording {
            Some(it) if word & HAS_POSITION != 0 && word == with_hash(word, it.id) => {
                seal.is_forbidden = word & IS_FORBIDDEN != 0;
                if Coverage::of_entry(entry) != Coverage::None {
                    seal.synced = (word % IS_FORBIDDEN).cast_signed() * POSITION_UNIT;
                    seal.is_uncertain = word & IS_UNCERTAIN != 0;
                    seal.limit_to(it);
                }
            }
            _ if word as u32 == FORBIDDEN as u32 => seal.is_forbidden = true,
            _ => {
                seal.hash = word as u32;
                let sealed = recording.filter(|it| seal.fits(it)).and_then(|it| it.stop);
                seal.synced = sealed.map_or(0, |stop| stop.position);
            }
        }
        seal
    }

    /// Encodes the seal. `summed` is the entry's recording, if it has sector checksums.
    pub(super) fn encode(self, summed: Option<&Recording>) -> [u8; 8] {
        let units = (self.synced / POSITION_UNIT).cast_unsigned();
        let flags = (u64::from(self.is_forbidden) * IS_FORBIDDEN)
            | (u64::from(self.is_uncertain) * IS_UNCERTAIN);
        let has_position = units < IS_FORBIDDEN && (units > 0 || self.is_uncertain);
        let word = match summed {
            Some(it) if has_position && !self.fits(it) => {
                with_hash(units | flags | HAS_POSITION, it.id)
            }
            _ if self.is_forbidden => FORBIDDEN,
            _ => self.hash.into(),
        };
        word.to_le_bytes()
    }

    /// Lowers the synced position to the recording's stop position.
    pub(super) fn limit_to(&mut self, recording: &Recording) {
        if let Some(stop) = recording.stop {
            self.synced = self.synced.min(stop.position);
        }
    }

    /// Notes that the recording continues from its stop position.
    pub(super) const fn on_extension(&mut self) {
        self.is_uncertain = false;
    }

    /// Forgets what is known about the data, because the entry now describes other data.
    pub(super) const fn on_replacement(&mut self) {
        (self.synced, self.is_uncertain) = (0, false);
    }

    fn fits(self, recording: &Recording) -> bool {
        Some(self.hash) == hash_of(recording)
    }
}

/// Computes the hash that seals a stopped recording in its current state. It is neither zero nor
/// [`FORBIDDEN`].
fn hash_of(recording: &Recording) -> Option<u32> {
    let stop = recording.stop?;
    let parts = [stop.position, stop.timestamp_ms, run_tag(recording)];
    Some(crc32c::crc32c(&parts.map(i64::to_le_bytes).concat()) >> 1 | 1)
}

/// Replaces the upper bits of a word with a hash of the others and the recording id.
fn with_hash(word: u64, recording_id: i64) -> u64 {
    let fields = word % (1 << HASH_SHIFT);
    let bytes = [fields.to_le_bytes(), recording_id.to_le_bytes()];
    fields | u64::from(crc32c::crc32c(bytes.as_flattened())) << HASH_SHIFT
}

impl Slot {
    /// Returns whether all bytes of this entry's recording were synced after it stopped.
    pub(super) fn is_sealed(&self, recording: &Recording) -> bool {
        self.seal.fits(recording)
    }

    /// Returns the recording if it may be sealed: it has stopped, and none of its writes or syncs
    /// is known to have failed.
    pub(super) fn sealable(&self) -> Option<&Recording> {
        self.recording()
            .filter(|it| it.stop.is_some() && !self.seal.is_forbidden)
    }

    /// Seals the recording if that is allowed. The write also makes its stop position durable.
    pub(super) fn sealed(&mut self) -> Changes {
        let Some((hash, stop)) = self.sealable().and_then(|it| hash_of(it).zip(it.stop)) else {
            return Changes::default();
        };
        let seal = Seal {
            hash,
            synced: stop.position,
            ..Seal::default()
        };
        self.set_seal(seal).forced()
    }

    pub(super) fn seal_forbidden(&mut self) -> Changes {
        self.set_seal(Seal {
            hash: 0,
            is_forbidden: true,
            ..self.seal
        })
    }

    pub(super) const fn synced(&self) -> i64 {
        self.seal.synced
    }

    /// Raises the synced position.
    pub(super) fn synced_to(&mut self, position: i64) -> Changes {
        let mut seal = self.seal;
        seal.synced = seal.synced.max(position);
        if let Some(recording) = self.recording() {
            seal.limit_to(recording);
        }
        self.set_seal(seal).forced()
    }

    pub(super) const fn is_uncertain(&self) -> bool {
        self.seal.is_uncertain
    }

    pub(super) fn made_uncertain(&mut self) -> Changes {
        self.set_seal(Seal {
            hash: 0,
            is_uncertain: true,
            ..self.seal
        })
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

/// Returns whether the bytes of a catalog file say that a recording is completely on disk.
pub fn is_sealed(catalog: &[u8], recording_id: i64) -> bool {
    super::Catalog::decode(catalog, None).is_ok_and(|catalog| {
        let recording = catalog.get(recording_id);
        recording.is_some_and(|it| catalog.is_sealed(it))
    })
}
