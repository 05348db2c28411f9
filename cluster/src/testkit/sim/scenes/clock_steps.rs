//! Timers and purges go on although a wall clock is wrong for a while.

use super::*;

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
