//! The `taranis_cluster_*` metrics, which are derived from the counters of each consensus module on
//! a driver. A metric whose counter is missing, as some are on a Java member, is left out.

use taranis_transport::{
    counters::type_id,
    tools::{
        prometheus::{Labels, Metrics, Value},
        sample::{Reading, Sample},
    },
};

use crate::{
    admin::local::phase_of,
    consensus::protocol::{Code, Role},
    module::{
        MemberRole,
        monitoring::{
            counters::{DIFFERENCES, SERVICE_VERSION},
            phase::Phase,
            problem::{CAUSES, Problem},
            statistics::{
                BACKUP_BEHIND, BOUNDS_NS, CALLERS_USED, HEARTBEAT, IMPAIRED, Key, LATENCY_BUCKET,
                LATENCY_SUM, MEMBER_LAG, MEMBER_ROLE, MEMBER_SILENCE, ROSTER_VERSION,
                SESSIONS_USED, SNAPSHOT_POSITION, SNAPSHOT_TIME, UNKNOWN,
            },
        },
    },
    timings::stages::{STAGES, StageCounts, StageTimes},
};

/// The upper bounds of the buckets in which the stages are exported, in nanoseconds.
const STAGE_BOUNDS_NS: [i64; 16] = [
    1_000,
    2_500,
    5_000,
    10_000,
    25_000,
    50_000,
    100_000,
    250_000,
    500_000,
    1_000_000,
    2_500_000,
    10_000_000,
    25_000_000,
    100_000_000,
    1_000_000_000,
    i64::MAX,
];
/// The limit of a bucket's count. Any client can write a counter, and their sum must not overflow.
const COUNT_MAX: i64 = 1 << 58;

/// A metric's name after `taranis_cluster_`, its help text, the type of the counter that it shows,
/// and the conversion of that counter's value.
type Row = (&'static str, &'static str, i32, fn(i64) -> Value);

/// The metrics with one series for the member itself.
const OWN: [Row; 12] = [
    (
        "callers",
        "The exactly-once clients that count towards cluster.max_callers.",
        CALLERS_USED,
        Value::Gauge,
    ),
    (
        "commit_position_bytes",
        "The log position up to which this member has committed.",
        type_id::COMMIT_POSITION,
        Value::Gauge,
    ),
    (
        "divergences",
        "How often this member has found that a service differs between members.",
        DIFFERENCES,
        Value::Total,
    ),
    (
        "elections",
        "The elections that this member has begun, including the one at its start.",
        type_id::ELECTION_COUNT,
        Value::Total,
    ),
    (
        "errors",
        "The errors and warnings of the consensus module.",
        type_id::CONSENSUS_MODULE_ERRORS,
        Value::Total,
    ),
    (
        "impaired",
        "Whether this member is new or may have lost data, and has yet to catch up.",
        IMPAIRED,
        Value::Gauge,
    ),
    (
        "in_election",
        "Whether this member is in an election, which includes a catch-up.",
        type_id::ELECTION_STATE,
        |code| Value::Gauge((code != Code::Closed as i64).into()),
    ),
    (
        "roster_version",
        "The version of this member's roster, or 0 if it has none yet.",
        ROSTER_VERSION,
        Value::Gauge,
    ),
    (
        "service_version",
        "The version of the services' logic that is in force.",
        SERVICE_VERSION,
        Value::Gauge,
    ),
    (
        "sessions",
        "The sessions that count towards cluster.max_sessions.",
        SESSIONS_USED,
        Value::Gauge,
    ),
    (
        "snapshots",
        "The snapshots that this member has taken since its start.",
        type_id::SNAPSHOT_COUNT,
        Value::Total,
    ),
    (
        "term",
        "The leadership term id.",
        type_id::LEADERSHIP_TERM_ID,
        Value::Gauge,
    ),
];

/// The metrics with one series for each other member. Only the leader knows their values.
const OF_OTHERS: [Row; 2] = [
    (
        "member_lag_bytes",
        "The committed bytes that a member has not reported to the leader as recorded.",
        MEMBER_LAG,
        Value::Gauge,
    ),
    (
        "member_silence_seconds",
        "The time since the leader last heard from a member.",
        MEMBER_SILENCE,
        from_millis,
    ),
];

/// Returns whether a counter exists only for monitoring. An application may use the same type ids.
pub(super) fn is_statistic(counter: &Reading) -> bool {
    (HEARTBEAT..=CALLERS_USED).contains(&counter.type_id) && counter.label.starts_with("Cluster ")
}

/// Adds the metrics of every consensus module in the sample.
pub(super) fn add(metrics: &mut Metrics, sample: &Sample) {
    let modules = sample.of_type(type_id::CONSENSUS_MODULE_STATE);
    for key in modules.filter_map(|it| Key::decode(&it.key)) {
        let cluster_id = key.cluster_id;
        MemberMetrics { sample, cluster_id }.add_to(metrics);
    }
}

