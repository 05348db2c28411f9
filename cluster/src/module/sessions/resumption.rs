//! Decides which ingress publication a session belongs to after an election.
//!
//! Every client opens a new publication for a new leader. The leader sends a random token to a
//! Taranis client's response channel, and binds the session to the publication that returns it.
//! Aeron's clients return nothing but the session id and the term, so their session goes to the
//! first publication that names it after the client has been told of the new leader.

use super::session::ClusterSession;
use crate::consensus::codecs::resumption::ResumeToken;

impl ClusterSession {
    /// Returns whether the first publication to use this session's id becomes its owner.
    pub(super) const fn is_claimable(&self) -> bool {
        self.ingress_image.is_none() && self.resume_token.is_none() && !self.unsent.new_leader
    }

    /// Sends the resume token to the client. Returns `true` if it was sent, or if the session has
    /// no token.
    pub(super) fn send_token(&self, leadership_term_id: i64) -> bool {
        self.resume_token.is_none()
            || self.egress.send(&ResumeToken {
                cluster_session_id: self.id,
                leadership_term_id,
                token: self.resume_token,
            })
    }

    /// Binds the session to `image` if the message carries the right token. The client repeats the
    /// token until it receives the acknowledgement.
    pub(super) fn on_token(&mut self, message: &ResumeToken, image: i64) {
        let is_right = message.token.is_some() && message.token == self.resume_token;
        if !is_right || *self.ingress_image.get_or_insert(image) != image {
            return;
        }
        let acknowledgement = ResumeToken {
            token: None,
            ..*message
        };
        if self.egress.send(&acknowledgement) {
            self.resume_token = None;
        }
    }
}
