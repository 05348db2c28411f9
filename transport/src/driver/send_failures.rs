//! The filter that decides which failed sends are recorded in the error log. It does no I/O, and
//! the caller passes in the time.

use std::io::ErrorKind;

use taranis_runtime::io::IoFailure;

/// The minimum time between two reports.
const INTERVAL_NS: i64 = 1_000_000_000;

/// A rate limiter for reports of failed sends. A full socket buffer and an unreachable peer port
/// are routine, and are only counted. Other failures are reported at most once a second, because a
/// broken route fails every datagram.
#[derive(Debug, Default)]
pub(crate) struct SendFailures {
    next_ns: Option<i64>,
}

impl SendFailures {
    /// Returns the message to log for a failure, or `None` if it is not to be reported.
    pub(crate) fn report(&mut self, failure: IoFailure, now_ns: i64) -> Option<Box<str>> {
        let is_everyday = matches!(
            failure.kind(),
            ErrorKind::WouldBlock | ErrorKind::ConnectionRefused | ErrorKind::Interrupted
        );
        if is_everyday || self.next_ns.is_some_and(|next_ns| now_ns < next_ns) {
            return None;
        }
        self.next_ns = Some(now_ns + INTERVAL_NS);
        Some(format!("a datagram could not be sent: {failure}").into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EAGAIN: IoFailure = IoFailure { errno: 11 };
    const EMSGSIZE: IoFailure = IoFailure { errno: 90 };

    #[test]
    fn a_broken_route_is_reported_once_a_second_and_a_full_socket_never() {
        let mut failures = SendFailures::default();
        assert_eq!(failures.report(EAGAIN, 0), None);
        assert!(
            failures
                .report(EMSGSIZE, 0)
                .is_some_and(|text| text.contains("too long"))
        );
        assert_eq!(failures.report(EMSGSIZE, INTERVAL_NS - 1), None);
        assert!(failures.report(EMSGSIZE, INTERVAL_NS).is_some());
    }
}
