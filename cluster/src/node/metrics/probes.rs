//! The liveness and readiness of a process, derived from one sample of its driver's counters.

use taranis_transport::tools::sample::{Life, Reading, Sample};

use super::{Component, cluster::is_statistic};
use crate::{
    admin::local::{Condition, cluster_of, own_role},
    module::{
        MemberRole,
        monitoring::statistics::{HEARTBEAT, IMPAIRED, Key, MEMBER_ROLE},
    },
};

/// Returns why the process should be restarted, if it should. The state of a member does not
/// matter, because a restart ends neither an election nor a catch-up any sooner.
pub(super) fn why_not_live(sample: &Sample) -> Option<String> {
    (sample.life != Life::Alive).then(|| format!("driver: {}", sample.life))
}

/// Returns one line for each reason why the process is not ready. A member is ready while it counts
/// towards a majority.
pub(super) fn why_not_ready(sample: &Sample, expected: &[Component]) -> Vec<String> {
    let conditions = Condition::all_of(sample);
    let mut reasons = Vec::from_iter(why_not_live(sample));
    for part in expected.iter().map(|component| component.part) {
        if conditions.iter().all(|it| it.part != part) {
            reasons.push(format!("{part}: it is starting or has stopped"));
        }
    }
    let unhealthy = conditions.iter().filter(|it| !it.is_healthy);
    reasons.extend(unhealthy.map(|it| format!("{}: {}", it.part, it.state)));
    let statistics = |type_id| sample.of_type(type_id).filter(|it| is_statistic(it));
    if statistics(IMPAIRED).any(|it| it.value != 0) {
        let why = "it is new or may have lost data, and has not caught up with a leader yet";
        reasons.push(format!("member: impaired; {why}"));
    }
    let mut roles =
        statistics(MEMBER_ROLE).filter_map(|it| own_role(&it.key, it.value, cluster_of(&it.key)));
    if roles.any(MemberRole::is_learner) {
        reasons.push("member: learner; it does not count towards a majority".to_owned());
    }
    let now_ms = sample.at.epoch_ms();
    reasons.extend(statistics(HEARTBEAT).filter_map(|it| stall(it, now_ms)));
    reasons
}

/// Detects a consensus module that does not run. Its other counters still show its last state.
fn stall(heartbeat: &Reading, now_ms: i64) -> Option<String> {
    if heartbeat.value == 0 {
        return Some("member: it is starting".to_owned());
    }
    let age_ms = now_ms.saturating_sub(heartbeat.value);
    (age_ms >= Key::decode(&heartbeat.key)?.parameter).then(|| {
        let seconds = age_ms / 1_000;
        format!("member: stalled; its consensus module has not run for {seconds} s")
    })
}
