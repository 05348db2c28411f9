//! Measures a member, and publishes the results in the counters of `monitoring::statistics`.
//!
//! Nothing here runs per message. The commit latency is sampled once per duty cycle at most, and
//! the counters are written in the slow tick.

use taranis_runtime::clock::Now;
use taranis_transport::client::{Adding, ClientError, Counter};

use super::stages::Stages;
use crate::{
    consensus::{codecs::ClusterTimeUnit, protocol::Common, roster::Stored},
    module::{
        component::Resources,
        membership::member_role::MemberRole,
        monitoring::{
            alarm::Alarm,
            problem::Area,
            statistics::{
                BACKUP_BEHIND, BOUNDS_NS, CALLERS_USED, HEARTBEAT, IMPAIRED, Key, LATENCY_BUCKET,
                LATENCY_SUM, MEMBER_LAG, MEMBER_ROLE, MEMBER_SILENCE, ROSTER_VERSION,
                SESSIONS_USED, SNAPSHOT_POSITION, SNAPSHOT_TIME, UNKNOWN,
            },
        },
        sessions::{
            access::MemberAccess,
            limits::{Limited, Places},
        },
    },
    storage::recording_log::{RecordingLog, SnapshotEntry},
    timings::Timings,
};

const TABLES: [Limited; 2] = [Limited::Sessions, Limited::Callers];
const MS: i64 = 1_000_000;
/// The interval between searches of the recording log for the latest snapshot, and between counts of the tables.
const SEARCH_INTERVAL_NS: i64 = 1_000 * MS;
/// The minimum heartbeat age of a stalled module. An idle module ticks several times meanwhile.
const STALL_MIN_MS: i64 = 1_000;

/// The quantity that a counter shows.
#[derive(Clone, Copy, Debug)]
enum Quantity {
    Impaired,
    SnapshotTime,
    SnapshotPosition,
    Lag(i32),
    Silence(i32),
    LatencySum,
    LatencyBucket(usize),
    Heartbeat,
    Role(i32),
    RosterVersion,
    BackupBehind,
    /// The use of a table with this limit.
    Used(Limited, i64),
}

impl Quantity {
    /// Returns the counter's type id, the parameter of its key, and the start of its label.
    fn describe(self, stall_ms: i64) -> (i32, i64, String) {
        let plain = |type_id, label: &str| (type_id, 0, label.to_owned());
        match self {
            Self::Impaired => plain(IMPAIRED, "member is impaired"),
            Self::SnapshotTime => plain(SNAPSHOT_TIME, "latest snapshot time in ms"),
            Self::SnapshotPosition => plain(SNAPSHOT_POSITION, "latest snapshot position"),
            Self::Lag(id) => (MEMBER_LAG, id.into(), format!("member {id} lag in bytes")),
            Self::Silence(id) => {
                let label = format!("member {id} silence in ms");
                (MEMBER_SILENCE, id.into(), label)
            }
            Self::LatencySum => plain(LATENCY_SUM, "commit latency sum in ns"),
            Self::LatencyBucket(at) => {
                let bound_ns = BOUNDS_NS.get(at).copied().unwrap_or(i64::MAX);
                let label = match bound_ns {
                    i64::MAX => "commit latency samples above all bounds".to_owned(),
                    _ => format!("commit latency samples up to {} us", bound_ns / 1_000),
                };
                (LATENCY_BUCKET, bound_ns, label)
            }
            Self::Heartbeat => (HEARTBEAT, stall_ms, "module heartbeat in ms".to_owned()),
            Self::Role(id) => (MEMBER_ROLE, id.into(), format!("member {id} roster role")),
            Self::BackupBehind => plain(BACKUP_BEHIND, "backup behind in ms"),
            Self::Used(Limited::Sessions, max) => {
                (SESSIONS_USED, max, format!("sessions of {max}"))
            }
            Self::Used(Limited::Callers, max) => (CALLERS_USED, max, format!("callers of {max}")),
            Self::RosterVersion => plain(ROSTER_VERSION, "roster version"),
        }
    }
}

/// Measures a member, and publishes the results. The member works on without a counter that the
/// driver refuses.
#[derive(Debug)]
pub(crate) struct Statistics {
    counters: Vec<(Quantity, Adding<Counter>)>,
    /// The ids of the members whose counters have been requested.
    others: Vec<i32>,
    own_id: i32,
    uses_roster: bool,
    stages: Box<Stages>,
    time_unit: ClusterTimeUnit,
    /// The latest snapshot, and its time in epoch milliseconds.
    snapshot: Option<(SnapshotEntry, i64)>,
    /// The value for the backups' counter, once that has been requested.
    backup_behind_ms: Option<i64>,
    /// The places in use for each of `TABLES`, and when they are counted next.
    used: [usize; 2],
    next_count_ns: i64,
    limits: Alarm,
    next_search_ns: i64,
    start_ns: i64,
    /// Whether this member led in the last duty cycle.
    leads: bool,
}

