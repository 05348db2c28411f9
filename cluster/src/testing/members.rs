//! The members' simulated machines, and what their counters show.

use std::path::Path;

use taranis_runtime::{
    mem::counters::{AtomicCounter, CountersReader, ReadableCounter},
    sim::{HostId, Settings, Simulation},
};
use taranis_transport::counters::type_id;

use super::settings::MEMBERS;
use crate::{
    admin::local::{AdminCommand, ELECTED, LEADER, NEUTRAL, driver_counters},
    node::{
        NodeSettings,
        simulated::{
            Machine, StartError, add_member,
            configs::{AERON_DIR, machine_of},
        },
    },
    service::ClusteredService,
};

pub(super) struct Members {
    pub(super) simulation: Simulation,
    pub(super) machines: [Machine; MEMBERS],
    /// The counters of each member's current process.
    counters: [Option<Counters>; MEMBERS],
}

struct Counters {
    all: CountersReader,
    /// Those of the consensus module, once it has allocated them.
    module: Option<ModuleCounters>,
}

struct ModuleCounters {
    role: ReadableCounter,
    election: ReadableCounter,
    commit_position: ReadableCounter,
    term: ReadableCounter,
    snapshots: ReadableCounter,
}

/// The values of a member's counters at one moment.
#[derive(Clone, Copy, Debug)]
pub(super) struct MemberState {
    is_leader: bool,
    /// Whether the member has no election in progress.
    pub(super) is_settled: bool,
    pub(super) commit_position: i64,
    pub(super) term: i64,
    /// The number of snapshots taken since the member last started.
    pub(super) snapshots: i64,
}

impl Members {
    /// Creates the machines, without processes. A hostname selects its machine's random numbers, so
    /// other names would change every run.
    pub(super) fn new(world: Settings) -> Self {
        let mut simulation = Simulation::new(world);
        let machine = |at| Machine::new(&mut simulation, &format!("member{at}"), machine_of(at));
        Self {
            machines: std::array::from_fn(machine),
            simulation,
            counters: Default::default(),
        }
    }

    pub(super) fn host(&self, member: usize) -> HostId {
        self.machines[member].host
    }

    /// Starts a member's process, and opens its counters.
    pub(super) fn start(
        &mut self,
        member: usize,
        settings: &NodeSettings,
        service: Box<dyn ClusteredService>,
    ) -> Result<(), StartError> {
        self.machines[member].start(&mut self.simulation, settings, |builder| {
            add_member(builder, settings, service)
        })?;
        let names = self.simulation.names(self.host(member));
        let found = driver_counters(&names, Path::new(AERON_DIR));
        self.counters[member] = found.map(|(_, all)| Counters { all, module: None });
        Ok(())
    }

    /// Forgets the counters of a member that was killed. They still exist, but are stale.
    pub(super) fn on_kill(&mut self, member: usize) {
        self.counters[member] = None;
    }

    pub(super) fn counters(&self, member: usize) -> Option<&CountersReader> {
        Some(&self.counters[member].as_ref()?.all)
    }

    /// Returns a member's state, or `None` if it is down or has not allocated its counters yet.
    pub(super) fn state(&mut self, member: usize) -> Option<MemberState> {
        let counters = self.counters[member].as_mut()?;
        if counters.module.is_none() {
            counters.module = ModuleCounters::find(&counters.all);
        }
        let module = counters.module.as_ref()?;
        Some(MemberState {
            is_leader: module.role.get() == LEADER,
            is_settled: module.election.get() == ELECTED,
            commit_position: module.commit_position.get(),
            term: module.term.get(),
            snapshots: module.snapshots.get(),
        })
    }

    /// Returns the first member that leads and has finished its election.
    pub(super) fn leader(&mut self) -> Option<usize> {
        let leads = |state: MemberState| state.is_leader && state.is_settled;
        (0..MEMBERS).find(|member| self.state(*member).is_some_and(leads))
    }

    /// Requests a snapshot through the leader's control toggle, as an operator would. Returns `None`
    /// if there is no leader or its toggle is busy.
    pub(super) fn request_snapshot(&mut self) -> Option<()> {
        let leader = self.leader()?;
        let counters = self.counters(leader)?;
        let toggle =
            AtomicCounter::find(counters, find(counters, type_id::CLUSTER_CONTROL_TOGGLE)?)?;
        let snapshot = AdminCommand::Snapshot.toggle();
        toggle.compare_and_set(NEUTRAL, snapshot).then_some(())
    }
}

impl ModuleCounters {
    fn find(counters: &CountersReader) -> Option<Self> {
        let of = |type_id| counters.readable(find(counters, type_id)?);
        Some(Self {
            role: of(type_id::CLUSTER_NODE_ROLE)?,
            election: of(type_id::ELECTION_STATE)?,
            commit_position: of(type_id::COMMIT_POSITION)?,
            term: of(type_id::LEADERSHIP_TERM_ID)?,
            snapshots: of(type_id::SNAPSHOT_COUNT)?,
        })
    }
}

/// Returns the id of the first counter of this type.
fn find(counters: &CountersReader, type_id: i32) -> Option<i32> {
    Some(counters.iter().find(|it| it.type_id() == type_id)?.id())
}
