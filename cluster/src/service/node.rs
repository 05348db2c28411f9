//! The state that a service's callbacks share with the container: the log position, the client
//! sessions and the outgoing publications.

use taranis_runtime::{clock::Now, sbe::Message};
use taranis_transport::client::{Aeron, Refused};

use super::{
    answers::{Destination, OutputDigest},
    cluster::{Cluster, PeerRunner},
    clustered_service::{Role, ServiceError},
    context::ServiceContext,
    error::{ContainerError, NotSent},
    module::ModuleProxy,
    panics::Panics,
    recovery::RecoveryState,
    session::{MOCKED_OFFER, Sessions, encoded},
};
use crate::{
    archive_ops::snapshot::SERVICE_STREAM,
    consensus::{
        codecs::{ClusterTimeUnit, SessionMessageHeader, callers::AnswerKind},
        exactly_once::KeptAnswers,
        time_unit::LogCompatibility,
    },
    storage::{mark::ClusterMark, recording_log::At},
};

/// The state that the container shares with the service's callbacks.
pub(crate) struct Node {
    pub(super) aeron: Aeron,
    pub(super) cluster_id: i32,
    pub(super) service_id: i32,
    pub(super) app_version: i32,
    pub(super) is_responder: bool,
    pub(super) member_id: Option<i32>,
    pub(super) role: Role,
    pub(super) leadership_term_id: i64,
    pub(super) log_position: i64,
    pub(super) time: i64,
    pub(super) time_unit: Option<ClusterTimeUnit>,
    pub(super) sessions: Sessions,
    pub(super) module: ModuleProxy,
    /// The digest of the service's output.
    pub(super) answers: OutputDigest,
    /// The latest answers to exactly-once clients.
    pub(super) kept: KeptAnswers,
    /// The snapshot request read from the log, until that snapshot is started.
    pub(super) snapshot_request: Option<At>,
    pub(super) snapshot_channel: String,
    pub(super) snapshot_stream_id: i32,
    /// The snapshot rate limit in bytes per second, which applies while the log advances.
    pub(super) snapshot_rate: u64,
    /// The duration of the last snapshot, until it is written to the counters.
    pub(super) snapshot_took_ns: Option<i64>,
    /// The name of the running callback, if that callback may not send.
    pub(super) no_send_callback: Option<&'static str>,
    /// Whether a callback has been told that the node is stopping.
    pub(super) was_stopped: bool,
    /// The earliest monotonic time at which another rejected event may be written to the error log.
    pub(super) records_rejection_from_ns: i64,
    pub(super) panics: Panics,
    pub(super) mark: Option<ClusterMark>,
    /// Non-fatal errors to report in later duty cycles. Each event adds at most one.
    pub(super) faults: Vec<ContainerError>,
}

/// The reason why a callback did not complete.
#[derive(Debug)]
pub(crate) enum CallbackFailure {
    /// The node is stopping.
    Stopped,
    /// The service failed.
    Failed(ContainerError),
}

impl Node {
    pub(super) fn new(
        aeron: Aeron,
        context: &ServiceContext,
        (module, mark): (ModuleProxy, Option<ClusterMark>),
        recovery: RecoveryState,
    ) -> Self {
        let panics = Panics::noted_in(mark.as_ref().and_then(ClusterMark::note));
        let digest_fault = panics
            .should_skip_digest()
            .then_some(ContainerError::DigestPanicked);
        Self {
            aeron,
            cluster_id: context.cluster_id,
            service_id: context.service_id,
            app_version: context.app_version,
            is_responder: context.is_responder,
            member_id: None,
            role: Role::Follower,
            leadership_term_id: recovery.leadership_term_id,
            log_position: recovery.log_position,
            time: recovery.timestamp,
            time_unit: None,
            sessions: Sessions::default(),
            module,
            answers: OutputDigest::default(),
            kept: KeptAnswers::default(),
            snapshot_request: None,
            snapshot_channel: context.snapshot_channel.clone(),
            snapshot_stream_id: context.snapshot_stream_id.unwrap_or(SERVICE_STREAM),
            snapshot_rate: context.snapshot_rate.0,
            snapshot_took_ns: None,
            no_send_callback: None,
            was_stopped: false,
            records_rejection_from_ns: i64::MIN,
            panics,
            mark,
            faults: Vec::from_iter(digest_fault),
        }
    }

    /// Returns the application version and time unit to write into snapshots. The unit is known by
    /// then, from a leadership term event or a loaded snapshot.
    pub(super) fn convention(&self) -> LogCompatibility {
        LogCompatibility {
            app_version: self.app_version,
            time_unit: self.time_unit.unwrap_or(ClusterTimeUnit::Millis),
        }
    }