/// The counters of one consensus module.
struct MemberMetrics<'a> {
    sample: &'a Sample,
    cluster_id: i32,
}

impl MemberMetrics<'_> {
    fn add_to(&self, metrics: &mut Metrics) {
        let mut add = |name: &str, help, member_id: Option<i64>, value| {
            let labels = self.labels(member_id);
            metrics.add(&format!("taranis_cluster_{name}"), help, labels, value);
        };
        for (name, help, type_id, convert) in OF_OTHERS {
            for (key, value) in self.counters(type_id).filter(|(_, it)| *it != UNKNOWN) {
                add(name, help, Some(key.parameter), convert(value));
            }
        }
        let own = OWN.map(|(name, help, of, convert)| (name, help, self.value(of).map(convert)));
        let heartbeat = self.counters(HEARTBEAT).next();
        let member_id = heartbeat.map(|(key, _)| i64::from(key.member_id));
        for (name, help, value) in own.into_iter().chain(self.derived()).chain(self.roles()) {
            if let Some(value) = value {
                add(name, help, member_id, value);
            }
        }
        self.add_phases(metrics, member_id);
        self.add_problems(metrics, member_id);
    }

    fn add_phases(&self, metrics: &mut Metrics, member_id: Option<i64>) {
        let help = "Whether this member, with its services, is in this phase.";
        let values = |type_id| self.counters(type_id).map(|(_, value)| value);
        let own = phase_of(&|type_id| values(type_id).fold(0, i64::saturating_add));
        for phase in Phase::ALL {
            let mut labels = self.labels(member_id);
            labels.push(("phase", phase.name().to_owned()));
            let value = Value::Gauge((phase == own).into());
            metrics.add("taranis_cluster_phase", help, labels, value);
        }
    }

    /// Adds a series for every cause, so that a healthy member has the metric too.
    fn add_problems(&self, metrics: &mut Metrics, member_id: Option<i64>) {
        let help = "Whether this member has found a problem with this likely cause.";
        for (cause, area, name) in CAUSES {
            let Some(value) = self.value(area.type_id()) else {
                continue;
            };
            let mut labels = self.labels(member_id);
            labels.extend([("area", area.name().to_owned()), ("cause", name.to_owned())]);
            let has_it = Problem::of(value).and_then(Problem::cause) == Some(cause);
            let value = Value::Gauge(has_it.into());
            metrics.add("taranis_cluster_problem", help, labels, value);
        }
    }

    fn labels(&self, member_id: Option<i64>) -> Labels {
        let mut labels = vec![("cluster_id", self.cluster_id.to_string())];
        labels.extend(member_id.map(|id| ("member_id", id.to_string())));
        labels
    }

    /// Returns the metrics that depend on more than one counter.
    fn derived(&self) -> [(&'static str, &'static str, Option<Value>); 8] {
        let others = self.counters(MEMBER_LAG).count() as i64;
        let limit = |type_id| Some(Value::Gauge(self.counters(type_id).next()?.0.parameter));
        [
            (
                "callers_max",
                "The value of cluster.max_callers.",
                limit(CALLERS_USED),
            ),
            (
                "sessions_max",
                "The value of cluster.max_sessions.",
                limit(SESSIONS_USED),
            ),
            (
                "backup_behind_seconds",
                "The time since a backup has kept up. It is absent if this member knows none.",
                (self.value(BACKUP_BEHIND).filter(|it| *it != UNKNOWN)).map(from_millis),
            ),
            (
                "commit_latency_seconds",
                "The time from a sampled append to its commit on the leader.",
                self.commit_latency(),
            ),
            (
                "leader",
                "Whether this member is the elected leader.",
                self.leads().map(|leads| Value::Gauge(leads.into())),
            ),
            (
                "log_since_snapshot_bytes",
                "The committed log after the latest snapshot, which a restart has to replay.",
                self.log_since_snapshot().map(Value::Gauge),
            ),
            (
                "members",
                "The number of voters and learners that this member knows.",
                self.value(HEARTBEAT).map(|_| Value::Gauge(1 + others)),
            ),
            (
                "snapshot_age_seconds",
                "The age of this member's latest snapshot. It is absent if there is none.",
                self.snapshot_age_ms().map(from_millis),
            ),
        ]
    }

    /// Returns the metrics of the roles. Without a roster, all members vote.
    fn roles(&self) -> [(&'static str, &'static str, Option<Value>); 3] {
        let roles =
            || (self.counters(MEMBER_ROLE)).map(|(key, it)| (key, MemberRole::from_code(it)));
        let (own, voters) = match roles().find(|(key, _)| key.parameter == i64::from(key.member_id))
        {
            Some((_, own)) => (
                own,
                roles()
                    .filter(|(_, it)| *it == Some(MemberRole::Voter))
                    .count(),
            ),
            None => (
                Some(MemberRole::Voter),
                1 + self.counters(MEMBER_LAG).count(),
            ),
        };
        let gauge = |value: i64| self.value(HEARTBEAT).map(|_| Value::Gauge(value));
        [
            (
                "learner",
                "Whether this member is a learner, which does not vote.",
                gauge(own.is_some_and(MemberRole::is_learner).into()),
            ),
            (
                "voter",
                "Whether this member is a voter.",
                gauge((own == Some(MemberRole::Voter)).into()),
            ),
            (
                "voters",
                "The number of voters that this member knows.",
                gauge(voters as i64),
            ),
        ]
    }

    fn leads(&self) -> Option<bool> {
        let is_elected = self.value(type_id::ELECTION_STATE)? == Code::Closed as i64;
        let role = self.value(type_id::CLUSTER_NODE_ROLE)?;
        Some(is_elected && role == i64::from(Role::Leader.code()))
    }

    fn log_since_snapshot(&self) -> Option<i64> {
        let commit = self.value(type_id::COMMIT_POSITION)?;
        Some(commit.saturating_sub(self.value(SNAPSHOT_POSITION)?).max(0))
    }

    fn snapshot_age_ms(&self) -> Option<i64> {
        let taken_ms = self.value(SNAPSHOT_TIME).filter(|ms| *ms > 0)?;
        // The timestamp comes from the leader, whose clock may be ahead of this machine's.
        Some((self.sample.at.epoch_ms() - taken_ms).max(0))
    }

    fn commit_latency(&self) -> Option<Value> {
        let count = |at: usize| self.value_at(LATENCY_BUCKET, BOUNDS_NS[at]);
        histogram(&BOUNDS_NS, count, self.value(LATENCY_SUM))
    }

    fn value_at(&self, type_id: i32, parameter: i64) -> Option<i64> {
        let mut all = self.counters(type_id);
        all.find_map(|(key, value)| (key.parameter == parameter).then_some(value))
    }

    /// Returns the keys and values of this module's counters of a type. The keys of Aeron's types
    /// have only the cluster id.
    fn counters(&self, type_id: i32) -> impl Iterator<Item = (Key, i64)> {
        let all = self.sample.of_type(type_id);
        all.filter_map(|it| Some((Key::decode(&it.key)?, it.value)))
            .filter(|(key, _)| key.cluster_id == self.cluster_id)
    }

    fn value(&self, type_id: i32) -> Option<i64> {
        self.counters(type_id).next().map(|(_, value)| value)
    }
}

