//! How long a client waits when the leader is killed (09 §19.4 M and N).

use super::*;

const MS: i64 = 1_000_000;
const TIMEOUT_MS: i64 = 1_000;

/// Cuts or restores the links from a member's machine to the others, which stops its ICMP errors.
fn set_links(stage: &mut Stage, member: usize, act: fn(HostId, HostId) -> Act) {
    let others: Vec<_> = ALL.into_iter().filter(|it| *it != member).collect();
    stage.set_links_from(&[member], &others, act);
}

fn short_timeouts(settings: &mut NodeSettings) {
    let cluster = &mut settings.cluster.context;
    cluster.leader_heartbeat_timeout = Nanos(TIMEOUT_MS * MS);
    cluster.leader_heartbeat_interval = Nanos(200 * MS);
    cluster.election_timeout = Nanos(500 * MS);
    cluster.election_status_interval = Nanos(100 * MS);
    cluster.snapshots_kept = 0;
}

fn short_timeouts_unsynced(settings: &mut NodeSettings) {
    short_timeouts(settings);
    unsynced(settings);
}

/// Kills one leader after the other under load, on a network that filters ICMP. Returns the client's waits in milliseconds, sorted.
fn waits_ms(mut stage: Stage, set: fn(&mut NodeSettings), kills: u64) -> Vec<i64> {
    stage.log_channel = "aeron:udp?term-length=1m";
    stage.set = set;
    stage.start_all();
    let wait_ms = |kill| {
        stage.call(1);
        let leader = stage.settle();
        stage.calls.longest_ns.set(0);
        stage.calls.left.set(i64::MAX);
        stage.run_for(3_000_000 + kill * 137_000);
        set_links(&mut stage, leader, Act::Cut);
        stage.kill(leader);
        stage.call(3);
        set_links(&mut stage, leader, Act::Heal);
        stage.start(leader);
        stage.calls.longest_ns.get() / MS
    };
    let mut waits: Vec<i64> = (0..kills).map(wait_ms).collect();
    waits.sort_unstable();
    waits
}

#[test]
fn nineteen_of_twenty_failovers_take_at_most_the_timeout_and_fifty_milliseconds() {
    let waits = waits_ms(Stage::new(1), short_timeouts, 20);
    assert!(waits[18] <= TIMEOUT_MS + 50, "{waits:?}");
    assert!(waits[0] >= TIMEOUT_MS - 50, "{waits:?}");
}

/// Kills the leader, and returns how long the next three answers take.
fn failover_ms(stage: &mut Stage, leader: usize) -> i64 {
    let killed_ns = stage.now_ns();
    stage.kill(leader);
    stage.call(3);
    (stage.now_ns() - killed_ns).cast_signed() / MS
}

/// Starts a cluster with the default timeouts.
fn with_default_timeouts(are_named: bool) -> Stage {
    let mut stage = Stage::new(1);
    stage.log_channel = "aeron:udp?term-length=1m";
    if are_named {
        stage.members = configs::named_members(ALL.len());
    }
    stage.set = |settings| {
        let (cluster, defaults) = (&mut settings.cluster.context, ModuleContext::default());
        cluster.leader_heartbeat_timeout = defaults.leader_heartbeat_timeout;
        cluster.leader_heartbeat_interval = defaults.leader_heartbeat_interval;
        cluster.election_timeout = defaults.election_timeout;
        cluster.election_status_interval = defaults.election_status_interval;
        cluster.startup_canvass_timeout = defaults.startup_canvass_timeout;
    };
    stage.start_all();
    stage
}

#[test]
fn a_crashed_leader_is_replaced_within_300_ms_at_the_default_timeouts() {
    for are_named in [false, true] {
        let mut stage = with_default_timeouts(are_named);
        for (load, idle_ms) in [(i64::MAX, 3), (0, 70), (0, 190)] {
            stage.call(1);
            let leader = stage.settle();
            stage.calls.left.set(load);
            stage.run_for(idle_ms * MS.unsigned_abs());
            let took_ms = failover_ms(&mut stage, leader);
            assert!(took_ms <= 300, "{took_ms} ms, names: {are_named}");
            stage.start(leader);
        }
    }
}

/// Each datagram for the leader's consensus port arrives, but gets a forged refusal too.
#[test]
fn a_leader_that_answers_keeps_its_role_in_spite_of_refusals() {
    let mut stage = with_default_timeouts(false);
    let leader = stage.settle();
    let before = stage.elections();
    assert!(before.iter().all(Option::is_some));
    let (seen, sources) = channel();
    stage.set_wire(move |datagram| {
        if datagram.to == (address(leader), CONSENSUS_PORT).into() {
            seen.send(datagram.from).unwrap();
        }
        Fate::Pass
    });
    let mut sent = 0;
    for _ in 0..200 {
        stage.run_for(10 * MS.unsigned_abs());
        for from in sources.try_iter().collect::<Vec<_>>() {
            stage.cluster.simulation.forge_refusal(from);
            sent += 1;
        }
    }
    // Without probes, two followers send about 60 datagrams in that time.
    assert!(sent > 120, "{sent}");
    assert_eq!((stage.elections(), stage.settle()), (before, leader));
}

/// Each step of a failover depends on a single datagram, so a lost one must be noticed early for
/// the client's wait to stay within 50 ms of the heartbeat timeout.
#[test]
#[ignore = "long"]
fn nineteen_of_twenty_failovers_meet_that_bound_if_one_datagram_in_a_hundred_is_lost() {
    let waits = waits_ms(Stage::losing(1, 10_000), short_timeouts, 40);
    assert!(waits[37] <= TIMEOUT_MS + 50, "{waits:?}");
}

/// With slow disks, the second candidate's nomination delay ends before the first has its term on
/// disk, so both stand in the same term. That split vote must cost only disk writes, and no
/// election timeout.
#[test]
fn a_slow_disk_costs_a_failover_its_writes_and_no_ballot_timeout() {
    const WRITE_MS: i64 = 150;
    // The most disk writes in a row that the client waits for: nine in an election, one more for the split
    // vote, and two for the client's message. A member that syncs also writes the copy of each vote.
    let levels: [fn(&mut NodeSettings); 2] = [short_timeouts, short_timeouts_unsynced];
    for (set, writes) in levels.into_iter().zip([15, 12]) {
        let stage = Stage::in_world(1, |world| {
            world.disk.buffered_write = Delay::exactly((WRITE_MS * MS).unsigned_abs());
            world.disk.direct_write = world.disk.buffered_write;
        });
        let waits = waits_ms(stage, set, 5);
        assert!(waits[4] <= TIMEOUT_MS + writes * WRITE_MS, "{waits:?}");
    }
}

/// A busy client on a follower's machine uses up the refusals that Linux grants to that address.
#[test]
fn a_follower_that_gets_no_refusals_learns_of_them_from_the_other() {
    let mut stage = with_default_timeouts(false);
    for deprived in [1, 2] {
        stage.call(1);
        let leader = stage.settle();
        let (from, to) = (stage.host(leader), stage.host((leader + deprived) % 3));
        stage.act(Act::Cut(from, to));
        let took_ms = failover_ms(&mut stage, leader);
        assert!(took_ms <= 300, "{took_ms} ms");
        stage.act(Act::Heal(from, to));
        stage.start(leader);
    }
}