    /// Runs a callback.
    #[inline]
    pub(super) fn call(
        &mut self,
        peers: &mut dyn PeerRunner,
        callback: &'static str,
        run: impl FnOnce(&mut Cluster<'_>) -> Result<(), ServiceError>,
    ) -> Result<(), CallbackFailure> {
        match run(&mut Cluster::new(self, peers)) {
            Ok(()) => Ok(()),
            Err(source) => Err(self.broken(callback, source)),
        }
    }

    /// Runs a callback that may not send messages or schedule timers.
    pub(super) fn call_without_sending(
        &mut self,
        peers: &mut dyn PeerRunner,
        callback: &'static str,
        run: impl FnOnce(&mut Cluster<'_>) -> Result<(), ServiceError>,
    ) -> Result<(), CallbackFailure> {
        self.no_send_callback = Some(callback);
        let result = self.call(peers, callback, run);
        self.no_send_callback = None;
        result
    }

    /// Updates the activity timestamp in the mark file, if that is due.
    pub(super) fn beat(&mut self, now: Now) {
        if let Some(mark) = &mut self.mark {
            mark.beat(now);
        }
    }

    /// Queues an ack of the service's current log position.
    pub(super) fn ack(&mut self, relevant_id: i64) {
        self.module.ack(self.log_position, self.time, relevant_id);
    }

    #[inline]
    pub(super) fn send_to(&mut self, session_id: i64, message: &[u8]) -> Result<i64, NotSent> {
        let to = Destination::Session(session_id);
        let name = self.answers.on_offer(self.log_position, to, message);
        (self.kept).on_offer(session_id, self.log_position, AnswerKind::Message, message);
        if self.role != Role::Leader {
            return Ok(MOCKED_OFFER);
        }
        let Some(session) = self.sessions.get_mut(session_id) else {
            return Err(NotSent::UnknownSession { id: session_id });
        };
        let header = SessionMessageHeader {
            leadership_term_id: self.leadership_term_id,
            cluster_session_id: session_id,
            timestamp: self.time,
        };
        let faults = &mut self.faults;
        let report = |error| faults.push(error);
        let sent = session.send(
            session_id,
            &[&encoded(&header), message],
            &self.aeron,
            report,
        );
        if sent.is_err_and(Refused::is_temporary) {
            self.kept.on_refused();
        }
        self.offered(name, sent)
    }

    /// Converts the result of an offer. After a temporary refusal, it gives the output digest the
    /// message's hash (`name`), so that a retry is not counted twice.
    #[inline]
    fn offered(&mut self, name: u64, sent: Result<i64, Refused>) -> Result<i64, NotSent> {
        sent.map_err(|refused| {
            if refused.is_temporary() {
                self.answers.on_refused(self.log_position, name);
            }
            refused.into()
        })
    }

    pub(super) fn close_session(&mut self, session_id: i64) -> Result<(), NotSent> {
        let Some(session) = self.sessions.get_mut(session_id) else {
            return Err(NotSent::UnknownSession { id: session_id });
        };
        if session.is_closing {
            return Ok(());
        }
        self.module.close_session(session_id)?;
        session.is_closing = true;
        Ok(())
    }

    pub(super) fn send_to_cluster(&mut self, message: &[u8]) -> Result<i64, NotSent> {
        let name = (self.answers).on_offer(self.log_position, Destination::Cluster, message);
        let header = SessionMessageHeader {
            leadership_term_id: self.leadership_term_id,
            cluster_session_id: i64::from(self.service_id),
            timestamp: self.time,
        };
        let sent = self.module.send_message(&header, message);
        self.offered(name, sent)
    }

    /// Sends a request to schedule or cancel a timer, together with the service's log position.
    pub(super) fn ask(
        &mut self,
        (correlation_id, deadline): (i64, Option<i64>),
        request: &impl Message,
    ) -> Result<i64, NotSent> {
        let words = [correlation_id, deadline.unwrap_or(i64::MAX)].map(i64::to_le_bytes);
        let (log_position, timer) = (self.log_position, words.as_flattened());
        let name = self
            .answers
            .on_offer(log_position, Destination::Timers, timer);
        let sent = self.module.send_at_position(log_position, request);
        self.offered(name, sent)
    }

    /// Adds the egress publications to all clients after this member has become leader. It adds
    /// none if the service does not respond to clients, or if the consensus module's `JoinLog` has
    /// `is_startup` set.
    pub(super) fn connect_sessions(&mut self, is_startup: bool) {
        let connects = self.is_responder && !is_startup;
        for (id, session) in self.sessions.iter_mut() {
            session.is_closing = false;
            if connects && let Err(error) = session.connect(id, &self.aeron) {
                self.faults.push(error);
            }
        }
    }

    #[cold]
    fn broken(&mut self, callback: &'static str, source: ServiceError) -> CallbackFailure {
        if self.was_stopped {
            return CallbackFailure::Stopped;
        }
        let log_position = self.log_position;
        CallbackFailure::Failed(ContainerError::Callback {
            callback,
            log_position,
            source,
        })
    }
}
