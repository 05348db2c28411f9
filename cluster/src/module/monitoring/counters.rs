//! The counters in which the consensus module publishes its state (08 §6).

use taranis_runtime::cycle_time::CycleTime;
use taranis_transport::{
    client::{Adding, Aeron, ClientError, Counter},
    counters::type_id,
};

use super::{
    phase::{Phase, PhaseInputs},
    problem::{Area, Problem},
};
use crate::{
    consensus::{
        lateness::Obstacle,
        protocol::{Code, Role},
        quorum::Committed,
        versions::Supported,
    },
    module::{
        commands::{
            outcome::{COMMAND_OUTCOME, CommandOutcome, VALIDATION_OUTCOME},
            toggles::{NodeToggle, Toggle},
        },
        context::ModuleContext,
        error::ModuleError,
    },
};

/// The values of the consensus module state counter (type 200) that follow the initial 0, `INIT`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ModuleState {
    Active = 1,
    Suspended = 2,
    Snapshot = 3,
    Terminating = 5,
    Closed = 6,
}

/// The value of a control toggle while it accepts no admin commands.
const TOGGLE_INACTIVE: i64 = 0;
/// The type id of the counter of cases in which a service's output or state differed between
/// members. Aeron has no such counter.
pub const DIFFERENCES: i32 = 2_101;
/// The type id of the counter of committed bytes that a follower lacks, which is 0 while it keeps
/// up. Aeron has no such counter.
pub const FOLLOWER_LAG: i32 = 2_110;
/// The type ids of the counters with the service version that is in force, and with the lowest and the
/// highest that the member's services support. Aeron has no such counters.
pub const SERVICE_VERSION: i32 = 2_118;
pub(crate) const LOWEST_VERSION: i32 = 2_119;
pub(crate) const HIGHEST_VERSION: i32 = 2_120;
/// The type id of the counter with the log position at which the state of all services was last
/// compared with another member's, or 0. Aeron has no such counter.
pub(crate) const COMPARED_POSITION: i32 = 2_122;
/// The type id of the counter of committed bytes that the services have yet to apply. It is 0 once they have
/// caught up, and [`LOADING`](super::phase::LOADING) while they load a snapshot. Aeron has no such counter.
pub(crate) const SERVICE_LAG: i32 = 2_124;
/// The type id of the counter with the `Obstacle` to the last refused transfer, or 0. Aeron has no such counter.
pub const TRANSFER_OBSTACLE: i32 = 2_125;

/// The module's counters, in the order of [`LABELS`].
#[derive(Debug)]
pub(crate) struct ModuleCounters {
    counters: Vec<Counter>,
    commit: i64,
    longest_snapshot_ns: i64,
    snapshot_threshold_ns: i64,
    /// How long the member has been paused since the current snapshot began. The member's own clock
    /// does not count that time.
    snapshot_paused_ns: i64,
    cycle_time: CycleTime,
}

#[derive(Clone, Copy)]
enum CounterIndex {
    State,
    Role,
    Toggle,
    Commit,
    Election,
    Errors,
    TimedOut,
    Elections,
    Term,
    NodeToggle,
    MaxCycle,
    Exceeded,
    Snapshots,
    MaxSnapshot,
    SnapshotsExceeded,
    Differences,
    CommandOutcome,
    ValidationOutcome,
    Lag,
    CommitProblem,
    PurgeProblem,
    TimerProblem,
    MemberProblem,
    HistoryProblem,
    Version,
    LowestVersion,
    HighestVersion,
    Compared,
    ServiceLag,
    TransferObstacle,
    LimitProblem,
    StandbySnapshots,
}

