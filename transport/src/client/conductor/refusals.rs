//! Backoff for requests that the driver rejects with a temporary error.
//!
//! A caller may retry such a request in its next duty cycle, and could do so a thousand times a
//! second for as long as the condition lasts. The conductor therefore delays delivery of the error,
//! and the delay grows as errors repeat. This limits the retry rate of every caller, including an
//! application that has no backoff of its own.
//!
//! The delay starts over when the rejected request succeeds. Other successes do not count, because a
//! caller may add and remove other resources in each of its attempts.

use std::{
    collections::VecDeque,
    mem::{Discriminant, discriminant},
};

use taranis_runtime::retry_backoff::RetryBackoff;

use crate::client::{
    error::ClientError,
    link::{DestinationChange, Operation, Request},
};

const FIRST_PAUSE_NS: i64 = 2_000_000;
const LONGEST_PAUSE_NS: i64 = 500_000_000;
const NO_FAILURES: RetryBackoff = RetryBackoff::new(FIRST_PAUSE_NS, LONGEST_PAUSE_NS);

/// Temporary errors whose delivery to the requester is being delayed.
#[derive(Debug)]
pub(super) struct ErrorBackoff {
    backoff: RetryBackoff,
    delayed: VecDeque<DelayedError>,
    /// The kind and the channel of the request that was rejected last.
    rejected: Option<(Discriminant<Operation>, String)>,
}

#[derive(Debug)]
struct DelayedError {
    until_ns: i64,
    request: Request,
    error: ClientError,
}

impl ErrorBackoff {
    pub(super) const fn new() -> Self {
        Self {
            backoff: NO_FAILURES,
            delayed: VecDeque::new(),
            rejected: None,
        }
    }

    /// Handles the driver's rejection of a request. A permanent error is delivered immediately.
    /// Temporary errors that arrive together share one delay.
    pub(super) fn refuse(&mut self, request: Request, error: ClientError, now_ns: i64) {
        if !error.is_temporary() {
            request.ask.fail(error);
            return;
        }
        if self.backoff.is_due(now_ns) {
            self.backoff.failed(now_ns);
        }
        let ask = &request.ask;
        self.rejected = Some((discriminant(ask), channel_of(ask).to_owned()));
        self.delayed.push_back(DelayedError {
            until_ns: self.backoff.again_ns(),
            request,
            error,
        });
    }

    /// Handles the driver's acceptance of a request.
    pub(super) fn accept(&mut self, ask: &Operation) {
        let is_same = |(kind, channel): &mut (_, String)| {
            *kind == discriminant(ask) && channel == channel_of(ask)
        };
        if self.delayed.is_empty() && self.rejected.take_if(is_same).is_some() {
            self.backoff = NO_FAILURES;
        }
    }

    /// Returns whether the delay of an error has elapsed.
    pub(super) fn is_due(&self, now_ns: i64) -> bool {
        self.delayed
            .front()
            .is_some_and(|delayed| now_ns >= delayed.until_ns)
    }

    /// Delivers the errors whose delay has elapsed, and returns their number.
    pub(super) fn deliver_due(&mut self, now_ns: i64) -> usize {
        let mut delivered = 0;
        while self.is_due(now_ns)
            && let Some(delayed) = self.delayed.pop_front()
        {
            delayed.request.ask.fail(delayed.error);
            delivered += 1;
        }
        delivered
    }

    /// Removes and returns all requests whose error has not been delivered yet.
    pub(super) fn drain(&mut self) -> impl Iterator<Item = Request> {
        std::mem::take(&mut self.delayed)
            .into_iter()
            .map(|delayed| delayed.request)
    }
}

/// Returns the channel that a request adds, or an empty string.
fn channel_of(ask: &Operation) -> &str {
    match ask {
        Operation::AddPublication { stream, .. }
        | Operation::AddExclusivePublication { stream, .. }
        | Operation::AddSubscription { stream, .. } => &stream.channel,
        Operation::ChangeDestination {
            change:
                DestinationChange::AddToPublication(channel)
                | DestinationChange::AddToSubscription(channel),
            ..
        } => channel,
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        client::{
            lifeline::{OutstandingGuard, Signals},
            link::Stream,
            pending::Pending,
        },
        command::{CommandBody, ErrorCode},
    };

    const MS: i64 = 1_000_000;

    fn request() -> (Request, Pending<i32>) {
        let (reply, pending) = Pending::new(7, None);
        let ask = Operation::NextSessionId {
            stream_id: 1,
            reply,
        };
        let request = Request {
            correlation_id: 7,
            ask,
            _outstanding: OutstandingGuard::begin(&Signals::new()),
        };
        (request, pending)
    }

    /// Simulates ten seconds of 1 ms duty cycles in which the caller retries as soon as it gets the
    /// error. Returns the number of requests made.
    fn asks(code: ErrorCode) -> usize {
        let mut refusals = ErrorBackoff::new();
        let (mut count, mut outstanding) = (0, None);
        for now_ns in (0..10_000 * MS).step_by(MS as usize) {
            refusals.deliver_due(now_ns);
            if outstanding
                .as_mut()
                .is_none_or(|one: &mut Pending<_>| one.poll().is_err())
            {
                let (request, pending) = request();
                let error = ClientError::registration(7, code, b"not now");
                refusals.refuse(request, error, now_ns);
                (count, outstanding) = (count + 1, Some(pending));
            }
        }
        count
    }

    #[test]
    fn immediate_retries_after_a_temporary_driver_error_are_rate_limited() {
        let paced = asks(ErrorCode::ResourceTemporarilyUnavailable);
        assert!((20..40).contains(&paced), "{paced}");
    }

    fn add_publication(channel: &str) -> Operation {
        let stream = Stream {
            channel: channel.into(),
            stream_id: 1,
        };
        let (reply, _) = Pending::new(7, None);
        Operation::AddPublication { stream, reply }
    }

    /// Returns the delay after ten rejections of a publication on channel `a`, if `success` follows each.
    fn last_delay_ns(success: &Operation) -> i64 {
        let (mut refusals, mut now_ns, mut delay_ns) = (ErrorBackoff::new(), 0, 0);
        for _ in 0..10 {
            let ask = add_publication("a");
            let code = ErrorCode::ResourceTemporarilyUnavailable;
            let error = ClientError::registration(7, code, b"closing");
            refusals.refuse(Request { ask, ..request().0 }, error, now_ns);
            delay_ns = 0;
            while refusals.deliver_due(now_ns + delay_ns) == 0 {
                delay_ns += MS;
            }
            now_ns += delay_ns;
            refusals.accept(success);
        }
        delay_ns
    }

    #[test]
    fn the_delay_starts_over_only_when_the_rejected_request_succeeds() {
        assert_eq!(last_delay_ns(&add_publication("a")), FIRST_PAUSE_NS);
        let removal = Operation::Remove(CommandBody::RemoveSubscription { registration_id: 1 });
        for other in [add_publication("b"), removal] {
            assert_eq!(last_delay_ns(&other), LONGEST_PAUSE_NS, "{other:?}");
        }
    }

    /// A permanent error is delivered without delay. A real caller would not retry it, so it needs
    /// no backoff.
    #[test]
    fn a_permanent_driver_error_is_delivered_without_delay() {
        assert_eq!(asks(ErrorCode::GenericError), 10_000);
    }
}
