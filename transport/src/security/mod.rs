//! Authentication and authorisation of archive and cluster sessions (06 §5.6, 08 §7.4).
//!
//! ```text
//! client                                 server
//! CredentialsSupplier ── credentials ──► Authenticator ── principal ──► AuthorisationService
//!                     ◄─ challenge ────
//!                     ── response ─────►
//! ```
//!
//! The traits have Aeron's names. None of them may block: an [`Authenticator`] is polled once per
//! duty cycle until it reaches a decision. [`UserAuthenticator`] is the implementation that a
//! node's settings configure. It has a worker agent ([`PasswordWorker`]) verify passwords against a
//! file of [`Users`].

mod access_control;
mod authenticator;
mod authorisation;
mod channels;
mod credentials;
mod passwords;
mod secret;
pub(crate) mod users;

pub use access_control::AccessControl;
pub use authenticator::{Authenticator, PRINCIPAL_MAX, Verdict};
pub use authorisation::AuthorisationService;
pub use channels::{channel_for_credentials, is_loopback_endpoint};
pub use credentials::CredentialsSupplier;
pub use passwords::{PasswordQueue, PasswordWorker, UserAuthenticator};
pub use secret::Secret;
pub use users::{Users, UsersError, users_line};
