//! Tests that the files which a release has written during a fault still have their effect.

use super::{
    super::{super::health::sample, torn_log::checking},
    *,
};
use taranis_cluster::{admin::local::Condition, node::metrics_of, storage::recording_log::layout};

fn loaded(name: &str) -> (Stage, FreshDir) {
    let mut stage = Stage::new(1);
    let unpacked = load(&mut stage, name);
    (stage, unpacked)
}

fn loaded_with_roster(name: &str) -> (RosterStage, FreshDir) {
    let mut stage = RosterStage::new(1, &ALL);
    let unpacked = load(&mut stage, name);
    (stage, unpacked)
}

/// Returns the paths of a machine's files that contain `part`.
fn files(stage: &SimCluster, at: usize, part: &str) -> Vec<PathBuf> {
    let mut paths = stage.paths(at);
    paths.retain(|it| it.to_string_lossy().contains(part));
    paths
}

#[track_caller]
fn assert_has(stage: &mut Stage, count: i64) {
    stage.settle();
    assert_eq!(stage.count(), count);
}

/// Starts all members on copies of the stopped backup's files.
fn restore_all(stage: &mut Stage) {
    stage.kill_each(ALL);
    ALL.into_iter().for_each(|at| stage.copy_disk(BACKUP, at));
    stage.start_each(ALL);
}

/// The members had 25 messages and a purged log. They then started without their archives, which are in `aside`,
/// and wrote `missing-data.dat`.
#[test]
fn members_that_lacked_their_archives_wait_until_those_are_back() {
    let (mut stage, unpacked) = loaded("missing-data");
    stage.start_each(ALL);
    stage.assert_no_leader(REPORT_NS);
    assert_eq!(causes(&stage, 0), ["data_missing"]);
    stage.kill_each(ALL);
    for at in ALL {
        for path in files(&stage, at, "/archive/") {
            stage.remove_file(at, &path);
        }
        let aside = unpacked.join(format!("node{at}/aside"));
        copy(&mut stage, at, &aside, &data("archive"));
    }
    stage.start_each(ALL);
    assert_has(&mut stage, 25);
}

/// The members had a roster and five messages. They then started without `node-state.dat`, which is in `aside`,
/// and wrote `roster.dat.former`.
#[test]
fn members_that_lacked_their_votes_get_their_roster_back_with_them() {
    let (mut stage, unpacked) = loaded_with_roster("missing-votes");
    stage.start_each(ALL);
    stage.assert_no_leader(SECOND_NS);
    stage.kill_each(ALL);
    for at in ALL {
        let aside = unpacked.join(format!("node{at}/aside"));
        copy(&mut stage, at, &aside, &data("cluster"));
    }
    stage.start_each(ALL);
    stage.settle(&ALL, &[]);
    assert_eq!(ALL.map(|at| stage.count(at)), [5; 3]);
}

/// Member 0 had founded a cluster with a roster, and written `awaited-voters.txt`. The others received no log.
#[test]
fn a_founder_serves_only_once_another_member_votes() {
    let (mut stage, _) = loaded_with_roster("founding");
    stage.start(0);
    stage.await_leader();
    stage.begin_calls(1);
    stage.assert_for(1_500 * MS, "it must not serve", |it| it.count(0) == 0);
    stage.start_each([1, 2]);
    stage.call(1);
    stage.settle(&ALL, &[]);
}

/// The members had 20 messages, snapshots of 20 pieces and a purged log. Member 2 had a new disk, and listed an
/// unfinished copy of a snapshot in `healing.dat` and in `garbage.dat`.
#[test]
fn an_interrupted_install_leaves_no_recording_behind() {
    // Each of the two files suffices.
    for lost in [None, Some("garbage.dat"), Some("healing.dat")] {
        let (mut stage, _) = loaded("install");
        stage.pieces = 20;
        if let Some(name) = lost {
            stage.remove_file(2, &data("cluster").join(name));
        }
        assert_ne!(stage.leaks(2), [""; 0]);
        stage.start_each(ALL);
        assert_has(&mut stage, 20);
        stage.await_no_leaks(2);
    }
}

/// The members had 25 messages. Member 2 had just replaced its log and its snapshot by those of the leader, and
/// listed them in `garbage.dat`.
#[test]
fn the_recordings_that_an_install_has_replaced_are_deleted() {
    let (mut stage, _) = loaded("garbage");
    assert_eq!(stage.leaks(2).len(), 3);
    stage.start_each(ALL);
    assert_has(&mut stage, 25);
    ALL.into_iter().for_each(|at| stage.await_no_leaks(at));
}

/// The members had seven messages without frame checksums. Member 2 lost the sector checksums of the last five in a
/// power failure, and one of those messages was damaged. It computed them again, and wrote `unverified-*`.
#[test]
fn a_tail_with_computed_checksums_is_compared_before_it_is_applied() {
    let (mut stage, _) = loaded("unverified");
    stage.service = checking;
    stage.start_each(ALL);
    assert_has(&mut stage, 7);
    assert_eq!(stage.take_faults(), []);
}

/// The members did not sync, and had two messages. Member 2 had two more, of which the first was damaged. It was
/// saving them in `cut-unfinished.tmp`.
#[test]
fn a_damaged_end_whose_copy_was_interrupted_is_saved_and_cut() {
    let (mut stage, _) = loaded("cutting");
    stage.service = checking;
    stage.start_each(ALL);
    stage.pass_seconds(8);
    assert_has(&mut stage, 2);
    let saved = files(&stage, 2, "/cut-");
    assert!(
        matches!(&saved[..], [it] if it.extension().unwrap() == "dat"),
        "{saved:?}"
    );
}

/// The backup had 25 messages when the members went back to volumes with five, and wrote `backup-diverged.txt`. The
/// members have since purged the position at which they differ, and have the backup in `known-backups.txt`.
#[test]
fn a_backup_keeps_a_history_that_the_members_have_lost() {
    let (mut stage, _) = loaded("diverged");
    let leader = stage.start_all();
    stage.pass(SECOND_NS);
    let metrics = metrics_of(sample(&stage, leader)).into_text();
    assert_contains(&metrics, &["taranis_cluster_backup_behind_seconds{"]);

    stage.start_backup();
    stage.pass_seconds(5);
    let mut conditions = Condition::all_of(&sample(&stage, BACKUP)).into_iter();
    let backup = conditions.find(|it| it.part == "backup").unwrap();
    assert!(!backup.is_healthy);
    assert_contains(&backup.state, &["another history"]);
    stage.kill(BACKUP);
    restore_all(&mut stage);
    assert_has(&mut stage, 25);
}

/// The backup had 20 messages, and missed a purge. It began a new copy with 60, and wrote `recording.log.former-N`.
#[test]
fn a_backup_continues_its_copy_and_keeps_the_former_one() {
    let (mut stage, _) = loaded("missed-purge");
    let leader = stage.start_all();
    stage.start_backup();
    stage.call(1);
    let end = stage.committed(leader);
    stage.until("the backup has it", |it| it.backed_up() >= Some(end));
    stage.kill(BACKUP);
    restore_all(&mut stage);
    assert_has(&mut stage, 61);

    let former = stage.read_file(BACKUP, &files(&stage, BACKUP, ".former-")[0]);
    stage.write_entries(BACKUP, &layout::entries(&former.unwrap()).unwrap());
    restore_all(&mut stage);
    assert_has(&mut stage, 20);
}
