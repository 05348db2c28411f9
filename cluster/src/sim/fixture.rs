//! The steps that the simulation tests' fixtures share: creating machines, starting and killing
//! their processes, and checking that an election is over.

use taranis_runtime::sim::Simulation;

use super::{configs::machine_of, machine::Machine, observer::Observer};
use crate::node::{NodeBuilder, NodeError, NodeSettings};

impl Machine {
    /// Creates the machine with index `at`, whose hostname is `node` followed by that index.
    pub(super) fn node(simulation: &mut Simulation, at: usize) -> Self {
        Self::new(simulation, &format!("node{at}"), machine_of(at))
    }

    /// Starts the process as [`Self::start`] does, and lets the observer watch it as `member`.
    #[track_caller]
    pub(super) fn start_member(
        &mut self,
        simulation: &mut Simulation,
        (observer, member): (&mut Observer, usize),
        settings: &NodeSettings,
        add: impl FnOnce(&mut NodeBuilder) -> Result<(), NodeError>,
    ) {
        self.start(simulation, settings, add).unwrap();
        observer.on_start(member, &simulation.names(self.host));
    }

    /// Kills the process after `steps` more simulation steps, waits until it is dead, and tells the
    /// observer.
    pub(super) fn kill_member(
        &self,
        simulation: &mut Simulation,
        (observer, member): (&mut Observer, usize),
        steps: u64,
    ) {
        self.kill_after(simulation, steps);
        while self.is_alive(simulation) {
            simulation.run_for(1_000_000);
        }
        observer.on_kill(member);
    }
}

impl Observer {
    /// Returns whether all of these members have finished their election.
    pub(super) fn are_settled(&mut self, members: impl IntoIterator<Item = usize>) -> bool {
        let mut members = members.into_iter();
        members.all(|member| self.shown(member).is_some_and(|shown| shown.is_settled()))
    }
}

/// Adds the components of a backup node: driver, archive and cluster backup.
pub(super) fn add_backup(
    parts: &mut NodeBuilder,
    settings: &NodeSettings,
) -> Result<(), NodeError> {
    parts.add_driver(settings)?;
    parts.add_archive(settings)?;
    parts.add_backup(settings)
}
