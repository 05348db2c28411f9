//! Edits to the catalog. Each edit changes the in-memory catalog and returns the writes that apply
//! the same change to the file.
//!
//! Writes follow Aeron's order (06 §3.1), with one exception: the next recording id is written
//! before the new entry becomes visible. A crash between the two writes then only skips an id. In
//! the opposite order, it would leave a file that cannot be opened.
//!
//! New entries, and edits that shrink a recording, are synced at every sync level. As a result, ids
//! are never reused, entries are complete, and a segment file is deleted only after its entry has
//! stopped referring to it. A power failure can lose only the edits that stop or extend a
//! recording, or that replace its descriptor or channel in place.

use super::{
    coverage::Coverage,
    file::{Changes, Room},
    index::{Catalog, EntryContent, Slot},
    invariants::{Before, checked},
    layout::{
        self, CAPACITY_MAX, ENTRY_BLOCK_AT, ENTRY_BLOCK_LENGTH, ENTRY_CHECKSUM_AT,
        ENTRY_HEADER_LENGTH, ENTRY_STATE_AT, NEXT_RECORDING_ID_AT, encode_descriptor,
    },
    recording::{Recording, Stop},
    seal::Seal,
};
use crate::codecs::RecordingState;

/// The granularity in bytes with which disk space is reserved for the catalog file.
const ROOM: u64 = 64 << 10;

/// The request and the publication that extend a recording.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extension {
    /// The id of the control session that requested the extension.
    pub control_session_id: i64,
    /// The correlation id of the request.
    pub correlation_id: i64,
    /// The session id of the publication that continues the recording.
    pub session_id: i32,
}

/// The reason why a catalog edit was rejected. The catalog is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RefusedEdit {
    /// There is no such recording.
    #[error("unknown recording id: {0}")]
    Unknown(i64),
    /// The entry would not fit even if the file had its maximum length.
    #[error("{0}")]
    Full(String),
    /// The entry with this id cannot get the requested state, for this reason.
    #[error("(recordingId={0}) {1}")]
    State(i64, String),
}

impl Catalog {
    /// Returns the disk space that must be reserved before a recording is added.
    ///
    /// # Errors
    /// [`RefusedEdit`] if the file cannot grow enough.
    pub fn room_to_add(&self, new: &Recording) -> Result<Room, RefusedEdit> {
        let length = self.frame_length_of(new) as u64;
        let capacity = self.capacity_with(length)?;
        if capacity > self.capacity {
            return Ok(Room::Here { end: capacity });
        }
        // Space is needed for the entry and for the zeroed header that follows it.
        let end = self.end + length + ENTRY_HEADER_LENGTH as u64;
        let end = end.next_multiple_of(ROOM).min(capacity);
        Ok(Room::Here { end })
    }

    /// Returns the disk space that must be reserved before calling [`Self::replaced`].
    ///
    /// # Errors
    /// [`RefusedEdit`] for an unknown recording, or if the file cannot grow enough.
    pub(crate) fn room_to_replace(&self, id: i64, by: &Recording) -> Result<Room, RefusedEdit> {
        let there = self.entries.get(&id).ok_or(RefusedEdit::Unknown(id))?;
        let needed = self.frame_length_of(by);
        match needed.saturating_sub(there.frame_length) as u64 {
            0 => Ok(Room::Here { end: self.end }),
            more => Ok(Room::NewFile {
                length: self.capacity_with(more)?,
            }),
        }
    }

    /// Returns the disk space that must be reserved before calling [`Self::channel_updated`].
    ///
    /// # Errors
    /// [`RefusedEdit`] for an unknown recording, or if the file cannot grow enough.
    pub fn room_to_update_channel(
        &self,
        id: i64,
        original: &str,
        stripped: &str,
    ) -> Result<Room, RefusedEdit> {
        self.room_to_replace(id, &self.with_channel(id, original, stripped)?)
    }

    fn with_channel(
        &self,
        id: i64,
        original: &str,
        stripped: &str,
    ) -> Result<Recording, RefusedEdit> {
        let old = self.get(id).ok_or(RefusedEdit::Unknown(id))?;
        Ok(Recording {
            original_channel: original.to_owned(),
            stripped_channel: stripped.to_owned(),
            ..old.clone()
        })
    }

