//! Decides who may read a member's status, and who may send it admin commands.

use taranis_transport::security::{Authenticator, Verdict};

const NO_PASSWORD: &str =
    "this cluster authenticates its clients, so it needs a user of admin.users or cluster.users";
const WRONG_PASSWORD: &str = "the user is unknown, or the password is wrong";

/// The users of a member's admin agent.
#[derive(Debug, Default)]
pub(crate) struct Access {
    /// The users of `admin.users`, who may do everything.
    pub(crate) admins: Option<Box<dyn Authenticator>>,
    /// The users of `cluster.users`, who may read the status.
    pub(crate) readers: Option<Box<dyn Authenticator>>,
    /// Whether the status needs a password. It does if the cluster authenticates its clients.
    pub(crate) is_status_private: bool,
}

/// The state of a session's login.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Login {
    CheckingAdmins,
    CheckingReaders,
    Admin,
    Reader,
    Refused(&'static str),
}

impl Access {
    /// Starts a login. No password is checked before the first call of [`Self::poll`].
    pub(super) fn begin(&mut self, session_id: i64, credentials: &[u8], now_ms: i64) -> Login {
        if credentials.is_empty() || self.admins.is_none() && self.readers.is_none() {
            return if self.is_status_private {
                Login::Refused(NO_PASSWORD)
            } else {
                Login::Reader
            };
        }
        for users in self.admins.iter_mut().chain(&mut self.readers) {
            users.on_connect_request(session_id, credentials, now_ms);
        }
        Login::CheckingAdmins
    }

    /// Returns the next state of a login.
    pub(super) fn poll(&mut self, session_id: i64, login: Login, now_ms: i64) -> Login {
        let (users, accepted, rejected) = match login {
            Login::CheckingAdmins => (&mut self.admins, Login::Admin, Login::CheckingReaders),
            Login::CheckingReaders => (
                &mut self.readers,
                Login::Reader,
                Login::Refused(WRONG_PASSWORD),
            ),
            Login::Admin | Login::Reader | Login::Refused(_) => return login,
        };
        let users = users.as_mut();
        match users.map(|users| users.on_connected_session(session_id, now_ms)) {
            Some(Verdict::Undecided) => login,
            Some(Verdict::Authenticated(_)) => accepted,
            Some(Verdict::Rejected | Verdict::Challenge(_)) | None => rejected,
        }
    }

    /// Forgets a session.
    pub(super) fn end(&mut self, session_id: i64) {
        for users in self.admins.iter_mut().chain(&mut self.readers) {
            users.on_decided_session(session_id);
        }
    }

    /// Returns the reason, if any, why a session may not send commands.
    pub(super) fn refusal(&self, login: Login) -> Option<&'static str> {
        match (login, &self.admins) {
            (Login::Admin, _) => None,
            (_, Some(_)) => Some("admin commands need the password of a user in admin.users"),
            (_, None) => Some("remote admin commands are off; set admin.users on every member"),
        }
    }
}
