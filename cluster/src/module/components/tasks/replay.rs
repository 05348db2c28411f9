//! The task that replays the local log recording to this member and its services (09 §13.3).

use taranis_transport::client::{Image, Subscription};

use super::{Polled, Progress, TaskNeeds, join_services::JoinServices};
use crate::{
    consensus::protocol::{Outcome, Role},
    module::{
        error::ModuleError,
        log::{Reading, local_replay::LocalReplay},
    },
};

/// A task that replays a range of the log. The member's duty cycle reads the replayed image.
#[derive(Debug)]
pub(crate) struct Replay {
    stream: LocalReplay,
    step: Step,
}

#[derive(Debug)]
enum Step {
    Image,
    Services(JoinServices),
    Read,
}

impl Replay {
    pub(crate) fn new(from: i64, to: i64) -> Self {
        Self {
            stream: LocalReplay::new(from, to),
            step: Step::Image,
        }
    }

    pub(super) fn poll(&mut self, needs: &mut TaskNeeds<'_>) -> Polled {
        let (stream, recording_id) = (&mut self.stream, needs.recording.id());
        let opened = stream.poll(needs.aeron, needs.context, needs.archive, recording_id)?;
        match &mut self.step {
            Step::Image => {
                if let Some((image, subscription)) = opened {
                    self.step = Step::Services(self.take_image(needs, image, subscription)?);
                }
            }
            Step::Services(join) => {
                if join.poll(needs)? {
                    needs.log.read_up_to(self.stream.range().end);
                    self.step = Step::Read;
                }
            }
            Step::Read => return Ok(self.read(needs).map_or(Progress::Pending, Progress::Done)),
        }
        Ok(Progress::Pending)
    }

    fn take_image(
        &self,
        needs: &mut TaskNeeds<'_>,
        image: Image,
        subscription: Subscription,
    ) -> Result<JoinServices, ModuleError> {
        let (stream, join) = (&self.stream, image.info().join_position());
        if join != stream.range().start {
            let expected = stream.range().start;
            return Err(ModuleError::JoinedElsewhere { join, expected });
        }
        // Set `end` to the start of the replay, so that this member reads nothing until the
        // services have joined.
        needs.log.replace_reading(Some(Reading {
            image,
            is_live: false,
            end: stream.range().start,
            _subscription: Some(subscription),
        }));
        Ok(JoinServices {
            log_position: stream.range().start,
            max_log_position: stream.range().end,
            session_id: stream.session_id(),
            stream_id: needs.context.replay_stream_id,
            is_startup: true,
            role: Role::Follower,
            channel: stream.channel().to_owned(),
            replay: Some(stream.order().clone()),
            requested_ns: None,
        })
    }

    /// Returns the outcome once the replay has been read to its end, or has closed early.
    fn read(&self, needs: &mut TaskNeeds<'_>) -> Option<Outcome> {
        let to = self.stream.range().end;
        let is_cut_short = |it: &Reading| it.image.is_closed() && it.image.position() < to;
        let outcome = if needs.log.is_held() {
            return None;
        } else if needs.log.applied() >= to {
            Outcome::Done
        } else if needs.log.reading().is_none_or(is_cut_short) {
            Outcome::Failed
        } else {
            return None;
        };
        needs.log.replace_reading(None);
        Some(outcome)
    }
}
