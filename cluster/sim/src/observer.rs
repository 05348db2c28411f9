//! The observer that reads the members' counters after each round of the simulator. [`Rules`] then
//! checks the values against the invariants.

use std::path::Path;

use taranis_archive::conductor::inspector::IntegrityCounter;
use taranis_runtime::mem::{
    RegionMapper,
    counters::{AtomicCounter, Counter, CountersReader, ReadableCounter},
};
use taranis_transport::counters::{StreamKey, type_id};

use super::{
    checks::{rules::Rules, stall_check::StallCheck},
    configs::AERON_DIR,
    workloads::timer_workload::{TimerWorkloadCounters, TimerWorkloadState},
};
use taranis_cluster::{
    admin::local::{AdminCommand, ELECTED, LEADER, NEUTRAL, driver_counters},
    client::ClusterContext,
    demo::{
        ServiceState,
        auction::{COUNT_TYPE, DIGEST_TYPE, POSITION_TYPE},
    },
    module::transfer_toggle,
};

/// The number of counters per member whose stores are recorded as simulation events. A run fails if
/// a member has more counters.
pub(super) const WATCHED: usize = 2_048;

/// Reads the counters of all members.
pub(crate) struct Observer {
    /// The types of the counters with the service's count, digest and log position.
    types: [i32; 3],
    members: Vec<Option<MemberCounters>>,
    /// What the members showed at the last look.
    seen: Vec<Option<MemberState>>,
    pub(super) rules: Rules,
}

/// The counters of a member's current process.
struct MemberCounters {
    counters: CountersReader,
    handles: Option<Handles>,
    stall_check: Option<StallCheck>,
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
    /// The counters of the `TimerWorkload` that wraps the service, if one does.
    timer_workload: Option<TimerWorkloadCounters>,
}

/// The values of a member's counters at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MemberState {
    role: i64,
    election: i64,
    pub(crate) commit_position: i64,
    pub(crate) term: i64,
    pub(super) service: ServiceState,
    pub(super) timer_workload: TimerWorkloadState,
    /// The number of snapshots taken since the member last started.
    pub(crate) snapshots: i64,
}

impl Observer {
    /// Creates an observer for members that run the auction.
    pub(super) fn new(members: usize) -> Self {
        Self {
            types: [COUNT_TYPE, DIGEST_TYPE, POSITION_TYPE],
            members: (0..members).map(|_| None).collect(),
            seen: vec![None; members],
            rules: Rules::new(members),
        }
    }

    /// Creates an observer for services that have no counters. It reads the role in their place,
    /// because every member has one, so [`MemberState::service`] means nothing.
    #[cfg(test)]
    pub(super) fn of_any_service(members: usize) -> Self {
        let types = [type_id::CLUSTER_NODE_ROLE; 3];
        Self {
            types,
            ..Self::new(members)
        }
    }

    /// Opens the new CnC file of a member that has just started.
    pub(crate) fn on_start(&mut self, member: usize, names: &RegionMapper) {
        let found = driver_counters(names, Path::new(AERON_DIR));
        self.members[member] = found.map(|(_, counters)| MemberCounters {
            counters,
            handles: None,
            stall_check: None,
        });
        self.rules.on_start(member);
    }

    /// Stops observing a member that was killed. Its counters still exist but are stale.
    pub(crate) fn on_kill(&mut self, member: usize) {
        if let Some(counters) = self.members.get_mut(member) {
            *counters = None;
        }
    }

    /// Reads the counters of all members and checks them against the invariants.
    pub(super) fn look(&mut self) {
        let mut has_changed = false;
        for member in 0..self.members.len() {
            let shown = self.shown(member);
            has_changed |= std::mem::replace(&mut self.seen[member], shown) != shown;
        }
        if has_changed {
            self.rules.look(&self.seen);
        }
    }

    /// Checks that a leader whose log does not commit reports that.
    pub(super) fn check_stalls(&mut self, now_ns: u64) {
        for member in 0..self.members.len() {
            let (Some(shown), Some(seen)) = (self.shown(member), &mut self.members[member]) else {
                continue;
            };
            if seen.stall_check.is_none() {
                seen.stall_check = StallCheck::find(&seen.counters);
            }
            let commit = shown.is_leader().then_some(shown.commit_position);
            if let Some(check) = &mut seen.stall_check
                && check.is_violated(&seen.counters, commit, now_ns)
            {
                let position = shown.commit_position;
                self.rules.on_delay(format!(
                    "member {member} cannot commit beyond position {position}, and does not say so"
                ));
            }
        }
    }

