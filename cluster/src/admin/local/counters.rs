//! Access to the counters that show a member's state, and to the control toggle through which it
//! receives admin commands.

use std::path::{Path, PathBuf};

use taranis_runtime::{
    clock::Now,
    mem::{
        RegionMapper,
        counters::{AtomicCounter, Counter, CountersReader, ReadableCounter, open_counters},
    },
};
use taranis_transport::{
    cnc::{CNC_FILE, CncProbe, probe_cnc},
    counters::type_id,
};

use super::{
    CLOSED, error::OperatorError, integrity::ArchiveCounters, outcome::CounterReading,
    progress::Streams,
};
use crate::{
    admin::output::{Cell, Table},
    module::{
        COMMAND_OUTCOME, CommandOutcome, MemberRole,
        monitoring::statistics::{Key, MEMBER_ROLE},
    },
};

/// The leader's value of the node role counter (type 201), and the value of the election state
/// counter (type 207) once the election is closed.
pub const LEADER: i64 = 2;
/// The value of the election state counter while no election runs.
pub const ELECTED: i64 = 17;
/// The role that tools show for a learner, whose node role counter says `FOLLOWER`.
pub const LEARNER: &str = "LEARNER";

/// The heartbeat age at which a driver is considered dead.
const DRIVER_TIMEOUT_MS: i64 = 10_000;

/// The counters of a consensus module, or of a backup.
#[derive(Debug)]
pub struct View {
    pub(super) aeron_dir: PathBuf,
    counters: CountersReader,
    cluster_id: i32,
    state: ReadableCounter,
    /// The counter with the outcome of the last admin command. Its last value stays readable after
    /// the module has freed it. Aeron's modules do not have it.
    outcome: Option<ReadableCounter>,
}

impl View {
    /// Opens the counters of the component whose state counter has the type id `state`.
    pub(crate) fn open(
        state: i32,
        aeron_dir: &Path,
        cluster_id: Option<i32>,
    ) -> Result<Self, OperatorError> {
        let missing = || OperatorError::NoDriver {
            aeron_dir: aeron_dir.to_owned(),
        };
        let cnc = match probe_cnc(&RegionMapper::of_files(), &aeron_dir.join(CNC_FILE)) {
            Ok(CncProbe::Found(cnc)) if is_alive(cnc.driver_heartbeat_ms()) => cnc,
            Ok(_) => return Err(missing()),
            Err(source) => {
                let aeron_dir = aeron_dir.to_owned();
                return Err(OperatorError::Attach { aeron_dir, source });
            }
        };
        let (values, metadata) = (cnc.counters_values(), cnc.counters_metadata());
        let counters = open_counters(values.clone(), metadata.clone()).map_err(|_| missing())?;
        let view = Self::among(counters, state, aeron_dir, cluster_id);
        view.ok_or_else(|| OperatorError::NoMember {
            aeron_dir: aeron_dir.to_owned(),
            cluster_id,
        })
    }

    /// Finds a consensus module among mapped counters, once it has added its outcome counter.
    pub(super) fn of_member_among(counters: &CountersReader, cluster_id: i32) -> Option<Self> {
        let state = type_id::CONSENSUS_MODULE_STATE;
        let view = Self::among(counters.clone(), state, Path::new(""), Some(cluster_id))?;
        view.outcome.is_some().then_some(view)
    }

    fn among(
        counters: CountersReader,
        state: i32,
        aeron_dir: &Path,
        cluster_id: Option<i32>,
    ) -> Option<Self> {
        let found = counters
            .iter()
            .filter(|counter| counter.type_id() == state)
            .map(|counter| (counter.id(), cluster_of(&counter.key())))
            .find(|(_, of)| cluster_id.is_none_or(|wanted| wanted == *of));
        let (state, cluster_id) = found.and_then(|(id, of)| Some((counters.readable(id)?, of)))?;
        let mut view = Self {
            aeron_dir: aeron_dir.to_owned(),
            counters,
            cluster_id,
            state,
            outcome: None,
        };
        view.outcome = (view.find(COMMAND_OUTCOME)).and_then(|id| view.counters.readable(id));
        Some(view)
    }