/// Returns a histogram in seconds, unless a value is missing. `count` takes the index of a bucket.
fn histogram(
    bounds_ns: &[i64],
    count: impl Fn(usize) -> Option<i64>,
    sum_ns: Option<i64>,
) -> Option<Value> {
    let bucket = |(at, bound_ns): (usize, &i64)| {
        let bound = match *bound_ns {
            i64::MAX => f64::INFINITY,
            ns => ns as f64 / 1e9,
        };
        Some((bound, count(at)?.clamp(0, COUNT_MAX).unsigned_abs()))
    };
    Some(Value::Histogram {
        sum: sum_ns? as f64 / 1e9,
        buckets: bounds_ns
            .iter()
            .enumerate()
            .map(bucket)
            .collect::<Option<_>>()?,
    })
}

pub(super) fn add_stages(metrics: &mut Metrics, counts: &StageCounts) {
    let Some([cluster_id, member_id]) = counts.owner() else {
        return;
    };
    let help = "The time that sampled messages have spent in a stage on the leader.";
    for (stage, times) in StageTimes::of(counts.buckets()).0.iter().enumerate() {
        let mut buckets = [0; STAGE_BOUNDS_NS.len()];
        for it in times.iter_recorded() {
            let at = STAGE_BOUNDS_NS
                .partition_point(|bound| bound.unsigned_abs() < it.value_iterated_to());
            buckets[at] += it.count_at_value().cast_signed();
        }
        if let Some(value) = histogram(
            &STAGE_BOUNDS_NS,
            |at| Some(buckets[at]),
            Some(counts.sum_ns(stage)),
        ) {
            let labels = vec![
                ("cluster_id", cluster_id.to_string()),
                ("member_id", member_id.to_string()),
                ("stage", STAGES[stage].to_owned()),
            ];
            metrics.add("taranis_cluster_stage_seconds", help, labels, value);
        }
    }
}

fn from_millis(ms: i64) -> Value {
    Value::Nanos(ms.saturating_mul(1_000_000))
}
