//! The task that joins a follower to its leader's log, so that its archive records the log and its
//! services read it (09 §13.4).

use taranis_archive::codecs::SourceLocation;
use taranis_transport::client::Image;

use super::{Polled, Progress, TaskNeeds, join_services::JoinServices, record::Record};
use crate::{
    consensus::protocol::{Outcome, Role},
    module::{channels, error::ModuleError, log::Reading},
};

/// A task that joins the image of the leader's log. The image is not read until the archive and the
/// services have joined too, because they start at the position of its slowest subscriber.
#[derive(Debug)]
pub(crate) struct JoinLog {
    position: i64,
    is_startup: bool,
    image: Option<Image>,
    step: Step,
}

#[derive(Debug)]
enum Step {
    Image,
    Record(Record),
    Services(i64, JoinServices),
}

impl JoinLog {
    pub(crate) const fn new(position: i64, is_startup: bool) -> Self {
        Self {
            position,
            is_startup,
            image: None,
            step: Step::Image,
        }
    }

    pub(super) fn poll(&mut self, needs: &mut TaskNeeds<'_>) -> Polled {
        match &mut self.step {
            Step::Image => {
                if let Some(image) = needs.log.take_image() {
                    let join = image.info().join_position();
                    if join != self.position {
                        let live =
                            channels::live_destination(&needs.context.log_channel, needs.own)?;
                        let is_live = needs.log.receives_on(&live);
                        return on_other_position(is_live, join, self.position, needs.own.id);
                    }
                    let Some(subscription) = needs.log.subscription() else {
                        return Ok(Progress::Done(Outcome::Failed));
                    };
                    let channel = subscription.channel().to_owned();
                    self.image = Some(image);
                    self.step = Step::Record(Record::new(needs, channel, SourceLocation::Remote));
                }
            }
            Step::Record(record) => {
                if let Some(id) = record.poll(needs)? {
                    self.step = Step::Services(id, self.services(needs));
                }
            }
            Step::Services(recording_id, join) => {
                if join.poll(needs)? {
                    let recording_id = *recording_id;
                    let reading = self.image.take().map(|image| Reading {
                        image,
                        is_live: true,
                        end: i64::MAX,
                        _subscription: None,
                    });
                    needs.log.replace_reading(reading);
                    return Ok(Progress::Done(Outcome::Joined { recording_id }));
                }
            }
        }
        Ok(Progress::Pending)
    }

    fn services(&self, needs: &TaskNeeds<'_>) -> JoinServices {
        let channel = needs.log.subscription();
        JoinServices {
            log_position: self.position,
            max_log_position: i64::MAX,
            session_id: needs.log.session_id(),
            stream_id: needs.context.log_stream_id,
            is_startup: self.is_startup,
            role: Role::Follower,
            channel: channel.map_or_else(String::new, |subscription| {
                subscription.channel().to_owned()
            }),
            replay: None,
            requested_ns: None,
        }
    }
}

/// Ends an attempt whose image does not begin at the end of the local log. That is normal if the leader
/// has appended to the live log since it announced its term, and the next attempt then catches up.
fn on_other_position(is_live: bool, join: i64, expected: i64, member: i32) -> Polled {
    if !is_live || join < expected {
        return Err(ModuleError::JoinedElsewhere { join, expected });
    }
    tracing::info!(
        member,
        "the live log has moved on from position {expected} to {join}, so this member catches up first"
    );
    Ok(Progress::Done(Outcome::Failed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_live_log_that_is_ahead_is_no_fault() {
        for (is_live, join, is_fault) in [
            (true, 192, false),
            (true, 0, true),
            (false, 192, true),
            (false, 0, true),
        ] {
            assert_eq!(on_other_position(is_live, join, 96, 0).is_err(), is_fault);
        }
    }
}
