//! Tests of what members show about a backup that no longer keeps up.

use super::*;
use taranis_cluster::node::metrics::metrics_of;

/// Returns the value by which the alert judges the backups.
fn seconds_behind(stage: &Stage) -> Option<u64> {
    let of_member = |member| {
        let text = metrics_of(sample(stage, member)).into_text();
        let mut lines = text.lines();
        let line = lines.find(|it| it.starts_with("taranis_cluster_backup_behind_seconds{"))?;
        line.rsplit_once(' ')?.1.split('.').next()?.parse().ok()
    };
    ALL.into_iter().filter_map(of_member).min()
}

#[test]
fn members_show_a_dead_backup_even_after_they_have_restarted() {
    let (mut stage, _) = Stage::new(1).started();
    stage.pass(SECOND_NS);
    assert_eq!(seconds_behind(&stage), None);
    stage.start_backup();
    stage.pass_seconds(20);
    assert!(seconds_behind(&stage).is_some_and(|it| it <= 5));
    stage.kill(BACKUP);
    stage.pass_seconds(10);
    assert!(seconds_behind(&stage) >= Some(10));
    for member in ALL {
        stage.restart(member);
        stage.settle();
    }
    stage.pass(SECOND_NS);
    assert!(seconds_behind(&stage) >= Some(11));
    stage.start_backup();
    within_a_minute(&mut stage, |it| seconds_behind(it) == Some(0));
}

#[test]
fn a_backup_is_unhealthy_without_its_last_segment_and_goes_on_once_that_is_back() {
    let (mut stage, leader) = keeping_all();
    stage.call(5);
    back_up_all(&mut stage);
    let path = data("archive/0-0.rec");
    let segment = stage.read_file(BACKUP, &path).unwrap();
    stage.remove_file(BACKUP, &path);
    stage.call(5);
    stage.start_backup();
    for _ in 0..20 {
        stage.pass(100 * MS);
        assert_eq!(stage.backed_up().unwrap_or(0), 0);
    }
    assert!(!health(&stage).is_healthy);
    stage.kill(BACKUP);
    stage.write_file(BACKUP, &path, &segment);
    stage.start_backup();
    assert_catches_up(&mut stage, leader);
    stage.kill(BACKUP);
    assert_eq!(restore_all(&mut stage), 10);
}
