//! Tests that leadership depends on progress (09 §19.4 L).

use super::*;

const TIMEOUT_NS: u64 = SECOND_NS;
const FOR_GOOD_NS: u64 = 3_600 * SECOND_NS;

const HANGS: [fn(&mut SimCluster, usize, u64); 2] =
    [SimCluster::stall_service, SimCluster::stall_disk];

fn set_timeout(settings: &mut NodeSettings) {
    settings.cluster.context.leader_heartbeat_timeout = Nanos(TIMEOUT_NS.cast_signed());
    settings.cluster.context.startup_canvass_timeout = Nanos(2 * TIMEOUT_NS.cast_signed());
}

/// Starts a cluster whose log never fills up, and returns its leader too.
fn start(set: fn(&mut NodeSettings)) -> (Stage, usize) {
    let mut stage = Stage::new(1);
    (stage.mode, stage.set) = (ThreadingMode::Dedicated, set);
    stage.log_channel = "aeron:udp?term-length=4m";
    stage.started()
}

fn start_serving() -> (Stage, usize) {
    let (mut stage, leader) = start(set_timeout);
    stage.call(1);
    stage.settle();
    (stage, leader)
}

/// Sends a message, and asserts that nobody begins a term within three heartbeat timeouts.
#[track_caller]
fn assert_stays(stage: &mut Stage, leader: usize) {
    let before = stage.state(leader).term;
    stage.calls.left.set(1);
    stage.run_for(3 * TIMEOUT_NS);
    assert_eq!(stage.leader(), Some(leader));
    assert_eq!(stage.state(leader).term, before);
}

#[test]
fn a_leader_whose_service_or_disk_hangs_gives_way_after_one_heartbeat_timeout() {
    for hang in HANGS {
        let (mut stage, leader) = start_serving();
        hang(&mut stage, leader, 2 * TIMEOUT_NS);
        stage.call(1);
        let waited_ns = stage.calls.longest_ns.get().unsigned_abs();
        let expected = TIMEOUT_NS..TIMEOUT_NS * 13 / 10;
        assert!(expected.contains(&waited_ns), "{waited_ns}");
        stage.run_for(2 * TIMEOUT_NS);
        assert_ne!(stage.settle(), leader);
    }
}

#[test]
fn a_disk_that_hangs_again_and_again_costs_one_heartbeat_timeout_each_time() {
    let (mut stage, mut leader) = start_serving();
    // One of the three members leads twice.
    for _ in 0..4 {
        stage.stall_disk(leader, 2 * TIMEOUT_NS);
        stage.call(1);
        stage.run_for(TIMEOUT_NS);
        leader = stage.settle();
    }
    let waited_ns = stage.calls.longest_ns.get().unsigned_abs();
    assert!(waited_ns < TIMEOUT_NS * 13 / 10, "{waited_ns}");
}

#[test]
fn members_that_are_equally_slow_keep_their_leader() {
    for hang in HANGS {
        let (mut stage, leader) = start_serving();
        let before = stage.state(leader).term;
        for member in ALL {
            // The leader is the last to go on.
            let more_ns = u64::from(member == leader) * TIMEOUT_NS / 4;
            hang(&mut stage, member, 3 * TIMEOUT_NS + more_ns);
        }
        stage.call(1);
        assert_eq!((stage.settle(), stage.state(leader).term), (leader, before));
    }
}

#[test]
fn a_leader_whose_disk_hangs_stays_if_the_others_are_no_quorum() {
    let (mut stage, leader) = start_serving();
    stage.kill((leader + 1) % 3);
    stage.stall_disk(leader, FOR_GOOD_NS);
    assert_stays(&mut stage, leader);
}

#[test]
fn a_leader_whose_service_hangs_needs_only_one_successor() {
    let (mut stage, leader) = start_serving();
    stage.kill((leader + 1) % 3);
    stage.stall_service(leader, FOR_GOOD_NS);
    stage.call(2);
    assert_eq!(stage.leader(), Some((leader + 2) % 3));
}

