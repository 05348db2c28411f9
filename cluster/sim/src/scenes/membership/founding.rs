//! A cluster is founded once, and admits no client before it has its voters (09 §19.4 K 12, K 14).

use super::*;
use taranis_cluster::node::simulated::internals::sections;
use taranis_cluster::{
    consensus::{
        identity::Claim,
        roster::{Incarnation, Standing},
    },
    module::monitoring::problem::{Area, Cause, Problem},
    node::{founding::record_place, stopped_member::Edit},
};

/// Longer than a lone founder listens.
const LISTENED_NS: u64 = 4 * SECOND_NS;

fn name_founder(settings: &mut NodeSettings) {
    sections(settings).membership.founder = Some(0);
}

fn keep_record(settings: &mut NodeSettings) {
    name_founder(settings);
    sections(settings).membership.identity_dir = Some("/etc/taranis".into());
}

/// Returns a cluster of three voters that has applied five messages. Member 0 has founded it alone.
fn grown(seed: u64, set: fn(&mut NodeSettings)) -> RosterStage {
    let mut stage = RosterStage::new(seed, &[0]);
    stage.set = set;
    stage.start_each(ALL);
    stage.call(5);
    let added = [1, 2].map(|at| Change::AddVoter(member(at)));
    stage.change(&added).unwrap();
    stage.settle(&ALL, &[]);
    stage
}

#[track_caller]
fn assert_founds_nothing(stage: &mut RosterStage) {
    stage.assert_for(LISTENED_NS, "it may not found", |it| !it.is_settled(0));
}

#[track_caller]
fn assert_rejoins(stage: &mut RosterStage) {
    stage.settle(&ALL, &[]);
    assert_eq!(stage.count(0), 5);
}

#[test]
fn a_lone_founder_without_a_record_hears_its_cluster_and_rejoins() {
    for (seed, leader, down_ns) in [(1, 0, 0), (2, 1, 0), (3, 0, 8 * SECOND_NS)] {
        let mut stage = grown(seed, name_founder);
        if leader != 0 {
            stage.transfer_to(leader);
        }
        stage.kill(0);
        stage.pass(down_ns);
        stage.replace_disk(0);
        assert_rejoins(&mut stage);
    }
}

#[test]
fn a_lone_founder_that_has_heard_a_cluster_founds_none_even_after_a_restart() {
    let mut stage = grown(4, name_founder);
    stage.replace_disk(0);
    stage.until("it has heard the others", |it| it.roster(0).is_none());
    stage.set_links_between(&[0], &[1, 2], Act::Cut);
    assert_founds_nothing(&mut stage);
    stage.restart(0);
    assert_founds_nothing(&mut stage);
    stage.set_links_between(&[0], &[1, 2], Act::Heal);
    assert_rejoins(&mut stage);
}

#[test]
fn a_pause_does_not_count_as_listening() {
    let mut stage = grown(5, name_founder);
    stage.set_links_between(&[0], &[1, 2], Act::Cut);
    stage.replace_disk(0);
    stage.pass(1_800 * MS);
    stage.stall(0, 1_500 * MS);
    stage.pass(1_700 * MS);
    stage.set_links_between(&[0], &[1, 2], Act::Heal);
    assert_rejoins(&mut stage);
}

#[test]
fn the_record_keeps_an_isolated_founder_from_founding_however_it_is_started() {
    // The first run has no record, like an older release.
    let mut stage = grown(6, name_founder);
    stage.set = keep_record;
    stage.restart(0);
    stage.settle(&ALL, &[]);
    stage.kill_each(ALL);
    stage.replace_disk(0);
    assert_founds_nothing(&mut stage);

    // A proposal is stored again, and the record is damaged.
    stage.kill(0);
    stage.wipe(0);
    stage.found(&[0]);
    let record = record_place(&stage.settings(0)).unwrap().path;
    stage.write_file(0, &record, b"");
    stage.start(0);
    assert_founds_nothing(&mut stage);
    stage.start_each(1..3);
    assert_rejoins(&mut stage);
}

