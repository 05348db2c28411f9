//! An operator who starts a voter on the wrong disk: on empty directories because its own disk was
//! not mounted, and later on that disk again (09 §19.4 K 9).

use std::path::{Path, PathBuf};

use taranis_runtime::sim::Simulation;

use super::{Blackout, Scenario, disks::faults_of};
use crate::testkit::sim::{configs::DATA_DIR, error::SimError, machine::Machine, plan::Power};

/// A brief run on empty directories is shorter than the heartbeat timeout, and a long stop longer.
const BRIEF_NS: u64 = 700_000_000;
const LONG_NS: u64 = 3_000_000_000;

/// The files of a disk that is not mounted.
struct UnmountedDisk(Vec<(PathBuf, Vec<u8>)>);

impl UnmountedDisk {
    /// Takes a machine's files, and leaves it empty directories. Mark files are left out.
    fn take(machine: &Machine, simulation: &mut Simulation) -> Self {
        let mut files = Vec::new();
        for directory in ["archive", "cluster"].map(|it| Path::new(DATA_DIR).join(it)) {
            for file in simulation
                .list(machine.host, &directory)
                .unwrap_or_default()
            {
                let path = directory.join(file.name);
                let bytes = simulation.read_file(machine.host, &path);
                files.extend(bytes.ok().map(|bytes| (path, bytes)));
            }
        }
        machine.wipe(simulation);
        Self(files)
    }

    fn mount(self, machine: &Machine, simulation: &mut Simulation) {
        machine.wipe(simulation);
        for (path, bytes) in self.0 {
            let written = simulation.write_file(machine.host, &path, &bytes);
            written.expect("the disk has held these files before");
        }
    }
}

/// Starts a follower on empty directories, while the client sends requests (bids) up to a total of
/// `bids`.
pub(super) fn inject(scenario: &mut Scenario<'_>, bids: usize) -> Result<(), SimError> {
    let (leader, follower) = scenario.leader_and_follower()?;
    scenario.cluster.observer.rules.release_leader();
    scenario.kill(follower)?;
    let disk = UnmountedDisk::take(
        &scenario.cluster.machines[follower],
        &mut scenario.cluster.simulation,
    );
    scenario.start(follower)?;
    // If kills are power failures, two members are no majority with all data.
    if scenario.plan.power != Power::OfOne && scenario.rng.bool() {
        return_soon(scenario, (leader, follower), disk, bids)?;
    } else {
        return_after_blackout(scenario, follower, disk, bids)?;
    }
    scenario.wait_for_all("all members to be back after a wrong disk")
}

/// The follower gets its own disk back before it is replaced. After a long stop, it must still be
/// able to elect a leader with the third member.
fn return_soon(
    scenario: &mut Scenario<'_>,
    (leader, follower): (usize, usize),
    disk: UnmountedDisk,
    bids: usize,
) -> Result<(), SimError> {
    let until_ns = scenario.cluster.now_ns() + scenario.rng.u64(..BRIEF_NS);
    scenario.pass_until(until_ns)?;
    scenario.kill(follower)?;
    disk.mount(
        &scenario.cluster.machines[follower],
        &mut scenario.cluster.simulation,
    );
    scenario.start(follower)?;
    scenario.wait_for_member(follower)?;
    scenario.kill(follower)?;
    scenario.pass_until(scenario.cluster.now_ns() + LONG_NS)?;
    scenario.kill(leader)?;
    scenario.start(follower)?;
    scenario.serve("bids on two members with all data", bids)?;
    scenario.start(leader)
}

/// The follower rejoins on the empty directories. All machines then lose power, and it boots with
/// its old disk.
fn return_after_blackout(
    scenario: &mut Scenario<'_>,
    follower: usize,
    disk: UnmountedDisk,
    bids: usize,
) -> Result<(), SimError> {
    scenario.wait_for_all("a member to rejoin on empty directories")?;
    let all: Vec<_> = (0..scenario.options.members).collect();
    // The old disk replaces one copy of the log, so the others' copies must have been written back.
    let writeback = all
        .iter()
        .map(|it| faults_of(scenario.options.seed, *it).writeback_ns);
    scenario.pass_until(scenario.cluster.now_ns() + writeback.max().unwrap_or(0) + LONG_NS)?;
    Blackout::cut_power(scenario, &all, None)?;
    disk.mount(
        &scenario.cluster.machines[follower],
        &mut scenario.cluster.simulation,
    );
    all.into_iter().try_for_each(|it| scenario.start(it))?;
    scenario.serve("bids after a boot with an old disk", bids)
}
