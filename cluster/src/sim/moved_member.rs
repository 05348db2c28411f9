//! A test in which a member returns with the same hostname but a new address, as a recreated
//! container does.

use taranis_runtime::sim::Simulation;

use super::{
    configs::{self, machine_of},
    machine::{Machine, add_member},
    observer::Observer,
    slow_names::{Idle, SECOND_NS, TYPES},
};
use crate::node::{Members, NodeSettings, ThreadingMode};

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

/// Replaces the members' IP addresses in `text` with their hostnames.
fn named(text: &str) -> String {
    (0..MEMBERS).fold(text.to_owned(), |text, member| {
        text.replace(&format!("10.0.0.{}", machine_of(member)), &name(member))
    })
}

impl Cluster {
    fn start() -> Self {
        let mut simulation = Simulation::new(configs::world(11));
        let mut members: Vec<_> = configs::members(MEMBERS).iter().cloned().collect();
        for member in &mut members {
            for endpoint in [
                &mut member.ingress,
                &mut member.consensus,
                &mut member.log,
                &mut member.catchup,
                &mut member.archive,
            ] {
                *endpoint = named(endpoint);
            }
        }
        let machines = (0..MEMBERS).map(|member| Machine::node(&mut simulation, member));
        let machines = machines.collect();
        let mut cluster = Self {
            simulation,
            machines,
            members: Members::new(members).unwrap(),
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
        let (settings, machine) = (self.settings(member), &mut self.machines[member]);
        let observed = (&mut self.observer, member);
        machine.start_member(&mut self.simulation, observed, &settings, |parts| {
            add_member(parts, &settings, Box::new(Idle))
        });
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
