//! Client authentication. Once a client's response stream is connected, the authenticator decides
//! whether the client gets a session (08 §7.4, 09 §6.3).

use taranis_transport::security::{AccessControl, PRINCIPAL_MAX, Verdict};

use super::{
    fault::SessionFault,
    pending::{Answer, Connecting},
    table::{Sessions, Time},
};
use crate::codecs::{EventCode, egress::Challenge, ingress::ChallengeResponse};

/// The authentication state of a connecting client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum AuthState {
    /// The authenticator has received the client's credentials.
    CredentialsReceived,
    /// This challenge has yet to be sent to the client.
    ToChallenge(Vec<u8>),
    Challenged,
    /// The client is authenticated as this encoded principal.
    Authenticated(Box<[u8]>),
    Rejected,
}

impl AuthState {
    /// Returns the encoded principal, which is empty unless the client is authenticated.
    pub(super) fn principal(&self) -> &[u8] {
        match self {
            Self::Authenticated(principal) => principal,
            Self::CredentialsReceived
            | Self::ToChallenge(_)
            | Self::Challenged
            | Self::Rejected => &[],
        }
    }
}

impl Sessions {
    /// Sets the authenticator and the authorisation service for all later requests.
    pub fn guard(&mut self, guards: AccessControl) {
        self.guards = guards;
    }

    /// Passes a client's credentials to the authenticator, and returns the initial authentication
    /// state.
    pub(super) fn begin_authentication(
        &mut self,
        id: i64,
        encoded_credentials: &[u8],
        time: Time,
    ) -> AuthState {
        match &mut self.guards.authenticator {
            None => AuthState::Authenticated(Box::default()),
            Some(authenticator) => {
                authenticator.on_connect_request(
                    id,
                    encoded_credentials,
                    self.time_unit.to_millis(time.timestamp),
                );
                AuthState::CredentialsReceived
            }
        }
    }

    /// Handles a challenge response from a backup or standby node on the consensus stream.
    pub(in crate::module) fn on_challenge_response(
        &mut self,
        response: &ChallengeResponse<'_>,
        time: Time,
    ) {
        self.on_response_from(None, response, time);
    }

    /// Accepts a challenge response only if it arrives through the same ingress image as the
    /// request (`None` for the consensus stream). The request continues under the response's
    /// correlation id.
    pub(super) fn on_response_from(
        &mut self,
        ingress_image: Option<i64>,
        response: &ChallengeResponse<'_>,
        time: Time,
    ) {
        let id = response.cluster_session_id;
        let connecting = self.connecting.iter_mut();
        let backups = self.backups.iter_mut();
        let mut connecting = connecting.chain(backups.map(|backup| &mut backup.request));
        let challenged = connecting.find(|request| {
            (request.id, request.ingress_image) == (id, ingress_image)
                && request.auth_state == AuthState::Challenged
        });
        if let (Some(request), Some(authenticator)) = (challenged, &mut self.guards.authenticator) {
            request.correlation_id = response.correlation_id;
            request.since_ns = Some(time.mono_ns);
            let credentials = response.encoded_credentials;
            authenticator.on_challenge_response(
                id,
                credentials,
                self.time_unit.to_millis(time.timestamp),
            );
        }
    }

    /// Advances the authentication of a client whose response publication is connected.
    pub(super) fn poll_authentication(&mut self, request: &mut Connecting, time: Time) {
        let Some(authenticator) = &mut self.guards.authenticator else {
            return;
        };
        let now_ms = self.time_unit.to_millis(time.timestamp);
        let verdict = match &request.auth_state {
            AuthState::CredentialsReceived => {
                authenticator.on_connected_session(request.id, now_ms)
            }
            AuthState::Challenged => authenticator.on_challenged_session(request.id, now_ms),
            AuthState::ToChallenge(_) | AuthState::Authenticated(_) | AuthState::Rejected => {
                Verdict::Undecided
            }
        };
        match verdict {
            Verdict::Undecided => {}
            Verdict::Challenge(challenge) => request.auth_state = AuthState::ToChallenge(challenge),
            Verdict::Authenticated(principal) if principal.len() > PRINCIPAL_MAX => {
                let (id, length) = (request.id, principal.len());
                self.report(SessionFault::Principal { id, length });
                request.auth_state = AuthState::Rejected;
            }
            Verdict::Authenticated(principal) => {
                request.auth_state = AuthState::Authenticated(principal.into());
            }
            Verdict::Rejected => request.auth_state = AuthState::Rejected,
        }
        if let AuthState::ToChallenge(challenge) = &request.auth_state
            && request.egress.send(&Challenge {
                correlation_id: request.correlation_id,
                cluster_session_id: request.id,
                encoded_challenge: challenge,
            })
        {
            request.auth_state = AuthState::Challenged;
        }
    }

    /// Sends an authentication rejection. If the send fails, queues it if there is room.
    pub(super) fn reject(&mut self, request: &mut Connecting) {
        let (code, detail) = (
            EventCode::AuthenticationRejected,
            "session failed authentication",
        );
        let ids = (request.id, request.correlation_id);
        if self.send_event(&request.egress, ids, code, detail) {
            return;
        }
        let ingress_image = request.ingress_image.unwrap_or(-1);
        if self.has_room_for_answer(ingress_image) {
            self.answer(Answer {
                id: request.id,
                correlation_id: request.correlation_id,
                response: request.response.clone(),
                egress: std::mem::take(&mut request.egress),
                ingress_image,
                code,
                detail: detail.to_owned(),
                since_ns: request.since_ns,
            });
        }
    }

    /// Notifies the authenticator that a request has ended, whatever the outcome.
    pub(super) fn settle(&mut self, id: i64) {
        if let Some(authenticator) = &mut self.guards.authenticator {
            authenticator.on_decided_session(id);
        }
    }
}
