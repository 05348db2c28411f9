//! The in-memory catalog, which holds all entries and looks them up by recording id.

use std::collections::BTreeMap;

use taranis_runtime::sbe::Message as _;

use super::{
    coverage::{self, Coverage},
    file::Changes,
    invariants::{self, Before, checked},
    layout::{
        self, BadCatalog, ENTRY_HEADER_LENGTH, ENTRY_SEAL, HEADER_LENGTH, RawEntry, decode_header,
        encode_descriptor, encode_entry_header,
    },
    recording::Recording,
    seal::Seal,
    stamp,
};
use crate::{
    checksum::Checksum,
    codecs::{RecordingState, catalog::RecordingDescriptor},
};

/// The in-memory catalog. It answers all queries, and each edit returns the writes that update the
/// file.
///
/// Only valid entries are recordings. Invalid and deleted entries keep their place in the file, but
/// only the archive tool sees them.
#[derive(Clone, Debug)]
pub struct Catalog {
    pub(super) next_recording_id: i64,
    pub(super) alignment: u32,
    /// The length of the file.
    pub(super) capacity: u64,
    /// The file offset at which the next entry will be added.
    pub(super) end: u64,
    pub(super) checksum: Option<Checksum>,
    /// The entries by recording id, which is also their order in the file.
    pub(super) entries: BTreeMap<i64, Slot>,
    pub(super) valid: usize,
    /// Whether new and extended recordings get sector checksums.
    pub(super) records_sums: bool,
}

/// A catalog entry together with its position in the file.
#[derive(Clone, Debug)]
pub(super) struct Slot {
    pub(super) at: u64,
    pub(super) frame_length: usize,
    pub(super) checksum: i32,
    pub(super) seal: Seal,
    pub(super) coverage: Coverage,
    /// Whether an operator has set one of the recording's checksum files aside.
    pub(super) has_ignored_sums: bool,
    pub(super) entry: EntryContent,
}

#[derive(Clone, Debug)]
pub(super) enum EntryContent {
    Valid(Recording),
    /// An invalid or deleted entry, with the raw bytes that follow its header.
    Other(RecordingState, Box<[u8]>),
}

impl Catalog {
    /// Creates an empty catalog for a file of `capacity` bytes. The file's header is
    /// [`layout::encode_header`] with a next recording id of 0.
    pub fn new(capacity: u64, checksum: Option<Checksum>) -> Self {
        Self {
            next_recording_id: 0,
            alignment: layout::ALIGNMENT,
            capacity: capacity.clamp(layout::CAPACITY_MIN, layout::CAPACITY_MAX),
            end: HEADER_LENGTH,
            checksum,
            entries: BTreeMap::new(),
            valid: 0,
            records_sums: false,
        }
    }

    /// Decodes a complete catalog file.
    ///
    /// # Errors
    /// [`BadCatalog`], with the offset and what was expected.
    pub fn decode(file: &[u8], checksum: Option<Checksum>) -> Result<Self, BadCatalog> {
        let (next_recording_id, alignment) = decode_header(file)?;
        let capacity = file.len() as u64;
        if capacity > layout::CAPACITY_MAX {
            return Err(BadCatalog::Layout(format!(
                "{capacity} bytes long; a catalog has at most {}",
                layout::CAPACITY_MAX
            )));
        }
        let mut catalog = Self {
            next_recording_id,
            alignment,
            ..Self::new(capacity, checksum)
        };
        while let Some(raw) = RawEntry::decode(file, catalog.end, alignment)? {
            catalog.take(&raw)?;
        }
        let expected = catalog
            .entries
            .last_key_value()
            .map_or(0, |(id, _)| id.saturating_add(1));
        if catalog.next_recording_id == 0 {
            catalog.next_recording_id = expected;
        }
        if catalog.next_recording_id < expected {
            return Err(BadCatalog::Layout(format!(
                "invalid nextRecordingId: expected value greater or equal to {expected}, was {}",
                catalog.next_recording_id
            )));
        }
        Ok(catalog)
    }

