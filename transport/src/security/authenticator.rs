//! The `Authenticator` trait, which establishes a client's identity and decides whether it gets a
//! session.

use std::fmt;

/// The maximum length of an encoded principal in bytes, as in Aeron.
pub const PRINCIPAL_MAX: usize = 4096;

/// Decides whether a client gets a session.
///
/// The methods are called in the duty cycle of the archive or consensus module, so they must not
/// block. Do slow work on another thread and return [`Verdict::Undecided`] in the meantime. Times
/// are in milliseconds since the Unix epoch.
pub trait Authenticator: Send {
    /// Called when a client requests a session. The credentials may be empty.
    fn on_connect_request(&mut self, session_id: i64, encoded_credentials: &[u8], now_ms: i64);

    /// Returns the verdict on a client whose response channel is now connected. It is called
    /// repeatedly while it returns [`Verdict::Undecided`].
    fn on_connected_session(&mut self, session_id: i64, now_ms: i64) -> Verdict;

    /// Called when a client responds to its challenge.
    fn on_challenge_response(
        &mut self,
        _session_id: i64,
        _encoded_credentials: &[u8],
        _now_ms: i64,
    ) {
    }

    /// Returns the verdict on a client that was challenged. It is called repeatedly while it
    /// returns [`Verdict::Undecided`], even before the client has responded.
    fn on_challenged_session(&mut self, _session_id: i64, _now_ms: i64) -> Verdict {
        Verdict::Rejected
    }

    /// Called when the session was opened, rejected or abandoned by its client. No further calls
    /// are made for it.
    fn on_decided_session(&mut self, _session_id: i64) {}
}

impl fmt::Debug for dyn Authenticator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Authenticator")
    }
}

/// An [`Authenticator`]'s decision about a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// There is no decision yet. The authenticator is polled again in the next duty cycle.
    Undecided,
    /// The client must first respond to this challenge.
    Challenge(Vec<u8>),
    /// The client is authenticated as this principal, which has at most [`PRINCIPAL_MAX`] bytes.
    /// The principal is passed to clustered services and to the
    /// [`AuthorisationService`](super::AuthorisationService).
    Authenticated(Vec<u8>),
    /// The client is denied a session.
    Rejected,
}
