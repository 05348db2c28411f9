//! The session table, which applies the session events in the log and carries the sessions through
//! elections (09 §6.5, §12, §13.7).

use taranis_archive::client::ArchiveContext;
use taranis_transport::{client::Aeron, security::AccessControl};

use super::{
    admin::AdminRequests,
    answers::Answers,
    backups::NodeRequests,
    callers::Callers,
    fault::SessionFault,
    limits::{Limited, Places},
    log_publisher::LogPublisher,
    messenger::Messenger,
    open::{OpenSessions, check::Upkeep},
    packer::Packer,
    pending::{ConnectRequests, admission::Authentication, ids::SessionIds},
    queries::Intake,
    session::{ClusterSession, SessionState},
    transfer::Handover,
};
use crate::{
    consensus::{
        codecs::{
            CloseReason,
            log::{SessionCloseEvent, SessionOpenEvent},
            resumption, snapshot,
        },
        exactly_once::Change,
        members::Members,
        quorum::Committed,
    },
    module::{context::ModuleContext, monitoring::problem::Problem},
};

/// The current time, read once per duty cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Time {
    /// Monotonic nanoseconds. Session timeouts use this clock, so that a step of the system clock
    /// closes no session.
    pub(crate) mono_ns: i64,
    /// The cluster time, in the cluster's time unit, which is written to the log.
    pub(crate) timestamp: i64,
}

/// The role in which this member handles client messages.
#[derive(Debug)]
pub(crate) enum SessionRole<'a> {
    /// The member is the leader, and appends to this log.
    Leader(&'a mut LogPublisher),
    /// The member is a follower, and redirects clients to the leader.
    Follower,
}

/// The client sessions of one member.
///
/// # Calls
///
/// * When following or replaying: `on_session_open`, `on_session_close` and `on_session_messages`.
/// * In each duty cycle outside elections: `Sessions::poll_ingress` (a leader only in ACTIVE).
/// * On each slow tick: `Sessions::send_answers`, and on an ACTIVE leader `Sessions::check`.
/// * When the leader's commit position advances: `Sessions::sweep`.
/// * On a service's `CloseSession`: `Sessions::on_service_close`.
/// * When an election begins: `Sessions::prepare_for_election`.
/// * When an election ends: `Sessions::lead` or `Sessions::follow`.
/// * For recovery: the `load_` functions.
/// * For snapshots: `Sessions::snapshot` and `Sessions::next_committed_session_id`.
///
/// # Threading
///
/// The consensus module's agent owns the table. No method blocks or reads a clock, and appending a
/// client message does not allocate. The leader never scans all sessions: it keeps them ordered by
/// timeout, and visits each once per session timeout.
#[derive(Debug)]
pub(crate) struct Sessions {
    pub(super) messenger: Messenger,
    pub(super) open: OpenSessions,
    pub(super) upkeep: Upkeep,
    pub(super) connecting: ConnectRequests,
    pub(super) authentication: Authentication,
    pub(super) ids: SessionIds,
    pub(super) answers: Answers,
    pub(super) admin: AdminRequests,
    pub(super) queries: Intake,
    pub(super) nodes: NodeRequests,
    pub(super) handover: Handover,
    pub(super) callers: Callers,
    pub(super) packer: Packer,
    /// The table that was full when this leader last refused a client.
    pub(super) refused_for: Option<Limited>,
    /// Whether a client without a principal gets that of its key (09 §19.4 Y 18).
    pub(super) names_keys: bool,
}

impl Sessions {
    /// Creates an empty table. Session ids start at 1. No client may direct its responses to the
    /// streams of `members` and their archives.
    pub(crate) fn new(
        context: &ModuleContext,
        archive: &ArchiveContext,
        members: &Members,
        aeron: Aeron,
    ) -> Self {
        Self {
            messenger: Messenger::new(context, archive, members, aeron),
            open: OpenSessions::default(),
            upkeep: Upkeep::default(),
            connecting: ConnectRequests::default(),
            authentication: Authentication::new(context.time_unit),
            ids: SessionIds::new(),
            answers: Answers::default(),
            admin: AdminRequests::default(),
            queries: Intake::default(),
            nodes: NodeRequests::new(context.accept_standby_snapshots),
            handover: Handover::default(),
            callers: Callers::default(),
            packer: Packer::default(),
            refused_for: None,
            names_keys: false,
        }
    }

