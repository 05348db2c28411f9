//! The interface that the demo requires of a service: its request and response formats, and its
//! counters.

/// The message formats and counters of the service that the demo runs. Each request has an id, and
/// each response carries the sequence number that the service gave the request.
#[derive(Clone, Copy, Debug)]
pub struct Application {
    /// The minimum length of a request in bytes. The demo fills the padding that follows.
    pub(crate) request_min: usize,
    /// Encodes a request with the given id and an arbitrary value. It is `size` bytes long, but no
    /// shorter than `request_min`.
    pub(crate) request: fn(id: i64, value: i64, size: usize) -> Vec<u8>,
    /// Decodes a response, or returns `None` if the bytes are not a response.
    pub(crate) answer: fn(&[u8]) -> Option<Answered>,
    /// Updates the service's digest with one request. The arguments are the previous digest and the
    /// request's sequence number, id and bytes.
    pub(crate) digest: fn(u64, i64, i64, &[u8]) -> u64,
    /// The type ids of the service's counters.
    pub(crate) counters: CounterTypes,
}

/// The fields of a response that the demo needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Answered {
    /// The id of the request.
    pub(crate) id: i64,
    /// The sequence number that the service gave the request, starting at 1.
    pub(crate) number: i64,
}

/// The type ids of the counters that the service publishes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CounterTypes {
    /// The counter of applied requests. The service must update it after the other two.
    pub(crate) count: i32,
    /// The counter that holds the digest of all applied requests.
    pub(crate) digest: i32,
    /// The counter that holds the log position after the last applied request.
    pub(crate) position: i32,
}