#[test]
fn a_follower_whose_service_hangs_succeeds_neither_a_dead_nor_a_stopped_leader() {
    for end in [Stage::kill, Stage::terminate] {
        for (hung, sound) in [(1, 2), (2, 1)] {
            let (mut stage, leader) = start_serving();
            let before = stage.state(leader).term;
            stage.stall_service((leader + hung) % 3, FOR_GOOD_NS);
            stage.call(1);
            stage.run_for(TIMEOUT_NS / 2);
            end(&mut stage, leader);
            stage.call(1);
            let sound = (leader + sound) % 3;
            assert_eq!(stage.leader(), Some(sound));
            assert_eq!(stage.state(sound).term, before + 1);
        }
    }
}

/// Nothing shows that the service hangs until its member has won.
#[test]
fn a_new_leader_whose_service_does_not_join_gives_way() {
    for (hung, sound) in [(1, 2), (2, 1)] {
        let (mut stage, leader) = start_serving();
        stage.stall_service((leader + hung) % 3, FOR_GOOD_NS);
        stage.kill(leader);
        stage.call(1);
        assert_eq!(stage.leader(), Some((leader + sound) % 3));
    }
}

#[test]
fn a_member_whose_service_hangs_is_not_healthy_until_it_has_caught_up() {
    let (mut stage, leader) = start_serving();
    stage.stall_service(leader, REPORT_NS + TIMEOUT_NS);
    stage.calls.left.set(1);
    stage.run_for(REPORT_NS);
    assert_eq!(causes(&stage, leader), ["service_not_reading"]);
    let are_healthy = |stage: &Stage| ALL.map(|it| condition(stage, it).is_healthy);
    assert_eq!(are_healthy(&stage), ALL.map(|it| it != leader));
    stage.until("all are healthy", |stage| are_healthy(stage) == [true; 3]);
}

#[test]
fn a_backlog_back_pressures_clients_long_before_the_log_is_full() {
    let (mut stage, leader) = start(set_timeout);
    let unsent = stage.start_streamer();
    unsent.add(1);
    stage.until("it is applied", |stage| stage.count() == 1);
    (0..3).for_each(|member| stage.stall_service(member, 2 * TIMEOUT_NS));
    unsent.add(400);
    stage.run_for(TIMEOUT_NS);
    let shown = stage.state(leader);
    assert!(shown.commit_position < 512 << 10, "{shown:?}");
    stage.until("all is applied", |stage| stage.count() == 401);
    assert_eq!(stage.settle(), leader);
}

/// Begins a snapshot that the services write in the background, for four seconds if messages keep coming.
fn begin_long_snapshot() -> (Stage, usize, Shared) {
    let mut stage = Stage::new(1);
    (stage.mode, stage.pieces) = (ThreadingMode::Dedicated, 256);
    stage.log_channel = "aeron:udp?term-length=4m";
    stage.set = |settings| {
        set_timeout(settings);
        settings.cluster.components.snapshot_rate = Bytes(256 << 10);
    };
    let (leader, unsent) = (stage.start_all(), stage.start_streamer());
    unsent.add(1);
    stage.until("it is applied", |stage| stage.count() == 1);
    stage.request_snapshot().unwrap();
    // The snapshot is written at full speed until the first message after it.
    for pause_ms in [2, 2, 2, 2, 4, 8, 16, 32, 50, 50] {
        unsent.add(1);
        stage.run_for(pause_ms * MS);
    }
    (stage, leader, unsent)
}

fn trickle(stage: &mut Stage, unsent: &Shared, ns: u64) {
    for _ in 0..20 * ns / SECOND_NS {
        unsent.add(1);
        stage.run_for(SECOND_NS / 20);
    }
}

#[test]
fn a_backlog_back_pressures_clients_during_a_background_snapshot_too() {
    let (mut stage, leader, unsent) = begin_long_snapshot();
    stage.stall_service(leader, TIMEOUT_NS * 4 / 5);
    unsent.add(400);
    stage.run_for(TIMEOUT_NS * 3 / 4);
    let shown = stage.state(leader);
    assert!(shown.snapshots == 0, "{shown:?}");
    assert!(shown.commit_position < 512 << 10, "{shown:?}");
    stage.until("all is done", |it| {
        it.count() == 411 && it.snapshots(leader).len() == 1
    });
}

#[test]
fn a_long_snapshot_that_makes_progress_is_no_error() {
    let (mut stage, leader, unsent) = begin_long_snapshot();
    trickle(&mut stage, &unsent, 2 * TIMEOUT_NS);
    assert!(stage.snapshots(leader).is_empty());
    assert_eq!(ALL.map(|member| errors_of(&stage, member)), [0; 3]);
}
