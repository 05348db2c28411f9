//! The leader's periodic work on sessions: opening them, closing them, and sending events to their
//! clients (09 §6.3, §6.4).

use super::{
    admission::AuthState,
    egress::Progress,
    fault::SessionFault,
    log_publisher::LogPublisher,
    pending::{Connecting, is_over},
    session::{ClusterSession, SessionState, UnsentEvents},
    table::{SessionRole, Sessions, Time},
};
use crate::codecs::{CloseReason, EventCode, egress::NewLeaderEvent};

impl Sessions {
    /// Handles a service's request to close a session. Every member marks the session as closing,
    /// and the leader, in state ACTIVE, appends the close event.
    pub fn on_service_close(&mut self, cluster_session_id: i64, post: SessionRole<'_>, time: Time) {
        let Some(session) = self.by_id.get_mut(cluster_session_id) else {
            return;
        };
        session.close(CloseReason::ServiceAction);
        if let SessionRole::Leader(log) = post {
            self.append_close((cluster_session_id, CloseReason::ServiceAction), log, time);
        }
    }

    /// Sends pending redirects and rejections to clients that have connected, and drops those that
    /// have timed out. Does nothing while the leader is unknown. Returns the work count.
    pub fn send_answers(&mut self, time: Time) -> usize {
        if self.leader_member_id().is_none() || self.answers.is_empty() {
            return 0;
        }
        let mut answers = std::mem::take(&mut self.answers);
        let before = answers.len();
        answers.retain_mut(|answer| {
            match answer.egress.poll(&self.aeron, &answer.response, answer.id) {
                Ok(Progress::Connected) => {
                    let ids = (answer.id, answer.correlation_id);
                    if self.send_event(&answer.egress, ids, answer.code, &answer.detail) {
                        return false;
                    }
                }
                Ok(Progress::Added) => answer.since_ns = Some(time.mono_ns),
                Ok(Progress::Awaited | Progress::NotConnected) => {}
                Ok(Progress::Absent) => return false,
                Err(source) => {
                    let id = answer.id;
                    self.report(SessionFault::Response { id, source });
                    return false;
                }
            }
            !is_over(
                answer.since_ns,
                time.mono_ns,
                self.settings.session_timeout_ns,
            )
        });
        let work = before - answers.len();
        self.answers = answers;
        work
    }

    /// Does the leader's periodic work on sessions, and returns the work count.
    ///
    /// It opens sessions for connected and authenticated clients, closes sessions that have timed
    /// out or are closing, and sends pending events to the other clients.
    pub fn check(&mut self, log: &mut LogPublisher, time: Time) -> usize {
        if !log.has_begun() {
            return 0;
        }
        self.check_connecting(log, time) + self.check_sessions(log, time)
    }

    fn check_connecting(&mut self, log: &mut LogPublisher, time: Time) -> usize {
        if self.connecting.is_empty() {
            return 0;
        }
        let mut connecting = std::mem::take(&mut self.connecting);
        let before = connecting.len();
        connecting.retain_mut(|request| {
            let stays = self.check_request(request, log, time);
            if !stays {
                self.settle(request.id);
            }
            stays
        });
        let work = before - connecting.len();
        self.connecting = connecting;
        work
    }

    /// Advances a connect request, and returns whether it is still pending.
    fn check_request(
        &mut self,
        request: &mut Connecting,
        log: &mut LogPublisher,
        time: Time,
    ) -> bool {
        let timeout_ns = self.settings.session_timeout_ns;
        if is_over(request.since_ns, time.mono_ns, timeout_ns) {
            self.timed_out += 1;
            return false;
        }
        match (request.egress).poll(&self.aeron, &request.response, request.id) {
            Ok(Progress::Added) => request.since_ns = Some(time.mono_ns),
            Ok(Progress::NotConnected) if request.was_connected => return false,
            Ok(Progress::Connected) => {
                request.was_connected = true;
                self.poll_authentication(request, time);
                match request.auth_state {
                    AuthState::Authenticated(_) => return !self.open(request, log, time),
                    AuthState::Rejected => {
                        self.reject(request);
                        return false;
                    }
                    AuthState::CredentialsReceived
                    | AuthState::ToChallenge(_)
                    | AuthState::Challenged => {}
                }
            }
            Ok(Progress::Awaited | Progress::NotConnected) => {}
            Ok(Progress::Absent) => return false,
            Err(source) => {
                let id = request.id;
                self.report(SessionFault::Response { id, source });
                return false;
            }
        }
        true
    }

