//! The reasons with which a container refuses a message, and the errors that they become.
//!
//! Neither a session event nor an answer has a field for the kind of a refusal, and older clients know these texts.

use crate::client::ClusterError;

/// What precedes the reason in the error event for a rejected message.
pub const REJECTED: &str = "the service rejected it: ";
/// The beginnings of the reasons for a client and a consumer that no longer match the service's types.
pub(crate) const OTHER_TYPES: &str = "this client has the types of version";
pub(crate) const OTHER_EVENTS: &str = "this consumer has the types of version";
pub(crate) const MAY_NOT_CONSUME: &str = "this client may not consume the output stream";

/// Returns the error for a reason that is not the service's own.
fn reserved(reason: &str) -> Option<ClusterError> {
    let (detail, text) = (
        || reason.to_owned(),
        reason.trim_start_matches(|it: char| it.is_ascii_digit()),
    );
    let of_versions = [
        OTHER_TYPES,
        OTHER_EVENTS,
        "this request needs version",
        "this query needs version",
    ];
    let of_bytes = [
        " bytes are not a request of this service",
        " bytes are not a query of this service",
    ];
    if of_versions.iter().any(|it| reason.starts_with(it)) {
        Some(ClusterError::OtherVersion { detail: detail() })
    } else if of_bytes.iter().any(|it| text.starts_with(it)) {
        Some(ClusterError::Undecodable { detail: detail() })
    } else {
        (reason == MAY_NOT_CONSUME).then(|| ClusterError::NotPermitted { detail: detail() })
    }
}

pub(crate) fn is_reserved(reason: &str) -> bool {
    reserved(reason).is_some()
}

/// Returns the error for the text of a session event that ends a request.
#[cold]
pub(in crate::client) fn of_request(detail: &str) -> ClusterError {
    match detail.strip_prefix(REJECTED) {
        Some(reason) => reserved(reason).unwrap_or_else(|| ClusterError::Rejected {
            reason: reason.to_owned(),
        }),
        None => ClusterError::Unanswerable {
            detail: detail.to_owned(),
        },
    }
}

/// Returns the error for the reason why a query is rejected.
#[cold]
pub(in crate::client) fn of_query(detail: String) -> ClusterError {
    reserved(&detail).unwrap_or(ClusterError::QueryRejected { detail })
}

impl ClusterError {
    /// Returns the reason, if the service or its container has refused a request or a query.
    pub(crate) fn refusal(&self) -> Option<&str> {
        match self {
            Self::OtherVersion { detail }
            | Self::Undecodable { detail }
            | Self::NotPermitted { detail } => Some(detail),
            _ => self.rejection(),
        }
    }
}
