//! Tests of damage to `recording.log`, and of changes by other programs (08 §2.8).

use taranis_runtime::{io::MemoryDisk, testing::held::HeldQueues};

use super::{tests::STAMP, *};
use crate::storage::{
    damage_tests::{FailingDisk, damaged, directory, disk_with, get, put},
    file_writer::bench::{Bench, for_each_crash_point},
};

fn open(disk: &mut dyn Disk) -> Result<RecordingLog, RecordingLogError> {
    RecordingLog::open(disk, directory(), Durability::OnDisk)
}

fn image_at_start(disk: &mut dyn Disk) -> Vec<u8> {
    layout::image(&open(disk).unwrap().content.entries)
}

/// Returns a file of two sectors, in which each of three terms has a snapshot.
fn sample() -> Vec<u8> {
    let mut log = open(&mut MemoryDisk::default()).unwrap();
    for term in 0..3 {
        let base = term * 960;
        log.write(Ticket(1), Change::Term { term, base }, STAMP);
        let part = |service_id| Part {
            service_id,
            recording_id: 10 + 2 * term + i64::from(service_id),
            end: Some(640),
        };
        let at = At {
            leadership_term_id: term,
            log_position: base + 96,
            timestamp: 2_000,
        };
        log.write_snapshot(&SnapshotSet {
            at,
            parts: vec![part(0), part(NO_SERVICE)],
        });
    }
    layout::image(&log.content.entries)
}

fn disk(file: &[u8], copied: &[u8]) -> MemoryDisk {
    let mut disk = disk_with(FILE_NAME, file);
    put(&mut disk, copy::FILE_NAME, &copy::encode(copied));
    disk
}

#[test]
fn damage_to_either_file_leaves_the_original_entries() {
    let original = sample();
    for name in [FILE_NAME, copy::FILE_NAME] {
        let intact = disk(&original, &original);
        for file in damaged(&get(&intact, name)) {
            let mut disk = intact.clone();
            put(&mut disk, name, &file);
            assert_eq!(image_at_start(&mut disk), original, "{name}: {file:?}");
            assert_eq!(
                get(&disk, copy::FILE_NAME)[..12],
                copy::encode(&get(&disk, FILE_NAME))[..12]
            );
        }
        assert_eq!(
            image_at_start(&mut FailingDisk::unreadable(intact, name, 0)),
            original
        );
    }
}

#[test]
fn a_flipped_bit_in_each_of_the_two_files_leaves_the_original_entries() {
    let original = sample();
    for at in (0..original.len()).step_by(7) {
        let (mut file, mut copied) = (original.clone(), copy::encode(&original));
        file[at] ^= 1;
        copied[12 + (at + 10) % original.len()] ^= 4;
        let mut disk = disk_with(FILE_NAME, &file);
        put(&mut disk, copy::FILE_NAME, &copied);
        assert_eq!(image_at_start(&mut disk), original, "byte {at}");
    }
}

#[test]
fn changes_by_other_programs_are_no_damage() {
    let original = sample();
    let edits: [fn(&mut Vec<Entry>); 6] = [
        |it| _ = offline_edits::invalidate_latest(it),
        |it| _ = offline_edits::seed(it),
        |it| it.swap(1, 2),
        |it| drop(it.drain(1..3)),
        |it| it[6].log_position = 4_096,
        |it| {
            it.push(Entry {
                leadership_term_id: 3,
                ..it[6].clone()
            })
        },
    ];
    for edit in edits {
        let mut entries = layout::entries(&original).unwrap();
        edit(&mut entries);
        let file = layout::image(&entries);
        assert_eq!(image_at_start(&mut disk(&file, &original)), file);
    }
    let mut removed = original.clone();
    removed[512 + layout::TYPE_AT..][..4].fill(0xff);
    assert_eq!(
        image_at_start(&mut disk(&removed, &original)),
        original[..512]
    );
}

#[test]
fn a_stale_copy_replaces_neither_a_malformed_nor_a_removed_file() {
    let original = sample();
    let mut disk = disk(&[&[0; 64], &original[64..]].concat(), &original[..192]);
    let error = open(&mut disk).unwrap_err().to_string();
    assert!(error.contains("recording.log: byte"), "{error}");
    disk.remove(&directory().join(FILE_NAME)).unwrap();
    assert!((0..2).all(|_| image_at_start(&mut disk).is_empty()));
    assert!(get(&disk, "recording.log.copy.kept-1").ends_with(&original[..192]));
}

