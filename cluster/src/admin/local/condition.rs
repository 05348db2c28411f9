//! The health of a node's archive, member or backup, derived from one sample of the driver's
//! counters.

use taranis_archive::conductor::{REFUSES_RECORDINGS, inspector::IntegrityCounter};
use taranis_transport::{
    counters::type_id,
    tools::{
        sample::{Reading, Sample},
        stat::grouped,
    },
};

use super::{
    counters::{LEARNER, cluster_of, own_role, role_name},
    election_of,
    integrity::Integrity,
    name_among, state_name,
};
use crate::{
    backup::{BACKUP_DIVERGED, BACKUP_LAG, BackupState},
    consensus::{output::Gap, protocol::Code},
    module::{
        MemberRole,
        monitoring::{
            counters::{FOLLOWER_LAG, SERVICE_LAG},
            phase::{Phase, PhaseInputs},
            problem::{Area, Problem},
            statistics::MEMBER_ROLE,
        },
    },
};

/// Returns the phase of a member whose counters have these values, by their type ids.
pub(crate) fn phase_of(value: &dyn Fn(i32) -> i64) -> Phase {
    Phase::of(PhaseInputs {
        state: value(type_id::CONSENSUS_MODULE_STATE),
        election: value(type_id::ELECTION_STATE),
        follower_lag: value(FOLLOWER_LAG),
        service_lag: value(SERVICE_LAG),
        awaited_output: Gap::read(value).awaited,
        commit_problem: value(Area::Commits.type_id()),
        history_problem: value(Area::History.type_id()),
    })
}

/// The health of a Taranis or Aeron archive, member or backup. If the driver is dead, this is the
/// last recorded state.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Condition {
    /// The kind of component: `archive`, `member` or `backup`.
    pub part: &'static str,
    /// Whether the component is working normally.
    pub is_healthy: bool,
    /// Whether the component is an elected leader.
    pub(crate) leads: bool,
    /// A one-line summary of the component's state.
    pub state: String,
    /// A member's phase: `starting`, `loading`, `replaying`, `serving` or `stalled`. It is healthy while it serves.
    pub phase: Option<&'static str>,
}

/// Describes the tables of a node's archive and driver that are full.
pub(crate) fn full_tables(recordings: bool, counters: bool) -> impl Iterator<Item = String> {
    let recordings = recordings
        .then_some("refuses new recordings; stop some, or raise archive.max_concurrent_recordings");
    let counters = counters.then_some("refuses new streams, because the driver has no free counter; raise driver.counters_buffer_length");
    recordings.into_iter().chain(counters).map(str::to_owned)
}

impl Condition {
    /// Returns the condition of every archive, member and backup in a sample of a driver's
    /// counters.
    pub fn all_of(sample: &Sample) -> Vec<Self> {
        let part = |counter: &Reading| {
            // Counter keys begin with the cluster id or the archive id.
            let is_its = |it: &&Reading| cluster_of(&it.key) == cluster_of(&counter.key);
            let value = |type_id| {
                let its = sample.of_type(type_id).filter(is_its);
                its.map(|it| it.value).fold(0, i64::saturating_add)
            };
            match counter.type_id {
                type_id::ARCHIVE_CONTROL_SESSIONS => {
                    let integrity = Integrity::in_sample(sample, counter).unwrap_or_default();
                    Some(Self::of_archive(counter.value, integrity, &value))
                }
                type_id::CONSENSUS_MODULE_STATE => {
                    let (mut roles, of) = (sample.of_type(MEMBER_ROLE), cluster_of(&counter.key));
                    let role = roles.find_map(|it| own_role(&it.key, it.value, of));
                    Some(Self::of_member(counter.value, role, &value))
                }
                type_id::BACKUP_STATE => {
                    let mut damaged = sample.of_type(IntegrityCounter::DamagedBytes as i32);
                    let is_damaged = damaged.any(|it| it.value > 0);
                    Some(Self::of_backup(counter.value, is_damaged, &value))
                }
                _ => None,
            }
        };
        let mut all: Vec<_> = sample.counters.iter().filter_map(part).collect();
        for it in &mut all {
            let mut refusals = sample.of_type(REFUSES_RECORDINGS);
            let is_refusing = it.part == "archive" && refusals.any(|it| it.value != 0);
            for problem in full_tables(is_refusing, sample.counters.len() >= sample.counters_max) {
                it.state = format!("{}; {problem}", it.state);
            }
        }
        all.sort_by_key(|it| it.part);
        all
    }

