//! Members that return after their removal, or without their files (09 §19.4 K 2, K 9 and K 10).

use super::*;
use taranis_cluster::node::simulated::internals::sections;
use taranis_cluster::{
    consensus::roster::{Standing, Wanted},
    module::membership::settings::Mode,
    node::stopped_member::Edit,
};

/// The offset of the candidate term in `node-state.dat`.
const CANDIDATE_TERM_AT: usize = 24;

#[test]
fn removed_members_that_return_elect_nobody_disturb_nobody_and_stop() {
    let mut stage = RosterStage::founded(1, &[0, 1, 2, 3, 4]);
    stage.call(5);
    // Each is stopped before its removal, so the three have rosters in which they are a majority.
    for at in [4, 3, 2] {
        stage.kill(at);
        stage.change(&[Change::Remove(member(at).id)]).unwrap();
    }
    let path = data("cluster").join(node_state::FILE_NAME);
    let mut file = stage.read_file(4, &path).unwrap();
    file[CANDIDATE_TERM_AT..][..8].copy_from_slice(&900_i64.to_le_bytes());
    stage.write_file(4, &path, &file);
    let (stale, term) = ([2, 3, 4], stage.term());
    stage.set_links_between(&stale, &[0, 1], Act::Cut);
    stage.start_each(stale);
    stay_outside(&mut stage, &stale, 2_500 * MS);
    stage.set_links_between(&stale, &[0, 1], Act::Heal);
    stage.until("they have stopped", |it| {
        stale.iter().all(|at| !it.is_alive(*at))
    });
    stage.call(5);
    assert_eq!(stage.term(), term);
    // They have deleted nothing.
    assert!(stale.iter().all(|at| stage.roster(*at).is_some()));
    assert!(stage.read_file(4, &path).is_ok());
}

#[test]
fn a_wiped_founder_founds_no_new_cluster_and_rejoins_as_a_learner_first() {
    let mut stage = RosterStage::founded(2, &[0]);
    stage.start_each(1..3);
    let added = [1, 2].map(|at| Change::AddVoter(member(at)));
    stage.change(&added).unwrap();
    stage.call(5);
    stage.settle(&[0, 1, 2], &[]);
    stage.set_links_between(&[0], &[1, 2], Act::Cut);
    // Its settings still name only itself.
    stage.replace_disk(0);
    stage.pass(2_500 * MS);
    assert_eq!(stage.roster(0), None);
    assert!(!stage.state(0).is_settled());
    stage.set_links_between(&[0], &[1, 2], Act::Heal);
    stage.until("it has a roster", |stage| stage.roster(0).is_some());
    assert!(!stage.roster(0).unwrap().entry(0).unwrap().is_voter);
    stage.settle(&[0, 1, 2], &[]);
    assert_eq!(stage.count(0), 5);
}

/// Runs the simulation for a while, and asserts that these nodes neither lead nor follow.
#[track_caller]
fn stay_outside(stage: &mut RosterStage, nodes: &[usize], ns: u64) {
    stage.assert_for(ns, "they must stay outside", |it| {
        nodes.iter().all(|at| !it.is_settled(*at))
    });
}

/// Empties the first machine, stores a proposal there, and starts its node.
fn found_again(stage: &mut RosterStage) {
    stage.kill(0);
    stage.wipe(0);
    let host = stage.host(0);
    found(&mut stage.simulation, host, &members(&ALL), 0xf00d);
    stage.start(0);
}

#[test]
fn a_wiped_founder_that_is_initialised_again_serves_nobody_and_rejoins_its_cluster() {
    let mut stage = RosterStage::founded(8, &[0, 1, 2]);
    stage.call(5);
    let identity = stage.roster(1).unwrap().identity;
    stage.set_links_between(&[0], &[1, 2], Act::Cut);
    found_again(&mut stage);
    stay_outside(&mut stage, &[0], 1_500 * MS);
    stage.set_links_between(&[0], &[1, 2], Act::Heal);
    stage.settle(&[0, 1, 2], &[]);
    assert_eq!(stage.roster(0).unwrap().identity, identity);
    assert_eq!(stage.count(0), 5);
}

#[test]
fn a_founder_waits_for_every_member_that_may_hold_data() {
    let mut stage = RosterStage::founded(9, &[0, 1, 2]);
    stage.call(5);
    stage.kill(2);
    stage.replace_disk(1);
    found_again(&mut stage);
    stay_outside(&mut stage, &[0, 1], 1_500 * MS);
    stage.start(2);
    stay_outside(&mut stage, &[0, 1, 2], 1_500 * MS);

    // The founder forgets the old cluster once that is gone.
    stage.replace_disk(2);
    stage.await_lead_of(0);
}

#[test]
fn a_founder_does_not_take_static_members_for_empty_ones() {
    let mut stage = RosterStage::new(10, &[0, 1, 2]);
    stage.run_static();
    stage.kill_each(1..3);
    found_again(&mut stage);
    stage.start_each(1..3);
    stage.settle(&[0, 1, 2], &[]);
    assert_eq!([0, 1, 2].map(|at| stage.count(at)), [5; 3]);
}

