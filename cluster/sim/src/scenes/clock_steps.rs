//! Timers and purges go on although a wall clock is wrong for a while.

use super::*;
use taranis_cluster::node::simulated::internals::sections;

const DAY_NS: i64 = 86_400_000_000_000;
/// What a timer adds to the service's count.
const FIRED: i64 = 1_000;

/// Schedules a timer for 200 ms after each message.
struct Timing(Counting);

impl ClusteredService for Timing {
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        timestamp: i64,
        message: &[u8],
    ) -> Handled {
        cluster.schedule_timer(1, timestamp + 200)?;
        self.0
            .on_session_message(cluster, session, timestamp, message)
    }

    fn on_timer_event(&mut self, _: &mut Cluster<'_>, _: i64, _: i64) -> Handled {
        self.0.count.add(FIRED);
        Ok(())
    }

    fn on_take_snapshot(&mut self, cluster: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        self.0.on_take_snapshot(cluster)
    }
}

fn stage() -> Stage {
    let mut stage = Stage::with_service(|counting| Box::new(Timing(counting)));
    stage.set = |settings| {
        settings.cluster.context.purge_delay = Nanos(100_000_000);
        settings.backup.snapshots_kept = 2;
        settings.backup.interval = Nanos(100_000_000);
    };
    stage
}

fn step(stage: &mut Stage, members: &[usize], by_ns: i64) {
    for member in members {
        let host = stage.host(*member);
        stage.act(Act::StepEpoch(host, by_ns));
    }
}

/// Sends a message, and returns how long its timer took to fire.
fn time_timer(stage: &mut Stage) -> u64 {
    stage.call(1);
    let (fired, since_ns) = (stage.count() / FIRED, stage.now_ns());
    stage.until("the timer fires", |stage| stage.count() / FIRED > fired);
    stage.now_ns() - since_ns
}

/// Takes snapshots at intervals above `purge_delay`, and asserts that only two are kept.
fn assert_purges(stage: &mut Stage, machines: &[usize]) {
    for _ in 0..4 {
        stage.snapshot(machines);
        stage.run_for(SECOND_NS / 5);
    }
    for machine in machines {
        assert_eq!(stage.snapshots(*machine).len(), 2, "machine {machine}");
    }
}

#[test]
fn a_leaders_clock_that_is_a_day_ahead_for_three_seconds_never_reaches_the_log() {
    let (mut stage, leader) = stage().started();
    stage.call(1);
    step(&mut stage, &[leader], DAY_NS);
    stage.run_for(SECOND_NS / 10);
    assert_eq!(stage.count(), 1, "the timer has fired early");
    assert_eq!(causes(&stage, leader), ["clock_stepped"]);
    stage.run_for(3 * SECOND_NS);
    stage.call(1);
    step(&mut stage, &[leader], -DAY_NS);

    assert!(time_timer(&mut stage) < SECOND_NS / 4);
    assert_purges(&mut stage, &ALL);
    assert!(ALL.into_iter().all(|it| causes(&stage, it).is_empty()));
}

/// Starts a cluster whose clocks are a day ahead, and then corrects them.
fn start_a_day_ahead() -> Stage {
    let mut stage = stage();
    step(&mut stage, &ALL, DAY_NS);
    stage.start_all();
    stage.call(1);
    step(&mut stage, &ALL, -DAY_NS);
    stage
}

#[test]
fn timers_fire_at_half_speed_while_the_log_is_ahead_and_every_member_says_so() {
    let messages = Messages::capture();
    let mut stage = start_a_day_ahead();
    let expected = SECOND_NS * 35 / 100..SECOND_NS * 45 / 100;
    assert!(expected.contains(&time_timer(&mut stage)));
    for member in ALL {
        let condition = condition(&stage, member);
        let is_named = condition.state.contains("s ahead of this member's clock");
        assert!(condition.is_healthy && is_named, "{condition:?}");
        assert_eq!(causes(&stage, member), ["cluster_time_ahead"]);
        messages.assert_logged(Some(member), "half speed");
    }

    let leader = stage.settle();
    stage.terminate(leader);
    stage.rejoin(leader);
    assert!(expected.contains(&time_timer(&mut stage)));
}

#[test]
fn members_and_backups_purge_while_the_log_is_ahead() {
    let mut stage = start_a_day_ahead();
    stage.snapshot(&ALL);
    stage.back_up();
    assert_purges(&mut stage, &[0, 1, 2, BACKUP]);
}