    /// Opens a session for a request. Returns `false` if the open event could not be appended.
    fn open(&mut self, request: &mut Connecting, log: &mut LogPublisher, time: Time) -> bool {
        let Some(position) = self.append_open(request, log, time) else {
            return false;
        };
        let egress = std::mem::take(&mut request.egress);
        let event = Self::open_event(request, log.leadership_term_id(), time.timestamp);
        let session = ClusterSession {
            egress,
            heard_ns: time.mono_ns,
            ingress_image: request.ingress_image,
            ..ClusterSession::opened(&event, position)
        };
        self.uncommitted.opened(position, session.id);
        self.by_id.insert(session.id, session);
        true
    }

    fn append_open(
        &mut self,
        request: &Connecting,
        log: &mut LogPublisher,
        time: Time,
    ) -> Option<i64> {
        if !request.egress.has_window() {
            return None;
        }
        let event = Self::open_event(request, log.leadership_term_id(), time.timestamp);
        match log.append_session_open(&event) {
            Ok(position) => Some(position),
            Err(not_appended) => {
                self.report_lasting(not_appended);
                None
            }
        }
    }

    fn check_sessions(&mut self, log: &mut LogPublisher, time: Time) -> usize {
        let timeout_ns = self.settings.session_timeout_ns;
        let mut ending = Vec::new();
        self.by_id.for_each_mut(|id, session| {
            let is_silent = time.mono_ns.saturating_sub(session.heard_ns) > timeout_ns;
            if session.is_open() && is_silent {
                session.close(CloseReason::Timeout);
            }
            if let SessionState::Closing(reason) = session.state() {
                ending.push((id, reason));
            }
        });
        let mut work = 0;
        for end in ending {
            work += usize::from(self.append_close(end, log, time));
        }
        work + self.send_pending_events()
    }

    /// Sends pending events to the clients of open sessions. Nothing is sent until the open event
    /// is committed, or a client could wait for a new leader that does not know its session.
    pub(super) fn send_pending_events(&mut self) -> usize {
        let committed = self.committed;
        let mut unsent = Vec::new();
        self.by_id.for_each_mut(|id, session| {
            let knows_all = !session.unsent.open && !session.unsent.new_leader;
            if session.is_open() && !knows_all && session.opened_log_position <= committed {
                unsent.push(id);
            }
        });
        // Up to two events each: the open event, then the new-leader event that clients wait for.
        let twice = unsent.into_iter().flat_map(|id| [id, id]);
        twice.filter(|id| self.send_pending_event(*id)).count()
    }

    /// Sends the next pending event of a session, and returns whether one was sent.
    fn send_pending_event(&mut self, id: i64) -> bool {
        let is_untold = |session: &&mut ClusterSession| session.unsent != UnsentEvents::default();
        let Some(session) = self.by_id.get_mut(id).filter(is_untold) else {
            return false;
        };
        match session.egress.poll(&self.aeron, &session.response, id) {
            Ok(Progress::Connected) => {}
            Ok(_) => return false,
            Err(source) => {
                self.report(SessionFault::Response { id, source });
                return false;
            }
        }
        let mut unsent = session.unsent;
        let Some(session) = self.by_id.get(id) else {
            return false;
        };
        let went = if unsent.open {
            unsent.open = false;
            let ids = (id, session.correlation_id);
            self.send_event(&session.egress, ids, EventCode::Ok, "")
        } else {
            unsent.new_leader = false;
            self.confirm_invitation(session);
            session.send_token(self.leadership_term_id)
                && session.egress.send(&NewLeaderEvent {
                    leadership_term_id: self.leadership_term_id,
                    cluster_session_id: id,
                    leader_member_id: self.settings.member_id,
                    ingress_endpoints: &self.settings.ingress_endpoints,
                })
        };
        if went && let Some(session) = self.by_id.get_mut(id) {
            session.unsent = unsent;
        }
        went
    }

    /// Appends a session's close event and removes the session. If the append fails, returns
    /// `false`; the session stays closing and the next check retries.
    pub(super) fn append_close(
        &mut self,
        (id, reason): (i64, CloseReason),
        log: &mut LogPublisher,
        time: Time,
    ) -> bool {
        let position = match log.append_session_close(id, time.timestamp, reason) {
            Ok(position) => position,
            Err(not_appended) => {
                self.report_lasting(not_appended);
                return false;
            }
        };
        let Some(session) = self.by_id.remove(id) else {
            return false;
        };
        let detail = match reason {
            CloseReason::ClientAction => "CLIENT_ACTION",
            CloseReason::ServiceAction => "SERVICE_ACTION",
            CloseReason::Timeout => "TIMEOUT",
        };
        if reason == CloseReason::Timeout {
            self.timed_out += 1;
        }
        let ids = (id, session.correlation_id);
        self.send_event(&session.egress, ids, EventCode::Closed, detail);
        self.uncommitted.closed(position, session);
        true
    }
}