    fn take(&mut self, raw: &RawEntry<'_>) -> Result<(), BadCatalog> {
        let at = self.end;
        let descriptor = raw
            .descriptor()
            .map_err(|problem| BadCatalog::Entry { at, problem })?;
        let id = descriptor.recording_id;
        if let Some((before, _)) = self.entries.last_key_value()
            && *before >= id
        {
            return Err(BadCatalog::Layout(format!(
                "entry at offset {at}: recordingId={id}, but it must be greater than the previous id {before}"
            )));
        }
        let entry = match raw.state {
            RecordingState::Valid => EntryContent::Valid(
                Recording::of(&descriptor).map_err(|problem| BadCatalog::Recording {
                    at,
                    id,
                    problem,
                })?,
            ),
            other => EntryContent::Other(other, raw.frame[ENTRY_HEADER_LENGTH..].into()),
        };
        self.valid += usize::from(raw.state == RecordingState::Valid);
        let mut slot = Slot {
            at,
            frame_length: raw.frame.len(),
            checksum: raw.checksum,
            seal: Seal::default(),
            coverage: Coverage::of_entry(raw.frame),
            has_ignored_sums: false,
            entry,
        };
        slot.seal = Seal::of_entry(raw.frame, slot.recording());
        self.end += raw.frame.len() as u64;
        self.entries.insert(id, slot);
        Ok(())
    }

    /// Returns the number of valid recordings.
    pub fn len(&self) -> usize {
        self.valid
    }

    /// Returns whether there are no valid recordings.
    pub fn is_empty(&self) -> bool {
        self.valid == 0
    }

    /// Returns the id that the next recording will get.
    pub fn next_recording_id(&self) -> i64 {
        self.next_recording_id
    }

    /// Returns the length of the file in bytes.
    pub fn capacity(&self) -> u64 {
        self.capacity
    }

    /// Returns the file offset at which the entries end.
    pub fn end(&self) -> u64 {
        self.end
    }

    /// Returns the recording with this id, if its entry is valid.
    pub fn get(&self, id: i64) -> Option<&Recording> {
        self.entries.get(&id)?.recording()
    }

    /// Returns the state of an entry, which may also be invalid or deleted.
    pub fn state(&self, id: i64) -> Option<RecordingState> {
        self.entries.get(&id).map(Slot::state)
    }

    /// Returns the recordings whose id is at least `id`, in ascending order. To resume later, call
    /// this again with the last id plus one. Purged recordings disappear, but no other is skipped
    /// or repeated (07 §6).
    pub fn from(&self, id: i64) -> impl Iterator<Item = &Recording> {
        let slots = self.entries.range(id..);
        slots.filter_map(|(_, slot)| slot.recording())
    }

    /// Returns the newest recording from `min_id` on that has this session id and stream id, and
    /// whose channel contains `fragment` (07 §6).
    pub fn last_matching(
        &self,
        min_id: i64,
        session_id: i32,
        stream_id: i32,
        fragment: &[u8],
    ) -> Option<&Recording> {
        let slots = self.entries.range(min_id..).rev();
        slots
            .filter_map(|(_, slot)| slot.recording())
            .find(|recording| {
                recording.session_id == session_id && recording.is_of(stream_id, fragment)
            })
    }

    /// Encodes a recording's descriptor as a message for a control session, or returns `None` for
    /// an unknown recording. As in Aeron, the message includes the entry's padding (06 §2.4).
    pub fn message(
        &self,
        id: i64,
        control_session_id: i64,
        correlation_id: i64,
    ) -> Option<Vec<u8>> {
        let slot = self.entries.get(&id)?;
        let descriptor = RecordingDescriptor {
            control_session_id,
            correlation_id,
            ..slot.recording()?.descriptor()
        };
        // An 8-byte message header replaces the 32-byte entry header.
        let mut message = vec![0; 8 + slot.frame_length - ENTRY_HEADER_LENGTH];
        descriptor.encode(&mut message).ok()?;
        Some(message)
    }

    /// Returns whether an entry's checksum matches its contents, or `None` if the entry is unknown
    /// or no checksum is configured.
    pub fn is_intact(&self, id: i64) -> Option<bool> {
        let slot = self.entries.get(&id)?;
        Some(self.checksum?.of(&slot.body()) == slot.checksum)
    }

    /// Returns whether all bytes of a recording were synced after it stopped.
    pub(crate) fn is_sealed(&self, recording: &Recording) -> bool {
        let slot = self.entries.get(&recording.id);
        slot.is_some_and(|slot| slot.is_sealed(recording))
    }

    /// Makes the recordings that are added or extended from now on have sector checksums.
    pub(crate) fn record_sums(&mut self) {
        self.records_sums = true;
    }

    pub(crate) fn records_sums(&self) -> bool {
        self.records_sums
    }

    /// Returns whether the checksum files of a recording count.
    pub(crate) fn has_sums(&self, id: i64) -> bool {
        self.coverage(id) != Coverage::None
    }

