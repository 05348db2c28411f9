//! A typed service's messages to its clients that are no responses (09 §19.4 Y 17).

use taranis_runtime::sbe::Message as _;

use super::ServiceState;
use crate::{consensus::types::Notification, service::answers::Destination};

/// The length of a notification before its bytes.
const HEAD: usize = 40;

impl ServiceState {
    /// Counts a notification in the digest, and sends or queues it. Unlike a response, it is not kept.
    #[inline]
    pub(in crate::service) fn notify(&mut self, id: i64, types_version: u16, bytes: &[u8]) {
        let standing = &self.standing;
        (self.answers).on_offer(standing.log_position, Destination::Notified(id), bytes);
        let session = self.has_clients.then(|| self.sessions.get(id)).flatten();
        let Some(declared) = session.and_then(|it| it.types_version) else {
            return;
        };
        let is_readable = declared >= standing.events_version || types_version <= declared;
        let bytes = if is_readable { bytes } else { &[] };
        let notification = Notification {
            leadership_term_id: standing.leadership_term_id,
            cluster_session_id: id,
            log_position: standing.log_position,
            service_id: self.context.service_id as u16,
            types_version: if is_readable { types_version } else { 0 },
            bytes: &[],
        };
        let mut head = [0; HEAD];
        notification
            .encode(&mut head)
            .expect("its head has this length");
        head[HEAD - 4..].copy_from_slice(&(bytes.len() as u32).to_le_bytes());
        self.queue_encoded(id, &[&head, bytes]);
    }
}