    /// Returns the problem of a leader that has refused a client, for as long as that table stays full.
    pub(super) fn limit_problem(&mut self, leads: bool) -> Option<Problem> {
        let problem = Places(self, self.refused_for?).problem().filter(|_| leads);
        self.refused_for.take_if(|_| problem.is_none());
        problem
    }

    /// Sets the authenticator and the authorisation service for all later requests.
    pub(super) fn guard(&mut self, access_control: AccessControl) {
        self.authentication.set_access_control(access_control);
    }

    /// Returns the number of open and closing sessions.
    pub(crate) fn len(&self) -> usize {
        self.open.len()
    }

    /// Returns whether there are no sessions.
    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the number of connect requests in progress.
    pub(crate) fn pending(&self) -> usize {
        self.connecting.len()
    }

    /// Returns the next session id as of the commit position, which is the value that a snapshot
    /// stores.
    pub(crate) fn next_committed_session_id(&self) -> i64 {
        self.ids.next_committed()
    }

    /// Returns the number of clients that have timed out since the table was created. It feeds the
    /// counter with type id 213.
    pub(crate) fn timed_out_clients(&self) -> i64 {
        self.upkeep.timed_out()
    }

    /// Replaces the members whose streams are protected, and whose endpoints later redirects and
    /// `NewLeaderEvent`s list.
    pub(super) fn set_members(&mut self, members: &Members) {
        self.messenger.set_members(members);
    }

