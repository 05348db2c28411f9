//! Tests of damage to `recording.log`, and of changes by other programs (08 §2.8).

use taranis_runtime::{io::MemoryDisk, testing::held::HeldQueues};

use super::*;
use crate::storage::{
    damage_tests::{FailingDisk, damaged, directory, disk_with, get, put},
    file_writer::bench::Bench,
};

const STAMP: TermMetadata = TermMetadata {
    recording_id: 7,
    timestamp: 1_000,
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

#[test]
fn a_change_is_not_reported_before_the_copy_has_it() {
    let (mut disk, mut queues) = (MemoryDisk::default(), HeldQueues::new());
    let mut log = open(&mut disk).unwrap();
    log.write(Ticket(1), Change::Term { term: 0, base: 0 }, STAMP);
    Bench::new(disk, FILE_NAME).run(&mut log.writer);
    log.work(&mut queues.files, &mut queues.chores).unwrap();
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