    /// Returns the counters of the archive that this component uses.
    pub(crate) fn archive(&self) -> Option<ArchiveCounters<'_>> {
        let client_id = self.counters.get(self.state.id())?.owner_id();
        ArchiveCounters::used_by(&self.counters, client_id)
    }

    /// Returns whether the driver has no room for another counter.
    pub(in crate::admin) fn has_all_counters(&self) -> bool {
        self.counters.iter().count() > self.counters.max_counter_id() as usize
    }

    /// Returns the cluster's counters of a type.
    fn own(&self, type_id: i32) -> impl Iterator<Item = Counter<'_>> {
        let all = self.counters.iter();
        all.filter(move |it| it.type_id() == type_id && cluster_of(&it.key()) == self.cluster_id)
    }

    /// Returns a line for each check that a service's container has left out.
    pub(in crate::admin) fn not_checked(&self) -> String {
        /// A report must fit into one message.
        const LINES_MAX: usize = 6;
        let own = self.own(crate::service::NOT_CHECKED);
        let lines: Vec<_> = own.take(LINES_MAX).map(|it| it.label()).collect();
        lines.join("\n")
    }

    /// Returns the sum of the cluster's counters of a type, of which each service has one.
    pub(in crate::admin) fn total(&self, type_id: i32) -> i64 {
        let values = self.own(type_id).map(|it| it.value());
        values.fold(0, i64::saturating_add)
    }

    /// Returns the position of the log recording that is being written.
    pub(in crate::admin) fn recorded_position(&self, streams: Streams) -> Option<i64> {
        self.recording_positions(&[streams.log]).max()
    }

    /// Returns the total length of the snapshot recordings that are being written.
    pub(in crate::admin) fn snapshot_bytes(&self, streams: Streams) -> Option<i64> {
        let positions = self.recording_positions(&streams.snapshots);
        positions.reduce(i64::saturating_add)
    }

    /// Returns the positions of the active recordings of these streams. A counter's label begins
    /// with `rec-pos:`, the recording id, the session id and the stream id.
    fn recording_positions(&self, streams: &[i32]) -> impl Iterator<Item = i64> {
        let all = self.counters.iter();
        let recordings = all.filter(|one| one.type_id() == type_id::RECORDING_POSITION);
        recordings.filter_map(move |one| {
            let stream_id = one.label().split(' ').nth(3)?.parse().ok()?;
            streams.contains(&stream_id).then(|| one.value())
        })
    }

    /// Reads the counters that show an admin command's progress. The order matters. The module
    /// writes the outcome before the toggle and the state, so the outcome is read after them. The
    /// module gives up its leadership last, so the role and the term are read last.
    pub(super) fn read_counters(&self) -> CounterReading {
        let (state, toggle) = (self.state(), self.toggle());
        CounterReading {
            state,
            toggle,
            has_ended: state == CLOSED || !self.is_there(),
            outcome: self.outcome.as_ref().map(|it| CommandOutcome::of(it.get())),
            snapshots: self.snapshots(),
            commit_position: self.commit_position(),
            led_term: self.leads().then(|| self.term()),
        }
    }

    /// Returns whether the module's counters are still allocated.
    pub(super) fn is_there(&self) -> bool {
        self.state.is_alive()
    }

    pub(crate) fn state(&self) -> i64 {
        self.state.get()
    }

    pub(super) fn leads(&self) -> bool {
        self.value(type_id::CLUSTER_NODE_ROLE) == LEADER && self.election() == ELECTED
    }

    pub(super) fn role_name(&self) -> &'static str {
        let is_learner = self.counters.iter().any(|it| {
            it.type_id() == MEMBER_ROLE
                && own_role(&it.key(), it.value(), self.cluster_id)
                    .is_some_and(MemberRole::is_learner)
        });
        if is_learner {
            return LEARNER;
        }
        role_name(self.value(type_id::CLUSTER_NODE_ROLE))
    }

    /// Returns the counter with a member's [`MemberRole`]. Its last value stays readable after the
    /// module has freed it.
    pub(in crate::admin) fn role_counter(&self, member_id: i32) -> Option<ReadableCounter> {
        let wanted = (self.cluster_id, i64::from(member_id));
        let found = self.counters.iter().find(|it| {
            it.type_id() == MEMBER_ROLE
                && Key::decode(&it.key())
                    .is_some_and(|key| (key.cluster_id, key.parameter) == wanted)
        })?;
        self.counters.readable(found.id())
    }

    pub(super) fn election(&self) -> i64 {
        self.value(type_id::ELECTION_STATE)
    }

    pub(crate) fn term(&self) -> i64 {
        self.value(type_id::LEADERSHIP_TERM_ID)
    }

    pub(super) fn commit_position(&self) -> i64 {
        self.value(type_id::COMMIT_POSITION)
    }

    pub(super) fn errors(&self) -> i64 {
        self.value(type_id::CONSENSUS_MODULE_ERRORS)
    }

    pub(in crate::admin) fn snapshots(&self) -> i64 {
        self.value(type_id::SNAPSHOT_COUNT)
    }

    /// Returns a row for each running service, sorted by id. Its log position is -1 while it is not
    /// reading the log.
    pub(super) fn services(&self) -> Table {
        let mut containers: Vec<_> = self
            .own(type_id::CLUSTERED_SERVICE_ERRORS)
            .map(|container| (service_of(&container.key()), container))
            .collect();
        containers.sort_by_key(|(service_id, _)| *service_id);
        let mut table = Table::new(&["service_id", "log_position", "errors", "max_cycle_ns"]);
        for (service_id, container) in containers {
            let mut cycles = self.own(type_id::SERVICE_MAX_CYCLE_TIME);
            let cycle = cycles.find(|one| service_of(&one.key()) == service_id);
            table.add(vec![
                Cell::Number(service_id.into()),
                Cell::Number(self.read_by(container.owner_id(), service_id).unwrap_or(-1)),
                Cell::Number(container.value()),
                Cell::Number(cycle.map_or(0, |cycle| cycle.value())),
            ]);
        }
        table
    }

    /// Returns the position up to which a service's client has read the log. Aeron's and Taranis's
    /// containers subscribe to the log with the same alias (09 §14.3).
    fn read_by(&self, client_id: i64, service_id: i32) -> Option<i64> {
        let alias = format!("alias=log-sc-{service_id}");
        let positions = self.counters.iter().filter(|one| {
            one.type_id() == type_id::SUBSCRIBER_POSITION
                && one.owner_id() == client_id
                && one.label().contains(&alias)
        });
        positions.map(|position| position.value()).max()
    }

    pub(super) fn toggle(&self) -> i64 {
        self.value(type_id::CLUSTER_CONTROL_TOGGLE)
    }

    /// Gives the command `command`, by changing the toggle counter of the given type from `before` to
    /// `toggle`. Fails if the counter has another value.
    pub(super) fn set_toggle(
        &self,
        command: &'static str,
        type_id: i32,
        before: i64,
        toggle: i64,
    ) -> Result<(), OperatorError> {
        let counter = self
            .find(type_id)
            .and_then(|id| AtomicCounter::find(&self.counters, id));
        if counter.is_some_and(|counter| counter.compare_and_set(before, toggle)) {
            return Ok(());
        }
        let toggle = self.value(type_id);
        Err(OperatorError::Busy { command, toggle })
    }

    pub(in crate::admin) fn value(&self, type_id: i32) -> i64 {
        let counter = self.find(type_id).and_then(|id| self.counters.get(id));
        counter.map_or(0, |counter| counter.value())
    }

    /// Returns the label of the counter of this type that was added last.
    pub(super) fn newest_label(&self, type_id: i32) -> Option<String> {
        let newest = self.own(type_id).max_by_key(|it| it.registration_id())?;
        Some(newest.label())
    }

    fn find(&self, type_id: i32) -> Option<i32> {
        self.own(type_id).next().map(|found| found.id())
    }
}

