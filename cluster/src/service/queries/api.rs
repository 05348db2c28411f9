//! The argument and the error of [`ClusteredService::on_query`](crate::service::ClusteredService::on_query).

use std::fmt::Display;

use crate::consensus::output::Cursor;

/// A client's query, and the place in the log at which it is answered.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Query<'a> {
    /// The bytes that the client has sent.
    pub bytes: &'a [u8],
    /// The id of the client's session.
    pub session_id: i64,
    /// The encoded principal from the session's authentication, which may be empty.
    pub encoded_principal: &'a [u8],
    /// The position up to which the service has applied the log.
    pub log_position: i64,
    /// The cluster time of the last event that the service has applied. It stands still while the
    /// log is idle.
    pub time: i64,
    /// The end of the service's output stream. A consumer that starts there gets what follows this state.
    pub output_cursor: Cursor,
    /// The version of a typed client whose queries are converted.
    pub(in crate::service) converted_version: Option<u16>,
}

impl<'a> Query<'a> {
    /// Creates a query for a unit test of a service. The other fields are zero or empty.
    pub const fn new(bytes: &'a [u8]) -> Self {
        Self {
            bytes,
            session_id: 0,
            encoded_principal: &[],
            log_position: 0,
            time: 0,
            output_cursor: Cursor::START,
            converted_version: None,
        }
    }
}

/// The reason why a service does not answer a query. It goes to the client, and stops no node.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum QueryError {
    /// The service answers no queries.
    #[error("the service does not implement on_query")]
    Unsupported,
    /// The service does not answer this query, for the given reason.
    #[error("{0}")]
    Rejected(String),
}

impl QueryError {
    /// Returns [`Self::Rejected`] with the text of `reason`. The client receives up to 1,000 bytes
    /// of it.
    pub fn rejected(reason: impl Display) -> Self {
        Self::Rejected(reason.to_string())
    }
}
