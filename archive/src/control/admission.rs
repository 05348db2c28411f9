//! Authentication of a connecting client, including the challenge and its response (06 §5.3).

use taranis_runtime::{clock::Now, sbe::Message};
use taranis_transport::{
    client::ExclusivePublication,
    security::{Authenticator, PRINCIPAL_MAX, Verdict},
};

use super::session::{ControlSession, State};
use crate::codecs::{
    ControlResponseCode, PROTOCOL_VERSION, control::ChallengeResponse, response::Challenge,
};
use crate::error::ErrorCode;

/// The state of a client's authentication.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum AuthState {
    /// The authenticator has the client's credentials and has not decided yet.
    ClientRequest,
    /// This challenge must be sent to the client.
    ToChallenge(Vec<u8>),
    Challenged,
    Rejected,
}

impl ControlSession {
    /// Passes the client's challenge response to the authenticator. The connect response will carry
    /// the correlation id of this message.
    pub(crate) fn answer_challenge(
        &mut self,
        response: &ChallengeResponse<'_>,
        authenticator: &mut dyn Authenticator,
        now: Now,
    ) {
        if matches!(&self.state, State::Authenticating(_, AuthState::Challenged)) {
            self.connect_correlation_id = response.correlation_id;
            let credentials = response.encoded_credentials;
            authenticator.on_challenge_response(self.id, credentials, now.epoch_ms());
        }
    }

    /// Advances the authentication of a client whose response stream is connected.
    pub(super) fn authenticate(
        &mut self,
        mut publication: Box<ExclusivePublication>,
        auth_state: AuthState,
        (authenticator, now): (&mut dyn Authenticator, Now),
    ) -> usize {
        let now_ms = now.epoch_ms();
        let verdict = match &auth_state {
            AuthState::ClientRequest => authenticator.on_connected_session(self.id, now_ms),
            AuthState::Challenged => authenticator.on_challenged_session(self.id, now_ms),
            AuthState::ToChallenge(_) | AuthState::Rejected => Verdict::Undecided,
        };
        let auth_state = match verdict {
            Verdict::Undecided => auth_state,
            Verdict::Challenge(challenge) => AuthState::ToChallenge(challenge),
            Verdict::Authenticated(principal) if principal.len() <= PRINCIPAL_MAX => {
                self.principal = principal;
                self.accept(publication);
                return self.answer_connect(now.mono_ns);
            }
            Verdict::Authenticated(_) | Verdict::Rejected => AuthState::Rejected,
        };
        let (auth_state, work) = match auth_state {
            AuthState::ToChallenge(challenge) => {
                let message = Challenge {
                    control_session_id: self.id,
                    correlation_id: self.connect_correlation_id,
                    version: PROTOCOL_VERSION,
                    encoded_challenge: &challenge,
                };
                if publication.offer(&message.to_vec()).is_ok() {
                    (AuthState::Challenged, 1)
                } else {
                    (AuthState::ToChallenge(challenge), 0)
                }
            }
            AuthState::Rejected => {
                let work = self.send_rejection(&mut publication, now.mono_ns);
                (AuthState::Rejected, work)
            }
            undecided => (undecided, 0),
        };
        self.state = State::Authenticating(publication, auth_state);
        work
    }

    /// Resends the rejection periodically, until the client disconnects or the session times out.
    fn send_rejection(&mut self, publication: &mut ExclusivePublication, now_ns: i64) -> usize {
        if !self.is_time_to_answer(now_ns) {
            return 0;
        }
        let response = self.response(
            self.connect_correlation_id,
            ErrorCode::AuthenticationRejected.relevant_id(),
            ControlResponseCode::Error,
            "authentication rejected",
        );
        usize::from(publication.offer(&response).is_ok())
    }

    /// Returns whether authentication of this session is still in progress.
    fn is_undecided(&self) -> bool {
        match &self.state {
            State::Adding(_) | State::Connecting(_) => true,
            State::Authenticating(_, auth_state) => *auth_state != AuthState::Rejected,
            State::Authenticated(_) | State::Active(_) | State::Done => false,
        }
    }

    /// Notifies the authenticator, once, that it will not be called again for this session.
    pub(crate) fn settle(&mut self, has_ended: bool, authenticator: &mut dyn Authenticator) {
        if self.is_introduced && (has_ended || !self.is_undecided()) {
            self.is_introduced = false;
            authenticator.on_decided_session(self.id);
        }
    }
}
