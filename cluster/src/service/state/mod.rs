//! The state that a service's callbacks share with the container: the log position, the client
//! sessions and the outgoing publications.

mod advance;
pub(super) mod rejection;
mod views;

use std::mem;

use taranis_runtime::{clock::Now, sbe::Message};
use taranis_transport::client::{Aeron, Refused};

pub(super) use self::views::{Publishing, QueryingSession, Standing};
use crate::{
    consensus::{
        codecs::{
            ClusterTimeUnit, SessionMessageHeader,
            callers::{AnswerKind, CallerBound},
            log::SessionOpenEvent,
        },
        exactly_once::{KeptAnswers, KeptOutcomes},
        output::{Cursor, MESSAGE_MAX},
        time_unit::LogCompatibility,
        versions::{FIRST_VERSION, Validator},
    },
    service::{
        answers::{Destination, OutputDigest},
        cluster::{Cluster, PeerRunner},
        clustered_service::{Role, ServiceError},
        context::ServiceContext,
        error::{ContainerError, NotSent},
        module::ModuleProxy,
        output::{OutputSettings, OutputStream},
        panics::Panics,
        recovery::RecoveryState,
        session::{MOCKED_OFFER, Sending, Sessions},
        stopwatch::Stopwatch,
        typed::{Attempts, Conversions, Helper},
    },
    storage::mark::ClusterMark,
};

/// The state that the container shares with the service's callbacks.
pub(crate) struct ServiceState {
    aeron: Aeron,
    context: ServiceContext,
    standing: Standing,
    sessions: Sessions,
    module: ModuleProxy,
    /// The digest of the service's output.
    answers: OutputDigest,
    helper: Helper,
    stopwatch: Stopwatch,
    validator: Validator,
    /// Whether responses go to clients. They do on a leader, unless it is replayed offline.
    has_clients: bool,
    /// The latest answers to exactly-once clients.
    kept: KeptAnswers,
    /// What clients with a window have yet to receive.
    outcomes: KeptOutcomes,
    /// The name of the running callback, if that callback may not send.
    no_send_callback: Option<&'static str>,
    /// The name of the running callback, if it takes a snapshot.
    snapshot_callback: Option<&'static str>,
    output: OutputStream,
    settings: OutputSettings,
    /// Whether a callback has been told that the node is stopping.
    was_stopped: bool,
    rejections: rejection::Rejections,
    panics: Panics,
    mark: Option<ClusterMark>,
    /// Non-fatal errors to report in later duty cycles. Each event adds at most one.
    faults: Vec<ContainerError>,
}

/// The reason why a callback did not complete.
#[derive(Debug)]
pub(crate) enum CallbackFailure {
    /// The node is stopping.
    Stopped,
    /// The service failed.
    Failed(ContainerError),
}

impl From<ContainerError> for CallbackFailure {
    fn from(error: ContainerError) -> Self {
        Self::Failed(error)
    }
}

impl ServiceState {
    pub(super) fn new(
        aeron: Aeron,
        context: &ServiceContext,
        module: ModuleProxy,
        mark: Option<ClusterMark>,
        recovery: RecoveryState,
    ) -> Self {
        let mut panics = Panics::noted_in(mark.as_ref().and_then(ClusterMark::note));
        let (attempts, fatal) = Attempts::noted_in(mark.as_ref().and_then(ClusterMark::attempts));
        fatal.inspect(|timestamp| panics.leave_out_snapshot(*timestamp));
        Self {
            aeron,
            context: context.clone(),
            standing: Standing {
                member_id: None,
                role: Role::Follower,
                leadership_term_id: recovery.leadership_term_id,
                log_position: recovery.log_position,
                time: recovery.timestamp,
                time_unit: None,
                version: FIRST_VERSION,
                has_packs: false,
                has_budgets: false,
                snapshot_position: -1,
                has_exact_coding: false,
                conversions: Conversions::default(),
                events_version: 0,
            },
            sessions: Sessions::default(),
            module,
            answers: OutputDigest::default(),
            helper: Helper::new(attempts),
            stopwatch: Stopwatch::default(),
            validator: Validator::default(),
            has_clients: false,
            kept: KeptAnswers::default(),
            outcomes: KeptOutcomes::default(),
            no_send_callback: None,
            snapshot_callback: None,
            output: OutputStream::default(),
            settings: OutputSettings::default(),
            was_stopped: false,
            rejections: rejection::Rejections::default(),
            panics,
            mark,
            faults: Vec::new(),
        }
    }

    pub(super) const fn aeron(&self) -> &Aeron {
        &self.aeron
    }

    pub(super) const fn context(&self) -> &ServiceContext {
        &self.context
    }

    #[inline]
    pub(super) const fn standing(&self) -> &Standing {
        &self.standing
    }