/// Restarts a follower with a wrong clock, and returns it.
fn restart_with_wrong_clock(stage: &mut Stage, leader: usize, error_ns: i64) -> usize {
    let wrong = (leader + 1) % 3;
    stage.kill(wrong);
    step(stage, &[wrong], error_ns);
    stage.rejoin(wrong);
    wrong
}

#[test]
fn a_follower_whose_clock_differs_in_either_direction_says_so_until_it_is_corrected() {
    for (error_ns, cause) in [
        (DAY_NS, Some("clock_ahead")),
        (7_000_000_000, Some("clock_ahead")),
        (3_000_000_000, None),
        (-3_000_000_000, None),
        (-7_000_000_000, Some("clock_behind")),
        (-DAY_NS, Some("clock_behind")),
    ] {
        let (mut stage, leader) = stage().started();
        // The log's last timestamp is then too old to show a clock that is some seconds behind.
        stage.run_for(8 * SECOND_NS);
        let wrong = restart_with_wrong_clock(&mut stage, leader, error_ns);
        stage.run_for(REPORT_NS);
        for member in ALL {
            let expected = Vec::from_iter(cause.filter(|_| member == wrong));
            assert_eq!(causes(&stage, member), expected, "{error_ns}");
            assert!(condition(&stage, member).is_healthy);
        }
        step(&mut stage, &[wrong], -error_ns);
        stage.until("it is fine", |it| {
            !causes(it, wrong).iter().any(|it| Some(&**it) == cause)
        });
    }
}

#[test]
fn a_pause_does_not_make_any_clock_look_wrong() {
    let (mut stage, leader) = stage().started();
    let messages = Messages::capture();
    stage.stall((leader + 1) % 3, 8 * SECOND_NS);
    stage.run_for(8 * SECOND_NS + REPORT_NS);
    messages.assert_not_logged("clock");
}

#[test]
fn a_transfer_to_a_member_whose_clock_is_ahead_is_refused() {
    let (mut stage, leader) = stage().started();
    let wrong = restart_with_wrong_clock(&mut stage, leader, DAY_NS);
    let (messages, elections) = (Messages::capture(), stage.elections());
    stage.request_transfer(Some(wrong as i32)).unwrap();
    stage.run_for(SECOND_NS);
    assert_eq!(stage.elections(), elections);
    messages.assert_logged(None, "clock is ahead");

    stage.terminate(leader);
    assert_ne!(stage.await_leader(), wrong);
}

#[test]
fn one_clock_that_is_ahead_never_moves_the_cluster_time() {
    type Scene = fn(&mut Stage, usize) -> usize;
    let wins_an_election: Scene = |stage, leader| {
        let wrong = restart_with_wrong_clock(stage, leader, DAY_NS);
        let other = (leader + 2) % 3;
        stage.kill(other);
        stage.call(1);
        stage.kill(leader);
        stage.start(other);
        stage.await_lead_of(wrong);
        stage.rejoin(leader)
    };
    let wins_after_a_restart_of_all: Scene = |stage, leader| {
        let wrong = (leader + 1) % 3;
        stage.kill_each(ALL);
        step(stage, &[wrong], DAY_NS);
        stage.set = [
            |it: &mut NodeSettings| it.cluster.context.appointed_leader_id = Some(0),
            |it: &mut NodeSettings| it.cluster.context.appointed_leader_id = Some(1),
            |it: &mut NodeSettings| it.cluster.context.appointed_leader_id = Some(2),
        ][wrong];
        stage.start_all()
    };
    let steps_while_it_leads: Scene = |stage, leader| {
        step(stage, &[leader], DAY_NS);
        stage.run_for(32 * SECOND_NS);
        leader
    };
    for scene in [
        wins_an_election,
        wins_after_a_restart_of_all,
        steps_while_it_leads,
    ] {
        let (mut stage, leader) = stage().started();
        let wrong = scene(&mut stage, leader);
        stage.snapshot(&ALL);
        stage.run_for(REPORT_NS);
        let expected = ALL.map(|it| Vec::from_iter((it == wrong).then_some("clock_ahead")));
        assert_eq!(ALL.map(|it| causes(&stage, it)), expected);
    }
}

#[test]
fn a_leader_keeps_its_time_if_the_clocks_of_both_followers_go_back() {
    let (mut stage, leader) = stage().started();
    step(&mut stage, &[(leader + 1) % 3, (leader + 2) % 3], -DAY_NS);
    stage.run_for(REPORT_NS);
    assert!(time_timer(&mut stage) < SECOND_NS / 4);
}

