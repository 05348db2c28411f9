use std::fs;

use taranis_runtime::{
    io::{MemoryDisk, OsDisk},
    testing::FreshDir,
};

use super::*;
use crate::storage::file_writer::bench::{Bench, DIRECTORY};

const ENTRY: NodeStateEntry = NodeStateEntry {
    impaired: true,
    strict_from: 3,
    commit: 4_096,
    service_version: 0,
    truncation: Some(Truncation { to: 960, term: 2 }),
};
const WHOLE: NodeStateEntry = NodeStateEntry {
    impaired: false,
    ..ENTRY
};
const UNNAMED: PageCache = PageCache::UNNAMED;
const CACHE: PageCache = cache(7, 70);
const PROMISED: Candidate = Candidate {
    term: 9,
    timestamp: 1_000,
    log_position: 960,
};

/// The file has Aeron's layout up to the footer, and Taranis's entries follow the footer (08 §2.4,
/// 09 §19.4 "node-state entry").
#[test]
fn the_file_has_aerons_layout_up_to_the_footer_and_our_entries_after_it() {
    let file = encode(&PROMISED, Some(&ENTRY), UNNAMED);
    assert_eq!(file.len(), 1 << 20);
    assert_eq!(i32_at(&file, 0), Some(768));
    let words = |at: usize| -> Vec<u16> {
        let bytes = file[at..at + 8].chunks(2);
        bytes
            .map(|word| u16::from_le_bytes([word[0], word[1]]))
            .collect()
    };
    assert_eq!(
        (words(8), i32_at(&file, 16)),
        (vec![24, 301, 112, 10], Some(40))
    );
    assert_eq!(
        [24, 32, 40].map(|at| i64_at(&file, at)),
        [Some(9), Some(1_000), Some(960)]
    );
    assert_eq!(
        (words(48), i32_at(&file, 56)),
        (vec![0, 304, 112, 10], Some(16))
    );
    assert_eq!(
        (words(64), i32_at(&file, 72)),
        (vec![40, 400, 112, 10], Some(56))
    );
    assert_eq!(decode(&file), Ok((PROMISED, Some(ENTRY))));
    assert_eq!(
        decode(&encode(&PROMISED, None, UNNAMED)),
        Ok((PROMISED, None))
    );
}

#[test]
fn a_missing_file_means_no_candidate_term_and_the_first_write_creates_it() {
    let fresh = FreshDir::on_disk("node-state-new");
    let mut state =
        NodeState::open_at(&mut OsDisk, fresh.path(), Durability::Taken, CACHE).unwrap();
    assert_eq!(state.recovered(), None);
    let flag = state.step(OURS_AT, encode_entry(&ENTRY), Durability::Taken);
    assert!(matches!(flag, WriteStep::Replace { .. }), "{flag:?}");
    let promise = state.step(CANDIDATE_AT, PROMISED.encode(), Durability::Taken);
    let WriteStep::Write { at, bytes, .. } = promise else {
        panic!("{promise:?}");
    };
    assert_eq!((at, bytes.len()), (0, 512), "one write inside one sector");
}

/// Proposing a lower term changes nothing, so a member never goes back on a vote.
#[test]
fn a_candidate_term_only_rises_09_19_4_p() {
    let fresh = FreshDir::on_disk("node-state-rises");
    fs::write(fresh.join(FILE_NAME), encode(&PROMISED, None, UNNAMED)).unwrap();
    let mut state =
        NodeState::open_at(&mut OsDisk, fresh.path(), Durability::Taken, CACHE).unwrap();
    let ticket = Ticket(1);
    state.propose(ticket, 5, 2_000, 0);
    assert_eq!(state.candidate, PROMISED);
    state.propose(ticket, 12, 3_000, 2_048);
    assert_eq!(
        (state.candidate.term, state.candidate.log_position),
        (12, 2_048)
    );
}

#[test]
fn a_damaged_file_is_refused_with_path_and_place() {
    let fresh = FreshDir::on_disk("node-state-bad");
    let refusal = |change: fn(&mut Vec<u8>)| {
        let mut file = encode(&PROMISED, Some(&ENTRY), UNNAMED);
        change(&mut file);
        fs::write(fresh.join(FILE_NAME), file).unwrap();
        let opened = NodeState::open_at(&mut OsDisk, fresh.path(), Durability::Taken, CACHE);
        opened.unwrap_err().to_string()
    };
    let empty = refusal(Vec::clear);
    assert!(
        empty.contains("node-state.dat: byte 0: the file is empty"),
        "{empty}"
    );
    let major = refusal(|file| file[2] = 2);
    assert!(
        major.contains("byte 0: unsupported major version"),
        "{major}"
    );
    let cut = refusal(|file| file.truncate(50));
    assert!(cut.contains("byte 48: no entry"), "{cut}");
    let nameless = refusal(|file| file[10] = 0);
    assert!(nameless.contains("no candidate term"), "{nameless}");
}

const fn cache(boot_id: u128, id: u128) -> PageCache {
    PageCache {
        boot_id: Some(boot_id),
        id: Some(id),
    }
}

/// Returns a disk with the `node-state.dat` of a node that last used the `stored` page cache. The
/// node is not impaired, that is, not marked as having possibly lost votes or log data.
fn whole_node(stored: PageCache) -> MemoryDisk {
    let mut disk = MemoryDisk::default();
    let file = encode(&PROMISED, Some(&WHOLE), stored);
    let path = Path::new("/cluster").join(FILE_NAME);
    disk.create(&path, &file, 0).unwrap();
    disk
}

