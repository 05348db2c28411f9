//! Password authentication. Verifying a bcrypt hash is deliberately slow, so a separate worker
//! agent (`PasswordWorker`) does it, and the agent that accepts sessions does not block.

use std::sync::{Arc, Weak};

use crossbeam_channel::{Receiver, Sender, TrySendError, bounded, unbounded};
use taranis_runtime::{
    agent::{Agent, AgentProfile, Fault, WorkStatus},
    cycle::Cycle,
    idmap::IdMap,
    scheduler::Probe,
};

use super::{Authenticator, Users, Verdict};

/// The capacity of the worker's request queue. When it is full, the authenticator retries at its
/// next poll.
const QUEUE: usize = 64;

/// An agent that verifies passwords for [`UserAuthenticator`]s, one per duty cycle.
///
/// It skips requests whose session has already been rejected or abandoned, and takes the newest of
/// the others. Under overload, the client of the oldest request is about to time out or has already
/// done so. If requests were served in order of arrival, every verdict would come too late.
#[derive(Debug)]
pub struct PasswordWorker {
    requests: Receiver<Request>,
    /// The dequeued requests, oldest first.
    waiting: Vec<Request>,
}

/// A handle through which authenticators submit passwords to a `PasswordWorker`.
#[derive(Clone, Debug)]
pub struct PasswordQueue {
    requests: Sender<Request>,
}

struct Request {
    session_id: i64,
    users: Arc<Users>,
    encoded_credentials: Vec<u8>,
    /// A token that stays alive while the authenticator waits for the verdict.
    interest: Weak<()>,
    reply: Sender<(i64, Verdict)>,
}

impl std::fmt::Debug for Request {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Request({})", self.session_id)
    }
}

impl PasswordWorker {
    /// Creates a worker and the handle for submitting requests to it.
    pub fn new() -> (Self, PasswordQueue) {
        let (sender, requests) = bounded(QUEUE);
        let waiting = Vec::new();
        (
            Self { requests, waiting },
            PasswordQueue { requests: sender },
        )
    }

    fn turn(&mut self) -> usize {
        self.waiting.extend(self.requests.try_iter());
        self.waiting.retain(|it| it.interest.strong_count() > 0);
        let Some(request) = self.waiting.pop() else {
            return 0;
        };
        let user = request.users.find(&request.encoded_credentials);
        let verdict = user.map_or(Verdict::Rejected, |user| {
            Verdict::Authenticated(user.as_bytes().to_vec())
        });
        // The send fails only if the authenticator is gone, in which case the verdict is not
        // needed.
        let _ = request.reply.send((request.session_id, verdict));
        1
    }
}

impl Agent for PasswordWorker {
    fn name(&self) -> &str {
        "passwords"
    }

    fn has_work(&mut self, _probe: Probe) -> bool {
        !self.requests.is_empty() || !self.waiting.is_empty()
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        cycle.wake.tick(cycle.now);
        Ok(WorkStatus::Worked(self.turn()))
    }

    fn profile(&self) -> AgentProfile {
        AgentProfile::ONLY_SERVES
    }
}

/// An authenticator that accepts the credentials `user:password` of a known user. The user's name
/// becomes the principal.
#[derive(Debug)]
pub struct UserAuthenticator {
    users: Arc<Users>,
    worker: PasswordQueue,
    checks: IdMap<CheckState>,
    reply: Sender<(i64, Verdict)>,
    replies: Receiver<(i64, Verdict)>,
}

enum CheckState {
    /// The credentials are not submitted yet, because the client's response channel is not
    /// connected or the worker's queue was full.
    Waiting(Vec<u8>),
    Submitted(#[expect(dead_code, reason = "held for its drop")] Arc<()>),
    Known(Verdict),
}

impl std::fmt::Debug for CheckState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Waiting(_) => "Waiting",
            Self::Submitted(_) => "Submitted",
            Self::Known(_) => "Known",
        })
    }
}