#[test]
fn a_step_of_all_clocks_is_followed() {
    let (mut stage, _) = stage().started();
    stage.call(1);
    step(&mut stage, &ALL, DAY_NS);
    stage.run_for(31 * SECOND_NS);
    stage.snapshot(&ALL);
    let taken_ms = stage.entries(0).last().unwrap().timestamp;
    let now_ms = stage.cluster.simulation.now_of(stage.host(0)).epoch_ms();
    assert!((0..1_000).contains(&(now_ms - taken_ms)));
    assert!(ALL.into_iter().all(|it| causes(&stage, it).is_empty()));
}

#[test]
fn a_backup_goes_on_asking_for_snapshots_after_its_clock_is_set_back() {
    let mut stage = stage();
    step(&mut stage, &[BACKUP], DAY_NS);
    stage.start_all();
    stage.snapshot(&ALL);
    stage.back_up();
    stage.until("it rests", |it| it.backed_up().is_some());
    step(&mut stage, &[BACKUP], -DAY_NS);
    stage.snapshot(&[0, BACKUP]);
}

#[test]
fn a_backup_that_restarts_does_the_purge_that_is_due() {
    let (mut stage, _) = Stage::with_settings(|it| it.cluster.context.snapshots_kept = 0).started();
    for _ in 0..3 {
        stage.snapshot(&ALL);
        stage.back_up();
        stage.kill(BACKUP);
    }
    assert_eq!(stage.snapshots(BACKUP).len(), 3);
    stage.set = |it| it.backup.snapshots_kept = 2;
    stage.start_backup();
    stage.until("it purges", |it| it.snapshots(BACKUP).len() == 2);
}

/// Restarts all members after each second in which they have had a leader.
fn restart_often(stage: &mut Stage, times: usize) {
    for _ in 0..times {
        stage.pass(SECOND_NS);
        stage.kill_each(ALL);
        stage.start_all();
    }
}

#[test]
fn members_that_restart_more_often_than_the_snapshot_interval_take_their_snapshots() {
    // The clocks are stepped by this much after the first snapshot.
    for step_ns in [0, -DAY_NS] {
        let mut stage = Stage::with_settings(|it| {
            it.cluster.context.snapshot_interval = Nanos(3_000_000_000);
            it.cluster.context.snapshots_kept = 0;
        });
        stage.start_all();
        restart_often(&mut stage, 1);
        assert_eq!(stage.snapshots(0).len(), 0);
        restart_often(&mut stage, 3);
        assert_eq!(stage.snapshots(0).len(), 1);
        stage.kill_each(ALL);
        step(&mut stage, &ALL, step_ns);
        stage.start_all();
        restart_often(&mut stage, 2);
        assert!(stage.snapshots(0).len() >= 2, "{step_ns}");
    }
}

#[test]
fn members_that_restart_more_often_than_the_purge_delay_purge_while_the_log_is_ahead() {
    let mut stage =
        Stage::with_settings(|it| it.cluster.context.purge_delay = Nanos(1_500_000_000));
    step(&mut stage, &ALL, DAY_NS);
    stage.start_all();
    (0..3).for_each(|_| stage.snapshot(&ALL));
    step(&mut stage, &ALL, -DAY_NS);
    // The log's time runs at half speed.
    for _ in 0..4 {
        stage.pass(SECOND_NS);
        stage.call(1);
        stage.kill_each(ALL);
        stage.start_all();
    }
    stage.pass(SECOND_NS / 10);
    assert_eq!(ALL.map(|it| stage.snapshots(it).len()), [2; 3]);
}

#[test]
fn a_member_that_restarts_before_each_scrub_is_due_scrubs_all_the_same() {
    for step_ns in [0, -DAY_NS] {
        let set =
            |it: &mut NodeSettings| sections(it).integrity.scrub_interval = Nanos(2_000_000_000);
        let (mut stage, _) = Stage::with_settings(set).started();
        let has_scrubbed = (0..3).any(|life| {
            stage.pass(1_300 * MS);
            let last = stage.integrity(0, IntegrityCounter::LastScrub);
            stage.kill(0);
            step(&mut stage, &[0], if life == 0 { step_ns } else { 0 });
            stage.start(0);
            last > Some(0)
        });
        assert!(has_scrubbed, "{step_ns}");
    }
}
