//! Tests of a member whose service needs seconds for the log that it has to replay (09 §19.4 L 8).

use super::*;
use crate::{
    delayed::{Blocking, delay_service},
    scenes::health::sample,
    workloads::overload::{Cost, Spent},
};
use taranis_cluster::admin::local::Condition;

/// The messages in the log. They fit the window of [`LOG_CHANNEL`], so no election waits for a service.
const MESSAGES: i64 = 120;
const LOG_CHANNEL: &str = "aeron:udp?term-length=4m";
/// What a message costs the slow service, which thus replays for 6 s.
const COST_NS: i64 = 50 * MS.cast_signed();
const STEP_NS: u64 = 20 * MS;

struct Costly(Counting, Spent);

impl ClusteredService for Costly {
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        time: i64,
        message: &[u8],
    ) -> Handled {
        self.1.on_message();
        self.0.on_session_message(cluster, session, time, message)
    }
}

/// A member whose service is slow.
struct Slow {
    at: usize,
    applied: Shared,
    cost: Cost,
}

impl Slow {
    fn start(cluster: &mut SimCluster, at: usize, mut settings: NodeSettings) -> Self {
        let (applied, cost) = (Shared::default(), Cost::default());
        cost.set(COST_NS);
        settings.cluster.context.log_fragment_limit = 3;
        let counting = Counting::new(applied.clone(), machine_of(at), 1);
        let spent = Spent::at(&cost);
        cluster.start_with(at, &settings, |builder| {
            add_member(
                builder,
                &settings,
                Box::new(Costly(counting, spent.clone())),
            )?;
            delay_service(builder, spent, &Blocking::default());
            Ok(())
        });
        Self { at, applied, cost }
    }

    /// Restarts a member with the slow service, and waits until its election has ended.
    fn restart(stage: &mut Stage, at: usize) -> Self {
        stage.kill(at);
        let settings = stage.settings(at);
        let slow = Self::start(stage, at, settings);
        stage.until("it follows", |it| it.is_settled(at));
        assert!(slow.is_replaying());
        slow
    }

    fn is_replaying(&self) -> bool {
        self.applied.get() < MESSAGES
    }
}

/// Returns a cluster with a log. Its members do not wait for the comparison of a replay, which would keep
/// only some kinds of service from being ready.
fn stage_with_log() -> (Stage, usize) {
    let mut stage = Stage::with_settings(|it| {
        be_patient(it);
        it.cluster.context.stop_diverged = StopDiverged::Never;
    });
    stage.log_channel = LOG_CHANNEL;
    let (mut stage, leader) = stage.started();
    stage.call(MESSAGES);
    (stage, leader)
}

#[test]
fn a_member_whose_service_replays_is_neither_ready_nor_stalled() {
    for has_new_disk in [false, true] {
        let (mut stage, leader) = stage_with_log();
        let at = (leader + 1) % 3;
        if has_new_disk {
            stage.replace_disk(at);
        }
        let slow = Slow::restart(&mut stage, at);
        while slow.applied.get() < MESSAGES - 1 {
            let condition = condition(&stage, at);
            assert!(!condition.is_healthy, "{condition:?}");
            assert_eq!(causes(&stage, at), [""; 0]);
            stage.run_for(STEP_NS);
        }
        stage.until("it is healthy", |it| condition(it, at).is_healthy);
    }
}

#[test]
fn a_service_that_hangs_in_its_replay_is_stalled() {
    let (mut stage, leader) = stage_with_log();
    let slow = Slow::restart(&mut stage, (leader + 1) % 3);
    stage.run_for(SECOND_NS);
    slow.cost.set(3_600 * SECOND_NS.cast_signed());
    stage.run_for(REPORT_NS);
    assert_eq!(causes(&stage, slow.at), ["service_not_reading"]);
}

#[test]
fn a_running_member_whose_service_falls_seconds_behind_is_neither_ready_nor_stalled() {
    let (mut stage, leader) = stage_with_log();
    let slow = Slow::restart(&mut stage, (leader + 1) % 3);
    slow.cost.set(0);
    stage.until("it is healthy", |it| condition(it, slow.at).is_healthy);
    slow.cost.set(COST_NS);
    stage.call(MESSAGES);
    // A backlog of a moment must not take a member out of service.
    stage.run_for(2 * SECOND_NS);
    assert!(condition(&stage, slow.at).is_healthy);
    stage.run_for(2 * SECOND_NS);
    assert!(!condition(&stage, slow.at).is_healthy);
    assert_eq!(causes(&stage, slow.at), [""; 0]);
    stage.until("it is healthy", |it| condition(it, slow.at).is_healthy);
}