    pub(super) const fn sessions(&self) -> &Sessions {
        &self.sessions
    }

    pub(super) const fn panics(&self) -> &Panics {
        &self.panics
    }

    /// Returns the stream to the consensus module.
    pub(super) const fn module(&mut self) -> &mut ModuleProxy {
        &mut self.module
    }

    pub(super) fn into_module(self) -> ModuleProxy {
        self.module
    }

    pub(super) const fn kept_answers(&mut self) -> &mut KeptAnswers {
        &mut self.kept
    }

    pub(super) const fn kept_outcomes(&mut self) -> &mut KeptOutcomes {
        &mut self.outcomes
    }

    pub(super) const fn digest(&mut self) -> &mut OutputDigest {
        &mut self.answers
    }

    #[inline]
    pub(super) const fn helper(&mut self) -> &mut Helper {
        &mut self.helper
    }

    #[inline]
    pub(super) const fn stopwatch(&mut self) -> &mut Stopwatch {
        &mut self.stopwatch
    }

    pub(super) const fn set_validator(&mut self, validator: Validator) {
        self.validator = validator;
    }

    pub(super) fn set_settings(&mut self, settings: OutputSettings) {
        self.settings = settings;
    }

    #[inline]
    pub(super) const fn output(&mut self) -> &mut OutputStream {
        &mut self.output
    }

    pub(super) const fn output_cursor(&self) -> Cursor {
        self.output.end()
    }

