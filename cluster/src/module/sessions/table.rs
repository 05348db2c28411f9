//! The session table, which applies the session events in the log and carries the sessions through
//! elections (09 §6.5, §12, §13.7).

use taranis_runtime::idmap::IdMap;
use taranis_transport::{
    client::{Aeron, ImageInfo},
    security::AccessControl,
};

use super::{
    admin::SnapshotRequest,
    backups::{AskingBackup, Notification},
    egress::{Egress, Response},
    fault::SessionFault,
    ids::SecretIds,
    log_publisher::LogPublisher,
    pending::{Answer, Connecting},
    session::{ClusterSession, SessionState, Taken, Untold},
    settings::SessionSettings,
    transfer::{Ahead, Farewell},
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

/// Faults kept until they are taken; more of them are dropped.
const FAULTS_MAX: usize = 64;

/// The time of a call: one reading for a whole turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Time {
    /// Monotonic nanoseconds: clients' silence is measured on this, so that a step of the system clock ends no session.
    pub mono_ns: i64,
    /// Cluster time, in the cluster's unit: what goes into the log.
    pub timestamp: i64,
}

/// What this member may do with what clients send.
#[derive(Debug)]
pub enum SessionRole<'a> {
    /// It leads: the log of its term.
    Leader(&'a mut LogPublisher),
    /// It follows: clients are sent on.
    Follower,
}

/// Clients' sessions of one member.
///
/// # Calls
/// * following, and replaying: `on_session_open`, `on_session_close`, `on_session_message` for what is in the log;
/// * every turn without an election: [`Sessions::poll_ingress`] (module state ACTIVE when leading, or it waits);
/// * every slow tick: [`Sessions::send_answers`]; leading in ACTIVE: [`Sessions::check`] too;
/// * when the commit position moves on the leader: [`Sessions::sweep`];
/// * a service's `CloseSession`: [`Sessions::on_service_close`];
/// * an election begins: [`Sessions::prepare_for_election`]; it is over: [`Sessions::lead`] or [`Sessions::follow`];
/// * recovery and snapshots: the `load_` functions, [`Sessions::snapshot`], [`Sessions::next_committed_session_id`].
///
/// # Threading
/// Belongs to the consensus module's agent. Nothing in it waits or reads a clock. A message on its way allocates nothing.
#[derive(Debug)]
pub struct Sessions {
    pub(super) settings: SessionSettings,
    pub(super) aeron: Aeron,
    pub(super) guards: AccessControl,
    /// Of [`Time::timestamp`]; an authenticator is told milliseconds.
    pub(in crate::module) time_unit: ClusterTimeUnit,
    pub(super) by_id: IdMap<ClusterSession>,
    pub(super) connecting: Vec<Connecting>,
    pub(super) answers: Vec<Answer>,
    pub(super) farewells: Vec<Farewell>,
    /// From when this member expects to lead until it does so no more.
    pub(super) ahead: Option<Ahead>,
    /// Backup nodes that ask what there is to copy.
    pub(super) backups: Vec<AskingBackup>,
    /// Id of the last of them, for the authenticator: below those of sessions.
    pub(super) last_backup_id: i64,
    /// Snapshots that standby nodes have told of; `None` where they are not accepted.
    pub(super) notifications: Option<Vec<Notification>>,
    pub(super) uncommitted: Uncommitted,
    /// What authorised clients want.
    pub(super) snapshot_requests: Vec<SnapshotRequest>,
    pub(super) next_session_id: i64,
    pub(super) secret_ids: Option<SecretIds>,
    next_committed_session_id: i64,
    /// How far the log can't be lost any more.
    pub(super) committed: i64,
    pub(super) leadership_term_id: i64,
    /// None before the first election is over.
    leader_member_id: Option<i32>,
    pub(super) timed_out: i64,
    /// The last request was one too many.
    pub(super) is_flooded: bool,
    faults: Vec<SessionFault>,
}

