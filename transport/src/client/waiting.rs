//! Helpers that let an application thread wait for a response, or retry an offer, without
//! busy-spinning.

use std::{
    ops::{Deref, DerefMut},
    time::Duration,
};

use taranis_runtime::{clock::Now, config::Nanos, idle::IdleStrategy};

use super::{Client, ExclusivePublication, Publication, Refused};

/// The [`Client`] under an archive's or a cluster's client, borrowed or owned, and how to idle while an answer is awaited.
#[derive(Debug)]
pub struct HeldClient<'c> {
    client: Held<'c>,
    idle: IdleStrategy,
}

#[derive(Debug)]
enum Held<'c> {
    Borrowed(&'c mut Client),
    Owned(Client),
}

impl<'c> HeldClient<'c> {
    /// One that stays the caller's.
    pub fn borrowed(client: &'c mut Client, idle: IdleStrategy) -> Self {
        Self {
            client: Held::Borrowed(client),
            idle,
        }
    }

    /// One that is dropped with this.
    pub fn owned(client: Client, idle: IdleStrategy) -> Self {
        Self {
            client: Held::Owned(client),
            idle,
        }
    }

    /// After a look that found so much work. Without any, the conductor has a turn where it has no thread, or else there is a pause.
    pub fn idle(&mut self, work: usize) {
        let work = if work == 0 { self.invoke() } else { work };
        self.idle.pause(work);
    }

    /// An answer is about to come: pauses begin short again.
    pub fn expect_answer(&mut self) {
        self.idle.pause(1);
    }
}

impl Deref for HeldClient<'_> {
    type Target = Client;

    fn deref(&self) -> &Client {
        match &self.client {
            Held::Borrowed(client) => client,
            Held::Owned(client) => client,
        }
    }
}

impl DerefMut for HeldClient<'_> {
    fn deref_mut(&mut self) -> &mut Client {
        match &mut self.client {
            Held::Borrowed(client) => client,
            Held::Owned(client) => client,
        }
    }
}

impl Publication {
    /// Offers until the message is taken, waiting for a subscriber or for room. For an application's own thread, never an agent's.
    ///
    /// # Errors
    /// A refusal that is final, at once; a temporary one when `timeout` is over.
    pub fn offer_within(&self, timeout: Duration, message: &[u8]) -> Result<i64, Refused> {
        within(timeout, || self.offer(message))
    }
}

impl ExclusivePublication {
    /// As [`Publication::offer_within`].
    ///
    /// # Errors
    /// The same.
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
