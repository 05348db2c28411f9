//! Sessions of backup and standby nodes. Any member serves them, and each session ends once its
//! single request has been served (09 §6.6).

use super::{
    admission::AuthState,
    egress::{Egress, Progress, Response},
    fault::SessionFault,
    node_request::{NodeRequest, RequestKind},
    pending::{Connecting, is_over},
    requests::fault_of_version,
    table::{Sessions, Time},
};
use crate::{
    codecs::{CLUSTER, EventCode, backup::HeartbeatResponse},
    recording_log::layout::Entry,
};

/// The maximum number of concurrent backup and standby requests. Further ones are dropped, and
/// their senders retry.
const BACKUPS_MAX: usize = 16;
/// The maximum number of pending standby snapshots. The oldest is dropped to make room.
const NOTIFICATIONS_MAX: usize = 64;

/// A request from a backup or standby node that is being served.
#[derive(Debug)]
pub(super) struct BackupSession {
    pub(super) request: Connecting,
    request_kind: RequestKind,
    /// The rejection to send, if it was decided before the response publication connected.
    refusal: Option<(EventCode, String)>,
}

/// A snapshot that a standby node has announced.
#[derive(Debug)]
pub(super) struct Notification {
    parts: Vec<Entry>,
    /// When the snapshot's log position was first seen to be committed.
    committed_ns: Option<i64>,
}

impl Sessions {
    /// Enables snapshot notifications from standby nodes.
    pub(in crate::module) fn accept_standby_snapshots(&mut self) {
        self.notifications = Some(Vec::new());
    }

    /// Removes a standby snapshot whose log position has been committed for `delay_ns`, and returns
    /// its recording log entries.
    pub(in crate::module) fn next_standby_snapshot(
        &mut self,
        committed: i64,
        now_ns: i64,
        delay_ns: i64,
    ) -> Option<Vec<Entry>> {
        let waiting = self.notifications.as_mut()?;
        let due = waiting.iter_mut().position(|one| {
            one.parts.iter().all(|part| part.log_position <= committed)
                && now_ns - *one.committed_ns.get_or_insert(now_ns) >= delay_ns
        })?;
        Some(waiting.remove(due).parts)
    }

    /// Handles a request from a backup or standby node. A backup query replaces an earlier one with
    /// the same response channel and stream.
    pub(in crate::module) fn on_node_request(&mut self, question: NodeRequest, time: Time) {
        let response = match self.settings.refine(&question.response_channel) {
            Ok(channel) => Response {
                channel: channel.into(),
                stream_id: question.response_stream_id,
            },
            Err(error) => return self.report(SessionFault::ResponseChannel(error)),
        };
        let is_given_up = |one: &BackupSession| {
            let wishes = (&one.request_kind, &question.request_kind);
            one.request.response == response
                && matches!(
                    wishes,
                    (RequestKind::Backup { .. }, RequestKind::Backup { .. })
                )
        };
        if let Some(before) = self.backups.iter().position(is_given_up) {
            let id = self.backups.remove(before).request.id;
            self.settle(id);
        }
        if self.backups.len() >= BACKUPS_MAX {
            return;
        }
        self.last_backup_id = self.last_backup_id.saturating_sub(1);
        let id = self.last_backup_id;
        let refusal = fault_of_version(question.version).map(|why| (EventCode::Error, why));
        let auth_state = match refusal {
            Some(_) => AuthState::Rejected,
            None => self.begin_authentication(id, &question.encoded_credentials, time),
        };
        self.backups.push(BackupSession {
            request: Connecting {
                id,
                correlation_id: question.correlation_id,
                response,
                egress: Egress::for_one_answer(),
                ingress_image: None,
                auth_state,
                was_connected: false,
                since_ns: None,
            },
            request_kind: question.request_kind,
            refusal,
        });
    }

