//! Tests of how a leader starts and stops its catch-up replays (09 §13.6).

use super::*;

const CATCHUP_PORT: u16 = 20_440;

/// Starts a cluster whose blocking operations take `op_ns`, and returns a follower too. The
/// follower cannot succeed by timing out and asking again, because no test waits that long.
fn start(op_ns: u64) -> (Stage, usize) {
    let mut stage = Stage::in_world(1, |it| it.blocking_op = Delay::between(op_ns / 2, op_ns));
    stage.change_members(|it| it.catchup = it.catchup.replace(":0", &format!(":{CATCHUP_PORT}")));
    stage.set = |it| {
        it.cluster.context.leader_heartbeat_timeout = Nanos(20_000_000_000);
        it.cluster.context.startup_canvass_timeout = Nanos(40_000_000_000);
    };
    let follower = (stage.start_all() + 1) % 3;
    (stage, follower)
}

/// The follower's driver needs longer to bind the live log's socket than the whole catch-up takes.
#[test]
fn a_catch_up_lasts_until_the_driver_has_added_the_live_log() {
    let (mut stage, follower) = start(20 * MS);
    for missed in [1, 5, 20] {
        stage.kill(follower);
        stage.call(missed);
        stage.rejoin(follower);
        stage.run_for(SECOND_NS);
        assert_eq!(stage.elections()[follower], Some(1), "{missed}");
    }
}

/// All replays to one endpoint have the session id of the log, and the leader's driver refuses a
/// new publication while it is still closing the previous one. The test provokes that refusal, and
/// the leader must retry the replay.
#[test]
fn a_follower_that_needs_a_second_catch_up_at_once_does_not_wait_for_a_timeout() {
    let (mut stage, follower) = start(MS / 10);
    let messages = Messages::capture();
    for _ in 0..2 {
        stage.kill(follower);
        stage.call(5);
        stage.rejoin(follower);
    }
    messages.assert_logged(None, "clashing sessionId");
}

/// A stopped replay ends the follower's image unless it has added the live log. Here `StopCatchup` does not
/// reach the follower for two seconds. The replay is closed and not revoked, so that Java's services read its rest.
#[test]
fn the_replay_runs_until_the_follower_has_left_it() {
    /// The flags of a revoked stream's heartbeat, and their offset.
    const REVOKED: (u8, usize) = (0xF0, 5);
    let (mut stage, follower) = start(MS / 10);
    stage.kill(follower);
    stage.call(5);
    let leader = stage.leader().unwrap();
    let (messages, revocations) = (Messages::capture(), Shared::default());
    let watch = |stage: &mut Stage, fate: Fate| {
        let (revocations, mut host) = (revocations.clone(), None);
        stage.set_wire(move |datagram: &mut OnWire<'_>| match datagram.to.port() {
            CATCHUP_PORT => {
                host = Some(datagram.to.ip());
                revocations.add((datagram.bytes.get(REVOKED.1) == Some(&REVOKED.0)).into());
                Fate::Pass
            }
            CONSENSUS_PORT if host == Some(datagram.to.ip()) => fate,
            _ => Fate::Pass,
        });
    };
    watch(&mut stage, Fate::Lose);
    stage.start(follower);
    let joins = |_: &mut Stage| messages.count(Some(follower), "-> FOLLOWER_CATCHUP joined") > 0;
    stage.until("it catches up", joins);
    stage.run_for(2_000_000_000);
    let replays = |it: &mut Stage| it.counter(leader, type_id::REPLAY_SESSIONS);
    assert_eq!(replays(&mut stage), Some(1));
    watch(&mut stage, Fate::Pass);
    stage.settle();
    stage.until("the replay is stopped", |it| replays(it) == Some(0));
    stage.run_for(1_000_000_000);
    assert_eq!(revocations.get(), 0);
    messages.assert_not_logged("log disconnected from leader");
}

#[test]
fn a_follower_that_misses_the_start_of_the_live_log_catches_up_without_an_error() {
    let (mut stage, leader) = Stage::new(1).started();
    let member = (leader + 1) % 3;
    stage.call(1);
    stage.settle();
    stage.kill(member);
    stage.pass(200 * MS);
    stage.lose(move |it| it.to == (address(member), LOG_PORT).into());
    stage.start(member);
    stage.until("it awaits the log", |it| {
        it.is_in(member, Code::FollowerLogAwait)
    });
    let messages = Messages::capture();
    stage.call(1);
    stage.mend_wire();
    stage.settle();
    assert_eq!(errors_of(&stage, member), 0);
    messages.assert_logged(Some(member), "the live log has moved on");
}
