//! A wrapper around Aeron's C client. Each thread has its own client, as separate processes would.

use std::{
    ffi::CString,
    thread,
    time::{Duration, Instant},
};

use rusteron_client::{Aeron, AeronExclusivePublication, AeronSubscription, Handlers};

use crate::Failure;

/// The maximum number of fragments per poll.
const FRAGMENTS: usize = 64;
const TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(1);
const URI_MAX: usize = 1_024;

/// A client that creates the publications and subscriptions of one thread.
pub(crate) struct Streams(Aeron);

impl Streams {
    pub(crate) fn connect(dir: &str) -> Result<Self, Failure> {
        Ok(Self(Aeron::connect_dir(dir)?))
    }

    /// Adds a subscription and returns it with its channel, in which a wildcard port is resolved.
    pub(crate) fn subscribe(
        &self,
        channel: &str,
        stream: i32,
    ) -> Result<(AeronSubscription, String), Failure> {
        let uri = CString::new(channel)?;
        let subscription =
            self.0
                .add_subscription(&uri, stream, Handlers::NONE, Handlers::NONE, TIMEOUT)?;
        let channel = until("a port", || {
            let resolved = subscription.try_resolve_channel_endpoint_port_as_string(URI_MAX);
            resolved.ok().filter(|channel| !channel.is_empty())
        })?;
        Ok((subscription, channel))
    }

    /// Adds an exclusive publication and waits until it is connected.
    pub(crate) fn publish(
        &self,
        channel: &str,
        stream: i32,
    ) -> Result<AeronExclusivePublication, Failure> {
        let uri = CString::new(channel)?;
        let publication = self.0.add_exclusive_publication(&uri, stream, TIMEOUT)?;
        until("a subscriber", || publication.is_connected().then_some(()))?;
        Ok(publication)
    }
}

fn until<T>(what: &str, mut condition: impl FnMut() -> Option<T>) -> Result<T, Failure> {
    let start = Instant::now();
    while start.elapsed() < TIMEOUT {
        if let Some(value) = condition() {
            return Ok(value);
        }
        thread::sleep(POLL_INTERVAL);
    }
    Err(format!("timed out after {TIMEOUT:?} waiting for {what}").into())
}

/// Offers a message. Returns `false` if the offer can be retried, and an error if it cannot.
#[inline]
pub(crate) fn offer(
    publication: &AeronExclusivePublication,
    message: &[u8],
) -> Result<bool, Failure> {
    match publication.offer(message) {
        Ok(_) => Ok(true),
        Err(error) if error.is_retryable() => Ok(false),
        Err(error) => Err(error.to_string().into()),
    }
}

/// Polls the subscription and returns the number of fragments received.
#[inline]
pub(crate) fn poll(
    subscription: &AeronSubscription,
    mut take: impl FnMut(&[u8]),
) -> Result<usize, Failure> {
    let count = subscription.poll_fn(|message, _| take(message), FRAGMENTS)?;
    Ok(usize::try_from(count)?)
}