    /// Advances each backup and standby request, and returns the work count. `answer` encodes the
    /// backup response for a correlation id and a maximum snapshot position.
    pub(in crate::module) fn answer_backups(
        &mut self,
        time: Time,
        answer: impl Fn(i64, i64) -> Vec<u8>,
    ) -> usize {
        if self.backups.is_empty() {
            return 0;
        }
        let mut backups = std::mem::take(&mut self.backups);
        let before = backups.len();
        backups.retain_mut(|backup| {
            let stays = self.check_backup(backup, time, &answer);
            if !stays {
                self.settle(backup.request.id);
            }
            stays
        });
        let work = before - backups.len();
        self.backups = backups;
        work
    }

    /// Advances one request, and returns whether it is still pending.
    fn check_backup(
        &mut self,
        backup: &mut BackupSession,
        time: Time,
        answer: &impl Fn(i64, i64) -> Vec<u8>,
    ) -> bool {
        let request = &mut backup.request;
        let timeout_ns = self.settings.session_timeout_ns;
        if is_over(request.since_ns, time.mono_ns, timeout_ns) {
            return false;
        }
        match (request.egress).poll(&self.aeron, &request.response, request.id) {
            Ok(Progress::Connected) => request.was_connected = true,
            Ok(Progress::NotConnected) if request.was_connected => return false,
            Ok(Progress::Added) => {
                request.since_ns = Some(time.mono_ns);
                return true;
            }
            Ok(Progress::Awaited | Progress::NotConnected) => return true,
            Ok(Progress::Absent) => return false,
            Err(source) => {
                let id = request.id;
                self.report(SessionFault::Response { id, source });
                return false;
            }
        }
        self.poll_authentication(request, time);
        let rejected = |why| (EventCode::AuthenticationRejected, why);
        let (template, name) = backup.request_kind.action();
        let served = match &request.auth_state {
            AuthState::CredentialsReceived | AuthState::ToChallenge(_) | AuthState::Challenged => {
                return true;
            }
            AuthState::Authenticated(principal) if self.is_allowed(template, principal) => self
                .serve(request, &backup.request_kind, answer)
                .map_err(|why| (EventCode::Error, why)),
            AuthState::Authenticated(_) => Err(rejected(format!("Not authorised for {name}"))),
            AuthState::Rejected => {
                let refusal = backup.refusal.clone();
                Err(refusal.unwrap_or_else(|| rejected("session failed authentication".to_owned())))
            }
        };
        let ids = (request.id, request.correlation_id);
        !served.unwrap_or_else(|(code, why)| self.send_event(&request.egress, ids, code, &why))
    }

    /// Serves an authorised request. Returns whether it is complete, or the reason to reject it.
    fn serve(
        &mut self,
        request: &Connecting,
        request_kind: &RequestKind,
        answer: &impl Fn(i64, i64) -> Vec<u8>,
    ) -> Result<bool, String> {
        let (egress, correlation_id) = (&request.egress, request.correlation_id);
        match request_kind {
            RequestKind::Backup { up_to } => Ok(egress.send_bytes(&answer(correlation_id, *up_to))),
            RequestKind::Heartbeat => Ok(egress.send(&HeartbeatResponse { correlation_id })),
            RequestKind::StandbySnapshot(parts) => {
                let waiting = self.notifications.as_mut();
                let waiting = waiting.ok_or("Not configured to accept StandbySnapshot")?;
                waiting.push(Notification {
                    parts: parts.clone()?,
                    committed_ns: None,
                });
                if waiting.len() > NOTIFICATIONS_MAX {
                    waiting.remove(0);
                }
                Ok(true)
            }
        }
    }

    /// Returns whether the principal may send this message type. Without an authorisation service
    /// every authenticated node may, as in Aeron.
    fn is_allowed(&mut self, template: u16, encoded_principal: &[u8]) -> bool {
        let Some(authorisation) = &mut self.guards.authorisation else {
            return true;
        };
        authorisation.is_authorised(CLUSTER.id.into(), template.into(), None, encoded_principal)
    }
}
