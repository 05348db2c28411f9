//! Dispatch of log events to a service (09 §14.4). Each event first updates the service's position
//! in the log and then invokes the matching callback.

use taranis_transport::log::Fragment;

use super::{
    cluster::PeerRunner,
    clustered_service::{ClusteredService, Role},
    error::ContainerError,
    node::{CallbackFailure, Node},
    repeats,
    session::ClientSession,
};
use crate::{
    consensus::codecs::{
        ClusterAction, LogEvent, SessionMessage,
        digest::ServiceDigest,
        log::{
            ClusterActionRequest, NewLeadershipTermEvent, SessionCloseEvent, SessionOpenEvent,
            TimerEvent,
        },
    },
    storage::recording_log::At,
};

/// The flag of a cluster action that applies only to standby nodes.
const ACTION_ON_STANDBY: i32 = 1;

/// Delivers log events to the service.
pub(crate) struct Dispatch<'a> {
    pub(super) node: &'a mut Node,
    pub(super) service: &'a mut dyn ClusteredService,
    pub(super) peers: &'a mut dyn PeerRunner,
}

/// Whether to keep polling the log after an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flow {
    Continue,
    /// A snapshot request or an error must be handled before the next event.
    Pause,
}

impl Dispatch<'_> {
    /// Applies one log event. A malformed event stops the node, because skipping it would let the
    /// state diverge silently.
    #[inline]
    pub(super) fn on_event(&mut self, event: &Fragment<'_>) -> Result<Flow, CallbackFailure> {
        let position = event.header.position;
        match LogEvent::decode(event.payload) {
            Ok(LogEvent::SessionMessage(message)) => self.on_message(&message, position),
            Ok(LogEvent::Unknown(_)) => {
                repeats::on_entry(self.node, self.peers, event.payload, position)?;
                Ok(self.node.flow())
            }
            Ok(event) => self.on_other(&event, position),
            Err(malformed) => Err(CallbackFailure::Failed(ContainerError::Log {
                log_position: position,
                malformed,
            })),
        }
    }

    #[inline]
    fn on_message(
        &mut self,
        message: &SessionMessage<'_>,
        position: i64,
    ) -> Result<Flow, CallbackFailure> {
        let Self {
            node,
            service,
            peers,
        } = self;
        let timestamp = message.header.timestamp;
        node.enter(position, timestamp, &**service);
        let id = message.header.cluster_session_id;
        node.kept.on_message(id, position);
        let session = node.sessions.get(id).map(|_| ClientSession::of(id));
        node.apply(*peers, ("on_session_message", session), |cluster| {
            service.on_session_message(cluster, session, timestamp, message.payload)
        })?;
        Ok(node.flow())
    }

    #[cold]
    fn on_other(&mut self, event: &LogEvent<'_>, position: i64) -> Result<Flow, CallbackFailure> {
        match event {
            LogEvent::SessionOpenEvent(open) => self.on_open(open, position)?,
            LogEvent::SessionCloseEvent(close) => self.on_close(close, position)?,
            LogEvent::NewLeadershipTermEvent(term) => self.on_term(term)?,
            LogEvent::ClusterActionRequest(action) => return Ok(self.on_action(action)),
            LogEvent::TimerEvent(timer) => self.on_timer(timer, position)?,
            LogEvent::SessionMessage(_)
            | LogEvent::MembershipChangeEvent(_)
            | LogEvent::Unknown(_) => {}
        }
        Ok(self.node.flow())
    }

    fn on_open(
        &mut self,
        event: &SessionOpenEvent<'_>,
        position: i64,
    ) -> Result<(), CallbackFailure> {
        let Self {
            node,
            service,
            peers,
        } = self;
        node.enter(position, event.timestamp, &**service);
        let id = event.cluster_session_id;
        let Some(session) = node.sessions.open(event) else {
            node.faults.push(ContainerError::ClashingSession { id });
            return Ok(());
        };
        if node.role == Role::Leader
            && node.is_responder
            && let Err(error) = session.connect(id, &node.aeron)
        {
            node.faults.push(error);
        }
        node.apply(*peers, ("on_session_open", None), |cluster| {
            service.on_session_open(cluster, ClientSession::of(id), event.timestamp)
        })
    }

    fn on_close(
        &mut self,
        event: &SessionCloseEvent,
        position: i64,
    ) -> Result<(), CallbackFailure> {
        let Self {
            node,
            service,
            peers,
        } = self;
        node.enter(position, event.timestamp, &**service);
        let (id, reason) = (event.cluster_session_id, event.close_reason);
        if node.sessions.remove(id).is_none() {
            node.faults
                .push(ContainerError::UnknownSession { id, reason });
            return Ok(());
        }
        node.apply(*peers, ("on_session_close", None), |cluster| {
            service.on_session_close(cluster, ClientSession::of(id), event.timestamp, reason)
        })
    }

    fn on_timer(&mut self, event: &TimerEvent, position: i64) -> Result<(), CallbackFailure> {
        let Self {
            node,
            service,
            peers,
        } = self;
        node.enter(position, event.timestamp, &**service);
        node.apply(*peers, ("on_timer_event", None), |cluster| {
            service.on_timer_event(cluster, event.correlation_id, event.timestamp)
        })
    }

    fn on_term(&mut self, event: &NewLeadershipTermEvent) -> Result<(), CallbackFailure> {
        let Self {
            node,
            service,
            peers,
        } = self;
        let (actual, own) = (event.app_version, node.app_version);
        if major(actual) != major(own) {
            return Err(CallbackFailure::Failed(ContainerError::AppVersion {
                actual,
                own,
            }));
        }
        node.leadership_term_id = event.leadership_term_id;
        node.time_unit = Some(event.time_unit);
        node.enter(event.log_position, event.timestamp, &**service);
        node.apply(*peers, ("on_new_leadership_term_event", None), |cluster| {
            service.on_new_leadership_term_event(cluster, event)
        })
    }

    fn on_action(&mut self, request: &ClusterActionRequest) -> Flow {
        let node = &mut *self.node;
        node.enter(request.log_position, request.timestamp, self.service);
        let is_for_us = request.flags & ACTION_ON_STANDBY == 0;
        if request.action != ClusterAction::Snapshot || !is_for_us {
            return node.flow();
        }
        node.snapshot_request = Some(At {
            leadership_term_id: request.leadership_term_id,
            log_position: request.log_position,
            timestamp: request.timestamp,
        });
        Flow::Pause
    }
}