impl UserAuthenticator {
    /// Creates an authenticator for `users`, whose passwords are verified by the worker behind the
    /// given handle.
    pub fn new(users: Users, worker: PasswordQueue) -> Self {
        let (reply, replies) = unbounded();
        Self {
            users: Arc::new(users),
            worker,
            checks: IdMap::new(),
            reply,
            replies,
        }
    }
}

impl Authenticator for UserAuthenticator {
    fn on_connect_request(&mut self, session_id: i64, encoded_credentials: &[u8], _now_ms: i64) {
        let waiting = CheckState::Waiting(encoded_credentials.to_vec());
        self.checks.insert(session_id, waiting);
    }

    fn on_connected_session(&mut self, session_id: i64, _now_ms: i64) -> Verdict {
        for (id, verdict) in self.replies.try_iter() {
            if let Some(check) = self.checks.get_mut(id) {
                *check = CheckState::Known(verdict);
            }
        }
        let Some(check) = self.checks.get_mut(session_id) else {
            return Verdict::Rejected;
        };
        match check {
            CheckState::Known(verdict) => return verdict.clone(),
            CheckState::Submitted(_) => {}
            CheckState::Waiting(encoded_credentials) => {
                let interest = Arc::new(());
                let request = Request {
                    session_id,
                    users: Arc::clone(&self.users),
                    encoded_credentials: std::mem::take(encoded_credentials),
                    interest: Arc::downgrade(&interest),
                    reply: self.reply.clone(),
                };
                *check = match self.worker.requests.try_send(request) {
                    Ok(()) => CheckState::Submitted(interest),
                    Err(TrySendError::Full(request) | TrySendError::Disconnected(request)) => {
                        CheckState::Waiting(request.encoded_credentials)
                    }
                };
            }
        }
        Verdict::Undecided
    }

    fn on_decided_session(&mut self, session_id: i64) {
        self.checks.remove(session_id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_request_is_checked_first_and_an_abandoned_one_never() {
        let file = format!("ann:{}", bcrypt::hash("secret", 4).unwrap());
        let (mut worker, counter) = PasswordWorker::new();
        let mut authenticator =
            UserAuthenticator::new(Users::parse(file.as_bytes()).unwrap(), counter);
        for id in 0..4 {
            authenticator.on_connect_request(id, b"ann:secret", 0);
            authenticator.on_connected_session(id, 0);
        }
        authenticator.on_decided_session(3);
        assert_eq!(worker.turn(), 1);
        assert_ne!(authenticator.on_connected_session(2, 0), Verdict::Undecided);
        authenticator.on_decided_session(1);
        assert_eq!([worker.turn(), worker.turn()], [1, 0]);
        assert_ne!(authenticator.on_connected_session(0, 0), Verdict::Undecided);
    }

    #[test]
    fn a_verdict_is_available_after_the_password_worker_has_run() {
        let file = format!("ann:{}", bcrypt::hash("secret", 4).unwrap());
        let (mut worker, counter) = PasswordWorker::new();
        let mut authenticator =
            UserAuthenticator::new(Users::parse(file.as_bytes()).unwrap(), counter);
        let last = QUEUE as i64 + 1;
        for id in 0..=last {
            let credentials = if id % 2 == 0 {
                "ann:secret"
            } else {
                "ann:guess"
            };
            authenticator.on_connect_request(id, credentials.as_bytes(), 0);
            assert_eq!(
                authenticator.on_connected_session(id, 0),
                Verdict::Undecided
            );
        }
        // One client abandons its session before its password is checked.
        authenticator.on_decided_session(0);
        while worker.turn() > 0 {}
        assert_eq!(authenticator.on_connected_session(0, 0), Verdict::Rejected);
        assert_eq!(authenticator.on_connected_session(1, 0), Verdict::Rejected);
        let ann = Verdict::Authenticated(b"ann".to_vec());
        assert_eq!(authenticator.on_connected_session(2, 0), ann);
        // The last requests found the queue full, so they are submitted only now.
        assert_eq!(
            authenticator.on_connected_session(last - 1, 0),
            Verdict::Undecided
        );
        assert_eq!(worker.turn(), 1);
        assert_eq!(authenticator.on_connected_session(last - 1, 0), ann);
    }
}
