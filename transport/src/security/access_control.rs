//! The security configuration (`AccessControl`) of an archive or a consensus module: an
//! authenticator together with an authorisation service.

use super::{Authenticator, AuthorisationService};

/// The authentication and authorisation of an archive's or a consensus module's sessions. By
/// default every client gets a session with Aeron's default permissions: all archive requests, but
/// no cluster admin requests.
#[derive(Debug, Default)]
pub struct AccessControl {
    /// The authenticator, which decides whether a client gets a session.
    pub authenticator: Option<Box<dyn Authenticator>>,
    /// The authorisation service, which decides which requests a client may make.
    pub authorisation: Option<Box<dyn AuthorisationService>>,
}
