//! Tests in which members return with the same hostnames but other addresses, as recreated
//! containers do.

use std::net::IpAddr;

use taranis_runtime::sim::{Delay, Simulation};

use crate::{
    node::{Members, NodeSettings, ThreadingMode},
    testkit::sim::{
        configs::{self, machine_of},
        machine::{Machine, add_member},
        observer::Observer,
        scenes::{
            fixtures::messages::Messages,
            slow_names::{Idle, SECOND_NS, TYPES},
        },
    },
};

const MEMBERS: usize = 3;

struct Cluster {
    simulation: Simulation,
    machines: Vec<Machine>,
    members: Members,
    observer: Observer,
}

fn name(member: usize) -> String {
    format!("node{member}")
}

/// Returns the address with which a member's machine starts.
fn address(member: usize) -> IpAddr {
    [10, 0, 0, machine_of(member)].into()
}

/// Replaces the members' IP addresses in `text` with their hostnames.
fn named(text: &str) -> String {
    (0..MEMBERS).fold(text.to_owned(), |text, member| {
        text.replace(&format!("10.0.0.{}", machine_of(member)), &name(member))
    })
}

impl Cluster {
    fn start() -> Self {
        let mut world = configs::world(11);
        world.unknown_name = Delay::between(10 * SECOND_NS, 10 * SECOND_NS + 1);
        let mut simulation = Simulation::new(world);
        let machines = (0..MEMBERS).map(|member| Machine::node(&mut simulation, member));
        let machines = machines.collect();
        let mut cluster = Self {
            simulation,
            machines,
            members: configs::named_members(MEMBERS),
            observer: Observer::new(MEMBERS, TYPES),
        };
        (0..MEMBERS).for_each(|member| cluster.start_member(member));
        cluster
    }

    fn settings(&self, member: usize) -> NodeSettings {
        let mut settings = configs::node(&self.members, member, ThreadingMode::Shared);
        for channel in [
            &mut settings.archive.server.replication_channel,
            &mut settings.cluster.context.replication_channel,
        ] {
            *channel = named(channel);
        }
        settings
    }

    fn start_member(&mut self, member: usize) {
        self.start_with(member, &self.settings(member));
    }

    fn start_with(&mut self, member: usize, settings: &NodeSettings) {
        let observed = (&mut self.observer, member);
        self.machines[member].start_member(&mut self.simulation, observed, settings, |builder| {
            add_member(builder, settings, Box::new(Idle))
        });
    }

    /// Kills the first member of each pair, and gives it the first address of the second.
    fn exchange(&mut self, pairs: &[(usize, usize)]) {
        for &(member, _) in pairs {
            self.kill(member);
            self.simulation.move_host(self.machines[member].host, &[]);
        }
        for &(member, other) in pairs {
            let host = self.machines[member].host;
            self.simulation.move_host(host, &[address(other)]);
        }
    }

    fn kill(&mut self, member: usize) {
        let observed = (&mut self.observer, member);
        self.machines[member].kill_member(&mut self.simulation, observed, 0);
    }

    /// Waits until these members have finished their election and there is a leader. Returns the
    /// leader and the elapsed time.
    fn settle(&mut self, wanted: &[usize]) -> (usize, u64) {
        let began_ns = self.simulation.now_ns();
        for _ in 0..600 {
            self.simulation.run_for(SECOND_NS / 10);
            let is_settled = self.observer.are_settled(wanted.iter().copied());
            if let Some(leader) = self.observer.leader().filter(|_| is_settled) {
                return (leader, self.simulation.now_ns() - began_ns);
            }
        }
        panic!("{wanted:?}: {:?}", self.simulation.take_faults());
    }
}

#[test]
fn a_member_that_comes_back_with_another_address_is_found_again() {
    let mut cluster = Cluster::start();
    let (leader, _) = cluster.settle(&[0, 1, 2]);
    let (moved, third) = ((leader + 1) % MEMBERS, (leader + 2) % MEMBERS);
    cluster.kill(moved);
    let host = cluster.machines[moved].host;
    cluster.simulation.move_host(host, &[[10, 0, 0, 77].into()]);
    cluster.start_member(moved);
    let (_, took_ns) = cluster.settle(&[0, 1, 2]);
    assert!(took_ns < 15 * SECOND_NS, "{took_ns}");

    // Without the leader, the quorum needs the moved member. The third member must reach it
    // although it has not seen the new address yet.
    cluster.kill(leader);
    cluster.settle(&[moved, third]);
}

