//! How long a client waits when the leader is killed (09 §19.4 M).

use taranis_runtime::{config::Nanos, sim::Delay};

use crate::testkit::sim::{configs, scenes::fixtures::stage::Stage};

const MS: i64 = 1_000_000;
const TIMEOUT_MS: i64 = 1_000;

/// Kills one leader after the other under load. Returns the client's waits in milliseconds, sorted.
fn waits_ms(mut stage: Stage, kills: u64) -> Vec<i64> {
    stage.log_channel = "aeron:udp?term-length=1m";
    stage.set = |settings| {
        let cluster = &mut settings.cluster.context;
        cluster.leader_heartbeat_timeout = Nanos(TIMEOUT_MS * MS);
        cluster.leader_heartbeat_interval = Nanos(200 * MS);
        cluster.election_timeout = Nanos(500 * MS);
        cluster.election_status_interval = Nanos(100 * MS);
        cluster.snapshots_kept = 0;
    };
    stage.start_all();
    let wait_ms = |kill| {
        stage.call(1);
        let leader = stage.settle();
        stage.calls.longest_ns.set(0);
        stage.calls.left.set(i64::MAX);
        stage.cluster.run_for(3_000_000 + kill * 137_000);
        stage.kill(leader);
        stage.call(3);
        stage.start(leader);
        stage.calls.longest_ns.get() / MS
    };
    let mut waits: Vec<i64> = (0..kills).map(wait_ms).collect();
    waits.sort_unstable();
    waits
}

#[test]
fn nineteen_of_twenty_failovers_take_at_most_the_timeout_and_fifty_milliseconds() {
    let waits = waits_ms(Stage::new(1), 20);
    assert!(waits[18] <= TIMEOUT_MS + 50, "{waits:?}");
}

/// Each step of a failover depends on a single datagram, so a lost one must be noticed early for
/// the client's wait to stay within 50 ms of the heartbeat timeout.
#[test]
fn nineteen_of_twenty_failovers_meet_that_bound_if_one_datagram_in_a_hundred_is_lost() {
    let waits = waits_ms(Stage::losing(1, 10_000), 40);
    assert!(waits[37] <= TIMEOUT_MS + 50, "{waits:?}");
}

/// With slow disks, the second candidate's nomination delay ends before the first has its term on
/// disk, so both stand in the same term. That split vote must cost only disk writes, and no
/// election timeout.
#[test]
fn a_slow_disk_costs_a_failover_its_writes_and_no_ballot_timeout() {
    const WRITE_MS: i64 = 150;
    /// The most disk writes in a row that the client waits for: nine in an election, one more for
    /// the split vote, and two for the client's message.
    const WRITES: i64 = 12;
    let mut world = configs::world(1);
    let write_ns = (WRITE_MS * MS).unsigned_abs();
    world.link.loss_ppm = 0;
    world.disk.slow_ppm = 0;
    world.disk.buffered_write = Delay::between(write_ns, write_ns);
    world.disk.direct_write = world.disk.buffered_write;
    let waits = waits_ms(Stage::in_world(world), 5);
    assert!(waits[4] <= TIMEOUT_MS + WRITES * WRITE_MS, "{waits:?}");
}
