//! Scrubs members over the network. Each gets the command itself, so no leader is needed.

use std::time::Duration;

use super::{Remote, Wait};
use crate::{
    admin::{
        local::{OperatorError, integrity::NO_CHECKSUMS},
        messages::Action,
        output::{Progress, Table},
    },
    cli::scrub::{PendingScrub, results},
    node::NodeError,
};

/// How long a member may take to answer, however long its scrub may take.
const ANSWER: Duration = Duration::from_secs(30);
const SILENT: &str = "no answer; it is down, or runs Java";

/// Scrubs the archives of all members, or of one. Returns the results, and whether every scrub has
/// ended and left no damage.
///
/// # Errors
/// [`NodeError::Operator`] if no member answers, or `only` is not a member.
pub fn scrub_members(
    remote: &mut Remote,
    only: Option<i32>,
    timeout: Duration,
) -> Result<(Table, bool), NodeError> {
    let (wait, mut progress) = (Wait::of(timeout), Progress::start());
    let mut scrubs = Vec::new();
    for id in remote.member_ids(only, timeout.min(ANSWER))? {
        let failure = begin(remote, id, Wait::of(timeout.min(ANSWER)), &mut progress)?;
        scrubs.push((id, PendingScrub::new(Some(id), failure)));
    }
    loop {
        let (links, mut have_ended) = (&remote.links, true);
        for (id, scrub) in &mut scrubs {
            let report = links.index_of(*id).and_then(|at| links.all()[at].report());
            have_ended &= scrub.poll(report.and_then(|it| it.integrity()), wait);
        }
        if have_ended {
            return Ok(results(scrubs.into_iter().map(|(_, scrub)| scrub)));
        }
        progress.update(|| "SCRUB is in progress".to_owned());
        remote.poll()?;
    }
}

/// Starts a member's scrub, or returns why it has not begun.
fn begin(
    remote: &mut Remote,
    id: i32,
    wait: Wait,
    progress: &mut Progress,
) -> Result<Option<String>, NodeError> {
    let Some(index) = remote.links.index_of(id) else {
        return Ok(Some(SILENT.to_owned()));
    };
    let report = remote.links.all()[index].report();
    if report.is_some_and(|it| it.integrity().is_none()) {
        return Ok(Some(NO_CHECKSUMS.to_owned()));
    }
    match remote.run(index, Action::Scrub, wait, progress) {
        Ok(Some(_)) => {
            // Only a report that follows the outcome certainly includes the request.
            remote.links.get_mut(index).forget_report();
            Ok(None)
        }
        Ok(None) => Ok(Some(SILENT.to_owned())),
        Err(NodeError::Operator(OperatorError::Remote { why, .. })) => Ok(Some(why)),
        Err(error) => Err(error),
    }
}
