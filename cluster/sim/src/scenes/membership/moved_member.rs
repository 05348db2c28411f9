//! Tests in which members return with the same hostnames but other addresses, as recreated
//! containers do.

use super::*;

const MEMBERS: usize = 3;

fn name(member: usize) -> String {
    format!("node{member}")
}

/// Replaces the members' IP addresses in `text` with their hostnames.
fn named(text: &str) -> String {
    (0..MEMBERS).fold(text.to_owned(), |text, member| {
        text.replace(&format!("10.0.0.{}", machine_of(member)), &name(member))
    })
}

/// Returns a member's settings. `own` rewrites the text of the list of members, which has hostnames.
fn settings_of(member: usize, own: impl Fn(String) -> String) -> NodeSettings {
    let members = own(configs::named_members(MEMBERS).to_string());
    configs::node(&members.parse().unwrap(), member, ThreadingMode::Shared)
}

/// Starts all members, and returns their leader too.
fn start() -> (SimCluster, usize) {
    let mut world = configs::world(11);
    world.unknown_name = Delay::between(10 * SECOND_NS, 10 * SECOND_NS + 1);
    let mut cluster = SimCluster::new(world, MEMBERS);
    (0..MEMBERS).for_each(|member| cluster.start_named(member));
    let (leader, _) = cluster.settle(&ALL);
    (cluster, leader)
}

impl SimCluster {
    /// Starts a member that knows all members by their hostnames.
    fn start_named(&mut self, member: usize) {
        self.start_resolving(member, |text| text);
    }

    /// Like `start_named`. `own` rewrites the text of the members and of the replication channels.
    fn start_resolving(&mut self, member: usize, own: impl Fn(String) -> String) {
        let mut settings = settings_of(member, &own);
        for channel in [
            &mut settings.archive.server.replication_channel,
            &mut settings.cluster.context.replication_channel,
        ] {
            *channel = own(named(channel));
        }
        self.start(member, &settings, Idle);
    }

    /// Makes a member's hostname resolve to the first address of `other`.
    fn point_name(&mut self, member: usize, other: usize) {
        self.simulation.set_name(&name(member), &[address(other)]);
    }

    #[track_caller]
    fn assert_all_settle_within(&mut self, seconds: u64) {
        let (_, took_ns) = self.settle(&ALL);
        assert!(took_ns < seconds * SECOND_NS, "{took_ns}");
    }

    /// Kills the first member of each pair, and gives it the first address of the second.
    fn exchange(&mut self, pairs: &[(usize, usize)]) {
        for &(member, _) in pairs {
            self.kill(member, 0);
            self.simulation.move_host(self.machines[member].host, &[]);
        }
        for &(member, other) in pairs {
            self.move_to(member, machine_of(other));
        }
    }

    /// Waits until these members have finished their election and there is a leader. Returns the
    /// leader and the elapsed time.
    fn settle(&mut self, wanted: &[usize]) -> (usize, u64) {
        let began_ns = self.simulation.now_ns();
        for _ in 0..600 {
            self.simulation.run_for(SECOND_NS / 10);
            let is_settled = self.are_settled(wanted.iter().copied());
            if let Some(leader) = self.observer.leader().filter(|_| is_settled) {
                return (leader, self.simulation.now_ns() - began_ns);
            }
        }
        panic!("{wanted:?}: {:?}", self.simulation.take_faults());
    }
}

#[test]
fn a_member_that_comes_back_with_another_address_is_found_again() {
    let (mut cluster, leader) = start();
    let (moved, third) = ((leader + 1) % MEMBERS, (leader + 2) % MEMBERS);
    cluster.kill(moved, 0);
    cluster.move_to(moved, 77);
    cluster.start_named(moved);
    cluster.assert_all_settle_within(15);

    // Without the leader, the quorum needs the moved member. The third member must reach it
    // although it has not seen the new address yet.
    cluster.kill(leader, 0);
    cluster.settle(&[moved, third]);
}

#[test]
fn members_that_restart_with_each_others_addresses_meet_once_the_names_are_right() {
    let (mut cluster, _) = start();
    let pairs = [(0, 1), (1, 2), (2, 0)];
    cluster.exchange(&pairs);
    for member in 0..MEMBERS {
        cluster.point_name(member, member);
    }
    for (member, other) in pairs {
        // A container knows its own address at once.
        let own = |text: String| text.replace(&name(member), &address(other).to_string());
        cluster.start_resolving(member, own);
    }
    cluster.run_for(3 * SECOND_NS);
    for (member, other) in pairs {
        cluster.point_name(member, other);
    }
    cluster.assert_all_settle_within(10);
}

#[test]
fn a_leader_finds_the_follower_whose_address_another_has_taken() {
    let (mut cluster, leader) = start();
    let (moved, heir) = ((leader + 1) % MEMBERS, (leader + 2) % MEMBERS);
    cluster.exchange(&[(moved, 7), (heir, moved)]);
    cluster.start_named(heir);
    cluster.start_named(moved);
    cluster.assert_all_settle_within(10);
}

#[test]
fn a_stale_name_does_not_make_one_node_look_like_two() {
    let (mut cluster, leader) = start();
    let (absent, heir) = ((leader + 1) % MEMBERS, (leader + 2) % MEMBERS);
    let messages = Messages::capture();
    cluster.exchange(&[(absent, 7), (heir, absent)]);
    cluster.point_name(absent, absent);
    cluster.start_named(heir);
    cluster.settle(&[leader, heir]);
    cluster.run_for(5 * SECOND_NS);
    messages.assert_not_logged("two nodes");
}

#[test]
fn a_member_restarts_at_once_although_the_name_of_an_absent_one_is_slow() {
    let (mut cluster, _) = start();
    cluster.kill(0, 0);
    cluster.simulation.set_name(&name(0), &[]);
    let follower = 3 - cluster.settle(&[1, 2]).0;
    cluster.kill(follower, 0);
    cluster.start_named(follower);
    let (_, took_ns) = cluster.settle(&[1, 2]);
    assert!(took_ns < 8 * SECOND_NS, "{took_ns}");
}

/// No member hears another, so no message shows that the names resolve again.
#[test]
fn members_meet_soon_after_the_name_server_has_recovered() {
    let (mut cluster, _) = start();
    for member in 0..MEMBERS {
        cluster.kill(member, 0);
        cluster.simulation.set_name(&name(member), &[]);
    }
    for member in 0..MEMBERS {
        let own = |text: String| text.replace(&name(member), &address(member).to_string());
        cluster.start(member, &settings_of(member, own), Idle);
    }
    cluster.run_for(11 * SECOND_NS);
    for member in 0..MEMBERS {
        cluster.point_name(member, member);
    }
    cluster.assert_all_settle_within(15);
}
