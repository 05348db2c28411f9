//! Decides which ingress publication a session belongs to after an election.
//!
//! Every client opens a new publication for a new leader. The leader sends a random token to a
//! Taranis client's response channel, and binds the session to the publication that returns it.
//! Aeron's clients return nothing but the session id and the term, so their session goes to the
//! first publication that names it after the client has been told of the new leader.

use super::ClusterSession;
use crate::{
    consensus::codecs::resumption::{ResumeToken, is_marked},
    module::sessions::messenger::Messenger,
};

/// Whose messages a leader takes for a session. An image is named by its correlation id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Owner {
    /// The first image that names the session will be its owner.
    Unknown,
    /// The image that returns this secret will be its owner.
    AwaitsToken(i64),
    /// This image has returned the token, and the acknowledgement has yet to be sent.
    Unacknowledged {
        image: i64,
        token: i64,
    },
    Image(i64),
}

impl ClusterSession {
    /// Returns the ingress image that the session is bound to.
    #[inline]
    pub(in crate::module::sessions) const fn ingress_image(&self) -> Option<i64> {
        match self.owner {
            Owner::Image(image) | Owner::Unacknowledged { image, .. } => Some(image),
            Owner::Unknown | Owner::AwaitsToken(_) => None,
        }
    }

    /// Returns the secret that the client must return to this leader to resume the session.
    pub(in crate::module::sessions) const fn resume_token(&self) -> Option<i64> {
        match self.owner {
            Owner::AwaitsToken(token) | Owner::Unacknowledged { token, .. } => Some(token),
            Owner::Unknown | Owner::Image(_) => None,
        }
    }

    /// Binds a session that [is claimable](Self::is_claimable) to `image`.
    pub(in crate::module::sessions) const fn claim(&mut self, image: i64) {
        self.owner = Owner::Image(image);
    }

    /// Releases the session from its image.
    pub(in crate::module::sessions) fn unbind(&mut self) {
        self.owner = self
            .resume_token()
            .map_or(Owner::Unknown, Owner::AwaitsToken);
    }

    /// Returns whether the first publication to use this session's id becomes its owner.
    pub(in crate::module::sessions) const fn is_claimable(&self) -> bool {
        matches!(self.owner, Owner::Unknown) && !self.unsent.new_leader
    }

    /// Sends the resume token to the client. Returns `true` if it was sent, or if the session has
    /// no token.
    pub(in crate::module::sessions) fn send_token(&self, messenger: &Messenger) -> bool {
        self.resume_token().is_none() || self.send_resume_token(self.resume_token(), messenger)
    }

    /// Tells a Taranis client an identity that the cluster did not have when the session was opened. The
    /// message is an acknowledgement, which a client that has a token to return will get later.
    pub(in crate::module::sessions) fn send_identity(&self, messenger: &Messenger) {
        if self.is_open() && is_marked(self.correlation_id) && self.resume_token().is_none() {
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
    pub(in crate::module::sessions) fn on_token(
        &mut self,
        message: &ResumeToken,
        image: i64,
        messenger: &Messenger,
    ) {
        let Some(token) = self.resume_token().filter(|it| message.token == Some(*it)) else {
            return;
        };
        if self.ingress_image().is_some_and(|bound| bound != image) {
            return;
        }
        self.owner = Owner::Unacknowledged { image, token };
        let acknowledgement = ResumeToken {
            token: None,
            ..*message
        };
        if messenger.send_named(&self.egress, &acknowledgement) {
            self.owner = Owner::Image(image);
        }
    }
}
