//! Client authentication. Once a client's response stream is connected, the authenticator decides
//! whether the client gets a session (08 §7.4, 09 §6.3).

use taranis_transport::security::{AccessControl, PRINCIPAL_MAX, Verdict};

use super::{
    fault::SessionFault,
    pending::{Answer, Connecting},
    table::{Sessions, Time},
};
use crate::codecs::{EventCode, egress::Challenge, ingress::ChallengeResponse};

/// How far the authenticator is with a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    /// It has its credentials.
    Asked,
    /// This is to be sent.
    ToChallenge(Vec<u8>),
    Challenged,
    /// The session is this principal's.
    Authenticated(Box<[u8]>),
    Rejected,
}

impl Standing {
    /// The principal, where there is one.
    pub(super) fn principal(&self) -> &[u8] {
        match self {
            Self::Authenticated(principal) => principal,
            Self::Asked | Self::ToChallenge(_) | Self::Challenged | Self::Rejected => &[],
        }
    }
}

impl Sessions {
    /// Guards the sessions from now on.
    pub fn guard(&mut self, guards: AccessControl) {
        self.guards = guards;
    }

    /// Shows a client's credentials; where it stands by that.
    pub(super) fn introduce(
        &mut self,
        id: i64,
        encoded_credentials: &[u8],
        time: Time,
    ) -> Standing {
        match &mut self.guards.authenticator {
            None => Standing::Authenticated(Box::default()),
            Some(authenticator) => {
                authenticator.on_connect_request(
                    id,
                    encoded_credentials,
                    self.time_unit.to_millis(time.timestamp),
                );
                Standing::Asked
            }
        }
    }

    /// A backup or standby node answers its challenge, on the consensus stream.
    pub(in crate::module) fn on_challenge_response(
        &mut self,
        response: &ChallengeResponse<'_>,
        time: Time,
    ) {
        self.on_response_from(None, response, time);
    }

    /// Takes the response to a challenge if it comes the way that the request came: through that
    /// ingress image, or through none. The request continues under the response's correlation id.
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
                && request.standing == Standing::Challenged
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

    /// One step towards the verdict on a client that listens.
    pub(super) fn judge(&mut self, request: &mut Connecting, time: Time) {
        let Some(authenticator) = &mut self.guards.authenticator else {
            return;
        };
        let now_ms = self.time_unit.to_millis(time.timestamp);
        let verdict = match &request.standing {
            Standing::Asked => authenticator.on_connected_session(request.id, now_ms),
            Standing::Challenged => authenticator.on_challenged_session(request.id, now_ms),
            Standing::ToChallenge(_) | Standing::Authenticated(_) | Standing::Rejected => {
                Verdict::Undecided
            }
        };
        match verdict {
            Verdict::Undecided => {}
            Verdict::Challenge(challenge) => request.standing = Standing::ToChallenge(challenge),
            Verdict::Authenticated(principal) if principal.len() > PRINCIPAL_MAX => {
                let (id, length) = (request.id, principal.len());
                self.report(SessionFault::Principal { id, length });
                request.standing = Standing::Rejected;
            }
            Verdict::Authenticated(principal) => {
                request.standing = Standing::Authenticated(principal.into());
            }
            Verdict::Rejected => request.standing = Standing::Rejected,
        }
        if let Standing::ToChallenge(challenge) = &request.standing
            && request.egress.send(&Challenge {
                correlation_id: request.correlation_id,
                cluster_session_id: request.id,
                encoded_challenge: challenge,
            })
        {
            request.standing = Standing::Challenged;
        }
    }

    /// Tells a client that it gets no session, now or when there is room for it.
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

    /// A request came to its end, whichever.
    pub(super) fn settle(&mut self, id: i64) {
        if let Some(authenticator) = &mut self.guards.authenticator {
            authenticator.on_decided_session(id);
        }
    }
}