    #[inline]
    pub(super) const fn publishing(&mut self) -> Publishing<'_> {
        Publishing {
            stream: &mut self.output,
            sessions: &mut self.sessions,
            aeron: &self.aeron,
            faults: &mut self.faults,
            context: &self.context,
            settings: &self.settings,
            standing: &self.standing,
            module: &self.module,
        }
    }

    pub(super) const fn mark(&mut self) -> &mut Option<ClusterMark> {
        &mut self.mark
    }

    /// Queues a non-fatal error for the error log.
    pub(super) fn report(&mut self, error: ContainerError) {
        self.faults.push(error);
    }

    #[inline]
    pub(super) const fn has_faults(&self) -> bool {
        !self.faults.is_empty()
    }

    /// Takes the newest queued error.
    pub(super) fn take_fault(&mut self) -> Option<ContainerError> {
        self.faults.pop()
    }

    /// Takes all queued errors, oldest first.
    pub(super) fn take_faults(&mut self) -> Vec<ContainerError> {
        mem::take(&mut self.faults)
    }

    /// Returns whether an error, an ack or a message to a client can be sent, or the Aeron client has closed.
    #[inline]
    pub(super) fn has_work(&self) -> bool {
        self.has_faults()
            || self.module.has_unsent()
            || self.aeron.is_closed()
            || self.sessions.can_flush()
    }

    /// Returns whether a callback has been told that the node is stopping.
    pub(super) const fn was_stopped(&self) -> bool {
        self.was_stopped
    }

    /// Notes that a callback is being told that the node is stopping.
    pub(super) const fn on_stopping(&mut self) {
        self.was_stopped = true;
    }

    pub(super) const fn ensure_may_send(&self) -> Result<(), NotSent> {
        match self.no_send_callback {
            Some(callback) => Err(NotSent::NotAllowed { callback }),
            None => Ok(()),
        }
    }

    /// Returns the versions and the time unit to write into snapshots. The unit is known by
    /// then, from a leadership term event or a loaded snapshot.
    pub(super) fn convention(&self) -> LogCompatibility {
        LogCompatibility {
            app_version: self.context.app_version,
            validator: self.validator,
            format: self.standing.format(),
            time_unit: self.standing.time_unit.unwrap_or(ClusterTimeUnit::Millis),
        }
    }

    #[inline]
    pub(super) fn call(
        &mut self,
        peers: &mut dyn PeerRunner,
        callback: &'static str,
        run: impl FnOnce(&mut Cluster<'_>) -> Result<(), ServiceError>,
    ) -> Result<(), CallbackFailure> {
        run(&mut Cluster::new(self, peers)).map_err(|source| self.broken(callback, source))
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

    /// Runs a callback that takes a snapshot. It may not publish, because members skip such callbacks.
    pub(super) fn call_for_snapshot(
        &mut self,
        peers: &mut dyn PeerRunner,
        callback: &'static str,
        run: impl FnOnce(&mut Cluster<'_>) -> Result<(), ServiceError>,
    ) -> Result<(), CallbackFailure> {
        self.snapshot_callback = Some(callback);
        let result = self.call(peers, callback, run);
        self.snapshot_callback = None;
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
        self.module
            .ack(self.standing.log_position, self.standing.time, relevant_id);
    }

    /// Appends a message to the output stream, and returns the cursor after it.
    #[inline]
    pub(super) fn publish(&mut self, message: &[u8]) -> Result<Cursor, NotSent> {
        if let Some(callback) = self.no_send_callback.or(self.snapshot_callback) {
            return Err(NotSent::PublishNotAllowed { callback });
        }
        let (length, max) = (message.len(), MESSAGE_MAX);
        if length > max {
            return Err(Refused::MessageTooLong { length, max }.into());
        }
        let position = self.standing.log_position;
        self.answers
            .on_offer(position, Destination::Stream, message);
        Ok(self.output.append(message))
    }

    /// Counts a response in the digest and in the kept answers, and returns its hash.
    #[inline]
    fn count_response(&mut self, session_id: i64, message: &[u8]) -> u64 {
        let (position, to) = (self.standing.log_position, Destination::Session(session_id));
        self.keep(session_id, AnswerKind::Message, message);
        self.answers.on_offer(position, to, message)
    }

    /// Keeps a response or a rejection, in case its client asks for it again.
    #[inline]
    fn keep(&mut self, session_id: i64, kind: AnswerKind, bytes: &[u8]) {
        let position = self.standing.log_position;
        self.kept.on_offer(session_id, position, kind, bytes);
        self.outcomes.on_offer(session_id, position, kind, bytes);
    }

    #[inline]
    fn header(&self, cluster_session_id: i64) -> SessionMessageHeader {
        let stamp = self
            .outcomes
            .stamp(cluster_session_id, self.standing.log_position);
        SessionMessageHeader {
            leadership_term_id: self.standing.leadership_term_id,
            cluster_session_id,
            timestamp: stamp.unwrap_or(self.standing.time),
        }
    }

    #[inline]
    pub(super) const fn sending(&mut self) -> (&mut Sessions, Sending<'_>, &ModuleProxy) {
        let sending = Sending {
            outcomes: &self.outcomes,
            aeron: &self.aeron,
            faults: &mut self.faults,
            standing: &self.standing,
            settings: &self.settings,
            service_id: self.context.service_id,
        };
        (&mut self.sessions, sending, &self.module)
    }

    #[inline]
    pub(super) fn queue_to(&mut self, session_id: i64, message: &[u8]) {
        self.count_response(session_id, message);
        if self.has_clients {
            let header = self.header(session_id);
            let (sessions, mut sending, _) = self.sending();
            sessions.respond(&header, message, &mut sending);
        }
    }

    /// Counts a notification in the digest, and sends or queues it. Unlike a response, it is not kept.
    #[inline]
    pub(super) fn notify(&mut self, session_id: i64, types_version: u16, bytes: &[u8]) {
        let to = Destination::Notified(session_id);
        self.answers.on_offer(self.standing.log_position, to, bytes);
        if self.has_clients {
            let (sessions, mut sending, _) = self.sending();
            sessions.notify(session_id, types_version, bytes, &mut sending);
        }
    }

    #[inline]
    pub(super) fn queue_encoded(&mut self, session_id: i64, parts: &[&[u8]]) {
        let (sessions, mut sending, _) = self.sending();
        sessions.enqueue(session_id, parts, &mut sending);
    }

    /// Sends what is queued for clients, and returns the work count.
    #[inline]
    pub(super) fn flush_sessions(&mut self, now_ns: i64) -> usize {
        if !self.sessions.has_backlog() {
            return 0;
        }
        let (sessions, mut sending, module) = self.sending();
        sessions.flush(&mut sending, module, now_ns)
    }

    /// Counts a message of a session before the service handles it, and returns whether the session is
    /// open.
    #[inline]
    pub(super) fn on_message(&mut self, session_id: i64) -> bool {
        let (position, time) = (self.standing.log_position, self.standing.time);
        self.kept.on_message(session_id, position);
        let wants_stamps = self.sessions.on_message(session_id, self.responds());
        let time = (wants_stamps != Some(true)).then_some(time);
        self.outcomes.on_message(session_id, position, time);
        wants_stamps.is_some()
    }

    /// Notes that a session is bound to its caller.
    pub(super) fn on_bound(&mut self, entry: &CallerBound<'_>) {
        self.outcomes.on_bound(entry);
        if entry.owner.is_none() {
            self.kept.on_bound(entry);
            (self.sessions).tag_from(entry.cluster_session_id, entry.attempt, entry.count);
        } else {
            self.kept.on_gone(entry.caller);
            let responds = self.responds();
            let (sessions, mut sending, _) = self.sending();
            sessions.report_from(entry, responds, &mut sending);
        }
    }

    #[inline]
    pub(super) fn send_to(&mut self, session_id: i64, message: &[u8]) -> Result<i64, NotSent> {
        let name = self.count_response(session_id, message);
        if !self.has_clients {
            return Ok(MOCKED_OFFER);
        }
        let header = self.header(session_id);
        let is_outcome = self.outcomes.keeps(session_id, self.standing.log_position);
        let (sessions, mut sending, _) = self.sending();
        let sent = sessions.offer(&header, message, &mut sending);
        let sent = sent.ok_or(NotSent::UnknownSession { id: session_id })?;
        if sent.is_err_and(Refused::is_temporary) {
            // All members have kept it, and the next report would tell the client that it has had it.
            if is_outcome {
                sessions.respond(&header, message, &mut sending);
                return Ok(MOCKED_OFFER);
            }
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
                self.answers.on_refused(self.standing.log_position, name);
            }
            refused.into()
        })
    }

    pub(super) fn close_session(&mut self, session_id: i64) -> Result<(), NotSent> {
        let (sessions, mut sending, _) = self.sending();
        sessions.send_pack(session_id, &mut sending);
        let is_delayed = sessions.close_after_queue(session_id);
        let Some(session) = self.sessions.get_mut(session_id) else {
            return Err(NotSent::UnknownSession { id: session_id });
        };
        if !session.is_closing && !is_delayed {
            self.module.close_session(session_id)?;
        }
        session.is_closing = true;
        Ok(())
    }

    pub(super) fn send_to_cluster(&mut self, message: &[u8]) -> Result<i64, NotSent> {
        let name = self
            .answers
            .on_offer(self.standing.log_position, Destination::Cluster, message);
        let header = self.header(self.context.service_id.into());
        let sent = self.module.send_message(&header, message);
        self.offered(name, sent)
    }

    /// Sends a request to schedule or cancel a timer, together with the service's log position.
    pub(super) fn send_timer_request(
        &mut self,
        correlation_id: i64,
        deadline: Option<i64>,
        request: &impl Message,
    ) -> Result<i64, NotSent> {
        let words = [correlation_id, deadline.unwrap_or(i64::MAX)].map(i64::to_le_bytes);
        let (log_position, timer) = (self.standing.log_position, words.as_flattened());
        let name = self
            .answers
            .on_offer(log_position, Destination::Timers, timer);
        let sent = self.module.send_at_position(log_position, request);
        self.offered(name, sent)
    }

    /// Sends a message of the container's own, which is not part of the service's output.
    pub(super) fn send_encoded(&mut self, id: i64, message: &[u8]) -> Result<i64, NotSent> {
        let (sessions, mut sending, _) = self.sending();
        sessions.send_pack(id, &mut sending);
        let session = sessions.get_mut(id).ok_or(NotSent::UnknownSession { id })?;
        Ok(session.send(id, &[message], &mut sending)?)
    }

    /// Reports an error of a session, unless one has been reported for it.
    pub(super) fn report_once(&mut self, session_id: i64, error: ContainerError) {
        let session = self.sessions.get_mut(session_id);
        if session.is_some_and(|session| !mem::replace(&mut session.was_reported, true)) {
            self.report(error);
        }
    }

    pub(super) fn querying_session(&mut self, id: i64) -> Option<QueryingSession<'_>> {
        Some(QueryingSession {
            session: self.sessions.get_mut(id)?,
            aeron: &self.aeron,
            faults: &mut self.faults,
        })
    }

    /// Opens a session, to which a responding leader connects. Returns `false` if its id is in use.
    pub(super) fn open_session(&mut self, event: &SessionOpenEvent<'_>) -> bool {
        let responds = self.responds();
        let Some(session) = self.sessions.open(event) else {
            return false;
        };
        session.locate(self.standing.member_id);
        if responds && let Err(error) = session.connect(event.cluster_session_id, &self.aeron) {
            self.faults.push(error);
        }
        true
    }

    /// Removes a session, and returns whether it was open.
    pub(super) fn remove_session(&mut self, id: i64) -> bool {
        self.sessions.remove(id).is_some()
    }

    /// Returns whether this is a leader that is not replayed offline.
    pub(super) const fn has_clients(&self) -> bool {
        self.has_clients
    }

    /// Returns whether this service sends its responses to clients now.
    pub(super) fn responds(&self) -> bool {
        self.has_clients && self.context.is_responder
    }

    /// Closes the egress publications of all sessions.
    pub(super) fn disconnect_sessions(&mut self) {
        self.sessions.disconnect();
    }

    /// Adds the egress publications to all clients after this member has become leader. It adds
    /// none if the service does not respond to clients, or if the consensus module's `JoinLog` has
    /// `is_startup` set.
    pub(super) fn connect_sessions(&mut self, is_startup: bool) {
        let connects = self.context.is_responder && !is_startup;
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
        let log_position = self.standing.log_position;
        CallbackFailure::Failed(ContainerError::Callback {
            callback,
            log_position,
            source,
        })
    }
}
