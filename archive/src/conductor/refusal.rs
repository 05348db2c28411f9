//! The error with which the conductor rejects a request (06 §4).

use taranis_transport::{client::ClientError, uri::UriError};

use crate::{catalog::RefusedEdit, error::ErrorCode, replication::Failure};

/// The error code and message with which a request is rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Refusal {
    pub(super) code: ErrorCode,
    pub(super) words: String,
}

impl Refusal {
    pub(super) fn new(code: ErrorCode, words: impl Into<String>) -> Self {
        Self {
            code,
            words: words.into(),
        }
    }

    pub(super) fn generic(words: impl ToString) -> Self {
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

impl From<Failure> for Refusal {
    fn from(failure: Failure) -> Self {
        Self::new(failure.code, failure.words)
    }
}
