//! Pending publications (`PendingPublication`), whose log buffers are still being created.
//!
//! Another command that adds a publication waits for a pending one only if it would share that
//! publication or conflict with it.

use taranis_runtime::idmap::IdMap;

use crate::driver::{
    conductor::commands::add_publication::AddPublication, context::DriverSettings,
    delegates::SendEndpointId,
};

/// The pending publications by registration id, and the sequence of session ids.
#[derive(Debug)]
pub(crate) struct PendingPublications {
    table: IdMap<PendingPublication>,
    next_session_id: i32,
}

/// The properties of a pending publication that other add-publication commands depend on.
#[derive(Debug)]
struct PendingPublication {
    /// The send endpoint, or `None` for IPC.
    endpoint: Option<SendEndpointId>,
    stream_id: i32,
    /// The session id, or `None` if a free one is chosen when the publication is created.
    session_id: Option<i32>,
    is_exclusive: bool,
}

impl PendingPublications {
    pub(crate) fn new(first_session_id: i32) -> Self {
        Self {
            table: IdMap::new(),
            next_session_id: first_session_id,
        }
    }

    pub(crate) fn contains(&self, id: i64) -> bool {
        self.table.contains_key(id)
    }

    pub(crate) fn insert(
        &mut self,
        id: i64,
        add: &AddPublication,
        endpoint: Option<SendEndpointId>,
        session_id: Option<i32>,
    ) {
        let pending = PendingPublication {
            endpoint,
            stream_id: add.stream_id,
            session_id,
            is_exclusive: add.is_exclusive,
        };
        self.table.insert(id, pending);
    }

    /// Removes a pending publication after it has been created or has failed. Returns its endpoint.
    pub(crate) fn remove(&mut self, id: i64) -> Option<SendEndpointId> {
        self.table.remove(id)?.endpoint
    }

    /// Returns the id of a pending publication that `add` would share or conflict with, and must
    /// therefore wait for.
    pub(crate) fn dependency(
        &self,
        add: &AddPublication,
        endpoint: Option<SendEndpointId>,
    ) -> Option<i64> {
        self.table.iter().find_map(|(id, one)| {
            let is_beside = (one.endpoint, one.stream_id) == (endpoint, add.stream_id);
            let shares = !one.is_exclusive && !add.is_exclusive;
            let clashes = one.session_id.is_some() && one.session_id == add.params.session_id;
            (is_beside && (shares || clashes)).then_some(id)
        })
    }

    /// Allocates a session id for a new publication: the next one in sequence that is not reserved,
    /// not held by a pending publication and not rejected by `is_used` (04 §2.5).
    pub(crate) fn take_session_id(
        &mut self,
        settings: &DriverSettings,
        is_used: impl Fn(i32) -> bool,
    ) -> i32 {
        let low = settings.publication_reserved_session_id_low;
        let high = settings.publication_reserved_session_id_high;
        let unreserved = |id| {
            if (low..=high).contains(&id) {
                high.wrapping_add(1)
            } else {
                id
            }
        };
        let is_pending = |id| self.table.values().any(|one| one.session_id == Some(id));
        let mut id = unreserved(self.next_session_id);
        while is_used(id) || is_pending(id) {
            id = unreserved(id.wrapping_add(1));
        }
        self.next_session_id = id.wrapping_add(1);
        id
    }
}
