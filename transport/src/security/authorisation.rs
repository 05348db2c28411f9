//! The `AuthorisationService` trait, which decides which requests an authenticated client may make.

use std::fmt;

/// Decides what an authenticated client may ask for.
pub trait AuthorisationService: Send {
    /// Whether a principal may do this: a message's schema (111 is the cluster's, 101 the archive's), its template, and its type
    /// where it has several.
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
