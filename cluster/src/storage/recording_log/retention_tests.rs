//! Tests that a crash while entries are being removed leaves either the old recording log or the
//! new one (09 §19.4 S).

use super::{
    RecordingLog, TermMetadata,
    snapshot_tests::{SERVICES, crash_at_every_point, disk, open, set},
};

#[test]
fn old_snapshots_are_removed_atomically_and_the_terms_are_kept() {
    let all = [set(960, 1), set(4_096, 4), set(8_192, 7)];
    let start = disk(&all);
    let mut log = open(&mut start.clone());
    assert_eq!(log.recordings_before(4_096), [1, 2, 3]);
    // The recordings of an invalidated snapshot must be listed for deletion too.
    log.invalidate_snapshot(all[0].at);
    assert_eq!(log.recordings_before(4_097), [1, 2, 3, 4, 5, 6]);
    let places = |log: &RecordingLog| -> Vec<i64> {
        let sets = log.snapshots(SERVICES);
        sets.iter().map(|set| set.at.log_position).collect()
    };
    crash_at_every_point(&start, &|log| log.forget_within(&(0..4_096)), &|left, _| {
        assert_eq!(left.term_history().entries().len(), 1);
        let places = places(left);
        assert!([&[8_192, 4_096, 960][..], &[8_192, 4_096]].contains(&&places[..]));
    });
}

#[test]
fn a_recording_shared_with_a_kept_snapshot_is_not_listed_for_deletion() {
    let log = open(&mut disk(&[set(960, 2), set(4_096, 1)]));
    assert_eq!(log.recordings_before(4_096), [4]);
}

#[test]
fn the_snapshot_of_a_leader_replaces_all_entries_atomically() {
    let start = disk(&[set(960, 1)]);
    let taken = set(8_192, 14);
    let stamp = TermMetadata {
        recording_id: 17,
        timestamp: 1_000,
    };
    let ask = |log: &mut RecordingLog| log.take_over(&taken, 4_096, stamp);
    crash_at_every_point(&start, &ask, &|left, is_reported| {
        let has_taken = left.recording_id() == Some(17);
        assert!(has_taken || !is_reported);
        let first = left.term_history().entries()[0];
        let expected = if has_taken {
            (vec![taken.clone()], 4_096)
        } else {
            (vec![set(960, 1)], 0)
        };
        assert_eq!((left.snapshots(SERVICES), first.base), expected);
    });
}
