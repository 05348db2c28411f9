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

/// How far the authenticator is with a client.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Standing {
    /// It has its credentials.
    Asked,
    /// This is to be sent.
    ToChallenge(Vec<u8>),
    Challenged,
    Rejected,
}

impl ControlSession {
    /// The client answers its challenge; from now on its session is asked for under the answer's correlation id.
    pub(crate) fn answer_challenge(
        &mut self,
        response: &ChallengeResponse<'_>,
        authenticator: &mut dyn Authenticator,
        now: Now,
    ) {
        if matches!(&self.state, State::Judged(_, Standing::Challenged)) {
            self.connect_correlation_id = response.correlation_id;
            let credentials = response.encoded_credentials;
            authenticator.on_challenge_response(self.id, credentials, now.epoch_ms());
        }
    }

    /// One step towards the verdict on a client that listens.
    pub(super) fn judge(
        &mut self,
        mut publication: Box<ExclusivePublication>,
        standing: Standing,
        (authenticator, now): (&mut dyn Authenticator, Now),
    ) -> usize {
        let now_ms = now.epoch_ms();
        let verdict = match &standing {
            Standing::Asked => authenticator.on_connected_session(self.id, now_ms),
            Standing::Challenged => authenticator.on_challenged_session(self.id, now_ms),
            Standing::ToChallenge(_) | Standing::Rejected => Verdict::Undecided,
        };
        let standing = match verdict {
            Verdict::Undecided => standing,
            Verdict::Challenge(challenge) => Standing::ToChallenge(challenge),
            Verdict::Authenticated(principal) if principal.len() <= PRINCIPAL_MAX => {
                self.principal = principal;
                self.accept(publication);
                return self.answer_connect(now.mono_ns);
            }
            Verdict::Authenticated(_) | Verdict::Rejected => Standing::Rejected,
        };
        let (standing, work) = match standing {
            Standing::ToChallenge(challenge) => {
                let message = Challenge {
                    control_session_id: self.id,
                    correlation_id: self.connect_correlation_id,
                    version: PROTOCOL_VERSION,
                    encoded_challenge: &challenge,
                };
                if publication.offer(&message.to_vec()).is_ok() {
                    (Standing::Challenged, 1)
                } else {
                    (Standing::ToChallenge(challenge), 0)
                }
            }
            Standing::Rejected => {
                let work = self.say_rejected(&mut publication, now.mono_ns);
                (Standing::Rejected, work)
            }
            undecided => (undecided, 0),
        };
        self.state = State::Judged(publication, standing);
        work
    }

    /// Again and again until the client goes, or its time is up.
    fn say_rejected(&mut self, publication: &mut ExclusivePublication, now_ns: i64) -> usize {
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

    /// Whether the authenticator is still to be asked, or to hear, about this session.
    fn is_undecided(&self) -> bool {
        match &self.state {
            State::Adding(_) | State::Connecting(_) => true,
            State::Judged(_, standing) => *standing != Standing::Rejected,
            State::Authenticated(_) | State::Active(_) | State::Done => false,
        }
    }

    /// Tells the authenticator, once, that nothing more will be asked about this session.
    pub(crate) fn settle(&mut self, has_ended: bool, authenticator: &mut dyn Authenticator) {
        if self.is_introduced && (has_ended || !self.is_undecided()) {
            self.is_introduced = false;
            authenticator.on_decided_session(self.id);
        }
    }
}
