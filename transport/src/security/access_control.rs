//! The security configuration (`AccessControl`) of an archive or a consensus module: an authenticator
//! together with an authorisation service.

use super::{Authenticator, AuthorisationService};

/// What guards the sessions of an archive or of a consensus module. By default whoever connects gets one, and may do what
/// Aeron's defaults allow: in an archive everything, in a cluster no administration.
#[derive(Debug, Default)]
pub struct AccessControl {
    /// Decides who gets a session.
    pub authenticator: Option<Box<dyn Authenticator>>,
    /// Decides what they may ask for.
    pub authorisation: Option<Box<dyn AuthorisationService>>,
}