impl Sessions {
    /// No sessions; the first will have id 1.
    pub fn new(settings: SessionSettings, aeron: Aeron) -> Self {
        Self {
            settings,
            aeron,
            guards: AccessControl::default(),
            time_unit: ClusterTimeUnit::Millis,
            by_id: IdMap::new(),
            connecting: Vec::new(),
            answers: Vec::new(),
            farewells: Vec::new(),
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

    /// A session, open or closing.
    pub fn get(&self, id: i64) -> Option<&ClusterSession> {
        self.by_id.get(id)
    }

    /// Sessions, open or closing.
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Requests on their way to a session.
    pub fn pending(&self) -> usize {
        self.connecting.len()
    }

    /// Id of the next session.
    pub fn next_session_id(&self) -> i64 {
        self.next_session_id
    }

    /// Id of the next session as far as the log is committed: what a snapshot holds.
    pub fn next_committed_session_id(&self) -> i64 {
        self.next_committed_session_id
    }

    /// Clients that were given up since this table was made: what counter 213 grows by.
    pub fn timed_out_clients(&self) -> i64 {
        self.timed_out
    }

    /// Takes what there is to be recorded; look whether one [`SessionFault::ends_leadership`].
    pub fn take_faults(&mut self) -> impl Iterator<Item = SessionFault> + '_ {
        self.faults.drain(..)
    }

    /// The log opens a session; `position` is behind the event.
    pub fn on_session_open(&mut self, event: &SessionOpenEvent<'_>, position: i64) {
        let session = ClusterSession::opened(event, position);
        let next = event.cluster_session_id.saturating_add(1);
        self.next_session_id = self.next_session_id.max(next);
        self.next_committed_session_id = self.next_committed_session_id.max(next);
        self.by_id.insert(event.cluster_session_id, session);
    }

    /// The log closes a session. One that is not known is not missed.
    pub fn on_session_close(&mut self, event: &SessionCloseEvent) {
        self.by_id.remove(event.cluster_session_id);
    }

    /// The log has a message of a session; a service's, of a negative id, is not for here.
    pub fn on_session_message(&mut self, header: &SessionMessageHeader) {
        if let Some(session) = self.by_id.get_mut(header.cluster_session_id) {
            session.time_of_last_activity = header.timestamp;
        }
    }

    /// A snapshot has a session. One with a reason is closing.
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

    /// A snapshot, or a bootstrap, says which id the next session has.
    pub fn load_next_session_id(&mut self, next_session_id: i64) {
        self.next_session_id = next_session_id;
        self.next_committed_session_id = next_session_id;
    }

    /// Nobody was heard for a while, because nobody listened.
    pub(crate) fn refresh(&mut self, now_ns: i64) {
        self.by_id
            .for_each_mut(|_, session| session.heard_ns = now_ns);
    }

    /// All sessions as a snapshot holds them, by id. That a service wants one closed is known on all members; what else is closing one only the leader knows.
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

    /// What was appended up to there can't be lost any more. Clients whose sessions were opened by that are told.
    pub fn sweep(&mut self, committed: Committed) {
        self.committed = self.committed.max(committed.position());
        let next = self.uncommitted.sweep(committed.position());
        self.raise_committed(next);
        if next.is_some() {
            self.tell_sessions();
        }
    }

    /// An election begins, from a position of the log: what is above it may never have been. Sessions opened there and
    /// requests are ended; closes appended there are taken back; nobody is reached through this member any more.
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

    /// This member leads from now on: clients are reached, and are told. Those that are gone time out, also after a start of the whole cluster.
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
            session.taken = Taken::default();
            session.heard_ns = time.mono_ns;
            // Aeron tells a client of which nobody here knows that it was told, first that it is open.
            session.untold = Untold {
                new_leader: true,
                ..session.untold
            };
        });
    }

    /// Another member leads from now on.
    pub fn follow(&mut self, leadership_term_id: i64, leader_member_id: i32) {
        self.leadership_term_id = leadership_term_id;
        self.leader_member_id = Some(leader_member_id);
    }

    /// Who leads, once that is known and no election is on.
    pub fn leader_member_id(&self) -> Option<i32> {
        self.leader_member_id
    }

    /// Returns an open session if `image` may speak for it. That is the image of its connect
    /// request, or after an election the one that the `resumption` module has chosen.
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

    /// Answers a client: leader and term are those this member knows of.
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

    /// The bytes of an open event of a request, for whoever appends it.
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
            encoded_principal: request.standing.principal(),
        }
    }
}