#[test]
fn several_founders_create_no_cluster() {
    let mut stage = RosterStage::new(11, &[0, 1, 2]);
    stage.found(&[0, 1, 2]);
    stage.found(&[1, 0, 2]);
    stage.start_each(0..3);
    stay_outside(&mut stage, &[0, 1, 2], 1_500 * MS);
    stage.replace_disk(1);
    stage.settle(&[0, 1, 2], &[]);
}

#[test]
fn a_wiped_majority_elects_nobody() {
    let mut stage = RosterStage::founded(3, &[0, 1, 2]);
    stage.call(5);
    stage.kill_each(0..2);
    (0..2).for_each(|at| stage.replace_disk(at));
    stage.pass(3_000 * MS);
    assert_eq!(stage.leader(), None);
    assert_eq!((stage.roster(0), stage.roster(1)), (None, None));
}

/// The manual says to run `rejoin` on a restored disk image, whose votes are out of date.
#[test]
fn a_member_without_its_roster_or_its_votes_returns_as_a_new_incarnation() {
    let mut stage = RosterStage::founded(4, &[0, 1, 2]);
    let votes = data("cluster").join(node_state::FILE_NAME);
    for at in [0, 1] {
        stage.call(5);
        stage.settle(&[0, 1, 2], &[]);
        stage.kill(at);
        let before = stage.stored_on(at).unwrap();
        match at {
            0 => stage.run_offline(at, &Edit::Rejoin),
            _ => stage.remove_file(at, &votes),
        }
        stage.start(at);
        let after = stage.stored_on(at).unwrap();
        assert!(after.incarnation != before.incarnation && after.roster().is_none());
        stage.settle(&[0, 1, 2], &[]);
    }
}

#[test]
fn a_power_failure_of_all_members_keeps_their_incarnations() {
    for set in SYNC_LEVELS {
        let mut stage = RosterStage::founded_with(set, 5, &[0, 1, 2]);
        stage.call(5);
        let before = stage.roster(0).unwrap();
        (0..3).for_each(|at| stage.cut_power(at));
        stage.start_each(0..3);
        stage.settle(&[0, 1, 2], &[]);
        let after = stage.roster(0).unwrap();
        assert!(after.entries == before.entries && after.stamp.term > before.stamp.term);
    }
}

#[test]
fn a_member_of_another_cluster_at_a_members_address_is_ignored_and_named() {
    let mut stage = RosterStage::founded(6, &[0, 1, 2]);
    let (ours, term) = (stage.roster(0).unwrap(), stage.term());
    stage.kill(2);
    stage.wipe(2);
    stage.set_links_between(&[2], &[0, 1], Act::Cut);
    stage.found(&[2]);
    stage.start(2);
    stage.until("it has led", |stage| {
        stage.roster(2).is_some_and(|it| it.stamp.term >= 0)
    });
    stage.kill(2);
    stage.set_links_between(&[2], &[0, 1], Act::Heal);
    // The other cluster has come to list the first two machines too.
    let mut stored = stage.stored_on(2).unwrap();
    if let Standing::Known(roster) = &mut stored.standing {
        let added = [0, 1].map(|at| Entry::added(member(at), Wanted::Voter));
        roster.entries.extend(added);
    }
    stage.edit_record(2, |it| it.roster = Some(stored));
    stage.start(2);
    stage.pass(1_500 * MS);
    stage.configured = vec![0, 1];
    stage.call(5);
    let theirs = stage.roster(2).unwrap();
    assert!(theirs.identity != ours.identity && theirs.voters().eq([2]));
    assert_eq!((stage.roster(0), stage.count(2)), (Some(ours.clone()), 0));
    assert_eq!(stage.state(0).term, term);
    for at in [0, 2] {
        let names = stage.simulation.names(stage.host(at));
        let mark = names.open(&data("cluster/cluster-mark.dat")).unwrap();
        let mut bytes = vec![0; 64 << 10];
        mark.read(0, &mut bytes).unwrap();
        let errors = String::from_utf8_lossy(&bytes);
        for identity in [ours.identity, theirs.identity] {
            assert!(errors.contains(&identity.to_string()), "member {at}");
        }
    }
}

#[test]
fn a_node_with_static_members_refuses_the_files_of_a_roster() {
    let mut stage = RosterStage::founded(7, &[0]);
    stage.kill(0);
    stage.set = |settings| sections(settings).membership.mode = Mode::Static;
    let settings = stage.settings(0);
    for _ in 0..2 {
        let service = Box::new(taranis_cluster::demo::auction::Auction::new());
        let start = |builder: &mut _| add_member(builder, &settings, service);
        let refusal =
            stage.cluster.machines[0].start(&mut stage.cluster.simulation, &settings, start);
        assert_contains(&refusal.unwrap_err().to_string(), &["has used a roster"]);
        // `node-state.dat` alone says so too.
        stage.edit_record(0, |it| it.roster = None);
    }
}
