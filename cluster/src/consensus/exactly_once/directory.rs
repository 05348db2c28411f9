//! The callers that a consensus module or a container knows, by session and by id.

use std::collections::BTreeMap;

use taranis_runtime::idmap::IdMap;

use crate::consensus::codecs::callers::CallerId;

/// One caller, with what its owner stores about it.
#[derive(Clone, Debug)]
pub(super) struct Entry<T> {
    pub(super) id: CallerId,
    /// The number of the caller's messages in the log.
    pub(super) count: i64,
    pub(super) data: T,
}

/// A one-to-one map between callers and their latest sessions. A closed session stays in it, which
/// is harmless because no message of it follows in the log and its id is not used again.
#[derive(Clone, Debug)]
pub(super) struct Directory<T> {
    by_session: IdMap<Entry<T>>,
    sessions: BTreeMap<CallerId, i64>,
}

impl<T> Default for Directory<T> {
    fn default() -> Self {
        Self {
            by_session: IdMap::new(),
            sessions: BTreeMap::new(),
        }
    }
}

impl<T> Directory<T> {
    #[inline]
    pub(super) fn len(&self) -> usize {
        self.sessions.len()
    }

    #[inline]
    pub(super) fn of_session(&self, session: i64) -> Option<&Entry<T>> {
        if self.sessions.is_empty() {
            return None;
        }
        self.by_session.get(session)
    }

    #[inline]
    pub(super) fn of_session_mut(&mut self, session: i64) -> Option<&mut Entry<T>> {
        if self.sessions.is_empty() {
            return None;
        }
        self.by_session.get_mut(session)
    }

    /// Returns a caller and its latest session.
    pub(super) fn of_id(&self, id: CallerId) -> Option<(i64, &Entry<T>)> {
        let session = *self.sessions.get(&id)?;
        Some((session, self.by_session.get(session)?))
    }

    /// Binds a caller to a session. A caller that had this session before is forgotten, because its
    /// client has given it up.
    pub(super) fn bind(&mut self, session: i64, entry: Entry<T>) {
        self.remove(entry.id);
        self.sessions.insert(entry.id, session);
        if let Some(replaced) = self.by_session.insert(session, entry) {
            self.sessions.remove(&replaced.id);
        }
    }

    pub(super) fn remove(&mut self, id: CallerId) -> Option<Entry<T>> {
        self.by_session.remove(self.sessions.remove(&id)?)
    }

    /// Returns the callers with their sessions, in the order of their ids.
    pub(super) fn iter(&self) -> impl Iterator<Item = (i64, &Entry<T>)> {
        let sessions = self.sessions.values();
        sessions.filter_map(|session| Some((*session, self.by_session.get(*session)?)))
    }
}
