//! The task that makes the leader's archive record the log publication, and then makes the leader's
//! services join it (09 §13.2).

use taranis_archive::codecs::SourceLocation;
use taranis_transport::uri::ChannelUri;

use super::{Polled, Progress, TaskNeeds, join_services::JoinServices, record::Record};
use crate::{
    consensus::protocol::{Outcome, Role},
    module::{channels, error::ModuleError},
};

/// A task that starts recording the leader's log publication, and then has the services join it.
#[derive(Debug)]
pub(crate) struct JoinAsLeader {
    leadership_term_id: i64,
    position: i64,
    step: Step,
}

#[derive(Debug)]
enum Step {
    Begin,
    Record(ChannelUri, Record),
    Services(i64, JoinServices),
}

impl JoinAsLeader {
    pub(crate) const fn new(leadership_term_id: i64, position: i64) -> Self {
        Self {
            leadership_term_id,
            position,
            step: Step::Begin,
        }
    }

    pub(super) fn poll(&mut self, needs: &mut TaskNeeds<'_>) -> Polled {
        match &mut self.step {
            Step::Begin => {
                let Some((session_id, tags)) = needs.leader_log.join(self.leadership_term_id)
                else {
                    return Ok(Progress::Done(Outcome::Failed));
                };

                let log_channel = &needs.context.log_channel;
                let channel = channels::leader_recording(log_channel, tags, session_id)?;
                needs.log.set_session_id(session_id);
                let record = Record::new(needs, channel.to_string(), SourceLocation::Local);
                self.step = Step::Record(channel, record);
            }
            Step::Record(channel, record) => {
                if let Some(id) = record.poll(needs)? {
                    let join = JoinServices {
                        log_position: self.position,
                        max_log_position: i64::MAX,
                        session_id: needs.log.session_id(),
                        stream_id: needs.context.log_stream_id,
                        // Without this flag, the services connect to the clients of all sessions.
                        is_startup: needs.leader_log.is_startup(),
                        role: Role::Leader,
                        channel: channels::leader_services(channel),
                        replay: None,
                        requested_ns: None,
                    };
                    self.step = Step::Services(id, join);
                }
            }
            Step::Services(recording_id, join) => {
                if join.poll(needs)? {
                    let recording_id = *recording_id;
                    return Ok(Progress::Done(Outcome::Joined { recording_id }));
                }
                if join.has_timed_out(needs) {
                    return Err(ModuleError::LeadsWithoutServices);
                }
            }
        }
        Ok(Progress::Pending)
    }
}
