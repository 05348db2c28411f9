//! The session opens and closes that a leader has appended but not yet committed. They are rolled
//! back if it loses the leadership (09 §12.2).

use std::collections::VecDeque;

use crate::module::sessions::session::ClusterSession;

#[derive(Debug, Default)]
pub(crate) struct Uncommitted {
    /// The closed sessions, each with the log position after its close event.
    closed: VecDeque<(i64, ClusterSession)>,
    /// The log position after each open event, with the next session id at that point.
    next_ids: VecDeque<(i64, i64)>,
}

impl Uncommitted {
    pub(crate) fn closed(&mut self, position: i64, mut session: ClusterSession) {
        session.disconnect();
        session.unbind();
        self.closed.push_back((position, session));
    }

    pub(crate) fn opened(&mut self, position: i64, id: i64) {
        self.next_ids.push_back((position, id.saturating_add(1)));
    }

    pub(super) fn closed_sessions(&self) -> impl Iterator<Item = &ClusterSession> {
        self.closed.iter().map(|(_, session)| session)
    }

    pub(super) fn is_in_log_order(&self) -> bool {
        self.closed.iter().is_sorted_by_key(|(at, _)| at)
            && self.next_ids.iter().is_sorted_by_key(|(at, _)| at)
    }

    /// Drops the entries committed up to `position`. Returns the next session id at that position,
    /// if it has changed.
    pub(crate) fn sweep(&mut self, position: i64) -> Option<i64> {
        while self.closed.front().is_some_and(|(at, _)| *at <= position) {
            self.closed.pop_front();
        }
        let mut next: Option<i64> = None;
        while let Some((at, id)) = self.next_ids.front()
            && *at <= position
        {
            next = Some(next.map_or(*id, |next| next.max(*id)));
            self.next_ids.pop_front();
        }
        next
    }

    /// Drops the entries committed up to `position` and rolls back the rest. Returns the next
    /// session id at that position, if it has changed, and the sessions whose close was undone.
    ///
    /// A session that was also opened after `position` is dropped. Aeron restores it, and later
    /// closes a session that no service knows.
    pub(super) fn restore(&mut self, position: i64) -> (Option<i64>, Vec<ClusterSession>) {
        let next = self.sweep(position);
        self.next_ids.clear();
        let closed = self.closed.drain(..).map(|(_, session)| session);
        let restored = closed.filter(|session| session.opened_log_position() <= position);
        (next, restored.collect())
    }
}
