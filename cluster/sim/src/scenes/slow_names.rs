//! A test in which the third member is down, and every lookup of its hostname is slow and then
//! fails.

use super::*;

const LOOK_UP_NS: u64 = 10 * SECOND_NS;

/// Returns three members, of which the last has a hostname that does not resolve.
fn members() -> Members {
    let text = configs::members(3).to_string();
    text.replace("10.0.0.3", "absent").parse().unwrap()
}

/// A slow name lookup in the driver must not block the commands that the leader needs.
#[test]
fn a_leader_settles_while_the_name_of_an_absent_member_is_looked_up() {
    let mut world = configs::world(7);
    world.unknown_name = Delay::between(LOOK_UP_NS, LOOK_UP_NS + 1);
    // This test does not depend on low latency.
    world.longest_idle_ns = 5_000_000;
    let mut cluster = SimCluster::new(world, 2);
    for member in 0..2 {
        let mut settings = configs::node(&members(), member, ThreadingMode::Shared);
        settings.cluster.context.bootstrap = true;
        cluster.start(member, &settings, Idle);
    }
    cluster.run_for(15 * SECOND_NS);
    let term = |cluster: &mut SimCluster| cluster.leader().map(|it| cluster.state(it).term);
    let settled = term(&mut cluster);
    assert!(settled.is_some(), "no leader: {:?}", cluster.take_faults());
    cluster.run_for(8 * SECOND_NS);
    assert_eq!(term(&mut cluster), settled, "{:?}", cluster.take_faults());
}
