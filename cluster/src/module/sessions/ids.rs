//! Generates session ids and resume tokens that other clients cannot guess.
//!
//! A leader ties a session to the ingress publication that opened it. After an election, a client
//! opens a new publication. A Taranis client proves that the session is its own by returning a
//! resume token, but Aeron's clients identify themselves only by the session id. In a cluster that
//! authenticates its clients, that id is therefore a secret.

use std::fmt;

use taranis_archive::secret_rng::{Key, SecretRng, seeded_key, system_key};
use taranis_runtime::{cycle::Rng, io::Disk};

use super::table::Sessions;

/// The lowest secret session id, which is also the size of the range of secret ids. The upper half
/// of the positive numbers stays free, because a leader that uses sequential ids continues after
/// the highest id in the log.
const FIRST: u64 = 1 << 61;

/// A random key from the kernel, or `None` if it is unavailable, as in a simulation.
#[derive(Clone, Copy)]
pub(in crate::module) struct Entropy(Option<Key>);

impl Entropy {
    pub(in crate::module) fn read(disk: &dyn Disk) -> Self {
        Self(system_key(disk))
    }
}

impl fmt::Debug for Entropy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Entropy")
    }
}

/// A cryptographic generator of session ids and tokens, so that the ids a client has seen reveal
/// nothing about others.
#[derive(Debug)]
pub(super) struct SecretIds(Box<SecretRng>);

impl SecretIds {
    pub(super) fn from_key(key: Key) -> Self {
        Self(Box::new(SecretRng::from_key(key)))
    }

    /// Returns a token, which is never negative and therefore never SBE's null value.
    pub(super) fn draw_token(&mut self) -> i64 {
        self.0.draw_token()
    }
}

impl Sessions {
    /// Enables resume tokens, and secret session ids if clients are authenticated. Without a key
    /// from the kernel they are derived from the agent's seed, so simulated runs are reproducible.
    pub(in crate::module) fn use_secret_ids(&mut self, entropy: Entropy, seeded: &mut Rng) {
        let key = entropy.0.unwrap_or_else(|| seeded_key(seeded));
        self.secret_ids = Some(SecretIds::from_key(key));
    }

    /// Returns the id for a connect request to this leader.
    pub(super) fn take_session_id(&mut self) -> i64 {
        let is_secret = self.guards.authenticator.is_some();
        let id = match self.secret_ids.as_mut().filter(|_| is_secret) {
            Some(SecretIds(rng)) => (FIRST + rng.next_u64() % FIRST).cast_signed(),
            None => self.next_session_id,
        };
        self.next_session_id = self.next_session_id.max(id.saturating_add(1));
        id
    }
}
