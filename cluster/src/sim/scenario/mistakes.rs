//! Faults that a member cannot see in its own log: a file system that fails and is mounted again
//! without a reboot, and a start on the disk of another cluster (09 §19.4 D and I).

use super::Scenario;
use crate::{
    node::{Member, Members},
    sim::{configs, error::SimError, machine, timer_workload::TimerWorkload},
};

/// Long enough for two members to finish their startup canvass and to elect a leader.
const ELECTION_NS: u64 = 6_000_000_000;
/// Long enough for a cluster of one member to begin a term and to store its identity.
const TERM_NS: u64 = 300_000_000;

impl Scenario<'_> {
    /// Injects a remount in one third of the seeds, and another cluster's disk in another third,
    /// while the client sends requests (bids) up to a total of `bids`.
    pub(super) fn remount_or_swap_disk(&mut self, bids: usize) -> Result<(), SimError> {
        if self.options.members != 3 || self.plan.blackout.is_some() {
            return Ok(());
        }
        match self.options.seed % 3 {
            0 => self.remount(bids),
            1 => self.start_on_foreign_disk(bids),
            _ => Ok(()),
        }
    }

    /// Lets only the leader and one follower receive some bids. That follower's file system then
    /// fails and loses its unsynced data. The follower must not elect the third member, which lacks
    /// those bids, while the leader is down.
    fn remount(&mut self, bids: usize) -> Result<(), SimError> {
        let (leader, follower) = self.leader_and_follower()?;
        let behind = 3 - leader - follower;
        self.observer.rules.release_leader();
        self.kill(behind)?;
        self.serve("bids that only two members have", bids)?;
        let machine = &mut self.machines[follower];
        self.simulation.fail_file_system(machine.host);
        machine.process = None;
        self.observer.on_kill(follower);
        // Kill only the leader's process. Its machine keeps its page cache, and with it every
        // answered bid.
        let process = self.machines[leader].process;
        self.machines[leader].kill_after(&mut self.simulation, 0);
        self.machines[leader].process = None;
        self.wait("the leader's kill", |scenario| {
            process.is_none_or(|process| !scenario.simulation.is_alive(process))
        })?;
        self.observer.on_kill(leader);
        self.start(follower)?;
        self.start(behind)?;
        self.pass_until(self.simulation.now_ns() + ELECTION_NS)?;
        self.start(leader)?;
        self.wait_for_all("all members to be back after a remount")
    }

    /// A follower returns with the disk of a cluster that has seen more terms. The others must keep
    /// their leader and serve, and the follower must join once its disk is emptied.
    fn start_on_foreign_disk(&mut self, bids: usize) -> Result<(), SimError> {
        let (leader, follower) = self.leader_and_follower()?;
        let term = self.observer.shown(leader).map_or(0, |shown| shown.term);
        self.kill(follower)?;
        self.machines[follower].wipe(&mut self.simulation);
        for _ in 0..term + 3 {
            self.run_alone(follower)?;
        }
        self.observer.rules.keep_leader();
        self.start(follower)?;
        // The invariants apply only to members of this cluster, so stop observing this one.
        self.observer.on_kill(follower);
        self.pass_until(self.simulation.now_ns() + ELECTION_NS)?;
        self.serve("bids beside a member of another cluster", bids)?;
        self.kill(follower)?;
        self.machines[follower].wipe(&mut self.simulation);
        self.start(follower)?;
        self.wait_for_all("all members to be back after a foreign disk")
    }

    /// Runs a single-member cluster on a member's machine for one term, on ports that the other
    /// members do not know.
    fn run_alone(&mut self, member: usize) -> Result<(), SimError> {
        let number = configs::machine_of(member);
        let endpoint = |port: u16| format!("10.0.0.{number}:{port}");
        let alone = Member {
            id: i32::from(number) - 1,
            ingress: endpoint(21_001),
            consensus: endpoint(21_002),
            log: endpoint(21_003),
            catchup: endpoint(0),
            archive: endpoint(21_004),
            archive_response: None,
            egress_response: None,
        };
        let members = Members::new(vec![alone]).expect("the endpoints have ports");
        let settings = configs::node(&members, member, self.plan.threading_mode);
        let service = Box::new(TimerWorkload::around((self.options.service)()));
        self.machines[member].start(&mut self.simulation, &settings, |parts| {
            machine::add_member(parts, &settings, service)
        })?;
        self.pass_until(self.simulation.now_ns() + TERM_NS)?;
        self.kill(member)
    }
}
