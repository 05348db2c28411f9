//! The task that joins a member to the log of a new term, so that its archive records the log and its
//! services read it (09 §13.2, §13.4).

use taranis_archive::codecs::SourceLocation;
use taranis_transport::client::Image;

use super::{Polled, Progress, TaskNeeds, join_services::JoinServices, record::Record};
use crate::{
    consensus::protocol::{Outcome, Role},
    module::{channels, error::ModuleError, log::Reading},
};

/// A task that joins the leader's log publication, or a follower's image of it. That image is not read
/// until the archive and the services have joined too, because they start at the position of its
/// slowest subscriber.
#[derive(Debug)]
pub(crate) struct JoinLog {
    role: Role,
    position: i64,
    /// Without this flag, a leader's services connect to the clients of all sessions.
    is_startup: bool,
    image: Option<Image>,
    step: Step,
}

#[derive(Debug)]
enum Step {
    /// A leader begins this term on its publication.
    Publication(i64),
    /// A follower waits for its image.
    Image,
    /// The recording starts. The services will read this channel.
    Record(Record, String),
    Services(i64, JoinServices),
}

impl JoinLog {
    pub(crate) const fn as_leader(leadership_term_id: i64, position: i64) -> Self {
        Self {
            role: Role::Leader,
            position,
            is_startup: false,
            image: None,
            step: Step::Publication(leadership_term_id),
        }
    }

    pub(crate) const fn as_follower(position: i64, is_startup: bool) -> Self {
        Self {
            role: Role::Follower,
            position,
            is_startup,
            image: None,
            step: Step::Image,
        }
    }

    pub(super) fn poll(&mut self, needs: &mut TaskNeeds<'_>) -> Polled {
        let log_channel = &needs.context.log_channel;
        match &mut self.step {
            Step::Publication(leadership_term_id) => {
                let Some((session_id, tags)) = needs.leader_log.join(*leadership_term_id) else {
                    return Ok(Progress::Done(Outcome::Failed));
                };
                let channel = channels::leader_recording(log_channel, tags, session_id)?;
                needs.log.set_session_id(session_id);
                self.is_startup = needs.leader_log.is_startup();
                let record = Record::new(needs, channel.to_string(), SourceLocation::Local);
                self.step = Step::Record(record, channels::leader_services(&channel));
            }
            Step::Image => {
                if let Some(image) = needs.log.take_image() {
                    let join = image.info().join_position();
                    if join != self.position {
                        let live = channels::live_destination(log_channel, needs.own)?;
                        let is_live = needs.log.receives_on(&live);
                        return on_other_position(is_live, join, self.position, needs.own.id);
                    }
                    let Some(subscription) = needs.log.subscription() else {
                        return Ok(Progress::Done(Outcome::Failed));
                    };
                    let channel = subscription.channel().to_owned();
                    self.image = Some(image);
                    let record = Record::new(needs, channel.clone(), SourceLocation::Remote);
                    self.step = Step::Record(record, channel);
                }
            }
            Step::Record(record, channel) => {
                if let Some(id) = record.poll(needs)? {
                    let join = JoinServices {
                        log_position: self.position,
                        max_log_position: i64::MAX,
                        session_id: needs.log.session_id(),
                        stream_id: needs.context.log_stream_id,
                        is_startup: self.is_startup,
                        role: self.role,
                        channel: std::mem::take(channel),
                        replay: None,
                        requested_ns: None,
                    };
                    self.step = Step::Services(id, join);
                }
            }
            Step::Services(recording_id, join) => {
                if join.poll(needs)? {
                    if let Some(image) = self.image.take() {
                        needs.log.replace_reading(Some(Reading {
                            image,
                            is_live: true,
                            end: i64::MAX,
                            _subscription: None,
                        }));
                    }
                    let recording_id = *recording_id;
                    return Ok(Progress::Done(Outcome::Joined { recording_id }));
                }
            }
        }
        Ok(Progress::Pending)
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
