//! The session table, which applies the session events in the log and carries the sessions through
//! elections (09 §6.5, §12, §13.7).

use taranis_runtime::idmap::IdMap;
use taranis_transport::{
    client::{Aeron, ImageInfo},
    security::AccessControl,
};

use super::{
    admin::SnapshotRequest,
    backups::{BackupSession, Notification},
    egress::{Egress, Response},
    fault::SessionFault,
    ids::SecretIds,
    log_publisher::LogPublisher,
    pending::{Answer, Connecting},
    session::{ClusterSession, IngressPosition, SessionState, UnsentEvents},
    settings::SessionSettings,
    transfer::{HandoverNotice, LeaderPreparation},
    uncommitted::Uncommitted,
};
pub(super) use crate::client::PROTOCOL_VERSION;
use crate::{
    codecs::{
        CloseReason, ClusterTimeUnit, EventCode, SessionMessageHeader,
        egress::SessionEvent,
        log::{SessionCloseEvent, SessionOpenEvent},
        resumption, snapshot,
    },
    quorum::Committed,
};

/// The maximum number of errors queued for reporting. Further errors are dropped.
const FAULTS_MAX: usize = 64;

/// The current time, read once per duty cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Time {
    /// Monotonic nanoseconds. Session timeouts use this clock, so that a step of the system clock
    /// closes no session.
    pub mono_ns: i64,
    /// The cluster time, in the cluster's time unit, which is written to the log.
    pub timestamp: i64,
}

/// The role in which this member handles client messages.
#[derive(Debug)]
pub enum SessionRole<'a> {
    /// The member is the leader, and appends to this log.
    Leader(&'a mut LogPublisher),
    /// The member is a follower, and redirects clients to the leader.
    Follower,
}

/// The client sessions of one member.
///
/// # Calls
///
/// * When following or replaying: `on_session_open`, `on_session_close` and `on_session_message`.
/// * In each duty cycle outside elections: [`Sessions::poll_ingress`] (a leader only in ACTIVE).
/// * On each slow tick: [`Sessions::send_answers`], and on an ACTIVE leader [`Sessions::check`].
/// * When the leader's commit position advances: [`Sessions::sweep`].
/// * On a service's `CloseSession`: [`Sessions::on_service_close`].
/// * When an election begins: [`Sessions::prepare_for_election`].
/// * When an election ends: [`Sessions::lead`] or [`Sessions::follow`].
/// * For recovery: the `load_` functions.
/// * For snapshots: [`Sessions::snapshot`] and [`Sessions::next_committed_session_id`].
///
/// # Threading
///
/// The consensus module's agent owns the table. No method blocks or reads a clock, and appending a
/// client message does not allocate.
#[derive(Debug)]
pub struct Sessions {
    pub(super) settings: SessionSettings,
    pub(super) aeron: Aeron,
    pub(super) guards: AccessControl,
    /// The unit of [`Time::timestamp`], which is converted to milliseconds for the authenticator.
    pub(in crate::module) time_unit: ClusterTimeUnit,
    pub(super) by_id: IdMap<ClusterSession>,
    pub(super) connecting: Vec<Connecting>,
    pub(super) answers: Vec<Answer>,
    pub(super) handover_notices: Vec<HandoverNotice>,
    /// Set while this member expects to become leader through a leadership transfer.
    pub(super) ahead: Option<LeaderPreparation>,
    /// The pending requests from backup and standby nodes.
    pub(super) backups: Vec<BackupSession>,
    /// The session id under which the latest backup or standby request was passed to the
    /// authenticator. These ids are negative, so they never clash with clients' session ids.
    pub(super) last_backup_id: i64,
    /// The snapshots announced by standby nodes, or `None` if they are not accepted.
    pub(super) notifications: Option<Vec<Notification>>,
    pub(super) uncommitted: Uncommitted,
    /// The pending snapshot requests from authorised clients.
    pub(super) snapshot_requests: Vec<SnapshotRequest>,
    pub(super) next_session_id: i64,
    pub(super) secret_ids: Option<SecretIds>,
    next_committed_session_id: i64,
    /// The commit position of the log.
    pub(super) committed: i64,
    pub(super) leadership_term_id: i64,
    /// The id of the leader, or `None` until an election has completed.
    leader_member_id: Option<i32>,
    pub(super) timed_out: i64,
    /// Whether the last request was dropped because too many responses were pending.
    pub(super) is_flooded: bool,
    faults: Vec<SessionFault>,
}

impl Sessions {
    /// Creates an empty table. Session ids start at 1.
    pub fn new(settings: SessionSettings, aeron: Aeron) -> Self {
        Self {
            settings,
            aeron,
            guards: AccessControl::default(),
            time_unit: ClusterTimeUnit::Millis,
            by_id: IdMap::new(),
            connecting: Vec::new(),
            answers: Vec::new(),
            handover_notices: Vec::new(),
            ahead: None,
            backups: Vec::new(),
            last_backup_id: -1,
            notifications: None,
            uncommitted: Uncommitted::default(),
            snapshot_requests: Vec::new(),
            next_session_id: 1,
            secret_ids: None,
            next_committed_session_id: 1,
            committed: 0,
            leadership_term_id: -1,
            leader_member_id: None,
            timed_out: 0,
            is_flooded: false,
            faults: Vec::new(),
        }
    }

