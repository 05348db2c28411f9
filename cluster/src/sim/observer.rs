//! The observer that reads the members' counters after each round. [`Rules`] then checks the values
//! against the invariants.

use std::path::Path;

use taranis_runtime::mem::{
    RegionMapper,
    counters::{Counter, CountersReader, ReadableCounter},
};
use taranis_transport::{
    cnc::{CNC_FILE, CncProbe, probe_cnc},
    counters::{StreamKey, type_id},
};

use super::{
    configs::AERON_DIR,
    rules::Rules,
    timer_workload::{TimerWorkloadCounters, TimerWorkloadState},
};
use crate::{
    client::ClusterContext,
    demo::{CounterTypes, ServiceState},
    module::transfer_toggle,
};

/// Value of the node role's counter of a leader (09 §0.2).
const LEADER: i64 = 2;
/// Value of the election's counter when there is none (08 §6.1).
const NO_ELECTION: i64 = 17;
/// Values of the toggle (08 §6.1).
const NEUTRAL: i64 = 1;
const SNAPSHOT: i64 = 4;
/// Counters of a member whose stores are events. [`Observer::look`] says when a member has more.
pub(super) const WATCHED: usize = 512;

/// Reads what all members show.
pub(super) struct Observer {
    types: CounterTypes,
    members: Vec<Option<Seen>>,
    pub(super) rules: Rules,
}

/// One life of a member.
struct Seen {
    counters: CountersReader,
    handles: Option<Handles>,
}

struct Handles {
    role: ReadableCounter,
    election: ReadableCounter,
    commit_position: ReadableCounter,
    term: ReadableCounter,
    count: ReadableCounter,
    digest: ReadableCounter,
    position: ReadableCounter,
    snapshots: ReadableCounter,
    /// Where the service has some.
    timer_workload: Option<TimerWorkloadCounters>,
}

/// What a member shows now.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shown {
    role: i64,
    election: i64,
    pub(super) commit_position: i64,
    pub(super) term: i64,
    pub(super) service: ServiceState,
    pub(super) timer_workload: TimerWorkloadState,
    /// Taken in this life.
    pub(super) snapshots: i64,
}

impl Observer {
    pub(super) fn new(members: usize, types: CounterTypes) -> Self {
        Self {
            types,
            members: (0..members).map(|_| None).collect(),
            rules: Rules::new(members),
        }
    }

    /// A member starts: what it shows from now on is in another file.
    pub(super) fn on_start(&mut self, member: usize, names: &RegionMapper) {
        let path = Path::new(AERON_DIR).join(CNC_FILE);
        let found = match probe_cnc(names, &path) {
            Ok(CncProbe::Found(cnc)) => {
                let (values, metadata) = (cnc.counters_values(), cnc.counters_metadata());
                CountersReader::open(values.clone(), metadata.clone()).ok()
            }
            _ => None,
        };
        self.members[member] = found.map(|counters| Seen {
            counters,
            handles: None,
        });
        self.rules.on_start(member);
    }

    /// A member was killed: its counters are still there, and say nothing.
    pub(super) fn on_kill(&mut self, member: usize) {
        self.members[member] = None;
    }

    /// Looks at all members, and holds what they show against the rules.
    pub(super) fn look(&mut self) {
        let all: Vec<_> = (0..self.members.len())
            .map(|member| self.shown(member))
            .collect();
        self.rules.look(&all);
    }

    /// What a member shows; nothing before its module and its service have counters.
    pub(super) fn shown(&mut self, member: usize) -> Option<Shown> {
        let types = self.types;
        let seen = self.members[member].as_mut()?;
        if seen.handles.is_none() {
            seen.handles = handles(&seen.counters, types);
        }
        let handles = seen.handles.as_ref()?;
        Some(Shown {
            role: handles.role.get(),
            election: handles.election.get(),
            commit_position: handles.commit_position.get(),
            term: handles.term.get(),
            service: ServiceState {
                count: handles.count.get(),
                digest: handles.digest.get().cast_unsigned(),
                position: handles.position.get(),
            },
            timer_workload: (handles.timer_workload.as_ref())
                .map_or_else(TimerWorkloadState::default, TimerWorkloadCounters::shown),
            snapshots: handles.snapshots.get(),
        })
    }

    /// How often members' answers to sessions have met a client's full window.
    pub(super) fn held_up_answers(&self) -> i64 {
        let egress = ClusterContext::default().egress_stream_id;
        let lives = self.members.iter().flatten();
        let counters = lives.flat_map(|seen| seen.counters.iter());
        let is_egress = |one: &Counter<'_>| {
            StreamKey::decode(&one.key()).is_some_and(|key| key.stream_id == egress)
        };
        counters
            .filter(|one| one.type_id() == type_id::SENDER_BPE && is_egress(one))
            .map(|one| one.value())
            .sum()
    }

    /// Has the member that leads take a snapshot with all others, as an operator does; which one, if it takes the order now.
    pub(super) fn order_snapshot(&mut self) -> Option<usize> {
        self.order(SNAPSHOT)
    }

    /// Has it hand over; to whom, if not to whoever can.
    pub(super) fn order_transfer(&mut self, to: Option<i32>) -> Option<usize> {
        self.order(transfer_toggle(to))
    }

    fn order(&mut self, order: i64) -> Option<usize> {
        let leader = self.leader()?;
        let counters = &self.members[leader].as_ref()?.counters;
        let mut toggles = counters.iter();
        let toggle = toggles.find(|one| one.type_id() == type_id::CLUSTER_CONTROL_TOGGLE)?;
        let toggle = counters.atomic(toggle.id())?;
        toggle.compare_and_set(NEUTRAL, order).then_some(leader)
    }

    /// The member that leads, if one does.
    pub(super) fn leader(&mut self) -> Option<usize> {
        (0..self.members.len()).find(|member| self.shown(*member).is_some_and(|it| it.is_leader()))
    }

    /// Whether a member has counters whose stores are not seen.
    pub(super) fn has_unwatched(&self) -> bool {
        let mut all = self.members.iter().flatten();
        all.any(|seen| seen.counters.iter().any(|one| one.id() >= WATCHED as i32))
    }
}

impl Shown {
    /// As a planted history has it.
    #[cfg(test)]
    pub(super) fn new(
        (role, election): (i64, i64),
        term: i64,
        commit_position: i64,
        service: ServiceState,
    ) -> Self {
        Self {
            role,
            election,
            commit_position,
            term,
            service,
            timer_workload: TimerWorkloadState::default(),
            snapshots: 0,
        }
    }

    /// Leads, and its election is over.
    pub(super) fn is_leader(&self) -> bool {
        self.role == LEADER && self.is_settled()
    }

    /// In no election.
    pub(super) fn is_settled(&self) -> bool {
        self.election == NO_ELECTION
    }
}

fn handles(counters: &CountersReader, types: CounterTypes) -> Option<Handles> {
    let of = |type_id: i32| {
        let counter = counters.iter().find(|one| one.type_id() == type_id)?;
        counters.readable(counter.id())
    };
    Some(Handles {
        // The service's are there last.
        count: of(types.count)?,
        digest: of(types.digest)?,
        position: of(types.position)?,
        role: of(type_id::CLUSTER_NODE_ROLE)?,
        election: of(type_id::ELECTION_STATE)?,
        commit_position: of(type_id::COMMIT_POSITION)?,
        term: of(type_id::LEADERSHIP_TERM_ID)?,
        snapshots: of(type_id::SNAPSHOT_COUNT)?,
        timer_workload: TimerWorkloadCounters::find(counters),
    })
}