    /// Returns a member's counter values, or `None` if the member is down or its consensus module
    /// and service have not allocated their counters yet.
    pub(crate) fn shown(&mut self, member: usize) -> Option<MemberState> {
        let types = self.types;
        let seen = self.members[member].as_mut()?;
        if seen.handles.is_none() {
            seen.handles = handles(&seen.counters, types);
        }
        let handles = seen.handles.as_ref()?;
        Some(MemberState {
            role: handles.role.get(),
            election: handles.election.get(),
            commit_position: handles.commit_position.get(),
            term: handles.term.get(),
            service: ServiceState {
                count: handles.count.get(),
                digest: handles.digest.get().cast_unsigned(),
                position: handles.position.get(),
            },
            timer_workload: handles
                .timer_workload
                .as_ref()
                .map_or_else(TimerWorkloadState::default, TimerWorkloadCounters::shown),
            snapshots: handles.snapshots.get(),
        })
    }

    /// Returns the number of sender back-pressure events on the members' egress streams.
    pub(super) fn egress_back_pressure_events(&self) -> i64 {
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

    /// Requests a cluster snapshot through the leader's control toggle, as an operator would.
    /// Returns the leader, or `None` if there is none or its toggle is busy.
    pub(crate) fn request_snapshot(&mut self) -> Option<usize> {
        self.command(AdminCommand::Snapshot.toggle())
    }

    /// Requests a leadership transfer to member `to`, or to any suitable member if `to` is `None`.
    /// Returns the current leader if the request was placed.
    pub(super) fn request_transfer(&mut self, to: Option<i32>) -> Option<usize> {
        self.command(transfer_toggle(to))
    }

    fn integrity_counter(&self, member: usize, which: IntegrityCounter) -> Option<AtomicCounter> {
        let counters = &self.members[member].as_ref()?.counters;
        let found = counters.iter().find(|it| it.type_id() == which as i32)?;
        AtomicCounter::find(counters, found.id())
    }

    /// Returns the value of a counter of a member's archive.
    pub(crate) fn integrity(&self, member: usize, which: IntegrityCounter) -> Option<i64> {
        Some(self.integrity_counter(member, which)?.get())
    }

    pub(crate) fn request_scrub(&self, member: usize) {
        if let Some(requests) = self.integrity_counter(member, IntegrityCounter::ScrubRequests) {
            requests.set(requests.get() + 1);
        }
    }

    /// Returns whether a member has finished the scrub that was requested last.
    pub(crate) fn has_scrubbed(&self, member: usize) -> bool {
        let done = self.integrity(member, IntegrityCounter::ScrubRequestsDone);
        done.is_some() && done == self.integrity(member, IntegrityCounter::ScrubRequests)
    }

    /// Returns the value of a running member's counter.
    pub(crate) fn counter(&self, member: usize, type_id: i32) -> Option<i64> {
        let mut all = self.counters(member)?.iter();
        Some(all.find(|it| it.type_id() == type_id)?.value())
    }

    pub(crate) fn counters(&self, member: usize) -> Option<&CountersReader> {
        Some(&self.members.get(member)?.as_ref()?.counters)
    }

    /// Sets the leader's control toggle, and returns the leader if the toggle was free.
    pub(crate) fn command(&mut self, command: i64) -> Option<usize> {
        let leader = self.leader()?;
        let counters = &self.members[leader].as_ref()?.counters;
        let mut toggles = counters.iter();
        let toggle = toggles.find(|one| one.type_id() == type_id::CLUSTER_CONTROL_TOGGLE)?;
        let toggle = AtomicCounter::find(counters, toggle.id())?;
        toggle.compare_and_set(NEUTRAL, command).then_some(leader)
    }

    /// Returns the current leader, if there is one.
    pub(crate) fn leader(&mut self) -> Option<usize> {
        (0..self.members.len()).find(|member| self.shown(*member).is_some_and(|it| it.is_leader()))
    }

    /// Returns whether any member has more than `WATCHED` counters.
    pub(super) fn has_unwatched(&self) -> bool {
        let mut all = self.members.iter().flatten();
        all.any(|seen| seen.counters.iter().any(|one| one.id() >= WATCHED as i32))
    }
}

impl MemberState {
    /// Creates the counter values for a history that a test makes up.
    #[cfg(test)]
    pub(super) fn new(
        role: i64,
        election: i64,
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

    /// Returns whether the member is the leader and has finished its election.
    pub(super) fn is_leader(&self) -> bool {
        self.role == LEADER && self.is_settled()
    }

    /// Returns whether the member has no election in progress.
    pub(crate) fn is_settled(&self) -> bool {
        self.election == ELECTED
    }
}

fn handles(counters: &CountersReader, [count, digest, position]: [i32; 3]) -> Option<Handles> {
    let of = |type_id: i32| {
        let counter = counters.iter().find(|one| one.type_id() == type_id)?;
        counters.readable(counter.id())
    };
    Some(Handles {
        // The service's counters are allocated last, so look for them first.
        count: of(count)?,
        digest: of(digest)?,
        position: of(position)?,
        role: of(type_id::CLUSTER_NODE_ROLE)?,
        election: of(type_id::ELECTION_STATE)?,
        commit_position: of(type_id::COMMIT_POSITION)?,
        term: of(type_id::LEADERSHIP_TERM_ID)?,
        snapshots: of(type_id::SNAPSHOT_COUNT)?,
        timer_workload: TimerWorkloadCounters::find(counters),
    })
}
