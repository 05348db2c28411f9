//! The task that creates the leader's log publication for a new term (09 §13.1).

use std::task::Poll;

use taranis_transport::client::{ExclusivePublication, Pending};

use super::{Polled, Progress, TaskNeeds};
use crate::{
    archive_ops::link::{LogShape, Request},
    consensus::protocol::Outcome,
    module::{
        channels::{self, Tags},
        error::ModuleError,
    },
};

/// A task that adds the log publication. With multi-destination-cast, the followers are added as
/// destinations later, because name resolution can be slow and voters are waiting to hear from the
/// leader.
#[derive(Debug)]
pub(crate) struct OpenLog {
    position: i64,
    step: Step,
}

#[derive(Debug)]
enum Step {
    Describe(Request),
    Add(Tags, Pending<ExclusivePublication>),
}

impl OpenLog {
    pub(crate) fn new(position: i64) -> Self {
        Self {
            position,
            step: Step::Describe(Request::default()),
        }
    }

    pub(super) fn poll(&mut self, needs: &mut TaskNeeds<'_>) -> Polled {
        match &mut self.step {
            Step::Describe(request) => {
                let shape = match needs.recording.id() {
                    None => None,
                    Some(recording_id) => match needs.archive.describe(request, recording_id)? {
                        Poll::Ready(Some(described)) => Some(described.shape),
                        Poll::Ready(None) => {
                            return Err(ModuleError::UnknownRecording { recording_id });
                        }
                        Poll::Pending => return Ok(Progress::Pending),
                    },
                };
                self.step = add(needs, shape, self.position)?;
            }
            Step::Add(tags, pending) => {
                if let Some(publication) = pending.poll()? {
                    let log_session_id = publication.session_id();
                    let followers = needs.members.log_destinations(&needs.context.log_channel)?;
                    needs.leader_log.open(publication, *tags, followers);
                    return Ok(Progress::Done(Outcome::Published { log_session_id }));
                }
            }
        }
        Ok(Progress::Pending)
    }
}

fn add(needs: &TaskNeeds<'_>, shape: Option<LogShape>, position: i64) -> Result<Step, ModuleError> {
    let tags = Tags {
        channel: needs.aeron.next_correlation_id(),
        entity: needs.aeron.next_correlation_id(),
    };
    let is_alone = needs.members.voter_count() == 1;

    let channel =
        channels::log_publication(needs.context, needs.own, tags, shape, position, is_alone)?;
    let stream_id = needs.context.log_stream_id;
    let pending = needs
        .aeron
        .async_add_exclusive_publication(&channel, stream_id)?;
    Ok(Step::Add(tags, pending))
}
