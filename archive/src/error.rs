//! The error codes of the control protocol, and the error with which a request is rejected (06 §4).

use taranis_runtime::sbe;
use taranis_transport::{client::ClientError, uri::UriError};

use crate::catalog::RefusedEdit;

sbe::enums! {
    /// The reason why the archive rejected a request. It is the relevant id of a control response
    /// with the code `Error`.
    #[non_exhaustive]
    pub enum ErrorCode {
        /// An error that has no specific code.
        Generic = 0,
        /// The session already has a listing in progress.
        ActiveListing = 1,
        /// The recording is active, or a replay of it prevents the operation.
        ActiveRecording = 2,
        /// The channel and stream are already being recorded.
        ActiveSubscription = 3,
        /// There is no matching recording subscription.
        UnknownSubscription = 4,
        /// There is no such recording.
        UnknownRecording = 5,
        /// There is no such replay. The archive never sends this code.
        UnknownReplay = 6,
        /// The maximum number of concurrent replays has been reached.
        MaxReplays = 7,
        /// The maximum number of concurrent recordings has been reached.
        MaxRecordings = 8,
        /// The image does not start at the recording's stop position, or has a different initial
        /// term id, term length or MTU.
        InvalidExtension = 9,
        /// The client failed to authenticate.
        AuthenticationRejected = 10,
        /// The disk is full, or its free space is below the threshold.
        StorageSpace = 11,
        /// There is no such replication.
        UnknownReplication = 12,
        /// The client is not authorised to make this request.
        UnauthorisedAction = 13,
        /// The source archive of a replication cannot be reached.
        ReplicationConnectionFailure = 14,
        /// The recording has no data to replay.
        EmptyRecording = 15,
        /// A position is outside the recording, or is not the start of a frame.
        InvalidPosition = 16,
    }
}

impl ErrorCode {
    /// Returns the code for a response's relevant id, or `None` if this version does not know it.
    pub fn of(relevant_id: i64) -> Option<Self> {
        Self::from_wire(relevant_id.try_into().ok()?)
    }

    /// Returns the relevant id that represents this code in a response.
    pub const fn relevant_id(self) -> i64 {
        self as i64
    }
}

/// The error code and message with which a request is rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Refusal {
    pub(crate) code: ErrorCode,
    pub(crate) words: String,
}

impl Refusal {
    pub(crate) fn new(code: ErrorCode, words: impl Into<String>) -> Self {
        Self {
            code,
            words: words.into(),
        }
    }

    pub(crate) fn generic(words: impl ToString) -> Self {
        Self::new(ErrorCode::Generic, words.to_string())
    }
}

impl From<UriError> for Refusal {
    fn from(error: UriError) -> Self {
        Self::generic(error)
    }
}

impl From<RefusedEdit> for Refusal {
    fn from(error: RefusedEdit) -> Self {
        Self::generic(error)
    }
}

impl From<ClientError> for Refusal {
    fn from(error: ClientError) -> Self {
        Self::generic(error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every error code converts to its relevant id and back (06 §4).
    #[test]
    fn error_codes_round_trip_through_their_relevant_ids() {
        for id in 0..17 {
            assert_eq!(ErrorCode::of(id).map(ErrorCode::relevant_id), Some(id));
        }
        assert_eq!(ErrorCode::of(17), None);
        assert_eq!(ErrorCode::of(-1), None);
    }
}
