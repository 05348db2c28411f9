//! Pending publications (`PendingPublication`), whose log buffers are still being created.
//!
//! Another command that adds a publication waits for a pending one only if it would share that
//! publication or conflict with it.

use super::{add_publication::AddPublication, core::ConductorTables};
use crate::driver::delegates::SendEndpointId;

/// The properties of a pending publication that other add-publication commands depend on.
#[derive(Debug)]
pub(crate) struct PendingPublication {
    /// The send endpoint, or `None` for IPC.
    endpoint: Option<SendEndpointId>,
    stream_id: i32,
    /// The session id, or `None` if a free one is chosen when the publication is created.
    pub(super) session_id: Option<i32>,
    is_exclusive: bool,
}

impl ConductorTables {
    /// Registers a pending publication, and keeps its endpoint open until [`Self::remove_pending`].
    pub(super) fn register_pending(
        &mut self,
        id: i64,
        add: &AddPublication,
        endpoint: Option<SendEndpointId>,
        session_id: Option<i32>,
    ) {
        if let Some(endpoint) = endpoint.and_then(|id| self.send_endpoints.get_mut(id.0)) {
            endpoint.users += 1;
        }
        let pending_publications = PendingPublication {
            endpoint,
            stream_id: add.stream_id,
            session_id,
            is_exclusive: add.is_exclusive,
        };
        self.pending_publications.insert(id, pending_publications);
    }

    /// Removes a pending publication after it has been created or has failed.
    pub(super) fn remove_pending(&mut self, id: i64) {
        if let Some(endpoint) = self
            .pending_publications
            .remove(id)
            .and_then(|one| one.endpoint)
        {
            self.release_send_endpoint(endpoint);
        }
    }

    /// Returns the id of a pending publication that `add` would share or conflict with, and must
    /// therefore wait for.
    pub(super) fn pending_dependency(
        &self,
        add: &AddPublication,
        endpoint: Option<SendEndpointId>,
    ) -> Option<i64> {
        self.pending_publications.iter().find_map(|(id, one)| {
            let is_beside = (one.endpoint, one.stream_id) == (endpoint, add.stream_id);
            let shares = !one.is_exclusive && !add.is_exclusive;
            let clashes = one.session_id.is_some() && one.session_id == add.params.session_id;
            (is_beside && (shares || clashes)).then_some(id)
        })
    }
}
