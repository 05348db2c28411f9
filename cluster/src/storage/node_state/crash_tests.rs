//! Tests that crash the process at every point of a write to `node-state.dat` (09 §19.4, "Durable
//! writes").

use taranis_runtime::{io::MemoryDisk, testing::forgetful::ForgetfulDisk};

use super::*;
use crate::storage::file_writer::bench::{Bench, DIRECTORY, for_each_crash_point};

const FLAG: NodeStateEntry = NodeStateEntry {
    impaired: true,
    ..NodeStateEntry::ABSENT
};
const INTENT: NodeStateEntry = NodeStateEntry {
    impaired: false,
    strict_from: 3,
    commit: 0x0102_0304_0506_0700,
    service_version: 2,
    truncation: Some(Truncation { to: 960, term: 2 }),
};

type RecoveredState = Option<(i64, NodeStateEntry)>;

fn open(disk: &MemoryDisk) -> NodeState {
    NodeState::open_at(
        &mut disk.clone(),
        Path::new(DIRECTORY),
        Durability::OnDisk,
        PageCache::UNNAMED,
    )
    .unwrap()
}

fn found(disk: &MemoryDisk) -> RecoveredState {
    let recovered = open(disk).recovered();
    recovered.map(|(proposed, entry)| (proposed.candidate_term(), entry))
}

/// Queues `writes` and crashes at every point. The recovered state must be one of
/// `states`, and no older than the last write that was reported as complete.
fn crash_at_every_point(
    start: &MemoryDisk,
    writes: &[&dyn Fn(&mut NodeState)],
    states: &[RecoveredState],
) {
    assert_eq!(states.len(), writes.len() + 1);
    assert_eq!(found(start), states[0]);
    let mut seen = vec![false; states.len()];
    for_each_crash_point(|crash_point| {
        let mut state = open(start);
        for write in writes {
            write(&mut state);
        }
        let mut bench = Bench::new(start.clone(), FILE_NAME);
        let torn = bench.run_to(&mut state.writer, crash_point);
        let completed = std::iter::from_fn(|| state.next_done()).count();
        let left = found(&bench.disk);
        let at = states.iter().rposition(|state| *state == left);
        let at = at.unwrap_or_else(|| panic!("{crash_point:?}: {left:?} of {states:?}"));
        assert!(
            at >= completed,
            "{crash_point:?}: {completed} said, {left:?}"
        );
        seen[at] = true;
        // A leftover temporary file must not prevent later writes.
        let mut again = open(&bench.disk);
        again.propose(Ticket(9), 900, 1, 2);
        let mut bench = Bench::new(bench.disk, FILE_NAME);
        bench.run(&mut again.writer);
        assert_eq!(found(&bench.disk).map(|(term, _)| term), Some(900));
        torn
    });
    let (first, last) = (seen[0], seen[states.len() - 1]);
    assert!(first && last, "{seen:?} of {states:?}");
}

/// Returns a disk whose `node-state.dat` holds the given candidate term, and `entry` as the record
/// that Taranis adds after Aeron's fields.
fn disk(term: i64, entry: NodeStateEntry) -> MemoryDisk {
    let mut disk = MemoryDisk::default();
    let candidate = Candidate {
        term,
        timestamp: 1,
        log_position: 2,
    };
    let path = Path::new(DIRECTORY).join(FILE_NAME);
    let mut file = encode(&candidate, Some(&entry), PageCache::UNNAMED);
    let sector = with_sync_flag(&file, Durability::OnDisk, None);
    file[..SECTOR].copy_from_slice(&sector);
    disk.create(&path, &file, 0).unwrap();
    disk
}

/// A candidate term that was reported as written must survive any crash. The terms 255 and 256
/// differ in both low bytes, so a torn write would be visible.
#[test]
fn an_acknowledged_candidate_term_survives_any_crash_09_19_4_p() {
    crash_at_every_point(
        &disk(255, INTENT),
        &[&|state| state.propose(Ticket(1), 256, 3, 4), &|state| {
            state.propose(Ticket(2), 511, 5, 6)
        }],
        &[
            Some((255, INTENT)),
            Some((256, INTENT)),
            Some((511, INTENT)),
        ],
    );
}

#[test]
fn a_crash_leaves_the_old_or_the_new_taranis_entry() {
    crash_at_every_point(
        &disk(7, FLAG),
        &[&|state| state.write(Ticket(1), INTENT)],
        &[Some((7, FLAG)), Some((7, INTENT))],
    );
}

/// After a crash during the first write, there is either no file or one whose `impaired` flag says
/// that the node may have lost its state (09 §19.4 D).
#[test]
fn a_crash_in_the_first_write_leaves_no_file_or_one_with_the_impaired_flag_09_19_4_d() {
    crash_at_every_point(
        &MemoryDisk::default(),
        &[&|state| state.write(Ticket(1), FLAG), &|state| {
            state.propose(Ticket(2), 5, 1, 2)
        }],
        &[None, Some((-1, FLAG)), Some((5, FLAG))],
    );
}

/// Opening the file syncs a candidate term whose earlier sync had failed. Otherwise the member
/// could act on a term that a power failure then erases, and vote twice in it.
#[test]
fn opening_the_file_syncs_a_candidate_term_whose_sync_had_failed() {
    let mut after = ForgetfulDisk::new(disk(9, FLAG), disk(5, INTENT));
    NodeState::open_at(
        &mut after,
        Path::new(DIRECTORY),
        Durability::OnDisk,
        PageCache::UNNAMED,
    )
    .unwrap();
    assert_eq!(found(&after.device), Some((9, FLAG)));
}
