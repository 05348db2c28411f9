//! Tests in which a backup's source stays connected, but no longer supplies the cluster's log (09 §18).

use super::*;
use taranis_cluster::backup::SourceType;

fn from_leader(settings: &mut NodeSettings) {
    settings.backup.source_type = SourceType::Leader;
}

fn from_follower(settings: &mut NodeSettings) {
    settings.backup.source_type = SourceType::Follower;
}

/// Returns a cluster whose backup has the whole log, and the leader.
fn backed_up(set: fn(&mut NodeSettings)) -> (Stage, usize) {
    let (mut stage, leader) = Stage::with_settings(set).started();
    stage.call(1);
    stage.start_backup();
    let end = stage.committed(leader);
    stage.until("it is backed up", |it| it.backed_up() >= Some(end));
    (stage, leader)
}

#[test]
fn a_backup_follows_the_log_whatever_its_channels_set() {
    backed_up(|settings| {
        let buffers = "so-sndbuf=512k|so-rcvbuf=512k|rcv-wnd=512k";
        settings.backup.catchup_channel = format!("aeron:udp?alias=backup|cc=cubic|{buffers}");
    });
    backed_up(|settings| {
        settings.backup.catchup_channel =
            "aeron:udp?reliable=true|mtu=1024|term-length=64k".to_owned();
        settings.cluster.context.consensus_channel =
            "aeron:udp?so-rcvbuf=512k|so-sndbuf=512k".to_owned();
    });
}

#[test]
fn a_backup_warns_once_it_has_had_no_source_for_a_minute() {
    let (mut stage, _) = backed_up(from_leader);
    let messages = Messages::capture();
    stage.kill_each(ALL);
    stage.pass_seconds(50);
    messages.assert_not_logged("has copied from no member");
    stage.pass_seconds(50);
    let warnings = messages.warnings().join("\n");
    assert!(
        warnings.contains("has copied from no member for 60 s"),
        "{warnings}"
    );
}

#[test]
fn a_backup_that_has_copied_nothing_is_at_position_zero() {
    let mut stage = Stage::new(1);
    stage.start_backup();
    let position = |it: &Stage| it.counter(BACKUP, type_id::BACKUP_LIVE_LOG_POSITION);
    stage.pass(SECOND_NS);
    assert_eq!(position(&stage), Some(0));
}

#[test]
fn a_backup_leaves_a_source_that_is_cut_off_from_the_other_members() {
    for after_leader in 0..3 {
        let (mut stage, leader) = backed_up(match after_leader {
            0 => from_leader,
            _ => from_follower,
        });
        let cut = (leader + after_leader) % 3;
        stage.set_links(cut, Act::Cut);
        stage.pass(SECOND_NS);
        stage.call(3);
        let leader = stage.await_leader();
        assert_catches_up(&mut stage, leader);
    }
}

#[test]
fn a_backup_that_is_cut_off_together_with_its_source_is_not_healthy() {
    let (mut stage, source) = backed_up(from_leader);
    let others = [1, 2].map(|it| (source + it) % 3);
    stage.set_links_between(&[source, BACKUP], &others, Act::Cut);
    within_a_minute(&mut stage, |it| !health(it).is_healthy);
    stage.set_links_between(&[source, BACKUP], &others, Act::Heal);
    let leader = stage.settle();
    assert_catches_up(&mut stage, leader);
}

#[test]
fn a_backup_whose_copy_stands_still_reports_its_lag() {
    let (mut stage, leader) = backed_up(|_| {});
    let (backup, before) = (address(BACKUP), stage.committed(leader));
    stage.lose(move |it| it.to.ip() == backup && it.bytes.len() > 1_000);
    stage.call(3);
    let lag = taranis_transport::tools::stat::grouped(stage.committed(leader) - before);
    within_a_minute(&mut stage, |it| {
        let health = health(it);
        !health.is_healthy && health.state.contains(&format!("{lag} bytes behind"))
    });
    stage.mend_wire();
    assert_catches_up(&mut stage, leader);
}

#[test]
fn the_backup_of_an_idle_or_suspended_cluster_stays_healthy_even_without_one_member() {
    let (mut stage, leader) = backed_up(from_leader);
    stage.kill((leader + 1) % 3);
    command(&stage, leader, SUSPEND);
    for _ in 0..60 {
        stage.pass(SECOND_NS);
        let health = health(&stage);
        assert!(health.is_healthy, "{health:?}");
        assert_contains(&health.state, &["errors 0"]);
    }
}
