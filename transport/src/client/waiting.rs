//! Helpers that let an application thread wait for a response, or retry an offer, without
//! busy-spinning.

use std::{
    ops::{Deref, DerefMut},
    time::Duration,
};

use taranis_runtime::{clock::Now, config::Nanos, idle::IdleStrategy};

use super::{Client, ExclusivePublication, Publication, Refused};

/// The borrowed or owned [`Client`] that an archive or cluster client uses, with the idle strategy
/// for awaiting responses.
#[derive(Debug)]
pub struct HeldClient<'c> {
    client: ClientRef<'c>,
    idle: IdleStrategy,
}

#[derive(Debug)]
enum ClientRef<'c> {
    Borrowed(&'c mut Client),
    Owned(Client),
}

impl<'c> HeldClient<'c> {
    /// Wraps a borrowed client.
    pub fn borrowed(client: &'c mut Client, idle: IdleStrategy) -> Self {
        Self {
            client: ClientRef::Borrowed(client),
            idle,
        }
    }

    /// Wraps an owned client, which is dropped with the wrapper.
    pub fn owned(client: Client, idle: IdleStrategy) -> Self {
        Self {
            client: ClientRef::Owned(client),
            idle,
        }
    }

    /// Idles after a poll that had the given work count. If the count is 0, this first invokes a
    /// conductor that has no thread of its own, and pauses only if that does no work either.
    pub fn idle(&mut self, work: usize) {
        let work = if work == 0 { self.invoke() } else { work };
        self.idle.pause(work);
    }

    /// Resets the idle strategy to its shortest pause, because a response is expected soon.
    pub fn expect_answer(&mut self) {
        self.idle.pause(1);
    }
}

impl Deref for HeldClient<'_> {
    type Target = Client;

    fn deref(&self) -> &Client {
        match &self.client {
            ClientRef::Borrowed(client) => client,
            ClientRef::Owned(client) => client,
        }
    }
}

impl DerefMut for HeldClient<'_> {
    fn deref_mut(&mut self) -> &mut Client {
        match &mut self.client {
            ClientRef::Borrowed(client) => client,
            ClientRef::Owned(client) => client,
        }
    }
}

impl Publication {
    /// Retries an offer until it succeeds, waiting for a subscriber or for back pressure to clear.
    /// This blocks, so never call it from an agent.
    ///
    /// # Errors
    /// Returns a permanent error immediately, and a temporary one after `timeout`.
    pub fn offer_within(&self, timeout: Duration, message: &[u8]) -> Result<i64, Refused> {
        within(timeout, || self.offer(message))
    }
}

impl ExclusivePublication {
    /// Retries an offer until it succeeds, as [`Publication::offer_within`] does.
    ///
    /// # Errors
    /// Returns a permanent error immediately, and a temporary one after `timeout`.
    pub fn offer_within(&mut self, timeout: Duration, message: &[u8]) -> Result<i64, Refused> {
        within(timeout, || self.offer(message))
    }
}

fn within(
    timeout: Duration,
    mut offer: impl FnMut() -> Result<i64, Refused>,
) -> Result<i64, Refused> {
    let (mut idle, mut since_ns) = (IdleStrategy::BACKOFF, None);
    loop {
        let refused = match offer() {
            Err(refused) if refused.is_temporary() => refused,
            done => return done,
        };
        let now_ns = Now::read().mono_ns;
        if Nanos(now_ns - *since_ns.get_or_insert(now_ns)) >= timeout.into() {
            return Err(refused);
        }
        idle.pause(0);
    }
}