/// A counter's type id and label.
pub(crate) type Row = (i32, &'static str);

/// The end of the label of an error counter.
pub(crate) const VERSION: &str = concat!(" version=", env!("CARGO_PKG_VERSION"), " commit=taranis");

const LABELS: [Row; 31] = [
    (type_id::CONSENSUS_MODULE_STATE, "Consensus Module state"),
    (type_id::CLUSTER_NODE_ROLE, "Cluster node role"),
    (type_id::CLUSTER_CONTROL_TOGGLE, "Cluster control toggle"),
    (type_id::COMMIT_POSITION, "Cluster commit-pos:"),
    (type_id::ELECTION_STATE, "Cluster election state"),
    (type_id::CONSENSUS_MODULE_ERRORS, "Cluster Errors"),
    (
        type_id::CLUSTER_CLIENT_TIMEOUTS,
        "Cluster timed out client count",
    ),
    (type_id::ELECTION_COUNT, "Cluster election count"),
    (type_id::LEADERSHIP_TERM_ID, "Cluster leadership term id"),
    (type_id::NODE_CONTROL_TOGGLE, "Node control toggle"),
    (
        type_id::CLUSTER_MAX_CYCLE_TIME,
        "Cluster max cycle time in ns",
    ),
    (
        type_id::CLUSTER_CYCLE_TIME_EXCEEDED,
        "Cluster work cycle time exceeded count:",
    ),
    (type_id::SNAPSHOT_COUNT, "Cluster snapshot count"),
    (
        type_id::SNAPSHOT_MAX_DURATION,
        "Total max snapshot duration in ns",
    ),
    (
        type_id::SNAPSHOT_DURATION_EXCEEDED,
        "Total max snapshot duration exceeded count:",
    ),
    (DIFFERENCES, "Cluster services that differ"),
    (COMMAND_OUTCOME, "Cluster order outcome"),
    (VALIDATION_OUTCOME, "Node validation outcome"),
    (FOLLOWER_LAG, "Cluster follower lag in bytes"),
    (Area::Commits.type_id(), "Cluster commit problem"),
    (Area::Purges.type_id(), "Cluster purge problem"),
    (Area::Timers.type_id(), "Cluster timer problem"),
    (Area::Members.type_id(), "Cluster member problem"),
    (Area::History.type_id(), "Cluster history problem"),
    (SERVICE_VERSION, "Cluster service version"),
    (LOWEST_VERSION, "Cluster lowest supported service version"),
    (HIGHEST_VERSION, "Cluster highest supported service version"),
    (COMPARED_POSITION, "Cluster state compared at position"),
    (SERVICE_LAG, "Cluster service lag in bytes"),
    (TRANSFER_OBSTACLE, "Cluster transfer obstacle"),
    (Area::Limits.type_id(), "Cluster limit problem"),
];

/// The counter that is added after those of `LABELS` if standby snapshots are accepted.
const STANDBY_SNAPSHOTS: Row = (232, "Cluster standby snapshots received");

/// The module's counters while the driver is adding them.
#[derive(Debug)]
pub(crate) struct Connecting(Vec<Adding<Counter>>);

impl Connecting {
    pub(crate) fn new(aeron: &Aeron, context: &ModuleContext) -> Result<Self, ModuleError> {
        let cluster_id = context.cluster_id;
        let is_there = aeron.counters().iter().any(|counter| {
            counter.type_id() == type_id::CONSENSUS_MODULE_STATE
                && counter.key().first_chunk() == Some(&cluster_id.to_le_bytes())
        });
        if is_there {
            return Err(ModuleError::Existing { cluster_id });
        }
        let add = |(type_id, name): Row| {
            let has_version = type_id == type_id::CONSENSUS_MODULE_ERRORS;
            let version = if has_version { VERSION } else { "" };
            let threshold = match type_id {
                type_id::CLUSTER_CYCLE_TIME_EXCEEDED => Some(context.cycle_threshold),
                type_id::SNAPSHOT_DURATION_EXCEEDED => Some(context.total_snapshot_threshold),
                _ => None,
            };
            let threshold = threshold
                .map(|it| format!(" threshold={it}"))
                .unwrap_or_default();
            let label = format!("{name}{threshold} - clusterId={cluster_id}{version}");
            aeron.async_add_counter(type_id, &cluster_id.to_le_bytes(), &label)
        };
        let adding: Result<Vec<_>, ClientError> = LABELS
            .into_iter()
            .chain(
                context
                    .accept_standby_snapshots
                    .then_some(STANDBY_SNAPSHOTS),
            )
            .map(|row| add(row).map(Adding::Pending))
            .collect();
        Ok(Self(adding?))
    }

    pub(crate) fn poll(
        mut self,
        context: &ModuleContext,
    ) -> Result<Result<ModuleCounters, Self>, ModuleError> {
        let Some(counters) = poll_all(&mut self.0)? else {
            return Ok(Err(self));
        };
        Ok(Ok(ModuleCounters {
            counters,
            commit: 0,
            longest_snapshot_ns: 0,
            snapshot_paused_ns: 0,
            cycle_time: CycleTime::new(context.cycle_threshold.0),
            snapshot_threshold_ns: context.total_snapshot_threshold.0,
        }))
    }
}

/// Polls the counters that are being added. Once all are there, takes them and sets them to 0,
/// which is also the value of each initial state and of an inactive toggle.
pub(crate) fn poll_all(
    adding: &mut Vec<Adding<Counter>>,
) -> Result<Option<Vec<Counter>>, ClientError> {
    let polled = std::mem::take(adding).into_iter().map(Adding::poll);
    *adding = polled.collect::<Result<_, _>>()?;
    if adding.iter().any(|it| matches!(it, Adding::Pending(_))) {
        return Ok(None);
    }
    let added = adding.drain(..).filter_map(|it| match it {
        Adding::Added(counter) => Some(counter),
        Adding::Pending(_) => None,
    });
    let counters: Vec<Counter> = added.collect();
    for counter in &counters {
        counter.set(0);
    }
    Ok(Some(counters))
}

impl ModuleCounters {
    pub(crate) fn set_state(&self, state: ModuleState) {
        self.set(CounterIndex::State, state as i64);
    }

    /// Returns the value of the cluster control toggle, which carries admin commands.
    pub(crate) fn toggle(&self) -> i64 {
        let counter = self.counters.get(CounterIndex::Toggle as usize);
        counter.map_or(TOGGLE_INACTIVE, Counter::get)
    }

    /// Sets the cluster control toggle if its value is `expected`. Returns whether it was set.
    pub(crate) fn swap_toggle(&self, expected: i64, toggle: Toggle) -> bool {
        let counter = self.counters.get(CounterIndex::Toggle as usize);
        counter.is_some_and(|counter| counter.compare_and_set(expected, toggle as i64))
    }

    pub(crate) fn set_toggle(&self, toggle: Toggle) {
        self.set(CounterIndex::Toggle, toggle as i64);
    }

    /// Returns the value of the node control toggle, which carries admin commands for this node.
    pub(crate) fn node_toggle(&self) -> i64 {
        let counter = self.counters.get(CounterIndex::NodeToggle as usize);
        counter.map_or(TOGGLE_INACTIVE, Counter::get)
    }

    pub(crate) fn set_node_toggle(&self, toggle: NodeToggle) {
        self.set(CounterIndex::NodeToggle, toggle as i64);
    }

    pub(crate) fn set_command_outcome(&self, outcome: CommandOutcome) {
        self.set(CounterIndex::CommandOutcome, outcome as i64);
    }

    pub(crate) fn set_validation_outcome(&self, outcome: CommandOutcome) {
        self.set(CounterIndex::ValidationOutcome, outcome as i64);
    }

    pub(crate) fn on_standby_snapshot(&self) {
        self.add(CounterIndex::StandbySnapshots);
    }

    pub(crate) fn set_role(&self, role: Role) {
        self.set(CounterIndex::Role, role.code().into());
    }

    /// Returns the values of the counters of the role and of the leadership term id.
    pub(crate) fn role_and_term(&self) -> (i64, i64) {
        (self.get(CounterIndex::Role), self.get(CounterIndex::Term))
    }

    /// Returns the phase on which this member and the others act. A follower's lag of one heartbeat interval
    /// and a gap in the output are left out, because neither keeps a member from leading.
    pub(crate) fn phase(&self) -> Phase {
        Phase::of(PhaseInputs {
            state: self.get(CounterIndex::State),
            election: self.get(CounterIndex::Election),
            service_lag: self.get(CounterIndex::ServiceLag),
            commit_problem: self.get(CounterIndex::CommitProblem),
            history_problem: self.get(CounterIndex::HistoryProblem),
            ..PhaseInputs::default()
        })
    }

    pub(crate) fn set_election(&self, code: Code) {
        self.set(CounterIndex::Election, code as i64);
    }

    pub(crate) fn on_election(&self) {
        self.add(CounterIndex::Elections);
    }

    pub(crate) fn set_term(&self, leadership_term_id: i64) {
        self.set(CounterIndex::Term, leadership_term_id);
    }

    pub(crate) fn on_error(&self) {
        self.add(CounterIndex::Errors);
    }

    pub(crate) fn set_compared(&self, position: i64) {
        self.set(CounterIndex::Compared, position);
    }

    /// Counts a detected divergence between services.
    pub(crate) fn on_difference(&self) {
        self.add(CounterIndex::Differences);
    }

    pub(crate) fn set_versions(&self, active: u16, supported: Supported) {
        self.set(CounterIndex::LowestVersion, supported.lowest.into());
        self.set(CounterIndex::HighestVersion, supported.highest.into());
        self.set(CounterIndex::Version, active.into());
    }

    pub(crate) fn set_lag(&self, bytes: i64) {
        self.set(CounterIndex::Lag, bytes);
    }

    pub(crate) fn set_service_lag(&self, bytes: i64) {
        self.set(CounterIndex::ServiceLag, bytes);
    }

    pub(crate) fn set_transfer_obstacle(&self, obstacle: Option<Obstacle>) {
        self.set(
            CounterIndex::TransferObstacle,
            obstacle.map_or(0, |it| it as i64),
        );
    }

    pub(super) fn set_problem(&self, area: Area, problem: Option<Problem>) {
        let which = match area {
            Area::Commits => CounterIndex::CommitProblem,
            Area::Purges => CounterIndex::PurgeProblem,
            Area::Timers => CounterIndex::TimerProblem,
            Area::Members => CounterIndex::MemberProblem,
            Area::History => CounterIndex::HistoryProblem,
            Area::Limits => CounterIndex::LimitProblem,
        };
        self.set(which, problem.map_or(0, Problem::value));
    }

    pub(crate) fn set_timed_out(&self, clients: i64) {
        self.set(CounterIndex::TimedOut, clients);
    }

    /// Notes that the member was paused for `paused_ns`, which its own clock does not count. That
    /// time is added to a snapshot's duration, because many slow snapshots are due to a service
    /// that blocks the member's thread.
    pub(crate) const fn on_pause(&mut self, paused_ns: i64, is_taking_snapshot: bool) {
        self.snapshot_paused_ns = if is_taking_snapshot {
            self.snapshot_paused_ns + paused_ns
        } else {
            0
        };
    }

    /// Counts a completed snapshot that took `took_ns` on the member's clock.
    pub(crate) fn on_snapshot(&mut self, took_ns: i64) {
        let took_ns = took_ns + std::mem::take(&mut self.snapshot_paused_ns);
        if took_ns > self.longest_snapshot_ns {
            self.longest_snapshot_ns = took_ns;
            self.set(CounterIndex::MaxSnapshot, took_ns);
        }
        if took_ns > self.snapshot_threshold_ns {
            self.add(CounterIndex::SnapshotsExceeded);
        }
        self.add(CounterIndex::Snapshots);
    }

    /// Returns the value of the commit position counter.
    pub(crate) const fn commit(&self) -> i64 {
        self.commit
    }

    /// Advances the commit position counter, which limits what services read. It never decreases.
    pub(crate) fn propose_commit(&mut self, committed: Committed) {
        let position = committed.position();
        if position > self.commit {
            self.commit = position;
            self.set(CounterIndex::Commit, position);
        }
    }

    /// Records the cycle time, measured from the previous duty cycle or check for work to this one.
    pub(crate) fn on_turn(&mut self, now_ns: i64) {
        let cycled = self.cycle_time.turn(now_ns);
        if let Some(longest_ns) = cycled.longest_ns {
            self.set(CounterIndex::MaxCycle, longest_ns);
        }
        if cycled.exceeds {
            self.add(CounterIndex::Exceeded);
        }
    }

    /// Marks the module as closed, and deactivates both toggles.
    pub(crate) fn close(&self) {
        self.set_state(ModuleState::Closed);
        self.set(CounterIndex::Toggle, TOGGLE_INACTIVE);
        self.set(CounterIndex::NodeToggle, TOGGLE_INACTIVE);
    }

    fn get(&self, which: CounterIndex) -> i64 {
        self.counters.get(which as usize).map_or(0, Counter::get)
    }

    fn set(&self, which: CounterIndex, value: i64) {
        if let Some(counter) = self.counters.get(which as usize) {
            counter.set(value);
        }
    }

    fn add(&self, which: CounterIndex) {
        if let Some(counter) = self.counters.get(which as usize) {
            counter.increment();
        }
    }
}
