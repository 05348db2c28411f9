//! The rules that every edit of the catalog must keep. Simulations and debug builds assert them.
//!
//! 1. The entries follow each other without gaps, in the order of their ids, from the file's header to
//!    `end`. That lies within the file.
//! 2. An entry is indexed by its recording's id, which is lower than the next id. The next id never falls.
//! 3. The number of recordings is the number of valid entries.
//! 4. A recording stops a whole number of frame alignments after its start, and is not synced beyond that.
//! 5. An edit's writes turn the entry as it was into the entry as it is, so a restart reads what is in memory.
//!
//! A file that breaks one of the first four is refused or corrected when it is decoded. Only the edited entry
//! and its neighbours are checked, unless the edit rewrites the whole file.

use taranis_runtime::sim::checks_all_invariants;

use super::{
    Catalog, Changes,
    file::FileChange,
    index::Slot,
    layout::{ENTRY_CHECKSUM_AT, HEADER_LENGTH},
};

/// The values from before an edit of one entry, with which the catalog after it is compared.
#[derive(Debug)]
pub(super) struct Before {
    id: i64,
    /// The entry's bytes, which are empty if it is about to be added.
    frame: Vec<u8>,
    is_valid: bool,
    valid: usize,
    next_recording_id: i64,
}

impl Before {
    /// Returns `None` unless this is a simulation or a debug build.
    pub(super) fn editing(catalog: &Catalog, id: i64) -> Option<Self> {
        checks_all_invariants().then(|| Self {
            id,
            frame: catalog
                .entries
                .get(&id)
                .map(Slot::frame)
                .unwrap_or_default(),
            is_valid: catalog.get(id).is_some(),
            valid: catalog.valid,
            next_recording_id: catalog.next_recording_id,
        })
    }

    fn check(mut self, catalog: &Catalog, changes: &Changes) {
        let id = self.id;
        let Some(slot) = catalog.entries.get(&id) else {
            return;
        };
        check_entry(catalog, id, slot);
        assert!(
            catalog.next_recording_id >= self.next_recording_id,
            "the next id fell: {self:?}"
        );
        let is_valid = slot.recording().is_some();
        assert!(
            catalog.valid + usize::from(self.is_valid) == self.valid + usize::from(is_valid),
            "the recordings are miscounted as {}: {self:?}",
            catalog.valid
        );
        // A change of state writes only that field. The marks of an entry that is not valid do not count.
        let keeps_state = self.frame.is_empty() || self.is_valid && is_valid;
        let compared = if keeps_state {
            slot.frame_length
        } else {
            ENTRY_CHECKSUM_AT as usize
        };
        self.frame.resize(slot.frame_length, 0);
        for step in changes.steps() {
            let FileChange::Write { at, bytes, .. } = step else {
                return check_all(catalog);
            };
            let [to, from] = [at.saturating_sub(slot.at), slot.at.saturating_sub(*at)];
            let written = bytes.iter().skip(from as usize);
            let places = self.frame.iter_mut().skip(to as usize);
            places.zip(written).for_each(|(place, byte)| *place = *byte);
        }
        assert!(
            self.frame[..compared] == slot.frame()[..compared],
            "the file differs from memory: {slot:?} after {changes:?}"
        );
    }
}

/// Asserts the invariants after an edit of one entry, and returns its writes.
pub(super) fn checked(before: Option<Before>, catalog: &Catalog, changes: Changes) -> Changes {
    if let Some(before) = before {
        before.check(catalog, &changes);
    }
    changes
}

/// Asserts the invariants of all entries, in a simulation or a debug build.
pub(super) fn check_all(catalog: &Catalog) {
    if !checks_all_invariants() {
        return;
    }
    for (id, slot) in &catalog.entries {
        check_entry(catalog, *id, slot);
    }
    assert!(
        catalog.valid == catalog.from(i64::MIN).count(),
        "the recordings are miscounted as {}",
        catalog.valid
    );
}

