//! Decides which ingress publication a session belongs to after an election.
//!
//! Every client opens a new publication for a new leader. The leader sends a random token to a
//! Taranis client's response channel, and binds the session to the publication that returns it.
//! Aeron's clients return nothing but the session id and the term, so their session goes to the
//! first publication that names it after the client has been told of the new leader.

use super::{messenger::Messenger, session::ClusterSession};
use crate::consensus::codecs::resumption::{ResumeToken, is_marked};

impl ClusterSession {
    /// Returns whether the first publication to use this session's id becomes its owner.
    pub(super) const fn is_claimable(&self) -> bool {
        self.ingress_image.is_none() && self.resume_token.is_none() && !self.unsent.new_leader
    }

    /// Sends the resume token to the client. Returns `true` if it was sent, or if the session has
    /// no token.
    pub(super) fn send_token(&self, messenger: &Messenger) -> bool {
        self.resume_token.is_none() || self.send_resume_token(self.resume_token, messenger)
    }

    /// Tells a Taranis client an identity that the cluster did not have when the session was opened. The
    /// message is an acknowledgement, which a client that has a token to return will get later.
    pub(super) fn send_identity(&self, messenger: &Messenger) {
        if self.is_open() && is_marked(self.correlation_id) && self.resume_token.is_none() {
            self.send_resume_token(None, messenger);
        }
    }

    fn send_resume_token(&self, token: Option<i64>, messenger: &Messenger) -> bool {
        let message = ResumeToken {
            cluster_session_id: self.id,
            leadership_term_id: messenger.leadership_term_id(),
            token,
        };
        messenger.send_named(&self.egress, &message)
    }

    /// Binds the session to `image` if the message carries the right token. The client repeats the
    /// token until it receives the acknowledgement.
    pub(super) fn on_token(&mut self, message: &ResumeToken, image: i64, messenger: &Messenger) {
        let is_right = message.token.is_some() && message.token == self.resume_token;
        if !is_right || *self.ingress_image.get_or_insert(image) != image {
            return;
        }
        let acknowledgement = ResumeToken {
            token: None,
            ..*message
        };
        if messenger.send_named(&self.egress, &acknowledgement) {
            self.resume_token = None;
        }
    }
}
