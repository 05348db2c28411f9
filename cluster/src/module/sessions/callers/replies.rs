//! A leader's responses to `Bind` requests.

use std::collections::VecDeque;

use taranis_runtime::idmap::IdMap;

use crate::{
    consensus::codecs::callers::{AnswerKind, Bind, Bound, Repeated},
    module::sessions::open::OpenSessions,
};

/// The responses that wait for a commit, for the services, or for room on an egress.
#[derive(Debug, Default)]
pub(super) struct Replies {
    uncommitted: VecDeque<Reply>,
    /// The latest response of each session that is not completely sent.
    unsent: IdMap<Reply>,
}

#[derive(Debug)]
struct Reply {
    bound: Bound,
    is_sent: bool,
    /// The log position after the `CallerBound` entry.
    position: i64,
    wait: Wait,
}

/// Where a response waits until all services have read past its entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wait {
    None,
    /// Every service has then queued its first report to a new window, which may still arrive later.
    BeforeBound,
    /// The services repeat answers at that entry, so an end mark must follow.
    BeforeEnd,
}

impl Replies {
    /// Queues a response for when the log is committed up to `position`. Before that, its count
    /// may include messages that are lost later.
    pub(super) fn confirm(&mut self, bound: Bound, position: i64, wait: Wait) {
        self.uncommitted.push_back(Reply {
            bound,
            is_sent: false,
            position,
            wait,
        });
    }

    pub(super) fn refuse(&mut self, bound: Bound) {
        let reply = Reply {
            bound,
            is_sent: false,
            position: 0,
            wait: Wait::None,
        };
        self.unsent.insert(bound.cluster_session_id, reply);
    }

    /// Returns whether `bind` repeats a request whose response only waits for its egress.
    pub(super) fn is_answering(&self, bind: &Bind) -> bool {
        let reply = self.unsent.get(bind.cluster_session_id);
        reply.is_some_and(|reply| reply.bound.attempt == bind.attempt)
    }

    #[inline]
    pub(super) fn has_committed(&self, committed: i64) -> bool {
        self.uncommitted
            .front()
            .is_some_and(|reply| reply.position <= committed)
    }

    pub(super) fn has_unsent(&self) -> bool {
        !self.unsent.is_empty()
    }

    /// Sends what is due, and returns the work count. `services_position` returns how far all
    /// services have read the log. A service shares the session's egress publication with the
    /// module, so the end mark follows whatever it has repeated.
    pub(super) fn send(
        &mut self,
        open: &OpenSessions,
        services_position: impl Fn() -> Option<i64>,
    ) -> usize {
        let mut work = 0;
        while self.has_committed(open.committed())
            && let Some(reply) = self.uncommitted.pop_front()
        {
            self.unsent.insert(reply.bound.cluster_session_id, reply);
            work += 1;
        }
        let mut read = None;
        self.unsent.retain(|id, reply| {
            let Some(session) = open.get(id).filter(|session| session.is_open()) else {
                return false;
            };
            let mut is_read = || {
                let position = *read.get_or_insert_with(&services_position);
                position.is_some_and(|position| position >= reply.position)
            };
            if !reply.is_sent && (reply.wait != Wait::BeforeBound || is_read()) {
                reply.is_sent = session.egress().send(&reply.bound);
                work += usize::from(reply.is_sent);
            }
            if !reply.is_sent || reply.wait != Wait::BeforeEnd {
                return !reply.is_sent;
            }
            let is_ended = is_read()
                && session.egress().send(&Repeated {
                    cluster_session_id: id,
                    attempt: reply.bound.attempt,
                    kind: AnswerKind::End,
                    answer: &[],
                });
            work += usize::from(is_ended);
            !is_ended
        });
        work
    }
}