    /// Returns the open or closing session with this id.
    pub fn get(&self, id: i64) -> Option<&ClusterSession> {
        self.by_id.get(id)
    }

    /// Returns the number of open and closing sessions.
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Returns whether there are no sessions.
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Returns the number of connect requests in progress.
    pub fn pending(&self) -> usize {
        self.connecting.len()
    }

    /// Returns the next sequential session id.
    pub fn next_session_id(&self) -> i64 {
        self.next_session_id
    }

    /// Returns the next session id as of the commit position, which is the value that a snapshot
    /// stores.
    pub fn next_committed_session_id(&self) -> i64 {
        self.next_committed_session_id
    }

    /// Returns the number of clients that have timed out since the table was created. It feeds the
    /// counter with type id 213.
    pub fn timed_out_clients(&self) -> i64 {
        self.timed_out
    }

    /// Drains the queued errors. The caller must check each with [`SessionFault::ends_leadership`].
    pub fn take_faults(&mut self) -> impl Iterator<Item = SessionFault> + '_ {
        self.faults.drain(..)
    }

    /// Applies a session open event from the log. `position` is the log position after the event.
    pub fn on_session_open(&mut self, event: &SessionOpenEvent<'_>, position: i64) {
        let session = ClusterSession::opened(event, position);
        let next = event.cluster_session_id.saturating_add(1);
        self.next_session_id = self.next_session_id.max(next);
        self.next_committed_session_id = self.next_committed_session_id.max(next);
        self.by_id.insert(event.cluster_session_id, session);
    }

    /// Applies a session close event from the log. An unknown session is ignored.
    pub fn on_session_close(&mut self, event: &SessionCloseEvent) {
        self.by_id.remove(event.cluster_session_id);
    }

    /// Updates a session's last activity time from a message in the log. Service messages, which
    /// have negative ids, are ignored.
    pub fn on_session_message(&mut self, header: &SessionMessageHeader) {
        if let Some(session) = self.by_id.get_mut(header.cluster_session_id) {
            session.time_of_last_activity = header.timestamp;
        }
    }

    /// Loads a session from a snapshot. A record with a close reason is loaded as closing.
    pub fn load_session(&mut self, record: &snapshot::ClusterSession<'_>) {
        let event = SessionOpenEvent {
            leadership_term_id: self.leadership_term_id,
            correlation_id: record.correlation_id,
            cluster_session_id: record.cluster_session_id,
            timestamp: record.time_of_last_activity,
            response_stream_id: record.response_stream_id,
            response_channel: record.response_channel,
            encoded_principal: &[],
        };
        self.on_session_open(&event, record.opened_log_position);
        if let Some(session) = self.by_id.get_mut(record.cluster_session_id)
            && let Some(reason) = record.close_reason
        {
            session.close(reason);
        }
    }

    /// Sets the next session id from a snapshot.
    pub fn load_next_session_id(&mut self, next_session_id: i64) {
        self.next_session_id = next_session_id;
        self.next_committed_session_id = next_session_id;
    }

    /// Restarts all session timeouts, after a period in which the ingress was not polled.
    pub(crate) fn refresh(&mut self, now_ns: i64) {
        self.by_id
            .for_each_mut(|_, session| session.heard_ns = now_ns);
    }

    /// Returns the snapshot records of all sessions, ordered by id. Only a close by a service is
    /// stored, because the other close reasons are known only to the leader.
    pub fn snapshot(&self) -> impl Iterator<Item = snapshot::ClusterSession<'_>> {
        let mut sessions: Vec<&ClusterSession> = self.by_id.values().collect();
        sessions.sort_unstable_by_key(|session| session.id);
        sessions
            .into_iter()
            .map(|session| snapshot::ClusterSession {
                cluster_session_id: session.id,
                correlation_id: session.correlation_id,
                opened_log_position: session.opened_log_position,
                time_of_last_activity: -1,
                close_reason: match session.state {
                    SessionState::Closing(CloseReason::ServiceAction) => {
                        Some(CloseReason::ServiceAction)
                    }
                    SessionState::Open | SessionState::Closing(_) => None,
                },
                response_stream_id: session.response.stream_id,
                response_channel: &session.response.channel,
            })
    }

    /// Advances the commit position, and notifies clients whose open events are now committed.
    pub fn sweep(&mut self, committed: Committed) {
        self.committed = self.committed.max(committed.position());
        let next = self.uncommitted.sweep(committed.position());
        self.raise_committed(next);
        if next.is_some() {
            self.send_pending_events();
        }
    }

    /// Rolls back to `log_position` when an election begins, because later events may be lost.
    ///
    /// Sessions opened after that position and pending connect requests are closed, and closes
    /// appended after it are undone. All egress publications are closed, unless this member expects
    /// to lead.
    pub fn prepare_for_election(&mut self, log_position: i64) {
        let gone: Vec<i64> = (self.by_id.values())
            .filter(|session| session.opened_log_position > log_position)
            .map(|session| session.id)
            .collect();
        for id in gone {
            if let Some(session) = self.by_id.remove(id) {
                let ids = (session.id, session.correlation_id);
                self.send_event(&session.egress, ids, EventCode::Closed, "election");
            }
        }
        for connecting in std::mem::take(&mut self.connecting) {
            let ids = (connecting.id, connecting.correlation_id);
            self.send_event(&connecting.egress, ids, EventCode::Closed, "election");
            self.settle(connecting.id);
        }
        let expects_to_lead = self.ahead.is_some();
        self.by_id.for_each_mut(|_, session| {
            session.ingress_image = None;
            if !expects_to_lead {
                session.egress.disconnect();
            }
        });
        let (next, restored) = self.uncommitted.restore(log_position);
        self.raise_committed(next);
        for session in restored {
            self.by_id.insert(session.id, session);
        }
        self.by_id
            .for_each_mut(|_, session| session.take_back_timeout());
        self.leader_member_id = None;
    }

    /// Makes this member the leader. It connects to the clients of all open sessions and notifies
    /// them. Clients that are gone time out, even after a restart of the whole cluster.
    pub fn lead(&mut self, leadership_term_id: i64, time: Time) {
        self.follow(leadership_term_id, self.settings.member_id);
        let (aeron, cluster_id) = (&self.aeron, self.settings.cluster_id);
        self.by_id.for_each_mut(|_, session| {
            if !session.is_open() {
                return;
            }
            session.connect(aeron, cluster_id);
            session.ingress_image = None;
            let secrets = self.secret_ids.as_mut();
            session.resume_token = secrets
                .filter(|_| resumption::is_marked(session.correlation_id))
                .map(SecretIds::draw_token);
            session.taken = IngressPosition::default();
            session.heard_ns = time.mono_ns;
            // As in Aeron, `OK` is sent first unless this member knows that the client has had it.
            session.unsent = UnsentEvents {
                new_leader: true,
                ..session.unsent
            };
        });
    }

    /// Records the leadership term and the leader that this member now follows.
    pub fn follow(&mut self, leadership_term_id: i64, leader_member_id: i32) {
        self.leadership_term_id = leadership_term_id;
        self.leader_member_id = Some(leader_member_id);
    }

    /// Returns the id of the leader, or `None` until the current election has completed.
    pub fn leader_member_id(&self) -> Option<i32> {
        self.leader_member_id
    }

    /// Returns the open session `id` if it is bound to `image`. A session is bound to the image of
    /// its connect request. After an election, it is bound to the image that returns the session's
    /// secret token or, if it has none, to the first image that uses its id.
    #[inline]
    pub(super) fn session_of(&mut self, id: i64, image: &ImageInfo) -> Option<&mut ClusterSession> {
        let session = self.by_id.get_mut(id).filter(|session| session.is_open())?;
        let sender = image.correlation_id();
        if session.is_claimable() {
            session.ingress_image = Some(sender);
        }
        if session.ingress_image == Some(sender) {
            return Some(session);
        }
        if !session.has_foreign_sender && self.faults.len() < FAULTS_MAX {
            session.has_foreign_sender = true;
            let sender = image.source_identity().to_owned();
            self.faults.push(SessionFault::Foreign { id, sender });
        }
        None
    }

    pub(super) fn answer(&mut self, answer: Answer) {
        self.answers.push(answer);
    }

    pub(super) fn report(&mut self, fault: SessionFault) {
        if self.faults.len() < FAULTS_MAX {
            self.faults.push(fault);
        }
    }

    pub(super) fn connect(&self, id: i64, info: &str) -> Egress {
        Egress::connect(&self.aeron, self.settings.cluster_id, (id, info))
    }

    /// Sends a `SessionEvent` with the leader and term known to this member. Returns whether it was
    /// sent.
    pub(super) fn send_event(
        &self,
        egress: &Egress,
        (cluster_session_id, correlation_id): (i64, i64),
        code: EventCode,
        detail: &str,
    ) -> bool {
        egress.send(&SessionEvent {
            cluster_session_id,
            correlation_id,
            leadership_term_id: self.leadership_term_id,
            leader_member_id: self.leader_member_id.unwrap_or(self.settings.member_id),
            code,
            version: PROTOCOL_VERSION,
            leader_heartbeat_timeout_ns: Some(self.settings.leader_heartbeat_timeout_ns),
            detail,
        })
    }

    fn raise_committed(&mut self, next: Option<i64>) {
        let committed = self.next_committed_session_id;
        self.next_committed_session_id = committed.max(next.unwrap_or(committed));
    }

    /// Builds the open event for a connect request.
    pub(super) fn open_event<'a>(
        request: &'a Connecting,
        leadership_term_id: i64,
        timestamp: i64,
    ) -> SessionOpenEvent<'a> {
        let Response { channel, stream_id } = &request.response;
        SessionOpenEvent {
            leadership_term_id,
            correlation_id: request.correlation_id,
            cluster_session_id: request.id,
            timestamp,
            response_stream_id: *stream_id,
            response_channel: channel,
            encoded_principal: request.auth_state.principal(),
        }
    }
}
