//! A wrapper around Aeron's C client. Each thread has its own client, as separate processes would.

use std::{
    ffi::CString,
    thread,
    time::{Duration, Instant},
};

use rusteron_client::{Aeron, AeronExclusivePublication, AeronSubscription, Handlers};

use crate::Failure;

/// Fragments per poll.
const FRAGMENTS: usize = 64;
const TIMEOUT: Duration = Duration::from_secs(20);
const LOOK_AGAIN: Duration = Duration::from_millis(1);
const URI_MAX: usize = 1_024;

/// A client.
pub(crate) struct Streams(Aeron);

impl Streams {
    pub(crate) fn connect(dir: &str) -> Result<Self, Failure> {
        Ok(Self(Aeron::connect_dir(dir)?))
    }

    /// A subscription, and its channel with the port that it got.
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

    /// A publication that somebody listens to.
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
        thread::sleep(LOOK_AGAIN);
    }
    Err(format!("no {what} within {TIMEOUT:?}").into())
}

/// Whether it was taken; what never will be is an error.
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

/// Takes what has come; returns how many fragments.
#[inline]
pub(crate) fn poll(
    subscription: &AeronSubscription,
    mut take: impl FnMut(&[u8]),
) -> Result<usize, Failure> {
    let count = subscription.poll_fn(|message, _| take(message), FRAGMENTS)?;
    Ok(usize::try_from(count)?)
}
