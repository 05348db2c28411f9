//! Tests that a crash while snapshot entries are being written always leaves a complete snapshot
//! (09 §17.3, §19.4 "Durable writes").

use taranis_runtime::io::MemoryDisk;

use super::{At, *};
use crate::storage::file_writer::bench::{Bench, CrashPoint, DIRECTORY, for_each_crash_point};

pub(super) const SERVICES: usize = 2;

pub(super) fn set(log_position: i64, first_recording: i64) -> SnapshotSet {
    let part = |(recording_id, service_id)| Part {
        service_id,
        recording_id,
        end: Some(recording_id * 64),
    };
    SnapshotSet {
        at: At {
            leadership_term_id: 0,
            log_position,
            timestamp: 1_000,
        },
        parts: (first_recording..)
            .zip([0, 1, NO_SERVICE])
            .map(part)
            .collect(),
    }
}

pub(super) fn open(disk: &mut MemoryDisk) -> RecordingLog {
    RecordingLog::open(disk, Path::new(DIRECTORY), Durability::OnDisk).unwrap()
}

/// Returns a disk whose recording log has one term and the given snapshots.
pub(super) fn disk(sets: &[SnapshotSet]) -> MemoryDisk {
    let mut disk = MemoryDisk::default();
    let mut log = open(&mut disk);
    let stamp = TermMetadata {
        recording_id: 0,
        timestamp: 1_000,
    };
    log.write(Ticket(1), Change::Term { term: 0, base: 0 }, stamp);
    sets.iter().for_each(|set| log.write_snapshot(set));
    let mut bench = Bench::new(disk, FILE_NAME);
    bench.run(&mut log.writer);
    bench.disk
}

/// Crashes at every point of the writes that `ask` queues. Passes `check` the reopened log and
/// whether all snapshot writes were reported as complete.
pub(super) fn crash_at_every_point(
    start: &MemoryDisk,
    ask: &dyn Fn(&mut RecordingLog),
    check: &dyn Fn(&RecordingLog, bool),
) {
    for_each_crash_point(|crash_point: CrashPoint| {
        let mut log = open(&mut start.clone());
        ask(&mut log);
        let mut bench = Bench::new(start.clone(), FILE_NAME);
        let torn = bench.run_to(&mut log.writer, crash_point);
        assert!(
            log.next_done().is_none(),
            "snapshot writes are not reported to the election"
        );
        let is_reported = log.has_written_snapshots();
        check(&open(&mut bench.disk), is_reported);
        torn
    });
}

#[test]
fn a_snapshot_is_valid_only_once_its_last_entry_is_written() {
    let (first, second) = (set(960, 1), set(4_096, 4));
    let start = disk(std::slice::from_ref(&first));
    let both = [second.clone(), first];
    let bare = |sets: &[SnapshotSet]| -> Vec<(At, Vec<i64>)> {
        // Ignore the end positions: they follow the required fields, so a torn write may lose them.
        let recordings =
            |set: &SnapshotSet| set.parts.iter().map(|part| part.recording_id).collect();
        sets.iter().map(|set| (set.at, recordings(set))).collect()
    };
    crash_at_every_point(
        &start,
        &|log| log.write_snapshot(&second),
        &|left, is_reported| {
            let left = left.snapshots(SERVICES);
            let is_old = left == both[1..] && !is_reported;
            let is_new = if is_reported {
                left == both
            } else {
                bare(&left) == bare(&both)
            };
            assert!(is_old || is_new, "{is_reported}: {left:?}");
        },
    );
}

#[test]
fn a_snapshot_that_is_taken_again_has_one_entry_for_each_part() {
    let (first, again) = (set(960, 1), set(960, 4));
    let start = disk(std::slice::from_ref(&first));
    crash_at_every_point(&start, &|log| log.write_snapshot(&again), &|left, _| {
        let left = left.snapshots(SERVICES);
        // The first snapshot and its repetition hold the same state, so each part may come from
        // either.
        assert_eq!(left.len(), 1);
        for (at, part) in left[0].parts.iter().enumerate() {
            assert!([first.parts[at], again.parts[at]].contains(part));
        }
    });
    let mut log = open(&mut start.clone());
    let before = log.content.entries.len();
    log.invalidate_snapshot(first.at);
    assert!(log.snapshots(SERVICES).is_empty());
    log.write_snapshot(&again);
    assert_eq!(log.snapshots(SERVICES), [again]);
    assert_eq!(log.content.entries.len(), before);
}

#[test]
fn invalidating_a_snapshot_keeps_the_previous_one() {
    let (first, second) = (set(960, 1), set(4_096, 4));
    let start = disk(&[first.clone(), second.clone()]);
    let place = second.at;
    crash_at_every_point(&start, &|log| log.invalidate_snapshot(place), &|left, _| {
        let left = left.snapshots(SERVICES);
        let is_whole = left == [second.clone(), first.clone()];
        assert!(is_whole || left == [first.clone()], "{left:?}");
    });
}

/// A node may be configured with more services than a snapshot covers. That snapshot must then not
/// be offered for recovery.
#[test]
fn a_snapshot_that_lacks_a_service_is_not_offered_for_recovery() {
    let log = open(&mut disk(&[set(960, 1)]));
    assert!(log.snapshots(SERVICES + 1).is_empty());
    assert_eq!(log.snapshots(1).len(), 1);
}

/// If all members lose the end of the log, the next term begins before a snapshot that was taken
/// there. That snapshot must not be loaded once the new log has grown past it.
#[test]
fn a_term_that_begins_before_a_snapshot_invalidates_it() {
    let start = disk(&[set(960, 1), set(1_920, 4)]);
    let stamp = TermMetadata {
        recording_id: 0,
        timestamp: 2_000,
    };
    for_each_crash_point(|crash_point: CrashPoint| {
        let mut log = open(&mut start.clone());
        log.write(Ticket(2), Change::Term { term: 1, base: 960 }, stamp);
        let mut bench = Bench::new(start.clone(), FILE_NAME);
        let torn = bench.run_to(&mut log.writer, crash_point);
        let log = open(&mut bench.disk);
        let sets = log.snapshots(SERVICES);
        let positions: Vec<_> = sets.iter().map(|it| it.at.log_position).collect();
        assert!(positions.contains(&960));
        if log.term_history().last_term() == 1 {
            assert_eq!(positions, [960]);
        }
        torn
    });
}
