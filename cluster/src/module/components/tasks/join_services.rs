//! Tells the services to join a log, and waits for their acknowledgements (09 §14.3).

use super::TaskNeeds;
use crate::{
    archive_ops::orders::Order,
    consensus::{codecs::service::JoinLog, protocol::Role},
    module::error::ModuleError,
};

/// How long the node waits for its services before it goes on without those that can read the
/// missed part of the log from the archive.
pub(super) const LATE_NS: i64 = 500_000_000;

/// A request for the services to join a log stream.
#[derive(Debug)]
pub(super) struct JoinServices {
    pub(super) log_position: i64,
    pub(super) max_log_position: i64,
    pub(super) session_id: i32,
    pub(super) stream_id: i32,
    pub(super) is_startup: bool,
    pub(super) role: Role,
    pub(super) channel: String,
    /// The archive replay that feeds the stream, if any. It is kept running for late services.
    pub(super) replay: Option<Order>,
    /// When the request was sent to the services.
    pub(super) requested_ns: Option<i64>,
}

impl JoinServices {
    /// Returns whether the node can proceed: all services have joined, or the late ones will read
    /// what they miss from the archive.
    pub(super) fn poll(&mut self, needs: &mut TaskNeeds<'_>) -> Result<bool, ModuleError> {
        let now_ns = needs.now.mono_ns;
        let Some(requested_ns) = self.requested_ns else {
            let join = JoinLog {
                log_position: self.log_position,
                max_log_position: self.max_log_position,
                member_id: needs.context.member_id,
                log_session_id: self.session_id,
                log_stream_id: self.stream_id,
                is_startup: self.is_startup,
                role: self.role.code(),
                is_standby: false,
                log_channel: &self.channel,
            };
            if needs.services.join(&join, needs.recording.id())? {
                self.requested_ns = Some(now_ns);
                needs
                    .replays
                    .on_join_log_sent(self.session_id, self.replay.take());
            }
            return Ok(false);
        };
        let channel = Some(self.channel.as_str());
        let (session_id, stream_id) = (self.session_id, self.stream_id);

        // An ack that may be of another log must not count, not even beside late services.
        if !needs
            .services
            .have_come_to(session_id, stream_id, self.log_position)
        {
            return Ok(false);
        }
        let have_joined = needs.services.take_acks(self.log_position, channel)?;
        // A follower reports nothing meanwhile, and gives the attempt up after a heartbeat timeout.
        let wait_ns = LATE_NS.min(needs.context.leader_heartbeat_timeout.0 / 2);
        let may_go_on =
            have_joined || now_ns >= requested_ns.saturating_add(wait_ns) && self.leave_late(needs);
        if may_go_on {
            needs.replays.on_joined(self.session_id);
        }
        Ok(may_go_on)
    }

    fn leave_late(&self, needs: &mut TaskNeeds<'_>) -> bool {
        let late = needs.services.skip_late_services(self.role == Role::Leader);
        let Some(services) = late else {
            return false;
        };
        for id in services {
            tracing::info!(
                target: crate::NOTICE,
                "this node goes on without serviceId={id}, which has not reached log position {}: \
                 the service will catch up from the archive",
                self.log_position
            );
        }
        true
    }
}