    pub(crate) fn coverage(&self, id: i64) -> Coverage {
        self.entries
            .get(&id)
            .map_or(Coverage::None, |it| it.coverage)
    }

    /// Returns whether a segment of the recording is damaged if it has no checksum file.
    pub(crate) fn needs_sums(&self, id: i64) -> bool {
        let slot = self.entries.get(&id);
        slot.is_some_and(|it| it.coverage == Coverage::Whole && !it.has_ignored_sums)
    }

    /// Notes that a segment of a recording may lack its checksum file. The entry's next edit
    /// stores that.
    pub(crate) fn limit_coverage(&mut self, id: i64) {
        if let Some(slot) = self.entries.get_mut(&id) {
            slot.coverage = slot.coverage.min(Coverage::Partial);
        }
    }

    /// Returns the recording if it may be sealed.
    pub(crate) fn sealable(&self, id: i64) -> Option<&Recording> {
        self.entries.get(&id)?.sealable()
    }

    /// Seals a recording whose files were synced.
    pub(crate) fn sealed(&mut self, id: i64) -> Changes {
        self.seal_changed(id, Slot::sealed)
    }

    /// Prevents a recording from ever being sealed, because some of its bytes may have been lost.
    pub(crate) fn seal_forbidden(&mut self, id: i64) -> Changes {
        self.seal_changed(id, Slot::seal_forbidden)
    }

    /// Returns a position before which a recording's data and checksums are on disk.
    pub(crate) fn synced(&self, id: i64) -> i64 {
        self.entries.get(&id).map_or(0, Slot::synced)
    }

    /// Notes that a recording's data and checksums were synced up to a frame boundary.
    pub(crate) fn synced_to(&mut self, id: i64, position: i64) -> Changes {
        self.seal_changed(id, |it| it.synced_to(position))
    }

    /// Changes the seal of an entry, if there is one with this id.
    pub(super) fn seal_changed(
        &mut self,
        id: i64,
        change: impl FnOnce(&mut Slot) -> Changes,
    ) -> Changes {
        let before = Before::editing(self, id);
        let changes = self.entries.get_mut(&id).map(change);
        checked(before, self, changes.unwrap_or_default())
    }

    /// Returns whether a recording may have been longer before its last recovery.
    pub(crate) fn is_uncertain(&self, id: i64) -> bool {
        self.entries.get(&id).is_some_and(Slot::is_uncertain)
    }

    /// Keeps only the entries for which `keep` returns true, and closes the gaps between them.
    pub(super) fn retain(&mut self, keep: impl Fn(i64, &Slot) -> bool) {
        self.entries.retain(|id, slot| keep(*id, slot));
        self.end = HEADER_LENGTH;
        for slot in self.entries.values_mut() {
            slot.at = self.end;
            self.end += slot.frame_length as u64;
        }
        invariants::check_all(self);
    }
}

impl Slot {
    /// Returns the recording if the entry is valid.
    pub(super) fn recording(&self) -> Option<&Recording> {
        match &self.entry {
            EntryContent::Valid(recording) => Some(recording),
            EntryContent::Other(..) => None,
        }
    }

    pub(super) fn state(&self) -> RecordingState {
        match &self.entry {
            EntryContent::Valid(_) => RecordingState::Valid,
            EntryContent::Other(state, _) => *state,
        }
    }

    /// Encodes the whole entry.
    pub(super) fn frame(&self) -> Vec<u8> {
        [self.header(), self.body()].concat()
    }

    /// Encodes the part of the entry that follows its header.
    pub(super) fn body(&self) -> Vec<u8> {
        match &self.entry {
            EntryContent::Valid(recording) => encode_descriptor(
                &recording.descriptor(),
                self.frame_length - ENTRY_HEADER_LENGTH,
            ),
            EntryContent::Other(_, body) => body.to_vec(),
        }
    }

    /// Encodes the entry's header.
    pub(super) fn header(&self) -> Vec<u8> {
        let mut header = encode_entry_header(self.frame_length, self.state(), self.checksum);
        let summed = self.recording().filter(|_| self.coverage != Coverage::None);
        header[ENTRY_SEAL].copy_from_slice(&self.seal.encode(summed));
        if self.coverage == Coverage::Whole {
            header[layout::ENTRY_COVERAGE].copy_from_slice(coverage::WHOLE);
        }
        if self.coverage != Coverage::None {
            let stamp = stamp::of(&[header.as_slice(), &self.body()].concat());
            header[layout::ENTRY_STAMP].copy_from_slice(stamp.as_flattened());
        }
        header
    }
}
