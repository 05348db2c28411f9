//! The client's steps for requesting a replay over a response channel (06 §5.7).

use std::mem;

use taranis_transport::{
    client::ExclusivePublication,
    uri::{ChannelUri, keys},
};

use super::{
    error::ArchiveError,
    questions::{Question, sent},
    request::Replay,
    session::{Incoming, Session},
};
use crate::publication::PendingPublication;

/// The way by which one replay finds a subscription with `control-mode=response`: a publication of its own for the request, which
/// the replay answers, and a token that says whose request it is.
///
/// Show it all that the session hears, call [`Self::ask`] until the request is sent, and keep it until the replay's image is there.
/// [`Archive::replay`](super::Archive::replay) does all that.
#[derive(Debug)]
pub struct ResponseRoute {
    subscription_id: i64,
    pending: Option<PendingPublication>,
    publication: Option<ExclusivePublication>,
    question: Question,
    token: Option<i64>,
}

impl ResponseRoute {
    /// To the subscription with that registration id.
    pub fn to(subscription_id: i64) -> Self {
        Self {
            subscription_id,
            pending: None,
            publication: None,
            question: Question::default(),
            token: None,
        }
    }

    /// Picks its token out of what the archive says.
    pub fn hear(&mut self, incoming: &Incoming<'_>) {
        self.question.hear(incoming);
    }

    /// One step further. With the last one the correlation id of the replay's request, which is answered to the session.
    ///
    /// # Errors
    /// The driver refuses the publication, or the archive the token.
    pub fn ask(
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
        // Before the token, whose time is short.
        if !publication.is_connected() {
            return Ok(None);
        }
        let Some(token) = self.token else {
            self.token = self
                .question
                .ask(|| session.replay_token(replay.recording_id))?;
            return Ok(None);
        };
        mem::swap(publication, &mut session.publication);
        let offered = session.replay_with_token(replay, file_io_max_length, token);
        mem::swap(publication, &mut session.publication);
        sent(offered)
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
