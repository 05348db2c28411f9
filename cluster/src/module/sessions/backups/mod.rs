//! Sessions of backup and standby nodes. Any member serves them, and each session ends once its
//! single request has been served (09 §6.6).

pub(super) mod known;
pub(super) mod node_request;

use super::{
    egress::{Egress, Progress, Response},
    fault::SessionFault,
    messenger::{Messenger, refine},
    pending::{
        ConnectRequest,
        admission::{AuthState, Authentication},
        is_over,
    },
    requests::fault_of_version,
    table::Time,
};
use crate::{
    consensus::codecs::{EventCode, backup::HeartbeatResponse},
    storage::recording_log::layout::Entry,
};
use known::KnownBackups;
use node_request::{NodeRequest, RequestKind};

/// The maximum number of concurrent backup and standby requests. Further ones are dropped, and
/// their senders retry.
const BACKUPS_MAX: usize = 16;
/// The maximum number of pending standby snapshots. The oldest is dropped to make room.
const NOTIFICATIONS_MAX: usize = 64;

/// A request from a backup or standby node that is being served.
#[derive(Debug)]
struct BackupSession {
    request: ConnectRequest,
    request_kind: RequestKind,
    /// The rejection to send, if it was decided before the response publication connected.
    refusal: Option<(EventCode, String)>,
    is_served: bool,
}

/// A snapshot that a standby node has announced.
#[derive(Debug)]
struct Notification {
    parts: Vec<Entry>,
    /// When the snapshot's log position was first seen to be committed.
    committed_ns: Option<i64>,
}

/// The requests of backup and standby nodes.
#[derive(Debug)]
pub(crate) struct NodeRequests {
    backups: Vec<BackupSession>,
    /// The session id under which the latest request was passed to the authenticator. These ids are
    /// negative, so they never clash with clients' session ids.
    last_backup_id: i64,
    /// The snapshots announced by standby nodes, or `None` if they are not accepted.
    notifications: Option<Vec<Notification>>,
    known: KnownBackups,
}

impl NodeRequests {
    pub(super) fn new(accepts_standby_snapshots: bool) -> Self {
        Self {
            backups: Vec::new(),
            last_backup_id: -1,
            notifications: accepts_standby_snapshots.then(Vec::new),
            known: KnownBackups::new(),
        }
    }

    pub(crate) const fn known(&self) -> &KnownBackups {
        &self.known
    }

    pub(super) const fn known_mut(&mut self) -> &mut KnownBackups {
        &mut self.known
    }

    /// Returns whether a request is being served.
    pub(crate) const fn has_pending(&self) -> bool {
        !self.backups.is_empty()
    }

