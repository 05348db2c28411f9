//! The cryptographic generator of the tokens and session ids of archives and clusters.

use std::path::Path;

use chacha20::{
    ChaCha20Rng,
    rand_core::{Rng as _, SeedableRng as _},
};
use taranis_runtime::{cycle::Rng, io::Disk};

/// The secret seed of a [`SecretRng`].
pub type Key = [u8; 32];

/// Reads a random key from `/dev/urandom`, which a simulated machine does not have.
pub fn system_key(disk: &dyn Disk) -> Option<Key> {
    let mut key = Key::default();
    let read = disk.read_at(Path::new("/dev/urandom"), 0, &mut key).ok()?;
    (read == key.len()).then_some(key)
}

/// Returns a key derived from an agent's seed. It replaces a missing system key, so that
/// simulations are reproducible.
pub fn seeded_key(seeded: &mut Rng) -> Key {
    std::array::from_fn(|_| seeded.u8(..))
}

/// A cryptographic generator, whose past values reveal nothing about its other values.
#[derive(Debug)]
pub struct SecretRng(ChaCha20Rng);

impl SecretRng {
    /// Creates the generator.
    #[must_use]
    pub fn from_key(key: Key) -> Self {
        Self(ChaCha20Rng::from_seed(key))
    }

    /// Returns 64 random bits.
    pub fn next_u64(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// Returns a token. It is never negative, so it is neither -1 nor SBE's null value, which both
    /// mean "no token".
    pub fn draw_token(&mut self) -> i64 {
        (self.next_u64() >> 1).cast_signed()
    }
}