    fn of_archive(sessions: i64, integrity: Integrity, value: &dyn Fn(i32) -> i64) -> Self {
        let scrub = integrity.summary().map(|it| format!(", scrub {it}"));
        let problem = integrity.problem().map(|it| format!("; {it}"));
        Self {
            part: "archive",
            is_healthy: true,
            phase: None,
            leads: false,
            state: format!(
                "recordings {}, replays {}, sessions {sessions}, errors {}{}{}",
                value(type_id::RECORDING_SESSIONS),
                value(type_id::REPLAY_SESSIONS),
                value(type_id::ARCHIVE_ERRORS),
                scrub.unwrap_or_default(),
                problem.unwrap_or_default()
            ),
        }
    }

    fn of_member(state: i64, in_roster: Option<MemberRole>, value: &dyn Fn(i32) -> i64) -> Self {
        let election = election_of(value(type_id::ELECTION_STATE));
        let is_elected = election == Some(Code::Closed);
        let role = match in_roster {
            Some(role) if role.is_learner() => LEARNER,
            _ => role_name(value(type_id::CLUSTER_NODE_ROLE)),
        };
        let (name, lag) = (state_name(state), value(FOLLOWER_LAG));
        let (phase, service_lag) = (phase_of(value), value(SERVICE_LAG));
        let does = if phase == Phase::Loading {
            "loading a snapshot".to_owned()
        } else if is_elected && lag > 0 {
            format!("{role} {name}, {} bytes behind", grouped(lag))
        } else if is_elected && service_lag > 0 {
            format!("{role} {name}, {} bytes to replay", grouped(service_lag))
        } else if is_elected {
            format!("{role} {name}")
        } else if in_roster == Some(MemberRole::Outside) {
            "not in the roster".to_owned()
        } else {
            let replays = phase == Phase::Replaying;
            let does = if replays { phase.name() } else { "electing" };
            format!("{does} ({})", election.map_or("unknown", Code::name))
        };
        let errors = value(type_id::CONSENSUS_MODULE_ERRORS)
            .saturating_add(value(type_id::CLUSTERED_SERVICE_ERRORS));
        let problem = |area: Area| Problem::of(value(area.type_id()));
        let problems = Area::ALL.into_iter().filter_map(problem);
        let gap = Gap::read(value);
        let problems = problems.map(|it| it.to_string()).chain(gap.problem());
        let problems: Vec<_> = problems.map(|it| format!("; {it}")).collect();
        Self {
            part: "member",
            is_healthy: phase == Phase::Serving,
            phase: Some(phase.name()),
            leads: is_elected && role == "LEADER",
            state: format!(
                "{does}, term {}, commit {}, elections {}, errors {errors}, snapshots {}{}",
                value(type_id::LEADERSHIP_TERM_ID),
                grouped(value(type_id::COMMIT_POSITION)),
                value(type_id::ELECTION_COUNT),
                value(type_id::SNAPSHOT_COUNT),
                problems.concat()
            ),
        }
    }

    fn of_backup(state: i64, is_damaged: bool, value: &dyn Fn(i32) -> i64) -> Self {
        let (name, lag) = (name_among(&BackupState::NAMES, state), value(BACKUP_LAG));
        let behind = (lag > 0).then(|| format!(", {} bytes behind", grouped(lag)));
        let problem = (value(BACKUP_DIVERGED) != 0).then_some(
            "; the cluster has another history, so the backup keeps its copy and adds nothing",
        );
        let problem = problem.or_else(|| is_damaged.then_some("; its copy is damaged"));
        Self {
            part: "backup",
            is_healthy: name == "BACKING_UP" && lag == 0 && problem.is_none(),
            phase: None,
            leads: false,
            state: format!(
                "{name}{}, log position {}, errors {}{}",
                behind.unwrap_or_default(),
                grouped(value(type_id::BACKUP_LIVE_LOG_POSITION)),
                value(type_id::BACKUP_ERRORS),
                problem.unwrap_or_default()
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::local::ACTIVE;

    fn follower(lag: i64) -> Condition {
        Condition::of_member(ACTIVE, None, &|counter| match counter {
            type_id::ELECTION_STATE => Code::Closed as i64,
            type_id::CONSENSUS_MODULE_STATE => ACTIVE,
            FOLLOWER_LAG => lag,
            _ => 0,
        })
    }

    #[test]
    fn a_follower_that_lags_is_not_healthy() {
        assert!(follower(0).is_healthy);
        let Condition {
            is_healthy, state, ..
        } = follower(70_000);
        assert!(!is_healthy);
        assert!(state.contains("70,000 bytes behind"), "{state}");
    }
}
