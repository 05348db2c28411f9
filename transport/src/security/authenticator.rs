//! The `Authenticator` trait, which establishes a client's identity and decides whether it gets a
//! session.

use std::fmt;

/// The longest principal, as in Aeron.
pub const PRINCIPAL_MAX: usize = 4096;

/// Decides who gets a session.
///
/// It has its calls in the turns of the agent that it guards, so it must not wait: what takes time is done elsewhere, and the
/// verdict is [`Verdict::Undecided`] meanwhile. Times are milliseconds since 1970.
pub trait Authenticator: Send {
    /// A client asks for a session of that id. Credentials may be empty.
    fn on_connect_request(&mut self, session_id: i64, encoded_credentials: &[u8], now_ms: i64);

    /// What is known of a client that listens to its answer by now. Asked again while it is [`Verdict::Undecided`].
    fn on_connected_session(&mut self, session_id: i64, now_ms: i64) -> Verdict;

    /// A client answers its challenge.
    fn on_challenge_response(
        &mut self,
        _session_id: i64,
        _encoded_credentials: &[u8],
        _now_ms: i64,
    ) {
    }

    /// What is known of a client that was challenged. Asked again while it is [`Verdict::Undecided`], also before it has answered.
    fn on_challenged_session(&mut self, _session_id: i64, _now_ms: i64) -> Verdict {
        Verdict::Rejected
    }

    /// Nothing more will be asked about this session: it is open, rejected, or its client gave up.
    fn on_decided_session(&mut self, _session_id: i64) {}
}

impl fmt::Debug for dyn Authenticator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Authenticator")
    }
}

/// What an [`Authenticator`] says of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Not known yet: ask again in the next turn.
    Undecided,
    /// The client is to answer this first.
    Challenge(Vec<u8>),
    /// It is this principal, of at most [`PRINCIPAL_MAX`] bytes. Services see it, and the [`AuthorisationService`](super::AuthorisationService).
    Authenticated(Vec<u8>),
    /// It gets no session.
    Rejected,
}
