//! The generator of a driver's secrets. It replaces its key at every draw, so a copy of the
//! process's memory does not reveal what it has produced before.

use std::{hint::black_box, io};

use chacha20::{
    ChaCha20Rng,
    rand_core::{Rng as _, SeedableRng as _},
};
use taranis_runtime::io::SecretSource;

use crate::driver::encryption::wire::Secret;

/// A ChaCha20 generator with fast key erasure. Its key is boxed, so moves leave no copies.
pub(crate) struct Ratchet(Box<Secret>);

impl Ratchet {
    pub(crate) fn seeded(source: &dyn SecretSource) -> io::Result<Self> {
        let mut ratchet = Self(Box::default());
        ratchet.reseed(source)?;
        Ok(ratchet)
    }

    /// Mixes new entropy into the key. A failure leaves the key as it was.
    pub(crate) fn reseed(&mut self, source: &dyn SecretSource) -> io::Result<()> {
        let mut entropy = Secret::default();
        source.fill_random(&mut *entropy)?;
        for (byte, new) in self.0.iter_mut().zip(entropy.iter()) {
            *byte ^= new;
        }
        Ok(())
    }

    fn fill(&mut self, into: &mut [u8]) {
        let mut rng = ChaCha20Rng::from_seed(**self.0);
        rng.fill_bytes(&mut **self.0);
        rng.fill_bytes(into);
        // The old key and its output would otherwise stay on the stack.
        *black_box(&mut rng) = ChaCha20Rng::from_seed([0; 32]);
        black_box(&rng);
    }

    pub(crate) fn secret(&mut self) -> Secret {
        let mut secret = Secret::default();
        self.fill(&mut *secret);
        secret
    }

    pub(crate) fn bytes<const N: usize>(&mut self) -> [u8; N] {
        let mut bytes = [0; N];
        self.fill(&mut bytes);
        bytes
    }

    /// Returns a generator whose output reveals nothing about that of this one.
    pub(crate) fn fork(&mut self) -> Self {
        let mut other = Self(Box::default());
        self.fill(&mut **other.0);
        other
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_of_the_state_yields_later_secrets_but_no_earlier_one() {
        let mut ratchet = Ratchet(Box::new([1; 32].into()));
        let earlier = [(); 4].map(|()| ratchet.secret());
        let mut copy = Ratchet(ratchet.0.clone());
        let mut stream = [0; 4_096];
        ChaCha20Rng::from_seed(**copy.0).fill_bytes(&mut stream);
        for secret in &earlier {
            assert!(*secret != *copy.0 && stream.windows(32).all(|it| it != &secret[..]));
        }
        let later = copy.secret();
        assert!(later == ratchet.secret() && !earlier.contains(&later));
    }
}
