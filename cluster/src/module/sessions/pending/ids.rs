//! Generates session ids and resume tokens that other clients cannot guess.
//!
//! A leader ties a session to the ingress publication that opened it. After an election, a client
//! opens a new publication. A Taranis client proves that the session is its own by returning a
//! resume token, but Aeron's clients identify themselves only by the session id. In a cluster that
//! authenticates its clients, that id is therefore a secret.
//!
//! Clients of several clusters may share an egress stream, on which only the session id tells their
//! messages apart. Each leader therefore skips a random number of ids.

use std::fmt;

use taranis_archive::secret_rng::{Key, SecretRng, seeded_key, system_key};
use taranis_runtime::{cycle::Rng, io::Disk};

use crate::consensus::exactly_once::FIRST_SECRET_ID;

/// The most ids that a leader skips.
const SKIPPED_MAX: u64 = 1 << 36;

/// A random key from the kernel, or `None` if it is unavailable, as in a simulation.
#[derive(Clone, Copy)]
pub(crate) struct Entropy(Option<Key>);

impl Entropy {
    pub(crate) fn read(disk: &dyn Disk) -> Self {
        Self(system_key(disk))
    }

    /// Returns the kernel's key. Without one, the key is derived from the agent's seed, so
    /// simulated runs are reproducible.
    pub(crate) fn key(self, seeded: &mut Rng) -> Key {
        self.0.unwrap_or_else(|| seeded_key(seeded))
    }
}

impl fmt::Debug for Entropy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Entropy")
    }
}

/// The source of a member's session ids and resume tokens.
#[derive(Debug)]
pub(crate) struct SessionIds {
    next: i64,
    /// The value of `next` as of the commit position.
    next_committed: i64,
    /// A cryptographic generator, so that the ids a client has seen reveal nothing about others.
    secrets: Option<Box<SecretRng>>,
}

impl SessionIds {
    pub(crate) const fn new() -> Self {
        Self {
            next: 1,
            next_committed: 1,
            secrets: None,
        }
    }

    pub(crate) const fn next(&self) -> i64 {
        self.next
    }

    pub(crate) const fn next_committed(&self) -> i64 {
        self.next_committed
    }

    /// Sets the next id from a snapshot.
    pub(crate) const fn load(&mut self, next: i64) {
        (self.next, self.next_committed) = (next, next);
    }

    /// Notes that the opening of a session with an id below `next` is committed.
    pub(crate) fn on_committed(&mut self, next: i64) {
        self.next = self.next.max(next);
        self.next_committed = self.next_committed.max(next);
    }

    /// Enables resume tokens and secret session ids.
    pub(crate) fn use_key(&mut self, key: Key) {
        self.secrets = Some(Box::new(SecretRng::from_key(key)));
    }

    /// Returns a token, which is never negative and therefore never SBE's null value.
    pub(crate) fn draw_token(&mut self) -> Option<i64> {
        self.secrets.as_mut().map(|secrets| secrets.draw_token())
    }

    /// Moves a new leader's ids away from those of any other cluster, including a copy of this one.
    pub(crate) fn skip(&mut self) {
        let skipped = self
            .secrets
            .as_mut()
            .map_or(0, |it| it.next_u64() % SKIPPED_MAX);
        self.next = self.next.saturating_add_unsigned(skipped);
    }

    /// Returns the id for a connect request to this leader.
    pub(crate) fn take(&mut self, is_secret: bool) -> i64 {
        let id = match self.secrets.as_mut().filter(|_| is_secret) {
            Some(rng) => FIRST_SECRET_ID + rng.draw_token() % FIRST_SECRET_ID,
            None => self.next,
        };
        self.next = self.next.max(id.saturating_add(1));
        id
    }
}
