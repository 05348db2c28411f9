//! The steps that the simulation tests' fixtures share: creating machines, starting and killing
//! their processes, and checking that an election is over.

use std::path::Path;

use taranis_runtime::sim::{HostId, Simulation};

use super::{
    configs::{DATA_DIR, machine_of},
    machine::Machine,
    observer::Observer,
};
use crate::{
    node::{NodeBuilder, NodeError, NodeSettings},
    recording_log::layout,
};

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

/// Returns the frames' payloads in the first segment of a member's latest snapshot of a service.
pub(super) fn snapshot_messages(
    simulation: &Simulation,
    host: HostId,
    service_id: i32,
) -> Vec<Vec<u8>> {
    let read = |name: String| simulation.read_file(host, &Path::new(DATA_DIR).join(name));
    let entries = layout::entries(&read(format!("cluster/{}", layout::FILE_NAME)).unwrap());
    let mut entries = entries.unwrap().into_iter();
    let snapshot = entries.rfind(|it| it.is_valid_snapshot() && it.service_id == service_id);
    let segment = read(format!("archive/{}-0.rec", snapshot.unwrap().recording_id)).unwrap();
    let (mut frames, mut messages) = (&segment[..], Vec::new());
    while let Some(length @ 32..) = frames
        .first_chunk()
        .map(|it| u32::from_le_bytes(*it) as usize)
    {
        messages.push(frames[32..length].to_vec());
        frames = &frames[length.next_multiple_of(32)..];
    }
    messages
}
