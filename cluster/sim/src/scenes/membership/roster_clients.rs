//! Reads, reconnections and backups while the members change (09 §19.4 K, Q).

use super::{fixtures::querying::Client, storage::backups::backup_settings, *};

/// Starts three voters, and a client that is also configured with a fourth member.
fn started(seed: u64) -> (RosterStage, Client) {
    let mut stage = RosterStage::new(seed, &[0, 1, 2]);
    stage.service = |counting| Box::new(Register(counting));
    stage.found(&[0, 1, 2]);
    stage.start_each(0..4);
    stage.settle(&[0, 1, 2], &[]);
    let context = configs::client(&members(&[0, 1, 2, 3]));
    let client = Client::start_on(&mut stage, context, |_| {});
    (stage, client)
}

#[test]
fn every_member_reads_the_last_write_during_each_change_of_the_roster() {
    let (mut stage, client) = started(1);
    let mut written = 0;
    // The first change ends with a new leader, whose list of members lacks the later learner.
    for (change, readers) in [
        (Change::Demote(0), &[0, 1, 2][..]),
        (Change::AddLearner(member(3)), &[0, 1, 2]),
        (Change::Promote(0), &[0, 1, 2, 3]),
        (Change::Promote(3), &[0, 1, 2, 3]),
        (Change::Remove(1), &[0, 2, 3]),
        (Change::Demote(2), &[0, 2, 3]),
    ] {
        stage.operator.begin(&[change]);
        let mut is_done = false;
        while !is_done {
            for &reader in readers {
                let answer = stage.operator.poll(stage.now_ns());
                assert_ne!(answer, Some(false), "{}", stage.operator.text);
                is_done |= answer.is_some();
                client.write(&mut stage);
                // A write is sent again after a change of leader.
                let read = client.read(&mut stage, on(reader), b"");
                assert!(read.count > written, "member {reader}");
                written = read.count;
            }
        }
    }
    stage.settle(&[0, 3], &[2]);
}

#[test]
fn a_learner_that_is_cut_off_answers_only_reads_that_may_be_stale() {
    let (mut stage, client) = started(2);
    stage.change(&[Change::AddLearner(member(3))]).unwrap();
    client.write(&mut stage);
    client.offer(on(3), b"connected");
    stage.pass(500 * MS);
    stage.set_links_from(&ALL, &[3], Act::Cut);
    client.write(&mut stage);
    client.offer(on(3), b"linearizable");
    client.offer(on(3).with_level(Level::AtLeast(0)), b"stale");
    stage.pass(300 * MS);
    let reads = client.received().into_iter().map(Result::unwrap);
    let reads: Vec<_> = reads.map(|it| (it.rest, it.count)).collect();
    assert_eq!(reads, [(b"connected".to_vec(), 1), (b"stale".to_vec(), 1)]);
}

/// Starts a cluster whose service closes a session at every fortieth request.
fn tallying(seed: u64, voters: &[usize]) -> RosterStage {
    let mut stage = RosterStage::new(seed, voters);
    stage.service = |_| Box::new(Tally::default());
    stage.set = |settings| settings.cluster.context.session_timeout = Nanos(60_000_000_000);
    stage.found(voters);
    voters.iter().for_each(|at| stage.start(*at));
    stage
}

/// Starts a reconnecting client, and waits for the answer to its first request.
fn connect(stage: &mut RosterStage, given: &Members, is_exactly_once: bool) -> TallyControl {
    let mut control = stage.start_tally(configs::client(given), is_exactly_once);
    control.allow(1);
    stage.until("it is answered", |_| control.progress().answered == 1);
    control
}

#[test]
fn a_client_opens_a_new_session_after_every_member_that_it_was_given_has_gone() {
    for is_exactly_once in [true, false] {
        let mut stage = tallying(3, &[0]);
        stage.start(1);
        let mut control = connect(&mut stage, &members(&[0]), is_exactly_once);
        let replacement = [Change::AddVoter(member(1)), Change::Remove(0)];
        stage.change(&replacement).unwrap();
        stage.until("the first member stops", |stage| !stage.is_alive(0));
        control.allow(40);
        stage.until("it reconnects", |_| control.progress().reconnections > 0);
    }
}

/// Returns member 2 at the address of machine 6.
fn moved() -> Member {
    member_changes::elsewhere(2, 6)
}

/// Moves member 2, and removes the other two.
fn leave_only_a_moved_member(stage: &mut RosterStage) {
    stage.kill(2);
    stage.change(&[Change::Move(moved())]).unwrap();
    stage.move_to(6, 66);
    stage.move_to(2, machine_of(6));
    let mut settings = stage.settings(6);
    settings.cluster.context.member_id = moved().id;
    settings.cluster.context.members = Members::new(vec![moved()]);
    stage.start_with(2, &settings);
    stage.settle(&[0, 1, 2], &[]);
    for at in [1, 0] {
        stage.change(&[Change::Remove(member(at).id)]).unwrap();
        stage.until("it stops", |stage| !stage.is_alive(at));
    }
}

#[test]
fn a_client_opens_a_new_session_at_the_address_to_which_a_member_has_moved() {
    for is_exactly_once in [true, false] {
        let mut stage = tallying(4, &[0, 1, 2]);
        stage.settle(&[0, 1, 2], &[]);
        let mut control = connect(&mut stage, &members(&[0, 1, 2]), is_exactly_once);
        leave_only_a_moved_member(&mut stage);
        control.allow(40);
        stage.until("it reconnects", |_| control.progress().reconnections > 0);
    }
}

#[test]
fn a_client_falls_back_to_a_configured_address_if_the_learned_one_is_stale() {
    let mut stage = tallying(5, &[0, 1, 2]);
    assert_eq!(stage.settle(&[0, 1, 2], &[]), 0);
    // The redirect from member 1 names the address that member 2 is about to leave.
    let given = Members::new(vec![member(1), moved()]).unwrap();
    let mut control = connect(&mut stage, &given, false);
    let (from, to) = (stage.host(2), stage.client.host);
    stage.act(Act::Cut(from, to));
    leave_only_a_moved_member(&mut stage);
    control.allow(2);
    stage.pass(9_000 * MS);
    stage.act(Act::Heal(from, to));
    stage.until("it reconnects", |_| control.progress().reconnections > 0);
}

#[test]
fn a_backup_goes_on_and_restarts_after_the_member_that_it_was_given_has_been_replaced() {
    let mut stage = RosterStage::founded(6, &[0]);
    let mut settings = backup_settings(&members(&[0]));
    settings.backup.interval = Nanos(3_600_000_000_000);
    settings.backup.response_timeout = Nanos(500_000_000);
    settings.backup.progress_timeout = Nanos(2_000_000_000);
    let start_backup = |stage: &mut RosterStage| {
        stage.start_unobserved(BACKUP, &settings, |it| add_backup(it, &settings));
    };
    let await_copy = |stage: &mut RosterStage, leader| {
        stage.call(3);
        let committed = stage.shown(leader).map(|it| it.commit_position);
        stage.until("the backup has the log", |it| it.backed_up() >= committed);
    };
    start_backup(&mut stage);
    await_copy(&mut stage, 0);
    stage.start(1);
    stage.change(&[Change::AddVoter(member(1))]).unwrap();
    for _ in 0..6 {
        stage.pass(1_000 * MS);
        stage.call(1);
    }
    stage.change(&[Change::Remove(0)]).unwrap();
    stage.until("the first member stops", |stage| !stage.is_alive(0));
    await_copy(&mut stage, 1);
    stage.kill(BACKUP);
    start_backup(&mut stage);
    await_copy(&mut stage, 1);
}