    /// Adds a recording under the next id, and returns that id and the writes to the file. A
    /// replication's destination is added as an empty, stopped recording.
    ///
    /// # Errors
    /// [`RefusedEdit`] if the file cannot grow enough, or if no id is left.
    pub fn added(&mut self, new: Recording) -> Result<(i64, Changes), RefusedEdit> {
        let id = self.next_recording_id;
        if id == i64::MAX {
            return Err(RefusedEdit::Full(format!(
                "catalog is full, nextRecordingId={id}"
            )));
        }
        let before = Before::editing(self, id);
        let recording = Recording { id, ..new }.with_owner_hash();
        let frame_length = self.frame_length_of(&recording);
        let mut changes = Changes::default();
        self.grow(frame_length as u64, &mut changes)?;
        let at = self.end;
        let mut slot = Slot {
            at,
            frame_length,
            checksum: 0,
            seal: Seal::default(),
            coverage: if self.records_sums {
                Coverage::Whole
            } else {
                Coverage::None
            },
            has_ignored_sums: false,
            entry: EntryContent::Valid(recording),
        };
        let mut body = slot.body();
        if let Some(checksum) = self.checksum {
            slot.checksum = checksum.of(&body);
        }
        // Zero the next entry's header, because an interrupted add may have left data there.
        let behind = (self.capacity - at - frame_length as u64).min(ENTRY_HEADER_LENGTH as u64);
        body.resize(body.len() + behind as usize, 0);
        changes.write(at + ENTRY_BLOCK_AT, body);
        self.next_recording_id = id + 1;
        let next = self.next_recording_id.to_le_bytes();
        changes.write(NEXT_RECORDING_ID_AT, next.to_vec());
        changes.write(at, slot.header());
        self.end += frame_length as u64;
        self.entries.insert(id, slot);
        self.valid += 1;
        Ok((id, checked(before, self, changes.forced())))
    }

    /// Ensures that no new recording gets an id up to `id`, because files with that id exist or
    /// have existed.
    pub(crate) fn id_taken(&mut self, id: i64) -> Changes {
        let mut changes = Changes::default();
        if id >= self.next_recording_id && id < i64::MAX {
            self.next_recording_id = id + 1;
            let next = self.next_recording_id.to_le_bytes();
            changes.write(NEXT_RECORDING_ID_AT, next.to_vec());
        }
        changes
    }

    /// Sets the stop position and stop time of a recording.
    ///
    /// # Errors
    /// [`RefusedEdit::Unknown`] if there is no valid recording with this id.
    pub fn stopped(&mut self, id: i64, stop: Stop) -> Result<Changes, RefusedEdit> {
        self.edited(id, |recording| recording.stop = Some(stop))
    }

    /// Moves the stop position of a recording, and keeps its stop time.
    ///
    /// # Errors
    /// [`RefusedEdit::Unknown`] if there is no valid recording with this id.
    pub fn stop_moved(&mut self, id: i64, position: i64) -> Result<Changes, RefusedEdit> {
        if self
            .get(id)
            .and_then(|it| it.stop)
            .is_some_and(|it| it.position < position)
        {
            self.limit_coverage(id);
        }
        let changes = self.edited(id, |recording| {
            let timestamp_ms = recording.stop.map_or(-1, |stop| stop.timestamp_ms);
            recording.stop = Some(Stop {
                position,
                timestamp_ms,
            });
        });
        Ok(changes?.forced())
    }

    /// Moves the start position of a recording.
    ///
    /// # Errors
    /// [`RefusedEdit::Unknown`] if there is no valid recording with this id.
    pub fn start_moved(&mut self, id: i64, position: i64) -> Result<Changes, RefusedEdit> {
        if self.get(id).is_some_and(|it| position < it.start_position) {
            self.limit_coverage(id);
        }
        let changes = self.edited(id, |recording| recording.start_position = position);
        Ok(changes?.forced())
    }

    /// Makes a stopped recording active again for an extension.
    ///
    /// # Errors
    /// [`RefusedEdit::Unknown`] if there is no valid recording with this id.
    pub fn extended(&mut self, id: i64, by: Extension) -> Result<Changes, RefusedEdit> {
        let coverage = if self.records_sums {
            self.coverage(id).max(Coverage::Partial)
        } else {
            Coverage::None
        };
        if let Some(slot) = self.entries.get_mut(&id) {
            slot.seal.on_extension();
        }
        self.edited_as(id, coverage, |recording| {
            recording.control_session_id = by.control_session_id;
            recording.correlation_id = by.correlation_id;
            recording.session_id = by.session_id;
            recording.stop = None;
        })
    }

