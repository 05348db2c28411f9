//! Tests in which another cluster's archive answers at the address of the leader's archive. A
//! member must copy nothing from it (09 §19.4 I).

use taranis_transport::counters::type_id::ARCHIVE_ERRORS as ERRORS;

use super::*;

/// Returns the only member of the other cluster.
fn stranger() -> Member {
    configs::members(BACKUP + 1).get(3).unwrap().clone()
}

/// Runs the other cluster until it has stored its cluster identity and begun three terms, and
/// leaves it running.
fn start_other_cluster(stage: &mut Stage) {
    let members = Members::new(vec![stranger()]).unwrap();
    let mut settings = configs::node(&members, BACKUP, stage.mode);
    settings.cluster.context.log_channel = stage.log_channel.to_owned();
    for life in 0..3 {
        if life > 0 {
            stage.kill(BACKUP);
        }
        stage.start_unobserved(BACKUP, &settings, |builder| {
            add_member(builder, &settings, Box::new(Idle))
        });
        stage.run_for(SECOND_NS / 3);
    }
}

/// Configures a member to reach the other members, but the other cluster's archive instead of
/// theirs.
fn misdirect(settings: &mut NodeSettings) {
    let cluster = &mut settings.cluster.context;
    let mut members: Vec<Member> = cluster.members.as_ref().unwrap().iter().cloned().collect();
    for member in members.iter_mut().filter(|it| it.id != cluster.member_id) {
        member.archive = stranger().archive;
    }
    cluster.members = Some(Members::new(members).unwrap());
}

/// Replaces a follower's disk, and checks that the follower asks the other cluster's archive and
/// gets nothing. It then joins through the right archive.
fn assert_nothing_is_copied(mut stage: Stage) {
    start_other_cluster(&mut stage);
    let follower = (stage.settle() + 1) % 3;
    let errors = stage.counter(BACKUP, ERRORS);
    stage.set = misdirect;
    stage.replace_disk(follower);
    stage.run_for(2 * SECOND_NS);
    let log = stage.read_file(follower, &recording_log());
    assert!(log.is_err() || stage.entries(follower).is_empty());
    let after = stage.counter(BACKUP, ERRORS);
    assert!(after > errors, "nothing was refused");
    stage.set = |_| {};
    stage.restart(follower);
    stage.call(1);
    stage.settle();
}

#[test]
fn a_member_copies_no_log_from_the_archive_of_another_cluster() {
    let (mut stage, leader) = Stage::new(1).started();
    stage.call(1);
    stage.kill(leader);
    stage.call(1);
    stage.start(leader);
    assert_nothing_is_copied(stage);
}

#[test]
fn a_member_copies_no_snapshot_from_the_archive_of_another_cluster() {
    let (mut stage, _) = Stage::new(1).started();
    stage.purge(&ALL);
    assert_nothing_is_copied(stage);
}