fn starts_impaired(disk: &mut MemoryDisk, cache: PageCache, durability: Durability) -> bool {
    let state = NodeState::open_at(disk, Path::new("/cluster"), durability, cache).unwrap();
    let (_, entry) = state.recovered().unwrap();
    assert_eq!((entry.commit, entry.strict_from), (4_096, 3));
    assert_eq!(state.may_have_lost_data(), entry.impaired);
    entry.impaired
}

/// A reboot may lose unsynced data and leave no other sign of the loss, so a node that does not
/// sync must then distrust its data (09 §19.4 D).
#[test]
fn a_node_that_does_not_sync_is_impaired_after_a_reboot() {
    let mut disk = whole_node(UNNAMED);
    let mut open = |cache, durability| starts_impaired(&mut disk, cache, durability);
    let (taken, forced) = (Durability::Taken, Durability::OnDisk);
    assert!(!open(CACHE, taken), "an older release stores no id");
    assert!(!open(CACHE, taken));
    assert!(!open(CACHE, forced));
    assert!(!open(cache(7, 71), forced), "nothing is lost");
    assert!(!open(cache(8, 80), taken), "the last run has synced");
    assert!(open(cache(9, 90), forced), "the last run has not synced");
    assert!(open(cache(9, 90), taken), "until it has recovered");
}

#[test]
fn a_node_is_impaired_after_a_remount_until_it_has_healed() {
    let mut disk = whole_node(CACHE);
    let remounted = cache(7, 71);
    assert!(starts_impaired(&mut disk, remounted, Durability::Taken));
    assert!(starts_impaired(&mut disk, remounted, Durability::Taken));

    let directory = Path::new(DIRECTORY);
    let mut state = NodeState::open_at(&mut disk, directory, Durability::Taken, remounted).unwrap();
    state.write(Ticket(1), WHOLE);
    let mut bench = Bench::new(disk, FILE_NAME);
    bench.run(&mut state.writer);
    assert!(!starts_impaired(
        &mut bench.disk,
        remounted,
        Durability::Taken
    ));
}

#[test]
fn a_file_with_only_a_boot_id_is_trusted_in_that_boot_and_then_names_the_page_cache() {
    let released = PageCache { id: None, ..CACHE };
    let mut disk = whole_node(released);
    assert!(!starts_impaired(&mut disk, CACHE, Durability::Taken));
    assert!(starts_impaired(&mut disk, cache(7, 71), Durability::Taken));
    let mut disk = whole_node(released);
    assert!(starts_impaired(&mut disk, cache(8, 80), Durability::Taken));
}

#[test]
fn a_node_without_evidence_is_impaired_at_every_start_unless_it_syncs() {
    // This disk has no boot id, like a system that hides `/proc/sys`.
    let hidden = PageCache::of(
        &MemoryDisk::default(),
        &[Path::new("/cluster")],
        Durability::Taken,
    );
    for stored in [UNNAMED, CACHE, hidden] {
        assert!(starts_impaired(
            &mut whole_node(stored),
            hidden,
            Durability::Taken
        ));
    }
    let mut synced = whole_node(CACHE);
    for cache in [CACHE, hidden, hidden] {
        assert!(!starts_impaired(&mut synced, cache, Durability::OnDisk));
    }
    assert!(starts_impaired(
        &mut whole_node(hidden),
        CACHE,
        Durability::Taken
    ));
}

#[test]
fn a_run_of_another_program_voids_the_flag_of_a_synced_run() {
    // An older release writes the flags again at its start, and Aeron votes.
    let changes = [
        (FLAGS_AT, vec![0; 8]),
        (CANDIDATE_AT, vec![10, 0, 0, 0, 0, 0, 0, 0, 1]),
    ];
    for (at, bytes) in changes {
        let mut disk = whole_node(CACHE);
        assert!(!starts_impaired(&mut disk, CACHE, Durability::OnDisk));
        let path = Path::new("/cluster").join(FILE_NAME);
        disk.write_at(&path, at as u64, &bytes).unwrap();
        assert!(starts_impaired(&mut disk, cache(8, 80), Durability::OnDisk));
    }
}

#[test]
fn the_log_of_an_archive_in_another_process_counts_as_unsynced() {
    let mut disk = whole_node(CACHE);
    for (cache, is_impaired) in [(CACHE, false), (cache(8, 80), true)] {
        let levels = Levels {
            votes: Durability::OnDisk,
            log: Durability::Taken,
        };
        let state = NodeState::open_with(&mut disk, Path::new("/cluster"), levels, cache);
        assert_eq!(state.unwrap().may_have_lost_data(), is_impaired);
    }
}

#[test]
fn the_page_cache_id_depends_on_every_directory() {
    let [cluster, archive] = ["cache-cluster", "cache-archive"].map(FreshDir::in_shm);
    let look = || {
        PageCache::of(
            &OsDisk,
            &[cluster.path(), archive.path()],
            Durability::Taken,
        )
    };
    let mut seen = vec![look()];
    assert_eq!(look(), seen[0]);
    for directory in [&archive, &cluster] {
        fs::write(directory.join("write-back-errors.log"), "an error\n").unwrap();
        assert!(!seen.contains(&look()));
        seen.push(look());
    }
}
