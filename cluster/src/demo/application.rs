//! The interface that the demo requires of a service: its request and response formats, and its
//! counters.

/// The service's messages and counters: requests with an id, answers with the request's number in the service.
#[derive(Clone, Copy, Debug)]
pub struct Application {
    /// Bytes of a request before its padding, which the demo fills.
    pub request_min: usize,
    /// Makes a request of `size` bytes, at least the least: its id, and a value that may be anything.
    pub request: fn(id: i64, value: i64, size: usize) -> Vec<u8>,
    /// Reads an answer; `None` when it is none.
    pub answer: fn(&[u8]) -> Option<Answered>,
    /// The service's digest with one request more: digest so far, number, id, bytes.
    pub digest: fn(u64, i64, i64, &[u8]) -> u64,
    /// Types of the service's counters.
    pub counters: CounterTypes,
}

/// An answer, as far as it matters here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Answered {
    /// Of the request.
    pub id: i64,
    /// Which request of the service it was, from 1.
    pub number: i64,
}

/// Types of the counters that the service publishes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CounterTypes {
    /// Requests applied. Stored after the other two.
    pub count: i32,
    /// The digest over all of them.
    pub digest: i32,
    /// The log position behind the last.
    pub position: i32,
}
