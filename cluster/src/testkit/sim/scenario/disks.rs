//! Fault injection that makes a member's disk stall, fill up or fail for a while.

use std::ops::Range;

use taranis_runtime::{
    cycle::Rng,
    sim::{Act, DiskFaults},
};

use super::Scenario;
use crate::testkit::sim::error::SimError;

/// The duration of a disk fault. The range includes values below and above the cluster's timeouts.
const LASTS_NS: Range<u64> = 300_000_000..12_000_000_000;
const FAILED_SYNCS_PPM: Range<u32> = 20_000..700_000;
/// The delay before a process that has exited is restarted.
const RESTART_NS: u64 = 3_000_000_000;

/// The kind of disk fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DiskFaultKind {
    /// Reads, writes and syncs take seconds.
    Slow,
    /// Like `Slow`, but stores to mapped files block too, so the whole process stalls.
    Frozen,
    /// The disk is full.
    Full,
    /// Some fsync calls fail, and leave their unwritten pages marked clean.
    FailedSyncs,
}

impl DiskFaultKind {
    pub(crate) const ALL: [Self; 4] = [Self::Slow, Self::Frozen, Self::Full, Self::FailedSyncs];

    pub(crate) fn choose(rng: &mut Rng) -> Self {
        Self::ALL[rng.usize(..Self::ALL.len())]
    }
}

/// The member with the faulty disk. It may exit, and is then restarted as by a supervisor.
#[derive(Clone, Copy, Debug)]
pub(super) struct SupervisedMember {
    member: usize,
    /// The time of the restart, if the process has exited.
    restart_ns: Option<u64>,
}

/// Returns how a member's disk behaves when its machine loses power.
pub(super) fn faults_of(seed: u64, member: usize) -> DiskFaults {
    DiskFaults::seeded(seed.wrapping_add(member as u64))
}

impl DiskFaultKind {
    /// Injects a fault into the disk of the leader or a follower, requests a snapshot, and lets the
    /// client send requests up to a total of `bids`. A stall ends by itself. Other faults are
    /// cleared only after all those requests are answered.
    pub(super) fn inject(self, scenario: &mut Scenario<'_>, bids: usize) -> Result<(), SimError> {
        let (leader, follower) = scenario.leader_and_follower()?;
        let member = if scenario.rng.bool() {
            leader
        } else {
            follower
        };
        let (host, lasts_ns) = (scenario.cluster.host(member), scenario.rng.u64(LASTS_NS));
        let until_ns = scenario.cluster.now_ns() + lasts_ns;
        scenario.supervised = Some(SupervisedMember {
            member,
            restart_ns: None,
        });
        scenario.cluster.observer.rules.release_leader();
        self.begin(scenario, member, lasts_ns);
        scenario.let_send(bids);
        scenario.cluster.observer.order_snapshot();
        scenario.wait_for_bids("bids answered while a disk is in trouble", bids)?;
        scenario.pass_until(until_ns)?;
        scenario.cluster.simulation.set_disk_full(host, false);
        scenario
            .cluster
            .simulation
            .set_disk_faults(host, faults_of(scenario.options.seed, member));
        // Wait before ending the supervision, because disk operations that were in flight may still
        // fail and stop the member.
        scenario.pass_until(scenario.cluster.now_ns() + RESTART_NS)?;
        scenario.wait_for_all("all members to be back after a disk was in trouble")?;
        scenario.supervised = None;
        Ok(())
    }

    fn begin(self, scenario: &mut Scenario<'_>, member: usize, lasts_ns: u64) {
        let machine = &scenario.cluster.machines[member];
        match self {
            Self::Slow | Self::Frozen => {
                scenario
                    .cluster
                    .simulation
                    .stall_disk(machine.host, lasts_ns);
                if let Some(process) = machine.process.filter(|_| self == Self::Frozen) {
                    scenario
                        .cluster
                        .simulation
                        .act(Act::Stall(process, lasts_ns));
                }
            }
            Self::Full => scenario
                .cluster
                .simulation
                .set_disk_full(machine.host, true),
            Self::FailedSyncs => {
                let faults = DiskFaults {
                    failed_syncs_ppm: scenario.rng.u32(FAILED_SYNCS_PPM),
                    ..faults_of(scenario.options.seed, member)
                };
                scenario
                    .cluster
                    .simulation
                    .set_disk_faults(machine.host, faults);
            }
        }
    }
}

impl SupervisedMember {
    /// Restarts the member with the faulty disk some time after it has exited or failed to start.
    pub(super) fn supervise(self, scenario: &mut Scenario<'_>) -> Result<(), SimError> {
        let Self { member, restart_ns } = self;
        let now_ns = scenario.cluster.now_ns();
        let is_down = match restart_ns {
            Some(restart_ns) if now_ns < restart_ns => return Ok(()),
            Some(_) => match scenario.start(member) {
                Err(SimError::Start { .. }) => true,
                started => started.map(|()| false)?,
            },
            None => !scenario.cluster.is_alive(member),
        };
        if is_down {
            scenario.cluster.machines[member].process = None;
            scenario.cluster.observer.on_kill(member);
        }
        let restart_ns = is_down.then_some(now_ns + RESTART_NS);
        scenario.supervised = Some(Self { member, restart_ns });
        Ok(())
    }
}
