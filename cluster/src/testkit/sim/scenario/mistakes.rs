//! Faults that a member cannot see in its own log: a file system that fails and is mounted again
//! without a reboot, and a start on the disk of another cluster (09 §19.4 D and I).

use super::Scenario;
use crate::{
    node::{Member, Members},
    testkit::sim::{
        configs, error::SimError, options::Options, plan::Plan,
        workloads::timer_workload::TimerWorkload,
    },
};

/// Long enough for two members to finish their startup canvass and to elect a leader.
const ELECTION_NS: u64 = 6_000_000_000;
/// Long enough for a cluster of one member to begin a term and to store its identity.
const TERM_NS: u64 = 300_000_000;

/// A fault that the member cannot see in its own log.
#[derive(Clone, Copy, Debug)]
pub(super) enum Mistake {
    Remount,
    ForeignDisk,
}

impl Mistake {
    /// Selects a remount in one third of the seeds, and another cluster's disk in another third.
    pub(super) fn of(options: &Options, plan: &Plan) -> Option<Self> {
        match options.seed % 3 {
            _ if options.members != 3 || plan.blackout.is_some() => None,
            0 => Some(Self::Remount),
            1 => Some(Self::ForeignDisk),
            _ => None,
        }
    }

    /// Injects the fault while the client sends requests (bids) up to a total of `bids`.
    pub(super) fn inject(self, scenario: &mut Scenario<'_>, bids: usize) -> Result<(), SimError> {
        match self {
            Self::Remount => Self::remount(scenario, bids),
            Self::ForeignDisk => Self::start_on_foreign_disk(scenario, bids),
        }
    }

    /// Lets only the leader and one follower receive some bids. That follower's file system then
    /// fails and loses its unsynced data. The follower must not elect the third member, which lacks
    /// those bids, while the leader is down.
    fn remount(scenario: &mut Scenario<'_>, bids: usize) -> Result<(), SimError> {
        let (leader, follower) = scenario.leader_and_follower()?;
        let behind = 3 - leader - follower;
        scenario.cluster.observer.rules.release_leader();
        scenario.kill(behind)?;
        scenario.serve("bids that only two members have", bids)?;
        let machine = &mut scenario.cluster.machines[follower];
        scenario.cluster.simulation.fail_file_system(machine.host);
        machine.process = None;
        scenario.cluster.observer.on_kill(follower);
        // Kill only the leader's process. Its machine keeps its page cache, and with it every
        // answered bid.
        let process = scenario.cluster.machines[leader].process;
        scenario.cluster.machines[leader].kill_after(&mut scenario.cluster.simulation, 0);
        scenario.cluster.machines[leader].process = None;
        scenario.wait("the leader's kill", |scenario| {
            process.is_none_or(|process| !scenario.cluster.simulation.is_alive(process))
        })?;
        scenario.cluster.observer.on_kill(leader);
        scenario.start(follower)?;
        scenario.start(behind)?;
        scenario.pass_until(scenario.cluster.now_ns() + ELECTION_NS)?;
        scenario.start(leader)?;
        scenario.wait_for_all("all members to be back after a remount")
    }

    /// A follower returns with the disk of a cluster that has seen more terms. The others must keep
    /// their leader and serve, and the follower must join once its disk is emptied.
    fn start_on_foreign_disk(scenario: &mut Scenario<'_>, bids: usize) -> Result<(), SimError> {
        let (leader, follower) = scenario.leader_and_follower()?;
        let term = scenario
            .cluster
            .observer
            .shown(leader)
            .map_or(0, |shown| shown.term);
        scenario.kill(follower)?;
        scenario.cluster.wipe(follower);
        for _ in 0..term + 3 {
            Self::run_alone(scenario, follower)?;
        }
        scenario.cluster.observer.rules.keep_leader();
        scenario.start(follower)?;
        // The invariants apply only to members of this cluster, so stop observing this one.
        scenario.cluster.observer.on_kill(follower);
        scenario.pass_until(scenario.cluster.now_ns() + ELECTION_NS)?;
        scenario.serve("bids beside a member of another cluster", bids)?;
        scenario.kill(follower)?;
        scenario.cluster.wipe(follower);
        scenario.start(follower)?;
        scenario.wait_for_all("all members to be back after a foreign disk")
    }

    /// Runs a single-member cluster on a member's machine for one term, on ports that the other
    /// members do not know.
    fn run_alone(scenario: &mut Scenario<'_>, member: usize) -> Result<(), SimError> {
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
        let settings = configs::node(&members, member, scenario.plan.threading_mode);
        let service = Box::new(TimerWorkload::around((scenario.options.service)()));
        scenario.start_processes(member, settings, service, 0)?;
        scenario.pass_until(scenario.cluster.now_ns() + TERM_NS)?;
        scenario.kill(member)
    }
}