impl Node {
    /// Advances the log position and cluster time to an event. `log_position` is the event's end.
    /// If the event begins a new digest interval (one second of cluster time), the previous
    /// interval's digests are sent first.
    #[inline]
    fn enter(&mut self, log_position: i64, time: i64, service: &dyn ClusteredService) {
        if self.answers.is_interval_over(time) {
            self.publish_digest(log_position, time, service);
        }
        self.log_position = log_position;
        self.time = time;
    }

    /// Sends the digests of the finished interval to the consensus module, for comparison with the
    /// other members.
    #[cold]
    fn publish_digest(&mut self, log_position: i64, time: i64, service: &dyn ClusteredService) {
        let stretch = self
            .answers
            .next(log_position, time, self.convention().time_unit);
        let Some(from_position) = stretch.from else {
            return;
        };
        let state = self.state_digest(service);
        self.module.send_digest(&ServiceDigest {
            from_position,
            to_position: log_position,
            sent: stretch.sent,
            answers: stretch.digest.cast_signed(),
            state: state.map(u64::cast_signed),
            member_id: self.member_id.unwrap_or(-1),
            service_id: self.service_id,
        });
    }

    fn state_digest(&self, service: &dyn ClusteredService) -> Option<u64> {
        if self.panics.should_skip_digest() {
            return None;
        }
        let _guard = self.panics.guard_digest();
        service.digest()
    }

    fn flow(&self) -> Flow {
        if self.faults.is_empty() {
            Flow::Continue
        } else {
            Flow::Pause
        }
    }
}

/// Returns the major part of a packed semantic version.
fn major(version: i32) -> i32 {
    version >> 16 & 0xFF
}