#[test]
fn members_that_have_all_lost_their_disks_found_a_cluster_only_once_the_named_file_is_deleted() {
    let (messages, mut stage) = (Messages::capture(), RosterStage::new(7, &ALL));
    stage.set = keep_record;
    stage.start_each(ALL);
    stage.settle(&ALL, &[]);
    let old = stage.roster(0).unwrap().identity;
    stage.kill_each(ALL);
    ALL.into_iter().for_each(|at| stage.replace_disk(at));
    assert_founds_nothing(&mut stage);
    let record = record_place(&stage.settings(0)).unwrap().path;
    assert!(messages.count(None, &format!("as {} shows", record.display())) > 0);
    assert_eq!(messages.count(None, "founds a new cluster unless"), 1);

    stage.remove_file(0, &record);
    stage.restart(0);
    stage.settle(&ALL, &[]);
    let new = stage.roster(0).unwrap().identity;
    assert_ne!(new, old);
    for at in ALL {
        let record = record_place(&stage.settings(at)).unwrap().path;
        let text = String::from_utf8(stage.read_file(at, &record).unwrap()).unwrap();
        assert_contains(&text, &[&new.to_string()]);
    }
}

#[test]
fn a_member_does_not_overwrite_the_record_of_another_host() {
    let mut stage = grown(17, keep_record);
    let own = record_place(&stage.settings(0)).unwrap().path;
    let other = own.with_file_name(format!("member-0-other-{CONSENSUS_PORT}.identity"));
    stage.remove_file(0, &own);
    stage.write_file(0, &other, b"theirs");
    stage.restart(0);
    stage.until("it has its own", |it| it.read_file(0, &own).is_ok());
    assert_eq!(stage.read_file(0, &other).unwrap(), b"theirs");
}

#[test]
fn an_init_lets_a_former_member_found_that_one_cluster_and_no_later_one() {
    let init = |stage: &mut RosterStage| {
        stage.wipe(0);
        stage.found(&ALL);
        let proposed = stage.stored_on(0).unwrap();
        let identity = proposed.roster().unwrap().identity;
        let place = record_place(&stage.settings(0)).unwrap();
        let text = place.content(Claim::Proposed(identity));
        stage.write_file(0, &place.path, text.as_bytes());
        identity
    };
    let mut stage = grown(16, keep_record);
    stage.kill_each(ALL);
    init(&mut stage);
    // The disk is lost again, and the settings list only this member.
    stage.replace_disk(0);
    assert_founds_nothing(&mut stage);

    stage.kill(0);
    stage.configured = ALL.to_vec();
    let identity = init(&mut stage);
    stage.start(0);
    (1..3).for_each(|at| stage.replace_disk(at));
    stage.settle(&ALL, &[]);
    assert_eq!(stage.roster(0).unwrap().identity, identity);
}

fn problem(stage: &RosterStage, at: usize, area: Area) -> Option<Problem> {
    Problem::of(stage.observer.counter(at, area.type_id())?)
}

/// Asserts that the leader answers nothing, and that it says how to serve without these members.
#[track_caller]
fn assert_awaits(stage: &mut RosterStage, ids: &str) {
    let leader = stage.await_leader();
    let count = stage.count(leader);
    stage.begin_calls(1);
    stage.pass(1_500 * MS);
    assert_eq!((stage.calls.left.get(), stage.count(leader)), (1, count));
    let text = problem(stage, leader, Area::Commits).unwrap().to_string();
    assert_contains(&text, &[&format!("`taranis cluster remove {ids}`")]);
}

#[track_caller]
fn await_answer(stage: &mut RosterStage) {
    stage.until("it is answered", |it| it.calls.left.get() == 0);
}

/// Starts a new cluster in which the `blocked` members receive no log.
fn founded_without(seed: u64, listed: &[usize], blocked: &'static [usize]) -> RosterStage {
    let mut stage = RosterStage::new(seed, listed);
    stage.found(listed);
    block_log(&mut stage, blocked);
    stage.start_each(listed.iter().copied());
    stage
}

/// Opens only the consensus port of these members, as a firewall may.
fn block_log(stage: &mut RosterStage, blocked: &'static [usize]) {
    stage.lose(move |it| {
        it.to.port() != CONSENSUS_PORT
            && it.from.port() != CONSENSUS_PORT
            && blocked.iter().any(|at| it.to.ip() == address(*at))
    });
}

#[test]
fn a_founder_serves_once_a_second_of_three_members_votes_and_names_the_third() {
    let mut stage = founded_without(8, &ALL, &[1, 2]);
    stage.await_leader();
    stage.restart(0);
    assert_awaits(&mut stage, "1 2");
    stage.begin_snapshot();
    stage.until("it is taken", |it| it.state(0).snapshots == 1);

    block_log(&mut stage, &[2]);
    await_answer(&mut stage);
    assert!(stage.roster(0).unwrap().voters().eq([0, 1]));
    let missing = Some(Cause::VoterMissing.with(2));
    stage.until("it names the third", |it| {
        problem(it, 0, Area::Members) == missing
    });
    stage.mend_wire();
    stage.settle(&ALL, &[]);
    stage.pass(100 * MS);
    assert_eq!(
        [Area::Commits, Area::Members].map(|it| problem(&stage, 0, it)),
        [None; 2]
    );
}

