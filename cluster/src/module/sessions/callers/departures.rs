//! Finds the callers that have been without a session for `cluster.caller_timeout`.

use taranis_runtime::idmap::IdMap;

use super::Callers;
use crate::module::sessions::open::OpenSessions;

/// The number of times that the callers are visited within one timeout.
const VISITS: i64 = 8;

/// How long each caller has been without a session. Followers keep track too, so that a change of
/// leader does not restart the timeouts.
#[derive(Debug, Default)]
pub(super) struct Departures {
    /// The time at which each closed session of a caller was first seen closed.
    since_ns: IdMap<i64>,
    next_visit_ns: Option<i64>,
}

impl Departures {
    /// Visits the callers if that is due. A leader queues those that have timed out.
    pub(super) fn poll(
        &mut self,
        callers: &mut Callers,
        open: &OpenSessions,
        leads: bool,
        now_ns: i64,
        timeout_ns: i64,
    ) {
        if self.next_visit_ns.is_some_and(|due_ns| due_ns > now_ns) || !callers.gone.is_empty() {
            return;
        }
        self.next_visit_ns = Some(now_ns.saturating_add(timeout_ns / VISITS));
        let table = &callers.table;
        let is_closed = |session: i64| open.get(session).is_none();
        self.since_ns
            .retain(|it, _| is_closed(it) && table.caller_of(it).is_some());
        for session in table.sessions().filter(|it| is_closed(*it)) {
            let since_ns = *self.since_ns.get_or_insert_with(session, || now_ns);
            if leads && now_ns.saturating_sub(since_ns) >= timeout_ns {
                callers.gone.push_back(session);
            }
        }
    }
}
