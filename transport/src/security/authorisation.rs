//! The `AuthorisationService` trait, which decides which requests an authenticated client may make.

use std::fmt;

/// Decides which requests an authenticated client may make.
pub trait AuthorisationService: Send {
    /// Returns whether the principal may make a request. `protocol_id` is the message's SBE schema
    /// id (111 for the cluster, 101 for the archive), `action_id` is its template id, and
    /// `request_type` is its subtype if it has one.
    fn is_authorised(
        &mut self,
        protocol_id: i32,
        action_id: i32,
        request_type: Option<i32>,
        encoded_principal: &[u8],
    ) -> bool;
}

impl fmt::Debug for dyn AuthorisationService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AuthorisationService")
    }
}