#[test]
fn members_that_restart_with_each_others_addresses_meet_once_the_names_are_right() {
    let mut cluster = Cluster::start();
    cluster.settle(&[0, 1, 2]);
    let pairs = [(0, 1), (1, 2), (2, 0)];
    cluster.exchange(&pairs);
    for member in 0..MEMBERS {
        cluster
            .simulation
            .set_name(&name(member), &[address(member)]);
    }
    for (member, other) in pairs {
        // A container knows its own address at once.
        let own = |text: String| text.replace(&name(member), &address(other).to_string());
        let members = own(cluster.members.to_string()).parse().unwrap();
        let mut settings = configs::node(&members, member, ThreadingMode::Shared);
        for channel in [
            &mut settings.archive.server.replication_channel,
            &mut settings.cluster.context.replication_channel,
        ] {
            *channel = own(named(channel));
        }
        cluster.start_with(member, &settings);
    }
    cluster.simulation.run_for(3 * SECOND_NS);
    for (member, other) in pairs {
        cluster
            .simulation
            .set_name(&name(member), &[address(other)]);
    }
    let (_, took_ns) = cluster.settle(&[0, 1, 2]);
    assert!(took_ns < 10 * SECOND_NS, "{took_ns}");
}

#[test]
fn a_leader_finds_the_follower_whose_address_another_has_taken() {
    let mut cluster = Cluster::start();
    let (leader, _) = cluster.settle(&[0, 1, 2]);
    let (moved, heir) = ((leader + 1) % MEMBERS, (leader + 2) % MEMBERS);
    cluster.exchange(&[(moved, 7), (heir, moved)]);
    cluster.start_member(heir);
    cluster.start_member(moved);
    let (_, took_ns) = cluster.settle(&[0, 1, 2]);
    assert!(took_ns < 10 * SECOND_NS, "{took_ns}");
}

#[test]
fn a_stale_name_does_not_make_one_node_look_like_two() {
    let mut cluster = Cluster::start();
    let (leader, _) = cluster.settle(&[0, 1, 2]);
    let (absent, heir) = ((leader + 1) % MEMBERS, (leader + 2) % MEMBERS);
    let messages = Messages::capture();
    cluster.exchange(&[(absent, 7), (heir, absent)]);
    cluster
        .simulation
        .set_name(&name(absent), &[address(absent)]);
    cluster.start_member(heir);
    cluster.settle(&[leader, heir]);
    cluster.simulation.run_for(5 * SECOND_NS);
    messages.assert_not_logged("two nodes");
}

#[test]
fn a_member_restarts_at_once_although_the_name_of_an_absent_one_is_slow() {
    let mut cluster = Cluster::start();
    cluster.settle(&[0, 1, 2]);
    cluster.kill(0);
    cluster.simulation.set_name(&name(0), &[]);
    let follower = 3 - cluster.settle(&[1, 2]).0;
    cluster.kill(follower);
    cluster.start_member(follower);
    let (_, took_ns) = cluster.settle(&[1, 2]);
    assert!(took_ns < 8 * SECOND_NS, "{took_ns}");
}

/// No member hears another, so no message shows that the names resolve again.
#[test]
fn members_meet_soon_after_the_name_server_has_recovered() {
    let mut cluster = Cluster::start();
    cluster.settle(&[0, 1, 2]);
    for member in 0..MEMBERS {
        cluster.kill(member);
        cluster.simulation.set_name(&name(member), &[]);
    }
    for member in 0..MEMBERS {
        let own = |text: String| text.replace(&name(member), &address(member).to_string());
        let members = own(cluster.members.to_string()).parse().unwrap();
        let settings = configs::node(&members, member, ThreadingMode::Shared);
        cluster.start_with(member, &settings);
    }
    cluster.simulation.run_for(11 * SECOND_NS);
    for member in 0..MEMBERS {
        cluster
            .simulation
            .set_name(&name(member), &[address(member)]);
    }
    let (_, took_ns) = cluster.settle(&[0, 1, 2]);
    assert!(took_ns < 15 * SECOND_NS, "{took_ns}");
}