impl Statistics {
    /// Requests the counters from the driver.
    pub(crate) fn new(all: &Resources) -> Self {
        let (uses_roster, now_ns) = (all.membership.is_some(), all.now.mono_ns);
        let of_roster = [Quantity::Role(all.own.id), Quantity::RosterVersion];
        let of_roster = of_roster.into_iter().filter(|_| uses_roster);
        // Readiness depends on the role and the next two, so they come before those that only
        // metrics use.
        let quantities = [
            Quantity::Impaired,
            Quantity::Heartbeat,
            Quantity::SnapshotTime,
            Quantity::SnapshotPosition,
            Quantity::LatencySum,
        ]
        .into_iter()
        .chain(TABLES.map(|it| Quantity::Used(it, Places(&all.sessions, it).max() as i64)))
        .chain((0..BOUNDS_NS.len()).map(Quantity::LatencyBucket));
        let mut statistics = Self {
            counters: (of_roster.chain(quantities).filter_map(|it| add(it, all))).collect(),
            others: Vec::new(),
            own_id: all.own.id,
            uses_roster,
            stages: Box::new(Stages::new()),
            time_unit: all.context.time_unit,
            snapshot: None,
            backup_behind_ms: None,
            used: [0; 2],
            next_count_ns: now_ns,
            limits: Alarm::new(Area::Limits, all.own.id),
            next_search_ns: now_ns,
            start_ns: now_ns,
            leads: false,
        };
        statistics.set_members(all);
        statistics
    }

    /// Adds and removes the counters of the other members, if those have changed.
    pub(crate) fn set_members(&mut self, all: &Resources) {
        let others = || all.members.others().map(|member| member.id);
        if others().eq(self.others.iter().copied()) {
            return;
        }
        self.counters.retain(|(quantity, _)| match quantity {
            Quantity::Lag(id) | Quantity::Silence(id) | Quantity::Role(id) => {
                all.members.get(*id).is_some()
            }
            _ => true,
        });
        let added = others().filter(|id| !self.others.contains(id));
        let quantities = added.flat_map(|id| {
            let role = self.uses_roster.then_some(Quantity::Role(id));
            [Quantity::Lag(id), Quantity::Silence(id)]
                .into_iter()
                .chain(role)
        });
        self.counters
            .extend(quantities.filter_map(|it| add(it, all)));
        self.others = others().collect();
    }

    /// Notes how far the backups are behind, and adds their counter when the first one is known.
    pub(crate) fn set_backups(&mut self, all: &Resources) {
        let behind_ms = all.sessions.nodes().known().behind_ms(all.now.mono_ns);
        if behind_ms.is_some() && self.backup_behind_ms.is_none() {
            self.counters.extend(add(Quantity::BackupBehind, all));
        }
        self.backup_behind_ms = behind_ms.or_else(|| self.backup_behind_ms.and(Some(UNKNOWN)));
    }

    /// Notes the use of the bounded tables, and shows whether clients are refused, if that is due.
    pub(crate) fn set_tables(&mut self, all: &mut Resources) {
        let now_ns = all.now.mono_ns;
        if now_ns >= self.next_count_ns {
            self.next_count_ns = now_ns.saturating_add(SEARCH_INTERVAL_NS);
            self.used = TABLES.map(|it| Places(&all.sessions, it).used());
            let problem = MemberAccess::from(&mut all.sessions).limit_problem(all.election.leads());
            self.limits.show(problem, &all.counters, now_ns);
        }
    }

    /// Begins to show the stages, unless this is a simulation.
    pub(crate) fn sample_stages(&mut self, all: &Resources, timings: &Timings) {
        self.stages
            .share(timings, all.context.cluster_id, self.own_id);
    }

    /// Returns whether a sample has completed outside the module.
    #[inline]
    pub(crate) fn has_input(&self) -> bool {
        self.stages.has_input()
    }

    /// Samples latencies at the end of a duty cycle. `now` is the system's
    /// time, which includes the member's own pauses.
    #[inline]
    pub(crate) fn on_duty_cycle(&mut self, all: &mut Resources, now: Now) {
        self.stages.on_duty_cycle(all, now);
        self.leads = all.election.leads() && all.leader_log.position().is_some();
    }

    /// Writes the counters. `now` has the member's own monotonic time, in which `common` has its
    /// timestamps, and the system's epoch time.
    pub(crate) fn publish(
        &mut self,
        now: Now,
        common: &Common,
        log: &RecordingLog,
        stored: Option<&Stored>,
    ) {
        if now.mono_ns >= self.next_search_ns {
            self.next_search_ns = now.mono_ns.saturating_add(SEARCH_INTERVAL_NS);
            self.find_snapshot(log);
        }
        let mut counters = std::mem::take(&mut self.counters);
        counters.retain_mut(|(quantity, adding)| {
            let polled = adding.poll_mut().inspect_err(warn);
            if let Ok(Some(counter)) = &polled {
                let value = self.value(*quantity, now, common, stored);
                if counter.get() != value {
                    counter.set(value);
                }
            }
            polled.is_ok()
        });
        self.counters = counters;
    }

