//! Tests in which a follower misses a part of the live log, and the leader goes on without it. If
//! retransmission cannot fill the gap (an overrun), the follower must catch up from the archive.

use super::*;
use taranis_cluster::module::monitoring::counters::FOLLOWER_LAG;

const INTERVAL_NS: u64 = 50_000_000;
/// The number of client messages that fill two term buffers of the log.
const TWO_TERMS: i64 = 32;

/// Starts a cluster in which the fastest follower sets the pace. Returns a follower too.
fn start() -> (Stage, usize) {
    let mut stage = Stage::new(1);
    stage.log_channel = "aeron:udp?term-length=64k";
    stage.set = |it| it.cluster.context.leader_heartbeat_timeout = Nanos(2_000_000_000);
    let leader = stage.start_all();
    stage.call(1);
    stage.settle();
    (stage, (leader + 1) % 3)
}

fn drop_log_to(stage: &mut Stage, member: usize) {
    stage.lose(move |datagram| datagram.to == (address(member), LOG_PORT).into());
}

fn lag(stage: &Stage, member: usize) -> i64 {
    stage.counter(member, FOLLOWER_LAG).unwrap_or(0)
}

#[test]
fn an_overrun_follower_begins_to_catch_up_within_a_heartbeat_interval() {
    let (mut stage, follower) = start();
    let resumes_ns = stage.now_ns() + SECOND_NS;
    stage.stall(follower, SECOND_NS);
    // Drop the log's datagrams to the stalled follower, as if its socket buffer overflowed.
    drop_log_to(&mut stage, follower);
    stage.call(TWO_TERMS);
    stage.mend_wire();
    let left_ns = resumes_ns - stage.now_ns();
    stage.run_for(left_ns + INTERVAL_NS / 5);
    assert!(stage.is_in(follower, Code::Closed));
    assert!(lag(&stage, follower) > 128 << 10);

    let before = stage.elections();
    stage.run_for(INTERVAL_NS * 4 / 5);
    let expected = ALL.map(|at| before[at].map(|count| count + i64::from(at == follower)));
    assert_eq!(stage.elections(), expected);

    // Kill the other follower, so that the quorum needs this one. The next answer must not wait for
    // this follower's old image to time out.
    stage.kill((follower + 1) % 3);
    stage.calls.longest_ns.set(0);
    stage.call(1);
    assert!(stage.calls.longest_ns.get() < 4 * INTERVAL_NS as i64);
    stage.until("the follower is back", |it| {
        it.is_in(follower, Code::Closed) && lag(it, follower) == 0
    });
}

#[test]
fn a_follower_that_can_still_get_retransmissions_stays_on_the_live_log() {
    let (mut stage, follower) = start();
    let before = stage.elections();
    drop_log_to(&mut stage, follower);
    stage.call(4);
    assert_eq!(lag(&stage, follower), 0);
    stage.run_for(10 * INTERVAL_NS);
    assert!(lag(&stage, follower) > 0);
    stage.mend_wire();
    stage.settle();
    stage.run_for(2 * SECOND_NS);
    assert_eq!((stage.elections(), lag(&stage, follower)), (before, 0));
}

#[test]
fn a_follower_whose_gap_is_never_repaired_catches_up_after_a_second() {
    let (mut stage, follower) = start();
    let before = stage.elections();
    drop_log_to(&mut stage, follower);
    stage.call(4);
    stage.run_for(SECOND_NS + 2 * INTERVAL_NS);
    assert!(stage.elections()[follower] > before[follower]);
    stage.mend_wire();
    stage.settle();
}

#[test]
fn lost_datagrams_make_no_follower_leave_the_live_log() {
    let mut stage = Stage::losing(1, 20_000);
    stage.log_channel = "aeron:udp?term-length=4m";
    stage.start_all();
    let before = stage.elections();
    stage.call(500);
    stage.settle();
    assert_eq!(stage.elections(), before);
}
