//! Reads the members' slow events and stages over the network. Each member answers for itself.

use std::time::Duration;

use taranis_runtime::sbe::Decode as _;

use super::Remote;
use crate::{
    admin::{
        messages::{TimingQuery, TimingReport},
        slow::BUCKETS_MAX,
    },
    node::NodeError,
    timings::stages::StageTimes,
};

/// What each member has answered, if it has. One that is down, or runs Java or an earlier release, has not.
pub type Answers<T> = Vec<(i32, Option<T>)>;

/// Returns each member's encoded [`TimingReport`].
#[cfg(feature = "cli")]
pub(in crate::cli) fn slow_events(
    remote: &mut Remote,
    query: TimingQuery,
    timeout: Duration,
) -> Result<Answers<Vec<u8>>, NodeError> {
    let ids = remote.member_ids(None, timeout)?.into_iter();
    ids.map(|id| Ok((id, remote.ask_timings(id, query)?)))
        .collect()
}

/// Returns the stages that each member has sampled since its start.
///
/// # Errors
/// [`NodeError::Operator`] if no member answers.
pub fn stages(remote: &mut Remote, timeout: Duration) -> Result<Answers<StageTimes>, NodeError> {
    let ids = remote.member_ids(None, timeout)?.into_iter();
    ids.map(|id| Ok((id, stages_of(remote, id)?))).collect()
}

fn stages_of(remote: &mut Remote, id: i32) -> Result<Option<StageTimes>, NodeError> {
    let mut buckets: Vec<(u16, u64)> = Vec::new();
    loop {
        let first = buckets.last().map_or(0, |it| i32::from(it.0) + 1);
        let query = TimingQuery {
            token: 0,
            id: 0,
            from_ns: 0,
            to_ns: 0,
            first_bucket: Some(first),
        };
        let answer = remote.ask_timings(id, query)?.unwrap_or_default();
        let Ok(report) = TimingReport::decode(&answer) else {
            return Ok(None);
        };
        let (before, new) = (
            buckets.len(),
            report
                .buckets
                .iter()
                .filter(|it| i32::from(it.number) >= first),
        );
        buckets.extend(new.map(|it| (it.number, it.count.unsigned_abs())));
        if buckets.len() - before < BUCKETS_MAX {
            return Ok(Some(StageTimes::of(buckets)));
        }
    }
}
