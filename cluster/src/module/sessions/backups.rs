//! Sessions of backup and standby nodes. Any member serves them, and each session ends after its
//! single response (09 §6.6).

use super::{
    admission::Standing,
    egress::{Egress, Progress, Response},
    fault::SessionFault,
    pending::{Connecting, is_over},
    question::{Question, Wish},
    requests::fault_of_version,
    table::{Sessions, Time},
};
use crate::{
    codecs::{CLUSTER, EventCode, backup::HeartbeatResponse},
    recording_log::layout::Entry,
};

/// Those that are heard at a time. Who is not asks again.
const BACKUPS_MAX: usize = 16;
/// Standby snapshots that wait to be noted; the oldest makes room.
const NOTIFICATIONS_MAX: usize = 64;

/// One that asks.
#[derive(Debug)]
pub(super) struct AskingBackup {
    pub(super) request: Connecting,
    wish: Wish,
    /// Why it is told nothing, if that is known before it listens.
    refusal: Option<(EventCode, String)>,
}

/// A snapshot that a standby node has told of.
#[derive(Debug)]
pub(super) struct Notification {
    parts: Vec<Entry>,
    /// Since when its place in the log is committed.
    committed_ns: Option<i64>,
}

impl Sessions {
    /// Standby nodes may tell of their snapshots from now on.
    pub(in crate::module) fn accept_standby_snapshots(&mut self) {
        self.notifications = Some(Vec::new());
    }

    /// The parts of one whose place has been committed for `delay_ns`.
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

    /// One of them asks. A backup has given up what it asked before.
    pub(in crate::module) fn on_question(&mut self, question: Question, time: Time) {
        let response = match self.settings.refine(&question.response_channel) {
            Ok(channel) => Response {
                channel: channel.into(),
                stream_id: question.response_stream_id,
            },
            Err(error) => return self.report(SessionFault::ResponseChannel(error)),
        };
        let is_given_up = |one: &AskingBackup| {
            let wishes = (&one.wish, &question.wish);
            one.request.response == response
                && matches!(wishes, (Wish::Backup { .. }, Wish::Backup { .. }))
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
        let standing = match refusal {
            Some(_) => Standing::Rejected,
            None => self.introduce(id, &question.encoded_credentials, time),
        };
        self.backups.push(AskingBackup {
            request: Connecting {
                id,
                correlation_id: question.correlation_id,
                response,
                egress: Egress::for_one_answer(),
                ingress_image: None,
                standing,
                has_listened: false,
                since_ns: None,
            },
            wish: question.wish,
            refusal,
        });
    }

    /// One step for each of them. `answer` has all there is to tell, by correlation id and up to a position. Returns the work done.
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

    /// Whether there is another step to come.
    fn check_backup(
        &mut self,
        backup: &mut AskingBackup,
        time: Time,
        answer: &impl Fn(i64, i64) -> Vec<u8>,
    ) -> bool {
        let request = &mut backup.request;
        let timeout_ns = self.settings.session_timeout_ns;
        if is_over(request.since_ns, time.mono_ns, timeout_ns) {
            return false;
        }
        match (request.egress).poll(&self.aeron, &request.response, request.id) {
            Ok(Progress::Connected) => request.has_listened = true,
            Ok(Progress::NotConnected) if request.has_listened => return false,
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
        self.judge(request, time);
        let rejected = |why| (EventCode::AuthenticationRejected, why);
        let (template, name) = backup.wish.action();
        let served = match &request.standing {
            Standing::Asked | Standing::ToChallenge(_) | Standing::Challenged => return true,
            Standing::Authenticated(principal) if self.is_allowed(template, principal) => self
                .serve(request, &backup.wish, answer)
                .map_err(|why| (EventCode::Error, why)),
            Standing::Authenticated(_) => Err(rejected(format!("Not authorised for {name}"))),
            Standing::Rejected => {
                let refusal = backup.refusal.clone();
                Err(refusal.unwrap_or_else(|| rejected("session failed authentication".to_owned())))
            }
        };
        let ids = (request.id, request.correlation_id);
        !served.unwrap_or_else(|(code, why)| self.send_event(&request.egress, ids, code, &why))
    }

    /// Whether it is done; or why it never is.
    fn serve(
        &mut self,
        request: &Connecting,
        wish: &Wish,
        answer: &impl Fn(i64, i64) -> Vec<u8>,
    ) -> Result<bool, String> {
        let (egress, correlation_id) = (&request.egress, request.correlation_id);
        match wish {
            Wish::Backup { up_to } => Ok(egress.send_bytes(&answer(correlation_id, *up_to))),
            Wish::Heartbeat => Ok(egress.send(&HeartbeatResponse { correlation_id })),
            Wish::StandbySnapshot(parts) => {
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

    /// Without rules of its own a cluster allows all of this to whoever it knows, as Aeron's.
    fn is_allowed(&mut self, template: u16, encoded_principal: &[u8]) -> bool {
        let Some(authorisation) = &mut self.guards.authorisation else {
            return true;
        };
        authorisation.is_authorised(CLUSTER.id.into(), template.into(), None, encoded_principal)
    }
}
