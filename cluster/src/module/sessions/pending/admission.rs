//! Client authentication. Once a client's response stream is connected, the authenticator decides
//! whether the client gets a session (08 §7.4, 09 §6.3).

use taranis_transport::security::{AccessControl, PRINCIPAL_MAX, Verdict};

use super::ConnectRequest;
use crate::{
    consensus::codecs::{CLUSTER, ClusterTimeUnit, egress::Challenge, ingress::ChallengeResponse},
    module::sessions::{
        fault::SessionFault, messenger::Messenger, session::KEY_PREFIX, table::Time,
    },
};

/// The authentication state of a connecting client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AuthState {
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
    pub(crate) fn principal(&self) -> &[u8] {
        match self {
            Self::Authenticated(principal) => principal,
            Self::CredentialsReceived
            | Self::ToChallenge(_)
            | Self::Challenged
            | Self::Rejected => &[],
        }
    }
}

/// The authenticator and the authorisation service of a member.
#[derive(Debug)]
pub(crate) struct Authentication {
    access_control: AccessControl,
    /// The unit of [`Time::timestamp`], which is converted to milliseconds for the authenticator.
    time_unit: ClusterTimeUnit,
}

impl Authentication {
    /// Creates an authentication that accepts every client.
    pub(crate) fn new(time_unit: ClusterTimeUnit) -> Self {
        Self {
            access_control: AccessControl::default(),
            time_unit,
        }
    }

    pub(crate) fn set_access_control(&mut self, access_control: AccessControl) {
        self.access_control = access_control;
    }

    /// Returns whether clients must authenticate.
    pub(crate) const fn is_required(&self) -> bool {
        self.access_control.authenticator.is_some()
    }

    /// Returns whether the principal may send this message, or `None` if there is no authorisation
    /// service.
    pub(crate) fn is_authorised(
        &mut self,
        template: u16,
        request_type: Option<i32>,
        encoded_principal: &[u8],
    ) -> Option<bool> {
        let service = self.access_control.authorisation.as_mut()?;
        let (schema, template) = (CLUSTER.id.into(), template.into());
        Some(service.is_authorised(schema, template, request_type, encoded_principal))
    }

    /// Passes a client's credentials to the authenticator, and returns the initial authentication
    /// state.
    pub(crate) fn begin(&mut self, id: i64, encoded_credentials: &[u8], time: Time) -> AuthState {
        match &mut self.access_control.authenticator {
            None => AuthState::Authenticated(Box::default()),
            Some(authenticator) => {
                let now_ms = self.time_unit.to_millis(time.timestamp);
                authenticator.on_connect_request(id, encoded_credentials, now_ms);
                AuthState::CredentialsReceived
            }
        }
    }

    /// Accepts a challenge response only if it arrives through the same ingress image as the
    /// request (`None` for the consensus stream). The request continues under the response's
    /// correlation id.
    pub(crate) fn on_challenge_response<'a>(
        &mut self,
        mut requests: impl Iterator<Item = &'a mut ConnectRequest>,
        ingress_image: Option<i64>,
        response: &ChallengeResponse<'_>,
        time: Time,
    ) {
        let id = response.cluster_session_id;
        let challenged = requests.find(|request| {
            (request.id, request.ingress_image) == (id, ingress_image)
                && request.auth_state == AuthState::Challenged
        });
        if let (Some(request), Some(authenticator)) =
            (challenged, &mut self.access_control.authenticator)
        {
            request.correlation_id = response.correlation_id;
            request.since_ns = Some(time.mono_ns);
            let now_ms = self.time_unit.to_millis(time.timestamp);
            authenticator.on_challenge_response(id, response.encoded_credentials, now_ms);
        }
    }

    /// Advances the authentication of a client whose response publication is connected.
    pub(crate) fn poll(
        &mut self,
        request: &mut ConnectRequest,
        messenger: &mut Messenger,
        time: Time,
    ) {
        let Some(authenticator) = &mut self.access_control.authenticator else {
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
                messenger.report(SessionFault::Principal { id, length });
                request.auth_state = AuthState::Rejected;
            }
            Verdict::Authenticated(principal) if principal.starts_with(KEY_PREFIX) => {
                messenger.report(SessionFault::KeyPrincipal { id: request.id });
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

    /// Notifies the authenticator that a request has ended, whatever the outcome.
    pub(crate) fn settle(&mut self, id: i64) {
        if let Some(authenticator) = &mut self.access_control.authenticator {
            authenticator.on_decided_session(id);
        }
    }
}