#[test]
fn a_crash_between_the_two_files_leaves_the_old_or_the_new_entries() {
    let old = sample();
    for change in [
        Change::Term {
            term: 3,
            base: 4_096,
        },
        Change::Invalidate { above: 1_000 },
        Change::Clamp { to: 992 },
    ] {
        let mut log = open(&mut disk(&old, &old)).unwrap();
        log.write(Ticket(1), change, STAMP);
        let new = layout::image(&log.content.entries);
        for mut disk in [disk(&old, &new), disk(&new, &old)] {
            assert!([&old, &new].contains(&&image_at_start(&mut disk)));
        }
    }
}

/// Returns a file with this many terms of 960 bytes, of which the last is open and has the snapshots.
fn history(terms: i64, snapshots: i64) -> Vec<u8> {
    let entries = (0..terms).map(|term| {
        let term = TermEntry {
            term,
            base: term * 960,
            end: (term + 1 < terms).then_some((term + 1) * 960),
            event_in_log: false,
        };
        entry_of(&term, STAMP, 0, 0)
    });
    let last = entries.clone().next_back().unwrap();
    let snapshots = (0..snapshots).map(|index| Entry {
        recording_id: 10 + index,
        log_position: last.term_base_log_position,
        kind: Kind::Snapshot,
        ..last.clone()
    });
    layout::image(&content_from_entries(entries.chain(snapshots)).entries)
}

/// Queues changes to a file. Returns the writer of its copy with a harness, and the file after the changes.
fn changing(file: &[u8], changes: &[Change]) -> (LogCopy, Bench, Vec<u8>) {
    let mut disk = disk(file, file);
    let mut log = open(&mut disk).unwrap();
    for change in changes {
        log.write(Ticket(1), *change, STAMP);
    }
    let new = layout::image(&log.content.entries);
    (log.copy.unwrap(), Bench::new(disk, copy::FILE_NAME), new)
}

const fn new_term(term: i64) -> Change {
    let base = term * 960;
    Change::Term { term, base }
}

#[test]
fn the_bytes_that_an_election_writes_to_the_copy_do_not_grow_with_the_history() {
    for (terms, snapshots) in [(600, 0), (6_000, 0), (3, 2_000), (600, 2_000)] {
        let above = (terms - 3) * 960 + 32;
        for changes in [
            &[new_term(terms)][..],
            &[new_term(terms), new_term(terms + 1)],
            &[Change::Invalidate { above }, new_term(terms)],
        ] {
            // A truncation may invalidate the snapshots, and each of them is then a change.
            let snapshots = if matches!(changes[0], Change::Term { .. }) {
                snapshots
            } else {
                0
            };
            let (mut writer, mut bench, new) = changing(&history(terms, snapshots), changes);
            bench.run(&mut writer);
            assert!(bench.written < 512, "{changes:?}: {}", bench.written);
            assert!(get(&bench.disk, copy::FILE_NAME) == copy::encode(&new));
        }
    }
}

#[test]
fn a_crash_while_a_long_copy_is_updated_leaves_the_old_or_the_new_entries() {
    let old = history(600, 600);
    for_each_crash_point(|crash_point| {
        let (mut writer, mut bench, new) = changing(&old, &[new_term(600)]);
        let interrupted = bench.run_to(&mut writer, crash_point);
        for file in [&old, &new] {
            let mut disk = bench.disk.clone();
            put(&mut disk, FILE_NAME, file);
            let image = image_at_start(&mut disk);
            assert!(image == new || (image == *file && interrupted.is_some()));
        }
        interrupted
    });
}

#[test]
fn a_change_is_not_reported_before_the_copy_has_it() {
    let (mut disk, mut queues) = (MemoryDisk::default(), HeldQueues::new());
    let mut log = open(&mut disk).unwrap();
    log.write(Ticket(1), Change::Term { term: 0, base: 0 }, STAMP);
    Bench::new(disk, FILE_NAME).run(&mut log.writer);
    log.work(&mut queues.files, &mut queues.blocking_ops)
        .unwrap();
    assert!(log.next_done().is_none() && !log.is_idle());
}

#[test]
fn a_crash_during_a_repair_loses_neither_the_entries_nor_the_damaged_file() {
    let original = sample();
    let file = vec![0; original.len()];
    assert!((0..20).any(|changes| {
        let mut dying = FailingDisk::dying(disk(&file, &original), changes);
        let is_done = open(&mut dying).is_ok();
        assert_eq!(image_at_start(&mut dying.disk), original);
        assert_eq!(get(&dying.disk, "recording.log.kept-1"), file);
        is_done
    }));
}