#[test]
fn the_wait_outlasts_a_change_of_leader_and_a_power_failure() {
    let all = [0, 1, 2, 3, 4];
    let mut stage = founded_without(9, &all, &[2, 3, 4]);
    stage.until("two members vote", |it| {
        it.roster(1).is_some_and(|it| it.voters().count() == 2)
    });
    stage.pass(200 * MS);
    (0..2).for_each(|at| stage.cut_power(at));
    stage.start_each(0..2);
    stage.until("both are back", |it| it.are_settled(0..2));
    if stage.await_leader() != 1 {
        stage.pass(200 * MS);
        stage.transfer_to(1);
    }
    assert_awaits(&mut stage, "2 3 4");
    block_log(&mut stage, &[3, 4]);
    await_answer(&mut stage);
    assert_eq!(stage.roster(1).unwrap().voters().count(), 3);
}

#[test]
fn a_cluster_that_has_served_never_waits_again() {
    let mut stage = RosterStage::founded(10, &ALL);
    stage
        .change(&[Change::Remove(1), Change::Remove(2)])
        .unwrap();
    stage.settle(&[0], &[]);
    stage
        .operator
        .begin(&[3, 4].map(|at| Change::AddVoter(member(at))));
    stage.until("they are listed", |stage| {
        stage.operator.poll(stage.now_ns());
        stage.roster(0).is_some_and(|it| it.entries.len() == 3)
    });
    stage.restart(0);
    stage.call(1);
}

#[test]
fn a_cluster_of_an_older_release_serves_with_the_voters_that_it_has() {
    let mut stage = founded_without(11, &ALL, &[1, 2]);
    stage.await_leader();
    stage.kill(0);
    stage.edit_record(0, |record| {
        if let Some(Standing::Known(roster)) = record.roster.as_mut().map(|it| &mut it.standing) {
            roster.awaited = Default::default();
        }
    });
    stage.start(0);
    stage.call(1);
}

/// Returns a survivor as `force` leaves it in format 7. Its client still has a session, and
/// checks no identity.
fn forced(seed: u64, configured: &[usize]) -> RosterStage {
    let mut stage = RosterStage::new(seed, &ALL);
    stage.set = keep_record;
    stage.start_each(ALL);
    let context = ClusterContext {
        accepts_other_cluster: true,
        ..configs::client(&members(&ALL))
    };
    stage.start_script(context, "caller", caller(stage.calls.clone()));
    stage.call(5);
    stage.settle(&ALL, &[]);
    stage.kill_each(ALL);
    let incarnation = Incarnation::drawn(0xf0ce);
    let roster = Roster::founded(member(0), incarnation, [].iter());
    stage.run_offline(0, &Edit::Force(roster, incarnation));
    stage.edit_record(0, |it| it.ownership.origin = None);
    stage.configured = configured.to_vec();
    stage.start(0);
    stage
}

#[test]
fn after_force_even_an_old_session_waits_until_another_member_votes() {
    let mut stage = forced(12, &ALL);
    stage.until("it has replayed", |it| it.count(0) == 5);
    assert_awaits(&mut stage, "1 2");
    stage.replace_disk(1);
    stage.change(&[Change::AddLearner(member(1))]).unwrap();
    stage.settle(&[0], &[1]);
    assert_awaits(&mut stage, "1 2");
    stage.change(&[Change::Promote(1)]).unwrap();
    await_answer(&mut stage);
}

#[test]
fn a_member_serves_alone_after_the_command_that_it_names_or_if_it_lists_no_other() {
    let mut founded = founded_without(13, &ALL, &[1, 2]);
    founded.await_leader();
    for mut stage in [founded, forced(14, &ALL)] {
        stage.await_leader();
        stage.change(&[Change::Remove(1)]).unwrap();
        assert_awaits(&mut stage, "2");
        stage.change(&[Change::Remove(2)]).unwrap();
        await_answer(&mut stage);
        stage.restart(0);
        stage.call(1);
    }
    forced(15, &[0]).call(1);
}
