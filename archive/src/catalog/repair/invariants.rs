//! The rules that hold between a catalog entry and the repair that recovery decides on, whatever the other
//! files contain. Simulations and debug builds assert them before a recording is cut.
//!
//! 1. A recording ends at a frame position, and not before its start.
//! 2. A sealed recording is left alone, and no other stopped recording grows.
//! 3. A recording with sector checksums keeps what was synced.
//! 4. No byte before the new stop position is erased.
//! 5. Afterwards, every recording has a stop position, which is that of its repair if it had one.

use taranis_runtime::sim::checks_all_invariants;

use super::{Catalog, Repair};

/// Asserts rules 1 to 4 for repairs that are yet to be applied.
pub(super) fn check_decided(catalog: &Catalog, repairs: &[Repair]) {
    if !checks_all_invariants() {
        return;
    }
    for repair in repairs {
        let (id, stop) = (repair.recording_id, repair.stop);
        let recording = catalog.get(id).expect("a repair is of a recording");
        let check = |holds: bool, rule: &str| assert!(holds, "{rule}: {repair:?} of {recording:?}");
        check(
            stop >= recording.start_position,
            "recovery ends a recording before its start",
        );
        check(
            recording.geometry.shape().is_frame_position(stop),
            "recovery ends a recording where no frame can end",
        );
        check(
            !catalog.is_sealed(recording),
            "recovery changes a sealed recording",
        );
        check(
            recording.stop.is_none_or(|it| stop <= it.position),
            "recovery lengthens a stopped recording",
        );
        check(
            !catalog.has_sums(id) || stop >= catalog.synced(id),
            "recovery cuts synced data",
        );
        check(
            repair
                .cut
                .is_none_or(|it| it.base.saturating_add_unsigned(it.offset) >= stop),
            "recovery erases recorded data",
        );
    }
}

/// Asserts rule 5.
pub(super) fn check_applied(catalog: &Catalog, repairs: &[Repair]) {
    if !checks_all_invariants() {
        return;
    }
    for recording in catalog.from(i64::MIN) {
        assert!(
            recording.stop.is_some(),
            "recovery leaves a recording active: {recording:?}"
        );
    }
    for repair in repairs {
        let stop = catalog.get(repair.recording_id).and_then(|it| it.stop);
        assert!(
            stop.is_some_and(|it| it.position == repair.stop),
            "recovery has not stored a repair: {repair:?} left {stop:?}"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{catalog::Recording, segment::SegmentPlace};

    /// Returns a catalog with one recording, which starts at 64 and is synced up to 320.
    fn catalog(stop: Option<i64>) -> Catalog {
        let mut catalog = Catalog::new(4_096, None);
        catalog.record_sums();
        drop(catalog.added(Recording::spanning(64, stop)).unwrap());
        drop(catalog.synced_to(0, 320));
        catalog
    }

    fn ending_at(stop: i64) -> Repair {
        Repair {
            recording_id: 0,
            stop,
            cut: None,
            added: None,
            torn: true,
        }
    }

    #[test]
    #[should_panic(expected = "recovery ends a recording before its start")]
    fn a_stop_at_the_base_of_the_first_segment_is_caught() {
        check_decided(&catalog(None), &[ending_at(0)]);
    }

    #[test]
    #[should_panic(expected = "recovery ends a recording where no frame can end")]
    fn a_stop_at_the_last_byte_of_a_sector_is_caught() {
        check_decided(&catalog(None), &[ending_at(511)]);
    }

    #[test]
    #[should_panic(expected = "recovery changes a sealed recording")]
    fn a_cut_of_a_sealed_recording_is_caught() {
        let mut catalog = catalog(Some(640));
        drop(catalog.sealed(0));
        check_decided(&catalog, &[ending_at(512)]);
    }

    #[test]
    #[should_panic(expected = "recovery lengthens a stopped recording")]
    fn a_truncation_that_is_undone_is_caught() {
        check_decided(&catalog(Some(640)), &[ending_at(1_024)]);
    }

    #[test]
    #[should_panic(expected = "recovery cuts synced data")]
    fn a_cut_before_the_synced_position_is_caught() {
        check_decided(&catalog(None), &[ending_at(288)]);
    }

    #[test]
    #[should_panic(expected = "recovery erases recorded data")]
    fn zeros_before_the_stop_position_are_caught() {
        let cut = Some(SegmentPlace {
            base: 0,
            offset: 512,
        });
        check_decided(
            &catalog(None),
            &[Repair {
                cut,
                ..ending_at(640)
            }],
        );
    }

    #[test]
    #[should_panic(expected = "recovery leaves a recording active")]
    fn a_forgotten_recording_is_caught() {
        check_applied(&catalog(None), &[]);
    }

    #[test]
    #[should_panic(expected = "recovery has not stored a repair")]
    fn a_forgotten_repair_is_caught() {
        check_applied(&catalog(Some(640)), &[ending_at(512)]);
    }
}
