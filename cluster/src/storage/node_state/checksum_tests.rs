//! Tests of damage to `node-state.dat`, and of changes by other programs (08 §2.8).

use taranis_runtime::io::MemoryDisk;

use super::{
    checksum::{Finding, check},
    *,
};
use crate::consensus::roster::{Incarnation, Standing, Stored};
use crate::storage::{
    damage_tests::{FailingDisk, destroyed, directory, disk_with, flipped, get},
    record::{self, Directories},
};

fn sector() -> Vec<u8> {
    sector_with(&sample(9), 0, &[])
}

fn changed(at: usize, bytes: &[u8]) -> Vec<u8> {
    let mut file = sector();
    file[at..at + bytes.len()].copy_from_slice(bytes);
    file
}

fn finding(file: &[u8]) -> Finding {
    check(&MemoryDisk::default(), directory(), file)
}

fn term_at_start(disk: &mut dyn Disk) -> Option<i64> {
    repair(disk, directory()).unwrap();
    let state = NodeState::open_at(disk, directory(), Durability::OnDisk, PageCache::UNNAMED);
    Some(state.unwrap().recovered()?.0.candidate_term())
}

#[test]
fn any_damaged_byte_is_repaired_and_a_destroyed_sector_is_lost() {
    let sector = sector();
    for file in flipped(&sector, &[1, 2, 4, 8, 16, 32, 64, 128, 255]) {
        match finding(&file) {
            Finding::Intact => assert_eq!(file[..184], sector[..184]),
            other => assert_eq!(other, Finding::Repairable(sector.clone())),
        }
    }
    assert!(destroyed(&sector).all(|it| finding(&it) == Finding::Lost));
}

#[test]
fn changes_by_aeron_and_older_releases_are_no_damage() {
    let vote = |term| {
        let candidate = Candidate {
            timestamp: 1_001,
            ..Candidate::sample(term)
        };
        changed(CANDIDATE_AT, &candidate.encode())
    };
    let entry = changed(OURS_AT, &encode_entry(&NodeStateEntry::ABSENT));
    for file in [sample_of_java(3), sample(3), vote(10), entry] {
        assert_eq!(finding(&file), Finding::OtherWriter);
    }
    let (mut with_roster, directories) =
        (disk_with("other", &[]), Directories::new(directory(), None));
    let stored = Stored {
        incarnation: Incarnation::drawn(1),
        standing: Standing::Static,
    };
    record::edit(&mut with_roster, directories, |it| it.roster = Some(stored)).unwrap();
    assert_eq!(
        check(&with_roster, directory(), &changed(2, &[1])),
        Finding::OtherWriter
    );
    // Aeron's vote is damaged, and the older one in the copy must not take its place.
    for term in [2, 10 + (1 << 40)] {
        assert_eq!(finding(&vote(term)), Finding::Lost);
    }
}

#[test]
fn only_an_unreadable_first_sector_loses_the_votes() {
    for (at, expected) in [(0, None), (4_096, Some(9))] {
        let mut disk = FailingDisk::unreadable(disk_with(FILE_NAME, &sector()), FILE_NAME, at);
        assert_eq!(term_at_start(&mut disk), expected);
    }
}

#[test]
fn a_crash_during_a_repair_loses_neither_the_vote_nor_the_damaged_file() {
    let file = changed(CANDIDATE_AT, &[1]);
    assert!((0..9).any(|changes| {
        let mut dying = FailingDisk::dying(disk_with(FILE_NAME, &file), changes);
        let is_done = repair(&mut dying, directory()).is_ok();
        assert_eq!(term_at_start(&mut dying.disk), Some(9));
        assert_eq!(get(&dying.disk, "node-state.dat.kept-1"), file);
        is_done
    }));
}
