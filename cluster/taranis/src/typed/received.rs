//! What the typed clients receive.

use super::Service;
use crate::cluster::ClusterError;

/// What a [`Gateway`](super::Gateway) has received.
#[non_exhaustive]
pub enum Received<S: Service> {
    /// A request has ended.
    Outcome(Outcome<S>),
    /// The service has [notified](super::Context::notify) this client, or may have.
    Notification(Notification<S::Event>),
}

/// The end of a request.
#[non_exhaustive]
pub struct Outcome<S: Service> {
    /// The request.
    pub request: S::Request,
    /// Its [number](super::Gateway::next_number).
    pub number: u64,
    /// Its position in the log, which `taranis cluster log` takes. It is known with a response or a rejection, unless
    /// the leader runs 0.2.0 or has not kept the outcome.
    pub log_position: Option<i64>,
    /// The response, or [what has become of the request](super::Gateway::poll).
    pub result: Result<S::Response, ClusterError>,
}

/// A message of the service that is no response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notification<E> {
    /// An event for this client.
    Event {
        /// The event.
        event: E,
        /// The position of the entry that has caused it. An answer with this position or a later one reflects it.
        log_position: i64,
    },
    /// Notifications may be missing here, because the leader or the session has changed, the client has left over
    /// 16 MiB of them unread, it has other types for them, or one is too long. Make up for them with a query, or from the
    /// output stream.
    Missed,
}
