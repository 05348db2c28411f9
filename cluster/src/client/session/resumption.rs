//! The client's part in proving to a new leader that it owns its session.

use taranis_runtime::sbe::Message as _;
use taranis_transport::client::{ExclusivePublication, Refused};

use crate::consensus::codecs::resumption::ResumeToken;

/// The resume tokens that leaders have sent to a session. The client returns a new leader's token
/// on its ingress, to prove that it owns the session.
#[derive(Debug, Default)]
pub(super) struct Resumption {
    /// The newest token. It arrives before its leader's `NewLeaderEvent`.
    received: Option<ResumeToken>,
    /// The current leader's token, until that leader acknowledges it.
    unacknowledged: Option<ResumeToken>,
}

impl Resumption {
    /// Handles a leader's token, or its acknowledgement of a returned token. These can arrive out
    /// of term order, because the images of different leaders are read in any order.
    pub(super) fn on_message(&mut self, message: ResumeToken) {
        let term = message.leadership_term_id;
        if message.token.is_none() {
            self.unacknowledged
                .take_if(|it| it.leadership_term_id == term);
        } else if self.received.is_none_or(|it| it.leadership_term_id <= term) {
            self.received = Some(message);
        }
    }

    /// Selects the token to return to the new leader, if that leader sent one. Java leaders and
    /// those of older Taranis releases send none.
    pub(super) fn on_new_leader(&mut self, leadership_term_id: i64) {
        let is_of_term = |it: &mut ResumeToken| it.leadership_term_id == leadership_term_id;
        self.unacknowledged = self.received.take_if(is_of_term);
    }

    /// Offers the token on the ingress until the leader has acknowledged it. Call this before every
    /// message, because a leader that joins a multicast stream late misses its beginning.
    #[inline]
    pub(super) fn present(&self, ingress: &mut ExclusivePublication) -> Result<(), Refused> {
        let Some(token) = &self.unacknowledged else {
            return Ok(());
        };
        let mut bytes = [0; 32];
        let length = token.encode(&mut bytes).expect("a token has 32 bytes");
        ingress.offer(&bytes[..length]).map(drop)
    }
}