    /// Returns whether an announced standby snapshot has yet to be taken.
    pub(crate) fn has_standby_snapshots(&self) -> bool {
        self.notifications.as_ref().is_some_and(|it| !it.is_empty())
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut ConnectRequest> {
        self.backups.iter_mut().map(|backup| &mut backup.request)
    }

    /// Removes a standby snapshot whose log position has been committed for `delay_ns`, and returns
    /// its recording log entries.
    pub(super) fn next_standby_snapshot(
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
    pub(super) fn on_request(
        &mut self,
        question: NodeRequest,
        authentication: &mut Authentication,
        messenger: &mut Messenger,
        time: Time,
    ) {
        let streams = &messenger.member_streams;
        let admits_ipc = streams.admits_ipc(&question.source, question.response_stream_id);
        let response = match refine(messenger.settings(), &question.response_channel, admits_ipc) {
            Ok(channel) => Response {
                channel: channel.into(),
                stream_id: question.response_stream_id,
            },
            Err(error) => return messenger.report(SessionFault::ResponseChannel(error)),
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
            authentication.settle(id);
        }
        if self.backups.len() >= BACKUPS_MAX {
            return;
        }
        self.last_backup_id = self.last_backup_id.saturating_sub(1);
        let id = self.last_backup_id;
        let refusal = fault_of_version(question.version).map(|why| (EventCode::Error, why));
        let auth_state = match refusal {
            Some(_) => AuthState::Rejected,
            None => authentication.begin(id, &question.encoded_credentials, time),
        };
        self.backups.push(BackupSession {
            request: ConnectRequest {
                id,
                correlation_id: question.correlation_id,
                response,
                egress: Egress::for_one_answer(),
                ingress_image: None,
                key: None,
                auth_state,
                was_connected: false,
                since_ns: None,
            },
            request_kind: question.request_kind,
            refusal,
            is_served: false,
        });
    }

    /// Advances each backup and standby request, and returns the work count. `answer` encodes the
    /// backup response for a correlation id and a maximum snapshot position.
    pub(super) fn poll(
        &mut self,
        authentication: &mut Authentication,
        messenger: &mut Messenger,
        time: Time,
        answer: impl Fn(i64, i64, bool) -> Vec<u8>,
    ) -> usize {
        let (before, notifications) = (self.backups.len(), &mut self.notifications);
        self.backups.retain_mut(|backup| {
            let stays = backup.poll(notifications, authentication, messenger, time, &answer);
            if !stays {
                authentication.settle(backup.request.id);
            }
            if let (true, RequestKind::Backup { state, .. }) =
                (backup.is_served, &backup.request_kind)
            {
                let channel = &backup.request.response.channel;
                self.known.on_query(channel, *state, time.mono_ns);
            }
            stays
        });
        before - self.backups.len()
    }
}

impl BackupSession {
    /// Advances the request, and returns whether it is still pending.
    fn poll(
        &mut self,
        notifications: &mut Option<Vec<Notification>>,
        authentication: &mut Authentication,
        messenger: &mut Messenger,
        time: Time,
        answer: &impl Fn(i64, i64, bool) -> Vec<u8>,
    ) -> bool {
        let request = &mut self.request;
        let timeout_ns = messenger.settings().session_timeout.0;
        if is_over(request.since_ns, time.mono_ns, timeout_ns) {
            return false;
        }
        match messenger.poll(&mut request.egress, &request.response, request.id) {
            Progress::Connected => request.was_connected = true,
            Progress::NotConnected if request.was_connected => return false,
            Progress::Added => {
                request.since_ns = Some(time.mono_ns);
                return true;
            }
            Progress::Awaited | Progress::NotConnected => return true,
            Progress::Absent => return false,
        }
        authentication.poll(request, messenger, time);
        let rejected = |why| (EventCode::AuthenticationRejected, why);
        let (template, name) = self.request_kind.action();
        let served = match &request.auth_state {
            AuthState::CredentialsReceived | AuthState::ToChallenge(_) | AuthState::Challenged => {
                return true;
            }
            // Without an authorisation service every authenticated node is served, as in Aeron.
            AuthState::Authenticated(principal)
                if authentication.is_authorised(template, None, principal) != Some(false) =>
            {
                serve(request, &self.request_kind, notifications, answer)
                    .map_err(|why| (EventCode::Error, why))
            }
            AuthState::Authenticated(_) => Err(rejected(format!("Not authorised for {name}"))),
            AuthState::Rejected => {
                let refusal = self.refusal.clone();
                Err(refusal.unwrap_or_else(|| rejected("session failed authentication".to_owned())))
            }
        };
        self.is_served = served == Ok(true);
        !served.unwrap_or_else(|(code, why)| {
            messenger.send_event(
                &request.egress,
                request.id,
                request.correlation_id,
                code,
                &why,
            )
        })
    }
}

/// Serves an authorised request. Returns whether it is complete, or the reason to reject it.
fn serve(
    request: &ConnectRequest,
    request_kind: &RequestKind,
    notifications: &mut Option<Vec<Notification>>,
    answer: &impl Fn(i64, i64, bool) -> Vec<u8>,
) -> Result<bool, String> {
    let (egress, correlation_id) = (&request.egress, request.correlation_id);
    match request_kind {
        RequestKind::Backup { up_to, state } => Ok(egress.send_bytes(&answer(
            correlation_id,
            *up_to,
            state.revocations().is_some(),
        ))),
        RequestKind::Heartbeat => Ok(egress.send(&HeartbeatResponse { correlation_id })),
        RequestKind::StandbySnapshot(parts) => {
            let waiting = notifications.as_mut();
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