    /// Marks a recording as deleted. Lookups no longer find it, and its id is never reused.
    ///
    /// # Errors
    /// [`RefusedEdit::Unknown`] if there is no valid recording with this id.
    pub fn purged(&mut self, id: i64) -> Result<Changes, RefusedEdit> {
        self.get(id).ok_or(RefusedEdit::Unknown(id))?;
        Ok(self.set_state(id, RecordingState::Deleted))
    }

    /// Replaces a descriptor, except for its three ids. If the new one needs a longer entry, all
    /// later entries move and the whole file is rewritten.
    ///
    /// # Errors
    /// [`RefusedEdit`] for an unknown recording, or if the file cannot grow enough.
    pub fn replaced(&mut self, id: i64, by: Recording) -> Result<Changes, RefusedEdit> {
        let old = self.get(id).ok_or(RefusedEdit::Unknown(id))?;
        let recording = Recording {
            id,
            control_session_id: old.control_session_id,
            correlation_id: old.correlation_id,
            ..by
        };
        self.room_to_replace(id, &recording)?;
        if let Some(slot) = self.entries.get_mut(&id) {
            slot.seal.on_replacement();
        }
        self.exchanged(recording.with_owner_hash())
    }

    /// Changes the original and stripped channels of a recording.
    ///
    /// # Errors
    /// [`RefusedEdit`] for an unknown recording, or if the file cannot grow enough.
    pub fn channel_updated(
        &mut self,
        id: i64,
        original: &str,
        stripped: &str,
    ) -> Result<Changes, RefusedEdit> {
        let recording = self.with_channel(id, original, stripped)?;
        self.exchanged(recording.with_owner_hash())
    }

    /// Replaces both channels by what damage has left of them. The recording keeps its owner.
    pub(super) fn channel_restored(
        &mut self,
        id: i64,
        channel: &str,
    ) -> Result<Changes, RefusedEdit> {
        let recording = self.with_channel(id, channel, channel)?;
        self.exchanged(recording)
    }

    /// Encodes the complete contents of the catalog file.
    pub fn image(&self) -> Vec<u8> {
        let mut image = layout::encode_header(self.next_recording_id);
        image[16..20].copy_from_slice(&self.alignment.to_le_bytes());
        for slot in self.entries.values() {
            image.extend(slot.header());
            image.extend(slot.body());
        }
        image.resize(self.capacity as usize, 0);
        image
    }

    fn exchanged(&mut self, recording: Recording) -> Result<Changes, RefusedEdit> {
        let id = recording.id;
        let before = Before::editing(self, id);
        let needed = self.frame_length_of(&recording);
        let there = self.entries.get(&id).map_or(0, |slot| slot.frame_length);
        let mut changes = Changes::default();
        let grows_by = needed.saturating_sub(there) as u64;
        self.grow(grows_by, &mut changes)?;
        self.end += grows_by;
        for (_, slot) in self.entries.range_mut(id + 1..) {
            slot.at += grows_by;
        }
        let slot = self.entries.get_mut(&id).ok_or(RefusedEdit::Unknown(id))?;
        slot.entry = EntryContent::Valid(recording);
        slot.frame_length = there.max(needed);
        let body = slot.body();
        if let Some(checksum) = self.checksum {
            slot.checksum = checksum.of(&body);
        }
        if grows_by > 0 {
            changes = Changes::rewrite(self.image());
        } else {
            changes.write(slot.at, [slot.header(), body].concat());
        }
        Ok(checked(before, self, changes))
    }

    fn edited(
        &mut self,
        id: i64,
        edit: impl FnOnce(&mut Recording),
    ) -> Result<Changes, RefusedEdit> {
        self.edited_as(id, self.coverage(id), edit)
    }

    fn edited_as(
        &mut self,
        id: i64,
        coverage: Coverage,
        edit: impl FnOnce(&mut Recording),
    ) -> Result<Changes, RefusedEdit> {
        let before = Before::editing(self, id);
        let slot = self.entries.get_mut(&id);
        let slot = slot.ok_or(RefusedEdit::Unknown(id))?;
        let EntryContent::Valid(recording) = &mut slot.entry else {
            return Err(RefusedEdit::Unknown(id));
        };
        edit(recording);
        slot.seal.limit_to(recording);
        let mut changes = Changes::default();
        let body = slot.body();
        let old_coverage = std::mem::replace(&mut slot.coverage, coverage);
        match self.checksum {
            None if old_coverage.max(coverage) == Coverage::None => {
                let block = body[..ENTRY_BLOCK_LENGTH].to_vec();
                changes.write(slot.at + ENTRY_BLOCK_AT, block);
            }
            checksum => {
                // One write covers both the checksum and the descriptor's fixed-length block. The
                // header bytes between them are our own marks and zeros.
                slot.checksum = checksum.map_or(slot.checksum, |it| it.of(&body));
                let from = ENTRY_CHECKSUM_AT as usize;
                let frame = [slot.header(), body].concat();
                let to = ENTRY_HEADER_LENGTH + ENTRY_BLOCK_LENGTH;
                changes.write(slot.at + ENTRY_CHECKSUM_AT, frame[from..to].to_vec());
            }
        }
        Ok(checked(before, self, changes))
    }

