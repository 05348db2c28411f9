//! Authentication of a connecting client, including the challenge and its response (06 §5.3).

use taranis_runtime::{clock::Now, sbe::Message};
use taranis_transport::security::{Authenticator, PRINCIPAL_MAX, Verdict};

use super::session::{ControlSession, State};
use crate::codecs::{
    ControlResponseCode, PROTOCOL_VERSION, control::ChallengeResponse, response::Challenge,
};
use crate::error::ErrorCode;

impl ControlSession {
    /// Passes the client's challenge response to the authenticator. The connect response will carry
    /// the correlation id of this message.
    pub(crate) fn answer_challenge(
        &mut self,
        response: &ChallengeResponse<'_>,
        authenticator: &mut dyn Authenticator,
        now: Now,
    ) {
        if matches!(self.state, State::Challenged) {
            self.connect_correlation_id = response.correlation_id;
            let credentials = response.encoded_credentials;
            authenticator.on_challenge_response(self.id, credentials, now.epoch_ms());
        }
    }

    /// Advances the authentication of a client whose response stream is connected.
    pub(super) fn authenticate(
        &mut self,
        authenticator: &mut dyn Authenticator,
        now: Now,
    ) -> usize {
        let now_ms = now.epoch_ms();
        let verdict = match self.state {
            State::Authenticating => authenticator.on_connected_session(self.id, now_ms),
            State::Challenged => authenticator.on_challenged_session(self.id, now_ms),
            _ => Verdict::Undecided,
        };
        match verdict {
            Verdict::Undecided => {}
            Verdict::Challenge(challenge) => self.state = State::ToChallenge(challenge),
            Verdict::Authenticated(principal) if principal.len() <= PRINCIPAL_MAX => {
                self.principal = principal;
                return self.accept(now.mono_ns);
            }
            Verdict::Authenticated(_) | Verdict::Rejected => self.state = State::Rejected,
        }
        match &self.state {
            State::ToChallenge(challenge) => {
                let message = Challenge {
                    control_session_id: self.id,
                    correlation_id: self.connect_correlation_id,
                    version: PROTOCOL_VERSION,
                    encoded_challenge: challenge,
                };
                let is_sent = self.offer(&message.to_vec()).is_ok();
                if is_sent {
                    self.state = State::Challenged;
                }
                usize::from(is_sent)
            }
            State::Rejected => self.send_rejection(now.mono_ns),
            _ => 0,
        }
    }

    /// Resends the rejection periodically, until the client disconnects or the session times out.
    fn send_rejection(&mut self, now_ns: i64) -> usize {
        if !self.is_time_to_answer(now_ns) {
            return 0;
        }
        let response = self.response(
            self.connect_correlation_id,
            ErrorCode::AuthenticationRejected.relevant_id(),
            ControlResponseCode::Error,
            "authentication rejected",
        );
        usize::from(self.offer(&response).is_ok())
    }

    /// Returns whether authentication of this session is still in progress.
    fn is_undecided(&self) -> bool {
        !matches!(
            self.state,
            State::Rejected | State::Authenticated | State::Active | State::Done
        )
    }

    /// Notifies the authenticator, once, that it will not be called again for this session.
    pub(crate) fn settle(&mut self, has_ended: bool, authenticator: &mut dyn Authenticator) {
        if self.is_introduced && (has_ended || !self.is_undecided()) {
            self.is_introduced = false;
            authenticator.on_decided_session(self.id);
        }
    }
}