    /// Shows that this member has been removed. A tool that has asked for that through this member
    /// gets no other answer.
    #[cold]
    pub(crate) fn show_removal(&mut self) {
        for (quantity, adding) in &mut self.counters {
            if matches!(quantity, Quantity::Role(id) if *id == self.own_id)
                && let Ok(Some(counter)) = adding.poll_mut()
            {
                counter.set(MemberRole::Removed as i64);
            }
        }
    }

    fn find_snapshot(&mut self, log: &RecordingLog) {
        let latest = log.snapshot();
        // Listing the snapshots allocates, so do it only when there is a new one.
        if latest != self.snapshot.map(|(entry, _)| entry) {
            let timestamp = log.snapshots(0).first().map(|set| set.at.timestamp);
            self.snapshot = latest.zip(timestamp.map(|it| self.time_unit.to_millis(it)));
        }
    }

    fn value(&self, quantity: Quantity, now: Now, common: &Common, stored: Option<&Stored>) -> i64 {
        match quantity {
            Quantity::Impaired => common.is_impaired().into(),
            Quantity::Heartbeat => now.epoch_ms(),
            Quantity::SnapshotTime => self.snapshot.map_or(0, |(_, time_ms)| time_ms),
            Quantity::SnapshotPosition => self.snapshot.map_or(0, |(it, _)| it.log_position),
            // Followers do not hear from each other.
            Quantity::Lag(_) | Quantity::Silence(_) if !self.leads => UNKNOWN,
            Quantity::Lag(id) => common.evidence_of(id).map_or(UNKNOWN, |report| {
                common.commit().saturating_sub(report.position).max(0)
            }),
            Quantity::Silence(id) => {
                let member = common.members.iter().find(|member| member.id == id);
                let heard_ns = member.and_then(|member| member.heard_ns);
                (now.mono_ns - heard_ns.unwrap_or(self.start_ns)).max(0) / MS
            }
            Quantity::Role(id) => stored.map_or(0, |it| MemberRole::of(id, it, self.own_id) as i64),
            Quantity::RosterVersion => {
                (stored.and_then(Stored::roster)).map_or(0, |roster| roster.stamp.version.into())
            }
            Quantity::Used(table, _) => self.used.get(table as usize).map_or(0, |it| *it as i64),
            Quantity::BackupBehind => self.backup_behind_ms.unwrap_or(UNKNOWN),
            Quantity::LatencySum => self.stages.latency().sum_ns(),
            Quantity::LatencyBucket(at) => {
                self.stages.latency().counts.get(at).copied().unwrap_or(0)
            }
        }
    }
}

/// Requests a counter from the driver.
fn add(quantity: Quantity, all: &Resources) -> Option<(Quantity, Adding<Counter>)> {
    let (cluster_id, member_id) = (all.context.cluster_id, all.context.member_id);
    let stall_ms = STALL_MIN_MS.max(all.context.leader_heartbeat_timeout.0 / MS);
    let (type_id, parameter, name) = quantity.describe(stall_ms);
    let key = Key {
        cluster_id,
        member_id,
        parameter,
    };
    let label = format!("Cluster {name} - clusterId={cluster_id}");
    let pending = all.aeron.async_add_counter(type_id, &key.encode(), &label);
    Some((quantity, Adding::Pending(pending.inspect_err(warn).ok()?)))
}

fn warn(error: &ClientError) {
    tracing::warn!("a counter for monitoring is missing: {error}");
}

/// A histogram of the time from the duty cycle that appends to the log to the one that commits.
#[derive(Debug, Default)]
pub(super) struct CommitLatency {
    counts: [i64; BOUNDS_NS.len()],
    sum_ns: i64,
}

impl CommitLatency {
    pub(super) fn record(&mut self, latency_ns: i64) {
        let bucket = BOUNDS_NS.partition_point(|bound_ns| *bound_ns < latency_ns);
        if let Some(count) = self.counts.get_mut(bucket) {
            *count += 1;
        }
        self.sum_ns = self.sum_ns.saturating_add(latency_ns);
    }

    pub(super) const fn sum_ns(&self) -> i64 {
        self.sum_ns
    }

    /// Returns the upper bounds of the buckets that have samples, with their counts.
    #[cfg(test)]
    pub(super) fn filled(&self) -> Vec<(i64, i64)> {
        let buckets = BOUNDS_NS.into_iter().zip(self.counts);
        buckets.filter(|(_, count)| *count > 0).collect()
    }
}