fn check_entry(catalog: &Catalog, id: i64, slot: &Slot) {
    let check = |holds: bool, rule: &str| assert!(holds, "{rule}: recording {id} in {slot:?}");
    let end_of = |slot: &Slot| slot.at + slot.frame_length as u64;
    let previous = catalog.entries.range(..id).next_back();
    let next = catalog.entries.range(id..).nth(1);
    check(
        slot.at == previous.map_or(HEADER_LENGTH, |(_, it)| end_of(it))
            && end_of(slot) == next.map_or(catalog.end, |(_, it)| it.at),
        "the entries are not contiguous",
    );
    check(
        catalog.end <= catalog.capacity,
        "the entries exceed the file",
    );
    // A file may hold the greatest id, after which no recording is added.
    check(
        id.saturating_add(1) <= catalog.next_recording_id,
        "an id can be used again",
    );
    let Some(recording) = slot.recording() else {
        return;
    };
    check(recording.id == id, "an entry is indexed by another id");
    if let Some(stop) = recording.stop {
        let (start, shape) = (recording.start_position, recording.geometry.shape());
        check(start <= stop.position, "a recording stops before its start");
        check(
            shape.is_frame_position(stop.position.wrapping_sub(start)),
            "a recording's length is not aligned",
        );
        check(
            slot.synced() <= stop.position.max(0),
            "a recording is synced beyond its stop",
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::{Recording, Stop, index::EntryContent};

    /// Runs a faulty edit of the second of three recordings, which span 64 to 640.
    fn plant(edit: impl FnOnce(&mut Catalog)) {
        let mut catalog = Catalog::new(4_096, None);
        for _ in 0..3 {
            drop(catalog.added(Recording::spanning(64, Some(640))).unwrap());
        }
        drop(catalog.synced_to(1, 320));
        let before = Before::editing(&catalog, 1);
        edit(&mut catalog);
        drop(checked(before, &catalog, Changes::default()));
    }

    fn plant_in_recording(edit: impl FnOnce(&mut Recording)) {
        plant(|catalog| {
            if let EntryContent::Valid(recording) = &mut catalog.entries.get_mut(&1).unwrap().entry
            {
                edit(recording);
            }
        });
    }

    fn plant_stop(position: i64) {
        let timestamp_ms = 0;
        plant_in_recording(|it| {
            it.stop = Some(Stop {
                position,
                timestamp_ms,
            })
        });
    }

    #[test]
    #[should_panic(expected = "the entries are not contiguous")]
    fn a_longer_entry_that_does_not_move_the_next_is_caught() {
        plant(|it| it.entries.get_mut(&1).unwrap().frame_length += 64);
    }

    #[test]
    #[should_panic(expected = "the entries exceed the file")]
    fn a_file_that_is_too_short_is_caught() {
        plant(|it| it.capacity = it.end - 1);
    }

    #[test]
    #[should_panic(expected = "an id can be used again")]
    fn a_next_id_that_is_taken_is_caught() {
        plant(|it| it.next_recording_id = 1);
    }

    #[test]
    #[should_panic(expected = "the next id fell")]
    fn a_decreasing_next_id_is_caught() {
        plant(|it| it.next_recording_id = 2);
    }

    #[test]
    #[should_panic(expected = "an entry is indexed by another id")]
    fn a_replacement_that_keeps_the_id_of_its_source_is_caught() {
        plant_in_recording(|it| it.id = 7);
    }

    #[test]
    #[should_panic(expected = "the recordings are miscounted")]
    fn a_wrong_count_is_caught() {
        plant(|it| it.valid -= 1);
    }

    #[test]
    #[should_panic(expected = "the recordings are miscounted")]
    fn a_compaction_that_removes_a_recording_is_caught() {
        plant(|it| it.retain(|id, _| id != 1));
    }

    #[test]
    #[should_panic(expected = "a recording stops before its start")]
    fn a_stop_before_the_start_is_caught() {
        plant_stop(32);
    }

    #[test]
    #[should_panic(expected = "a recording's length is not aligned")]
    fn an_unaligned_stop_is_caught() {
        plant_stop(650);
    }

    #[test]
    #[should_panic(expected = "a recording is synced beyond its stop")]
    fn a_truncation_that_keeps_the_synced_position_is_caught() {
        plant_stop(128);
    }

    #[test]
    #[should_panic(expected = "the file differs from memory")]
    fn an_edit_without_its_write_is_caught() {
        plant_stop(512);
    }

    #[test]
    fn no_recording_is_added_once_the_ids_are_used_up() {
        let mut catalog = Catalog::new(4_096, None);
        catalog.next_recording_id = i64::MAX;
        assert!(catalog.added(Recording::spanning(0, None)).is_err());
        assert!(catalog.is_empty());
    }
}