/// Returns the name of a value of the role counter.
pub fn role_name(role: i64) -> &'static str {
    match role {
        LEADER => "LEADER",
        1 => "CANDIDATE",
        _ => "FOLLOWER",
    }
}

/// Returns the value of a role counter, if it describes the member of this cluster that publishes it.
pub fn own_role(key: &[u8], value: i64, cluster_id: i32) -> Option<MemberRole> {
    let key = Key::decode(key)?;
    let is_own = key.cluster_id == cluster_id && key.parameter == i64::from(key.member_id);
    MemberRole::from_code(value).filter(|_| is_own)
}

/// Returns whether the driver's heartbeat is recent. A killed driver leaves its files behind.
fn is_alive(heartbeat_ms: i64) -> bool {
    Now::read().epoch_ms().saturating_sub(heartbeat_ms) < DRIVER_TIMEOUT_MS
}

/// Returns the cluster id in a counter's key.
pub fn cluster_of(key: &[u8]) -> i32 {
    key.first_chunk().map_or(0, |id| i32::from_le_bytes(*id))
}

/// Returns the service id in the key of a service container's counter.
fn service_of(key: &[u8]) -> i32 {
    let id = key.get(4..).and_then(<[u8]>::first_chunk);
    id.map_or(0, |id| i32::from_le_bytes(*id))
}

/// Returns the process id and the counters of the driver in `aeron_dir`.
pub fn driver_counters(names: &RegionMapper, aeron_dir: &Path) -> Option<(i64, CountersReader)> {
    let Ok(CncProbe::Found(cnc)) = probe_cnc(names, &aeron_dir.join(CNC_FILE)) else {
        return None;
    };
    let (values, metadata) = (cnc.counters_values(), cnc.counters_metadata());
    let counters = open_counters(values.clone(), metadata.clone()).ok()?;
    Some((cnc.pid(), counters))
}