#[test]
fn a_transfer_to_a_member_that_replays_is_refused_without_a_pause() {
    let (mut stage, leader) = stage_with_log();
    let slow = Slow::restart(&mut stage, (leader + 1) % 3);
    let (messages, elections) = (Messages::capture(), stage.elections());
    stage.calls.longest_ns.set(0);
    // The first command comes just after the election, when no work is old yet.
    for _ in 0..3 {
        stage.request_transfer(Some(slow.at as i32)).unwrap();
        stage.call(1);
        stage.run_for(SECOND_NS);
        assert_eq!(stage.elections(), elections);
    }
    assert!(stage.calls.longest_ns.get() < 15 * MS.cast_signed());
    messages.assert_logged(None, "has not caught up");

    stage.until("it is healthy", |it| condition(it, slow.at).is_healthy);
    stage.run_for(STEP_NS);
    stage.transfer_to(slow.at);
}

#[test]
fn a_leader_chooses_a_successor_that_has_caught_up() {
    for (offset, is_stopping) in [(1, false), (2, false), (1, true), (2, true)] {
        let (mut stage, leader) = stage_with_log();
        let slow = Slow::restart(&mut stage, (leader + offset) % 3);
        if is_stopping {
            stage.terminate(leader);
        } else {
            stage.request_transfer(None).unwrap();
        }
        stage.await_successor_of(leader);
        assert_ne!(stage.leader(), Some(slow.at), "{offset} {is_stopping}");
    }
}

#[test]
fn a_leader_stops_although_no_other_member_has_caught_up() {
    let (mut stage, leader) = stage_with_log();
    let slow = [1, 2].map(|offset| Slow::restart(&mut stage, (leader + offset) % 3));
    let elections = stage.elections();
    stage.request_transfer(None).unwrap();
    stage.run_for(SECOND_NS / 2);
    assert_eq!(stage.elections(), elections);
    stage.terminate(leader);
    assert!(slow.iter().all(Slow::is_replaying));
    stage.await_leader();
}

fn roster_with_log() -> (RosterStage, usize) {
    let mut stage = RosterStage::new(1, &ALL);
    stage.set = |it| {
        LOG_CHANNEL.clone_into(&mut it.cluster.context.log_channel);
        it.cluster.context.stop_diverged = StopDiverged::Never;
    };
    stage.found(&ALL);
    stage.start_each(ALL);
    let leader = stage.settle(&ALL, &[]);
    stage.call(MESSAGES);
    (stage, leader)
}

#[test]
fn a_learner_is_promoted_and_replaces_a_voter_only_once_its_service_has_caught_up() {
    let (mut stage, leader) = roster_with_log();
    let settings = stage.settings(3);
    let slow = Slow::start(&mut stage, 3, settings);
    stage.change(&[Change::AddLearner(member(3))]).unwrap();
    stage.until("it follows", |it| it.is_settled(3));
    stage.run_for(SECOND_NS / 2);
    stage.assert_refuses(&[Change::Promote(3)], "has not caught up");

    let old = ((leader + 1) % 3) as i32;
    let replace = [Change::AddVoter(member(3)), Change::Remove(old)];
    stage.operator.begin(&replace);
    while slow.applied.get() < MESSAGES - 1 {
        let now_ns = stage.now_ns();
        assert_eq!(stage.operator.poll(now_ns), None);
        assert!(stage.roster(leader).unwrap().voters().eq([0, 1, 2]));
        stage.run_for(STEP_NS);
    }
    stage.await_answer().unwrap();
}

#[test]
fn a_leader_that_is_demoted_hands_over_to_a_voter_that_has_caught_up() {
    for offset in [1, 2] {
        let (mut stage, leader) = roster_with_log();
        let at = (leader + offset) % 3;
        stage.kill(at);
        let settings = stage.settings(at);
        let slow = Slow::start(&mut stage, at, settings);
        stage.until("it follows", |it| it.is_settled(at));
        stage.change(&[Change::Demote(leader as i32)]).unwrap();
        assert!(slow.is_replaying());
        assert_eq!(stage.leader(), Some((leader + 3 - offset) % 3));
    }
}

#[test]
fn a_restarted_member_goes_through_the_phases_in_order() {
    let mut stage = Stage::with_settings(be_patient);
    (stage.log_channel, stage.pieces) = (LOG_CHANNEL, 100);
    let (mut stage, leader) = stage.started();
    let at = (leader + 1) % 3;
    stage.snapshot(&ALL);
    stage.call(5);
    stage.settle();
    stage.restart(at);
    let mut phases = Vec::new();
    stage.watch(MS / 20, SECOND_NS, |it| it.shown(at).is_some());
    while phases.last() != Some(&"serving") {
        let all = Condition::all_of(&sample(&stage, at));
        phases.extend(all.iter().find_map(|it| it.phase));
        phases.dedup();
        stage.run_for(MS / 20);
        assert!(
            phases.len() < 20 && stage.now_ns() < 30 * SECOND_NS,
            "{phases:?}"
        );
    }
    phases.retain(|it| *it != "starting");
    phases.dedup();
    assert_eq!(phases, ["loading", "replaying", "serving"]);
    assert_eq!(stage.count_of(at), 5);
}
