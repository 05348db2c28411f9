//! Tracks one archive request and its response on behalf of a non-blocking state machine.

use super::{
    error::ArchiveError,
    session::{Incoming, Response},
};

/// One request at a time: sent once the control stream takes it, answered some polls later.
#[derive(Debug, Default)]
pub(super) struct Question {
    correlation_id: Option<i64>,
    response: Option<Response>,
}

impl Question {
    pub(super) fn is_open(&self) -> bool {
        self.correlation_id.is_some()
    }

    /// Keeps what is its answer.
    pub(super) fn hear(&mut self, incoming: &Incoming<'_>) {
        if let Incoming::Response(response) = incoming
            && Some(response.correlation_id) == self.correlation_id
        {
            self.response = Some(response.clone());
        }
    }

    /// Sends the request unless it is under way. Gives its relevant id once that was heard, and is new again then.
    pub(super) fn ask(
        &mut self,
        request: impl FnOnce() -> Result<i64, ArchiveError>,
    ) -> Result<Option<i64>, ArchiveError> {
        if let Some(response) = self.response.take() {
            self.correlation_id = None;
            return response.into_result().map(Some);
        }
        if !self.is_open() {
            self.correlation_id = sent(request())?;
        }
        Ok(None)
    }
}

/// A request's correlation id; `None` for one that is to be offered again.
pub(super) fn sent(offered: Result<i64, ArchiveError>) -> Result<Option<i64>, ArchiveError> {
    match offered {
        Err(ArchiveError::Send { cause, .. }) if cause.is_temporary() => Ok(None),
        offered => offered.map(Some),
    }
}