    /// Marks an entry as invalid, or as valid again, for the archive tool. Does nothing if it
    /// already has that state.
    ///
    /// # Errors
    /// [`RefusedEdit`] for an unknown or deleted entry, or for one that is to be valid although its
    /// descriptor is not.
    pub fn marked(&mut self, id: i64, to: RecordingState) -> Result<Changes, RefusedEdit> {
        let slot = self.entries.get(&id).ok_or(RefusedEdit::Unknown(id))?;
        let from = slot.state();
        if from == RecordingState::Deleted {
            let problem = format!("state transition {from:?} -> {to:?} is not allowed");
            return Err(RefusedEdit::State(id, problem));
        }
        if from == to {
            return Ok(Changes::default());
        }
        if to == RecordingState::Valid {
            recording_of(&slot.frame()).map_err(|problem| RefusedEdit::State(id, problem))?;
        }
        Ok(self.set_state(id, to))
    }

    pub(crate) fn set_state(&mut self, id: i64, state: RecordingState) -> Changes {
        let (before, mut changes) = (Before::editing(self, id), Changes::default());
        let Some(slot) = self.entries.get_mut(&id) else {
            return changes;
        };
        let frame = slot.frame();
        let recording = recording_of(&frame).ok();
        let was_valid = slot.recording().is_some();
        slot.entry = match (state, recording) {
            (RecordingState::Valid, Some(recording)) => EntryContent::Valid(recording),
            (state, _) => EntryContent::Other(state, frame[ENTRY_HEADER_LENGTH..].into()),
        };
        let is_valid = slot.recording().is_some();
        self.valid = self.valid + usize::from(is_valid) - usize::from(was_valid);
        changes.write(
            slot.at + ENTRY_STATE_AT,
            (state as i32).to_le_bytes().to_vec(),
        );
        checked(before, self, changes.forced())
    }

    fn frame_length_of(&self, recording: &Recording) -> usize {
        let body = encode_descriptor(&recording.descriptor(), 0).len();
        layout::frame_length(body, self.alignment).unwrap_or(usize::MAX)
    }

    /// Grows the file if necessary, so that `more` bytes fit after the last entry.
    fn grow(&mut self, more: u64, changes: &mut Changes) -> Result<(), RefusedEdit> {
        let capacity = self.capacity_with(more)?;
        if capacity > self.capacity {
            self.capacity = capacity;
            changes.write(capacity - 1, vec![0]);
        }
        Ok(())
    }

    /// Returns the file length needed for `more` bytes after the last entry. The length grows by
    /// 50% at a time.
    fn capacity_with(&self, more: u64) -> Result<u64, RefusedEdit> {
        let target = self.end.saturating_add(more);
        let mut capacity = self.capacity;
        if target > CAPACITY_MAX {
            return Err(RefusedEdit::Full(if capacity == CAPACITY_MAX {
                format!("catalog is full, max capacity reached: {CAPACITY_MAX}")
            } else {
                format!(
                    "recording is too big: total recording length is {more} bytes, available space is {} bytes",
                    CAPACITY_MAX - self.end
                )
            }));
        }
        while capacity < target {
            // The loop ends, because the capacity is at least the header's length and so grows in
            // each step.
            capacity = (capacity + capacity / 2).min(CAPACITY_MAX);
        }
        Ok(capacity)
    }
}

/// Decodes the recording in an entry, regardless of the entry's state.
pub(super) fn recording_of(frame: &[u8]) -> Result<Recording, String> {
    let raw = layout::RawEntry {
        state: RecordingState::Valid,
        checksum: 0,
        frame,
    };
    let descriptor = raw.descriptor().map_err(|problem| problem.to_string())?;
    Recording::of(&descriptor)
}
