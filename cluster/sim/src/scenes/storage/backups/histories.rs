//! Tests of a backup whose copy the members' logs do not continue, because they have another history or
//! have been purged (09 §18).

use super::*;
use crate::machine::Operated as _;
use taranis_cluster::backup::former::FORMER_LOG;

/// Kills all members, and returns their files.
fn take_volumes(stage: &mut Stage) -> [DiskImage; 3] {
    stage.kill_each(ALL);
    ALL.map(|at| stage.disk_image(at))
}

/// Starts the stopped members on these files, with a new client. Returns the leader.
fn start_on(stage: &mut Stage, volumes: &[DiskImage; 3]) -> usize {
    stage.client.kill(&mut stage.cluster.simulation);
    for (at, volume) in volumes.iter().enumerate() {
        stage.restore_disk(at, volume);
    }
    stage.start_all()
}

/// Returns a cluster that is back on older volumes, and the volumes that it has lost. The backup runs, and
/// has the only copy of 20 messages.
fn gone_back(lost_terms: usize) -> (Stage, [DiskImage; 3]) {
    let (mut stage, _) =
        Stage::with_settings(|it| it.backup.interval = Nanos(50_000_000)).started();
    stage.call(5);
    stage.snapshot(&ALL);
    stage.back_up();
    let older = take_volumes(&mut stage);
    let mut leader = start_on(&mut stage, &older);
    for _ in 0..lost_terms {
        leader = (leader + 1) % 3;
        stage.transfer_to(leader);
    }
    stage.call(20);
    assert_catches_up(&mut stage, leader);
    let newer = take_volumes(&mut stage);
    start_on(&mut stage, &older);
    (stage, newer)
}

#[track_caller]
fn assert_stays_unhealthy(stage: &mut Stage) {
    within_a_minute(stage, |it| health(it).state.contains("another history"));
    for _ in 0..100 {
        stage.pass(20 * MS);
        assert!(!health(stage).is_healthy);
    }
}

#[test]
fn a_backup_keeps_what_a_cluster_on_older_volumes_has_lost() {
    for (lost_terms, messages) in [(0, 0), (0, 5), (0, 40), (2, 0), (2, 40)] {
        let (mut stage, _) = gone_back(lost_terms);
        let snapshots = stage.snapshots(BACKUP);
        stage.call(messages);
        stage.snapshot(&ALL);
        assert_stays_unhealthy(&mut stage);
        stage.kill(BACKUP);
        assert_eq!(stage.snapshots(BACKUP), snapshots);
        assert_eq!(restore_all(&mut stage), 25);
    }
}

#[test]
fn a_backup_does_not_take_another_history_for_a_missed_purge() {
    // The terms are the same in one case, so only the earlier comparison tells.
    for (lost_terms, has_compared) in [(0, true), (2, false)] {
        let (mut stage, _) = gone_back(lost_terms);
        if has_compared {
            assert_stays_unhealthy(&mut stage);
        }
        stage.kill(BACKUP);
        (0..3).for_each(|_| stage.purge(&ALL));
        stage.start_backup();
        assert_stays_unhealthy(&mut stage);
        stage.kill(BACKUP);
        assert_eq!(restore_all(&mut stage), 25);
    }
}

#[test]
fn a_backup_goes_on_once_the_cluster_has_its_history_again() {
    let (mut stage, newer) = gone_back(0);
    let log = log_recording(&stage);
    stage.call(5);
    stage.snapshot(&ALL);
    assert_stays_unhealthy(&mut stage);
    take_volumes(&mut stage);
    let leader = start_on(&mut stage, &newer);
    stage.call(2);
    assert_catches_up(&mut stage, leader);
    stage.kill(BACKUP);
    assert_eq!((log_recording(&stage), restore_all(&mut stage)), (log, 27));
}

/// Returns a cluster that has purged what its stopped backup needs next. The backup has 20 messages.
fn after_a_missed_purge(set: fn(&mut NodeSettings)) -> Stage {
    let (mut stage, _) = Stage::with_settings(set).started();
    stage.purge(&ALL);
    back_up_all(&mut stage);
    (0..2).for_each(|_| stage.purge(&ALL));
    stage
}

fn former_copies(stage: &Stage) -> Vec<PathBuf> {
    let names = stage.list(BACKUP, "cluster").into_iter().map(|it| it.name);
    let former = names.filter(|it| it.starts_with(FORMER_LOG));
    former.map(|it| data("cluster").join(it)).collect()
}

#[test]
fn a_backup_that_has_missed_a_purge_keeps_its_former_copy() {
    let mut stage = after_a_missed_purge(|_| {});
    back_up_all(&mut stage);
    stage.purge(&ALL);
    back_up_all(&mut stage);
    assert_eq!(restore_all(&mut stage), 80);
    let former = stage.read_file(BACKUP, &former_copies(&stage)[0]).unwrap();
    stage.write_entries(BACKUP, &layout::entries(&former).unwrap());
    assert_eq!(restore_all(&mut stage), 20);
}

#[test]
fn a_former_copy_expires_once_the_new_one_has_the_snapshots_to_keep() {
    let mut stage = after_a_missed_purge(|it| it.backup.snapshots_kept = 2);
    back_up_all(&mut stage);
    assert_eq!(former_copies(&stage).len(), 1);
    stage.snapshot(&ALL);
    stage.back_up();
    stage.until("it expires", |it| former_copies(it).is_empty());
    stage.await_no_leaks(BACKUP);
}

#[test]
fn a_backup_reports_nothing_of_a_new_copy_before_a_member_could_start_from_it() {
    let mut stage = after_a_missed_purge(|_| {});
    stage.call(40);
    stage.snapshot(&ALL);
    let (log, end) = (log_recording(&stage), stage.snapshots(0)[0]);
    stage.start_backup();
    stage.step_until("the new copy is listed", |it| {
        let reported = it.counter(BACKUP, type_id::BACKUP_LIVE_LOG_POSITION);
        let is_listed = log_recording(it) != log;
        assert!(is_listed || reported < Some(end), "{reported:?}");
        is_listed
    });
}

#[test]
fn a_backup_begins_no_new_copy_while_one_member_has_the_log() {
    for keeper in ALL {
        let (mut stage, _) = Stage::new(1).started();
        stage.call(5);
        back_up_all(&mut stage);
        stage.set = |it| it.cluster.context.snapshots_kept = 0;
        stage.restart(keeper);
        stage.settle();
        let log = log_recording(&stage);
        (0..2).for_each(|_| stage.purge(&ALL));
        back_up_all(&mut stage);
        assert_eq!(log_recording(&stage), log);
    }
}
