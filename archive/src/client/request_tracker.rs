//! Tracks one archive request and its response on behalf of a non-blocking state machine.

use super::{
    error::ArchiveError,
    session::{Incoming, Response},
};

/// Tracks one request at a time. The request is sent once the control stream accepts it, and the
/// response arrives in a later poll.
#[derive(Debug, Default)]
pub(super) struct RequestTracker {
    correlation_id: Option<i64>,
    response: Option<Response>,
}

impl RequestTracker {
    /// Stores `incoming` if it is the response to this request.
    pub(super) fn on_incoming(&mut self, incoming: &Incoming<'_>) {
        if let Incoming::Response(response) = incoming
            && Some(response.correlation_id) == self.correlation_id
        {
            self.response = Some(response.clone());
        }
    }

    /// Sends the request unless it is already outstanding. Once the response has arrived, returns
    /// its relevant id and resets for the next request.
    pub(super) fn ask(
        &mut self,
        request: impl FnOnce() -> Result<i64, ArchiveError>,
    ) -> Result<Option<i64>, ArchiveError> {
        if let Some(response) = self.response.take() {
            self.correlation_id = None;
            return response.into_result().map(Some);
        }
        if self.correlation_id.is_none() {
            self.correlation_id = unless_busy(request())?;
        }
        Ok(None)
    }
}

/// Returns the correlation id of a sent request, or `None` if the offer should be retried.
///
/// # Errors
/// Any error other than a temporary refusal of the control stream.
pub fn unless_busy(offered: Result<i64, ArchiveError>) -> Result<Option<i64>, ArchiveError> {
    match offered {
        Err(ArchiveError::Send { cause, .. }) if cause.is_temporary() => Ok(None),
        offered => offered.map(Some),
    }
}