    /// Drains the queued errors. The caller must check each with [`SessionFault::ends_leadership`].
    pub(super) fn take_faults(&mut self) -> impl Iterator<Item = SessionFault> + '_ {
        self.messenger.take_faults()
    }

    /// Applies a session open event from the log. `position` is the log position after the event.
    pub(super) fn on_session_open(&mut self, event: &SessionOpenEvent<'_>, position: i64) {
        let session = ClusterSession::opened(event, position);
        self.ids.on_committed(session.id().saturating_add(1));
        self.upkeep.watch(&session);
        self.open.insert(session);
    }

    /// Applies a session close event from the log. An unknown session is ignored.
    pub(super) fn on_session_close(&mut self, event: &SessionCloseEvent) {
        self.open.remove(event.cluster_session_id);
    }

    /// Updates a session's last activity time from an entry of the log with `count` messages. Service
    /// messages, which have negative ids, are ignored.
    pub(super) fn on_session_messages(&mut self, id: i64, timestamp: i64, count: usize) {
        if let Some(session) = self.open.get_mut(id) {
            session.on_logged(timestamp);
        }
        (self.callers.table).apply(&Change::Messages(id, count as i64));
    }

    /// Loads a session from a snapshot. A record with a close reason is loaded as closing.
    pub(super) fn load_session(&mut self, record: &snapshot::ClusterSession<'_>) {
        let event = SessionOpenEvent {
            leadership_term_id: self.messenger.leadership_term_id(),
            correlation_id: record.correlation_id,
            cluster_session_id: record.cluster_session_id,
            timestamp: record.time_of_last_activity,
            response_stream_id: record.response_stream_id,
            response_channel: record.response_channel,
            encoded_principal: &[],
        };
        self.on_session_open(&event, record.opened_log_position);
        if let Some(session) = self.open.get_mut(record.cluster_session_id)
            && let Some(reason) = record.close_reason
        {
            self.upkeep.close(session, reason);
        }
    }

    /// Sets the next session id from a snapshot.
    pub(super) fn load_next_session_id(&mut self, next_session_id: i64) {
        self.ids.load(next_session_id);
    }

    /// Extends all session timeouts by the time since `since_ns`, in which the ingress was not
    /// polled.
    pub(super) fn extend_timeouts(&mut self, since_ns: i64, now_ns: i64) {
        self.open
            .for_each_mut(|session| session.extend_timeout(now_ns - since_ns, now_ns));
    }

    /// Returns the snapshot records of all sessions, ordered by id. Only a close by a service is
    /// stored, because the other close reasons are known only to the leader.
    pub(crate) fn snapshot(&self) -> impl Iterator<Item = snapshot::ClusterSession<'_>> {
        let mut sessions: Vec<&ClusterSession> = self.open.iter().collect();
        sessions.sort_unstable_by_key(|session| session.id());
        sessions
            .into_iter()
            .map(|session| snapshot::ClusterSession {
                cluster_session_id: session.id(),
                correlation_id: session.correlation_id(),
                opened_log_position: session.opened_log_position(),
                time_of_last_activity: -1,
                close_reason: match session.state() {
                    SessionState::Closing(CloseReason::ServiceAction) => {
                        Some(CloseReason::ServiceAction)
                    }
                    SessionState::Open | SessionState::Closing(_) => None,
                },
                response_stream_id: session.response().stream_id,
                response_channel: &session.response().channel,
            })
    }

    /// Advances the commit position, and notifies clients whose open events are now committed.
    pub(super) fn sweep(&mut self, committed: Committed) {
        self.callers.table.commit(committed.position());
        if let Some(next) = self.open.sweep(committed.position()) {
            self.ids.on_committed(next);
            self.upkeep.begin_pass();
            self.upkeep
                .send_events(&mut self.open, &mut self.messenger, &self.handover);
        }
    }

    /// Handles a service's request to close a session. Every member marks the session as closing,
    /// and the leader, in state ACTIVE, appends the close event.
    pub(super) fn on_service_close(
        &mut self,
        cluster_session_id: i64,
        role: SessionRole<'_>,
        time: Time,
    ) {
        let Some(session) = self.open.get_mut(cluster_session_id) else {
            return;
        };
        self.upkeep.close(session, CloseReason::ServiceAction);
        if let SessionRole::Leader(log) = role {
            let (open, messenger) = (&mut self.open, &mut self.messenger);
            self.upkeep
                .append_close(cluster_session_id, open, messenger, log, time);
        }
    }

    /// Rolls back to `log_position` when an election begins, because later events may be lost.
    ///
    /// Sessions opened after that position and pending connect requests are closed, and closes
    /// appended after it are undone. All egress publications are closed, unless this member expects
    /// to lead.
    pub(super) fn prepare_for_election(&mut self, log_position: i64) {
        let keeps_egress = self.handover.expects_to_lead();
        if let Some(next) = self
            .open
            .roll_back(log_position, keeps_egress, &self.messenger)
        {
            self.ids.on_committed(next);
        }
        self.connecting
            .close_all(&mut self.authentication, &self.messenger);
        self.upkeep.stop();
        self.messenger.forget_leader();
    }

    /// Makes this member the leader. It connects to the clients of all open sessions and notifies
    /// them. Clients that are gone time out, even after a restart of the whole cluster.
    pub(super) fn lead(&mut self, leadership_term_id: i64, time: Time) {
        let &ModuleContext {
            member_id,
            cluster_id,
            ..
        } = self.messenger.settings();
        self.messenger.follow(leadership_term_id, member_id);
        self.ids.skip();
        self.open.unbind_all();
        self.open.for_each_mut(|session| {
            if !session.is_open() {
                return;
            }
            session.connect(self.messenger.aeron(), cluster_id);
            let has_token = resumption::is_marked(session.correlation_id());
            session.resume(has_token.then(|| self.ids.draw_token()).flatten(), time);
        });
        self.upkeep.lead(&self.open);
    }

    /// Records the leadership term and the leader that this member now follows.
    pub(super) fn follow(&mut self, leadership_term_id: i64, leader_member_id: i32) {
        self.messenger.follow(leadership_term_id, leader_member_id);
        if self.messenger.leads() {
            self.upkeep.lead(&self.open);
        } else {
            self.upkeep.stop();
        }
    }

    /// Asserts that the table's parts agree. Simulations and debug builds call this after each duty
    /// cycle.
    pub(in crate::module) fn check_invariants(&self) {
        let (next, committed) = (self.ids.next(), self.ids.next_committed());
        assert!(
            committed <= next,
            "the session id {next} would be used again: all below {committed} are in the log"
        );
        self.open.check_invariants();
    }

    /// Returns the id of the leader, or `None` until the current election has completed.
    pub(crate) fn leader_member_id(&self) -> Option<i32> {
        self.messenger.leader_member_id()
    }
}
