//! The client's steps for requesting a replay over a response channel (06 §5.7).

use std::mem;

use taranis_transport::{
    client::ExclusivePublication,
    uri::{ChannelUri, keys},
};

use super::{
    error::ArchiveError,
    request::Replay,
    request_tracker::{RequestTracker, unless_busy},
    session::{Incoming, Session},
};
use crate::publication::PendingPublication;

/// Requests one replay to a subscription with `control-mode=response`.
///
/// The request is sent on a dedicated publication, to which the replay is the response. A replay
/// token identifies the control session that the request belongs to.
///
/// Pass every message of the session to `on_incoming`, call [`Self::poll`] until the request is
/// sent, and keep this value until the replay's image is available.
/// [`Archive::replay`](super::Archive::replay) does all of this.
#[derive(Debug)]
pub struct ResponseRoute {
    subscription_id: i64,
    pending: Option<PendingPublication>,
    publication: Option<ExclusivePublication>,
    tracker: RequestTracker,
    token: Option<i64>,
}

impl ResponseRoute {
    /// Creates a route to the subscription with this registration id.
    pub fn to(subscription_id: i64) -> Self {
        Self {
            subscription_id,
            pending: None,
            publication: None,
            tracker: RequestTracker::default(),
            token: None,
        }
    }

    /// Processes a message from the archive, and stores the replay token if it carries one.
    pub fn on_incoming(&mut self, incoming: &Incoming<'_>) {
        self.tracker.on_incoming(incoming);
    }

    /// Advances by one step. Once the replay request has been sent, returns its correlation id. The
    /// response arrives on `session`.
    ///
    /// # Errors
    /// Fails if the driver rejects the publication or the archive rejects the token request.
    pub fn poll(
        &mut self,
        session: &mut Session,
        replay: &Replay<'_>,
        file_io_max_length: Option<i32>,
    ) -> Result<Option<i64>, ArchiveError> {
        let Some(publication) = &mut self.publication else {
            match &mut self.pending {
                Some(pending) => self.publication = pending.poll()?,
                None => self.pending = Some(self.add_publication(session)?),
            }
            return Ok(None);
        };
        // Connect before requesting the token, because the token expires quickly.
        if !publication.is_connected() {
            return Ok(None);
        }
        let Some(token) = self.token else {
            self.token = self
                .tracker
                .ask(|| session.replay_token(replay.recording_id))?;
            return Ok(None);
        };
        mem::swap(publication, &mut session.publication);
        let offered = session.replay_with_token(replay, file_io_max_length, token);
        mem::swap(publication, &mut session.publication);
        unless_busy(offered)
    }

    fn add_publication(&self, session: &Session) -> Result<PendingPublication, ArchiveError> {
        let requests = &session.publication;
        let mut channel = ChannelUri::parse(requests.channel())?;
        for key in [
            keys::SESSION_ID,
            keys::INIT_TERM_ID,
            keys::TERM_ID,
            keys::TERM_OFFSET,
        ] {
            channel.remove(key);
        }
        channel.put(
            keys::RESPONSE_CORRELATION_ID,
            &self.subscription_id.to_string(),
        )?;
        channel.put(keys::SSC, "false")?;
        Ok(PendingPublication::ask(
            &session.aeron,
            channel.to_string(),
            requests.stream_id(),
        )?)
    }
}
