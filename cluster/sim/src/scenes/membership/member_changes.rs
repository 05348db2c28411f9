//! Membership changes while the cluster serves, and their refusals (09 §19.4 K 8).

use super::*;
use taranis_cluster::consensus::roster::Change::{
    AddLearner, AddVoter, Demote, Move, Promote, Remove,
};
use taranis_cluster::node::simulated::internals::{sections, show_member};

fn add_voters(machines: &[usize]) -> Vec<Change> {
    machines.iter().map(|at| AddVoter(member(*at))).collect()
}

/// Returns a member with the endpoints of another machine.
pub(super) fn elsewhere(id: i32, at: usize) -> Member {
    Member { id, ..member(at) }
}

fn replace(old: i32, new: usize) -> Vec<Change> {
    vec![AddVoter(member(new)), Remove(old)]
}

/// The requests that grow a cluster from 1 to 3 to 5 voters, shrink it to 3 and replace each of
/// those, with the voters that each request leads to.
fn steps() -> [(Vec<Change>, &'static [usize]); 6] {
    [
        (add_voters(&[1, 2]), &[0, 1, 2]),
        (add_voters(&[3, 4]), &[0, 1, 2, 3, 4]),
        (vec![Remove(3), Remove(4)], &[0, 1, 2]),
        (replace(1, 5), &[0, 2, 5]),
        (replace(0, 6), &[2, 5, 6]),
        (replace(2, 7), &[5, 6, 7]),
    ]
}

/// Starts the machines that are to vote, and asks for the change.
fn begin(stage: &mut RosterStage, changes: &[Change], voters: &[usize]) {
    let mut new = voters.to_vec();
    new.retain(|at| !stage.is_alive(*at));
    stage.start_each(new);
    stage.operator.begin(changes);
}

/// Waits for the end of a step, and for the removed members to stop by themselves.
#[track_caller]
fn finish(stage: &mut RosterStage, voters: &[usize]) {
    stage.settle(voters, &[]);
    stage.until("the removed members have stopped", |it| {
        (0..MACHINES).all(|at| it.is_alive(at) == voters.contains(&at))
    });
    stage.configured = voters.to_vec();
}

#[test]
fn a_cluster_grows_shrinks_and_replaces_all_original_members_without_a_pause_for_its_client() {
    let mut stage = RosterStage::new(1, &[0]);
    // Under `fc=min`, any follower that joins the live log can hold the others up.
    stage.set = |settings| settings.cluster.context.log_channel = "aeron:udp?term-length=1m".into();
    stage.found(&[0]);
    stage.start(0);
    stage.call(5);
    let mut answered = 5;
    for (changes, voters) in steps() {
        stage.calls.longest_ns.set(0);
        begin(&mut stage, &changes, voters);
        // The client sends a message every 4 ms for as long as the change takes.
        let mut due_ns = 0;
        stage.until("the change has taken effect", |stage| {
            let now_ns = stage.now_ns();
            if now_ns >= due_ns {
                stage.calls.left.add(1);
                (due_ns, answered) = (now_ns + 4 * MS, answered + 1);
            }
            let answer = stage.operator.poll(now_ns);
            answer.inspect(|is_done| assert!(is_done)).is_some()
        });
        stage.calls.left.add(20);
        finish(&mut stage, voters);
        stage.until("all is answered", |stage| stage.calls.left.get() == 0);
        // The election timeout is 100 ms, so no step has waited for a timeout.
        let longest_ns = stage.calls.longest_ns.get().cast_unsigned();
        assert!(longest_ns < 50 * MS, "{voters:?}: {longest_ns} ns");
        answered += 20;
    }
    stage.settle(&[5, 6, 7], &[]);
    assert_eq!([5, 6, 7].map(|at| stage.count(at)), [answered; 3]);
}

/// Returns whether no majority of one roster's voters is disjoint from a majority of the other's.
fn majorities_overlap(one: &Roster, other: &Roster) -> bool {
    (0..1_u32 << MACHINES).all(|side| {
        !(one.has_majority(|id| side >> id & 1 == 1)
            && other.has_majority(|id| side >> id & 1 == 0))
    })
}

/// A member is killed each time that it, or any other, has written a roster.
#[test]
#[ignore = "long"]
fn a_change_outlives_a_kill_after_each_write_of_a_roster() {
    let mut stage = RosterStage::founded(2, &[0]);
    let mut rng = Rng::with_seed(2);
    let (mut answered, mut kills, mut neighbours) = (0, 0, 0);
    for (changes, voters) in steps() {
        stage.begin_calls(40);
        begin(&mut stage, &changes, voters);
        let newest = |stage: &RosterStage| {
            let versions =
                (0..MACHINES).filter_map(|at| Some((stage.roster(at)?.stamp.version, at)));
            versions.max().unwrap()
        };
        let (mut version, holder) = newest(&stage);
        let mut in_force = stage.roster(holder).unwrap();
        stage.until("the change has taken effect", |stage| {
            let (seen, writer) = newest(stage);
            if std::mem::replace(&mut version, seen) < seen {
                let next = stage.roster(writer).unwrap();
                // Several rosters may have come into force since the last look.
                if next.stamp.version == in_force.stamp.version + 1 {
                    let do_overlap = majorities_overlap(&in_force, &next);
                    assert!(do_overlap, "{in_force:?} {next:?}");
                    neighbours += 1;
                }
                in_force = next;
                let victim = if rng.bool() {
                    writer
                } else {
                    voters[rng.usize(..voters.len())]
                };
                stage.restart(victim);
                kills += 1;
            }
            match stage.operator.poll(stage.now_ns()) {
                Some(false) => stage.operator.begin(&changes),
                is_done => return is_done.is_some(),
            }
            false
        });
        finish(&mut stage, voters);
        stage.until("all is answered", |stage| stage.calls.left.get() == 0);
        answered += 40;
    }
    stage.settle(&[5, 6, 7], &[]);
    // The client sends a message again after each change of leader.
    let count = stage.count(5);
    assert!(kills > 15, "{kills} {count}");
    let expected = answered..=answered + kills;
    assert!(expected.contains(&count), "{kills} {count}");
    assert_eq!([6, 7].map(|at| stage.count(at)), [count; 2]);
    assert!(neighbours > 10, "{neighbours}");
}

#[test]
fn a_cluster_shrinks_to_one_voter_that_is_not_its_leader_and_grows_again() {
    let mut stage = RosterStage::founded(3, &[0, 1, 2]);
    stage.begin_calls(200);
    stage.change(&[Demote(0), Demote(1)]).unwrap();
    assert_eq!(stage.settle(&[2], &[0, 1]), 2);
    stage.call(5);
    stage.settle(&[2], &[0, 1]);
    stage.change(&[Promote(0), Promote(1)]).unwrap();
    stage.settle(&[0, 1, 2], &[]);
    stage.kill(2);
    stage.call(5);
}

#[test]
#[ignore = "long"]
fn a_learner_that_is_far_away_or_stopped_slows_nobody_and_is_not_promoted() {
    let mut stage = RosterStage::founded(4, &[0, 1, 2]);
    stage.call(10);
    let timed = |stage: &mut RosterStage| {
        let began_ns = stage.now_ns();
        let longest_ns = stage.call(600).cast_unsigned();
        (stage.now_ns() - began_ns, longest_ns)
    };
    let (alone_ns, longest_alone_ns) = timed(&mut stage);
    let is_as_fast = |(took_ns, longest_ns): (u64, u64)| {
        assert!(took_ns < alone_ns * 6 / 5, "{took_ns} against {alone_ns}");
        let limit_ns = longest_alone_ns + 2 * MS;
        assert!(longest_ns < limit_ns, "{longest_ns} against {limit_ns}");
    };
    let all = Vec::from_iter(0..MACHINES);
    stage.set_delay(&[3], &all, 50 * MS);
    stage.set_delay(&all, &[3], 50 * MS);
    stage.start(3);
    stage.change(&[AddLearner(member(3))]).unwrap();
    stage.settle(&[0, 1, 2], &[3]);
    let term = stage.term();
    is_as_fast(timed(&mut stage));
    stage.assert_refuses(&[Promote(3)], "bytes behind");
    stage.settle(&[0, 1, 2], &[3]);

    stage.stall(3, 1_000 * MS);
    is_as_fast(timed(&mut stage));
    stage.pass(700 * MS);
    stage.assert_refuses(&[Promote(3)], "is not responding");
    stage.settle(&[0, 1, 2], &[3]);
    assert_eq!(stage.term(), term);
}

#[test]
fn a_learner_joins_by_a_snapshot_takes_its_own_and_follows_each_leader() {
    let mut stage = RosterStage::founded(5, &[0, 1, 2]);
    let snapshot = |stage: &mut RosterStage, at: usize| {
        stage.call(20);
        let before = stage.state(at).snapshots;
        stage.begin_snapshot();
        stage.until("it is taken", |it| it.state(at).snapshots > before);
    };
    (0..3).for_each(|_| snapshot(&mut stage, 0));
    stage.pass(50 * MS);
    stage.start(3);
    stage.change(&[AddLearner(member(3))]).unwrap();
    stage.until("it has installed a snapshot", |it| {
        it.cluster.machines[3].needs_restart()
    });
    let leader = stage.settle(&[0, 1, 2], &[3]);
    snapshot(&mut stage, 3);
    stage.kill(leader);
    stage.call(5);
    stage.start(leader);
    stage.settle(&[0, 1, 2], &[3]);

    // The learner is no substitute for a voter.
    stage.kill(1);
    stage.kill(2);
    let count = stage.count(0);
    stage.begin_calls(1);
    stage.pass(2_000 * MS);
    assert_eq!((stage.count(0), stage.leader()), (count, None));
}

#[test]
fn a_request_that_is_refused_changes_nothing() {
    let mut stage = RosterStage::founded(6, &[0, 1, 2]);
    let before = stage.roster(0);
    for (changes, expected) in [
        (vec![AddVoter(elsewhere(1, 3))], "the id 1 is in use"),
        (vec![AddLearner(member(1))], "the id 1 is in use"),
        (vec![AddLearner(elsewhere(3, 1))], "is in use by member 1"),
        (vec![Move(elsewhere(2, 1))], "is in use by member 1"),
        (vec![Move(elsewhere(0, 3))], "transfer the leadership first"),
        (replace(7, 3), "there is no member 7"),
        ([7, 1].map(Remove).to_vec(), "there is no member 7"),
        (vec![Remove(1), Promote(1)], "named twice"),
        ([0, 1, 2].map(Remove).to_vec(), "no voter left"),
    ] {
        stage.assert_refuses(&changes, expected);
    }
    stage.kill(2);
    stage.pass(300 * MS);
    stage.assert_refuses(&[Remove(1)], "only 1 of the 2 remaining voters");
    stage.kill(1);
    stage.pass(300 * MS);
    stage.assert_refuses(&[Remove(2)], "no majority");
    assert_eq!(stage.roster(0), before);
}

/// Begins a request, and repeats it until it waits for member 3, which has not started.
#[track_caller]
fn begin_waiting(stage: &mut RosterStage, changes: &[Change]) {
    stage.operator.begin(changes);
    stage.until("the answer names the newcomer", |stage| {
        assert_eq!(stage.operator.poll(stage.now_ns()), None);
        let answer = &stage.operator.text;
        answer.contains("member 3 has never been in contact")
    });
}

/// Waits until these members have these roles, and asserts that no further change is wanted.
#[track_caller]
fn stays_at(stage: &mut RosterStage, voters: &[usize], learners: &[usize]) {
    let leader = stage.settle(voters, learners);
    let roster = stage.roster(leader).unwrap();
    let is_pending = |it: &Entry| it.awaits_promotion() || it.awaits_demotion();
    assert!(!roster.entries.iter().any(is_pending), "{roster}");
}

fn restart_leader(stage: &mut RosterStage) {
    let (leader, term) = (stage.leader().unwrap(), stage.term());
    stage.restart(leader);
    stage.until("another term has begun", |stage| {
        stage.are_settled(0..3) && stage.leader().is_some() && stage.term() > term
    });
}

#[test]
fn cancelling_a_newcomer_keeps_the_member_that_it_was_to_replace() {
    let mut stage = RosterStage::founded(7, &[0, 1, 2]);
    for undo in [&[Remove(3)][..], &[Remove(3), Promote(1)]] {
        begin_waiting(&mut stage, &replace(1, 3));
        stage.call(5);
        stage.change(undo).unwrap();
        stays_at(&mut stage, &[0, 1, 2], &[]);
    }
    begin_waiting(&mut stage, &replace(1, 3));
    restart_leader(&mut stage);
    stage.change(&[Demote(3)]).unwrap();
    stage.start(3);
    stays_at(&mut stage, &[0, 1, 2], &[3]);

    // A learner can take a voter's place too.
    stage.change(&replace(1, 3)).unwrap();
    stays_at(&mut stage, &[0, 2, 3], &[]);
}

#[test]
fn a_newcomer_that_takes_the_place_of_another_completes_the_replacement() {
    let mut stage = RosterStage::founded(10, &[0, 1, 2]);
    begin_waiting(&mut stage, &replace(1, 3));
    stage.start(4);
    stage.change(&replace(3, 4)).unwrap();
    stays_at(&mut stage, &[0, 2, 4], &[]);
}

#[test]
fn a_waiting_request_does_not_overrule_a_later_one_under_any_leader() {
    let mut stage = RosterStage::founded(11, &[0, 1, 2]);
    let undo = [Remove(3), Promote(1)];
    for (restarts_before, restarts_after) in [(false, false), (true, false), (false, true)] {
        begin_waiting(&mut stage, &replace(1, 3));
        let waiting = stage.operator.suspend();
        if restarts_before {
            restart_leader(&mut stage);
        }
        stage.change(&undo).unwrap();
        if restarts_after {
            restart_leader(&mut stage);
        }
        stage.operator.resume(waiting);
        let refusal = stage.await_answer().unwrap_err();
        assert!(refusal.contains("since this request began"), "{refusal}");
        stays_at(&mut stage, &[0, 1, 2], &[]);
    }
}

/// The first tool is suspended as soon as the leader has stored its request, so it may not have had
/// any acceptance.
#[test]
fn each_request_can_be_repeated_and_reversed_and_takes_effect_only_once() {
    let mut stage = RosterStage::founded(12, &[0, 1, 2]);
    stage.start(3);
    let moved = |at| Move(elsewhere(4, at));
    let added = AddLearner(member(4));
    stage.change(&[added]).unwrap();
    for (request, reverse) in [
        (moved(5), moved(4)),
        (Remove(4), AddLearner(member(4))),
        (AddVoter(member(3)), Remove(3)),
        (AddLearner(member(5)), Remove(5)),
        (Demote(2), Promote(2)),
    ] {
        let (request, reverse, before) = ([request], [reverse], stage.roster(0));
        stage.operator.begin(&request);
        stage.until("the leader has stored the request", |stage| {
            let is_stored = stage.roster(0) != before;
            assert!(is_stored || stage.operator.poll(stage.now_ns()).is_none());
            is_stored
        });
        let first = stage.operator.suspend();
        for changes in [&request, &reverse] {
            stage.change(changes).unwrap();
            let done = stage.roster(0);
            stage.change(changes).unwrap();
            assert_eq!(stage.roster(0), done, "{changes:?}");
        }
        let reversed = stage.roster(0);
        stage.operator.resume(first);
        let refusal = stage.await_answer().unwrap_err();
        assert!(refusal.contains("since this request began"), "{refusal}");
        assert_eq!(stage.roster(0), reversed, "{request:?}");
    }
}

#[test]
fn a_waiting_replacement_outlives_other_requests_and_can_be_repeated_after_its_end() {
    let mut stage = RosterStage::founded(13, &[0, 1, 2]);
    begin_waiting(&mut stage, &replace(1, 3));
    let waiting = stage.operator.suspend();
    stage.change(&[AddLearner(member(4))]).unwrap();
    stage.change(&[Remove(4)]).unwrap();
    restart_leader(&mut stage);
    stage.start(3);
    stage.operator.resume(waiting);
    stage.await_answer().unwrap();
    stays_at(&mut stage, &[0, 2, 3], &[]);
    let done = stage.roster(0);
    stage.change(&replace(1, 3)).unwrap();
    assert_eq!(stage.roster(0), done);
}

#[test]
fn static_members_get_their_first_roster_once_all_have_the_setting() {
    let mut stage = RosterStage::new(8, &[0, 1, 2]);
    stage.run_static();
    stage.assert_refuses(&[Demote(2)], "the members are static");
    for at in 0..3 {
        assert_eq!([0, 1, 2].map(|at| stage.roster(at)), [None, None, None]);
        stage.restart(at);
        stage.call(5);
        stage.until("it is back", |it| it.are_settled(0..3));
    }
    stage.settle(&[0, 1, 2], &[]);
    stage.start(3);
    stage.change(&replace(0, 3)).unwrap();
    finish(&mut stage, &[1, 2, 3]);
    stage.call(5);
}

#[test]
fn a_member_whose_endpoint_has_changed_without_a_move_names_the_difference_and_the_remedy() {
    let (messages, mut stage) = (Messages::capture(), RosterStage::founded(9, &[0, 1, 2]));
    stage.kill(2);
    let mut changed = member(2);
    changed.consensus.push('9');
    changed.consensus.remove(changed.consensus.len() - 2);
    let mut settings = stage.settings(2);
    settings.cluster.context.members = Members::new(vec![changed.clone()]);
    stage.start_with(2, &settings);
    let remedy = format!("`taranis cluster move {}`", show_member(&changed));
    stage.pass(SECOND_NS);
    messages.assert_not_logged(&remedy);
    stage.pass(5 * SECOND_NS);
    messages.assert_logged(None, &remedy);
    messages.assert_logged(None, &show_member(&member(2)));
    stage.change(&[Move(changed)]).unwrap();
    stage.settle(&[0, 1, 2], &[]);
}

#[test]
fn members_move_with_their_files_one_at_a_time_or_as_a_majority() {
    let mut stage = RosterStage::founded(9, &[0, 1, 2]);
    stage.call(5);
    let moved = |at: usize| elsewhere(member(at).id, at + 4);
    let restart_elsewhere = |stage: &mut RosterStage, at: usize, reach: &[Member]| {
        stage.move_to(at, machine_of(at + 4));
        let mut settings = stage.settings(at + 4);
        settings.cluster.context.member_id = member(at).id;
        settings.cluster.context.members = Members::new(vec![moved(at)]);
        sections(&mut settings).membership.reach = Members::new(reach.to_vec());
        stage.start_with(at, &settings);
    };
    // The spare machines give up their addresses.
    for at in 4..7 {
        stage.move_to(at, u8::try_from(at + 20).unwrap());
    }
    stage.kill(2);
    stage.change(&[Move(moved(2))]).unwrap();
    restart_elsewhere(&mut stage, 2, &[]);
    stage.call(5);
    stage.settle(&[0, 1, 2], &[]);

    stage.kill_each([0, 1]);
    let reach = [moved(0), moved(1)];
    (0..2).for_each(|at| restart_elsewhere(&mut stage, at, &reach));
    stage.until("they have a leader", |it| it.are_settled(0..2));
    stage.change(&reach.map(Move)).unwrap();
    stage.settle(&[0, 1, 2], &[]);
    let entries = stage.roster(2).unwrap().entries;
    let listed = entries.into_iter().map(|it| it.member.log);
    assert!(listed.eq(members(&[4, 5, 6]).iter().map(|it| it.log.clone())));
}
