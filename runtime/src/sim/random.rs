//! Seeded random numbers for the simulator. Each use has its own stream, so an extra draw from one
//! stream does not affect the others.

use fastrand::Rng;

use super::hash::Hash;

/// The independent random number streams of a simulation.
#[derive(Debug)]
pub(super) struct Streams {
    seed: u64,
    /// The stream for the delay, loss and order of datagrams, and for the completion times of
    /// sends.
    pub(super) network: Rng,
    /// Completion times of file operations, and the effects of kills and power failures on writes.
    pub(super) disk: Rng,
    /// Delays of blocking operations.
    pub(super) blocking_ops: Rng,
    /// The order and duration of duty cycles.
    pub(super) schedule: Rng,
}

impl Streams {
    pub(super) fn of(seed: u64) -> Self {
        Self {
            seed,
            network: stream(seed, "network"),
            disk: stream(seed, "disk"),
            blocking_ops: stream(seed, "chores"),
            schedule: stream(seed, "schedule"),
        }
    }

    /// Returns a separate stream that depends only on the seed and `name`.
    pub(super) fn named(&self, name: &str) -> Rng {
        stream(self.seed, name)
    }
}

fn stream(seed: u64, name: &str) -> Rng {
    let mut hash = Hash::new();
    hash.word(seed);
    hash.bytes(name.as_bytes());
    Rng::with_seed(hash.finish())
}

/// The scale of probabilities, which are in parts per million to avoid floating point.
pub const MILLION: u32 = 1_000_000;

/// Returns `true` with a probability of `ppm` per million. If `ppm` is 0, no random number is used.
pub(super) fn happens(rng: &mut Rng, ppm: u32) -> bool {
    ppm > 0 && rng.u32(0..MILLION) < ppm
}

/// A random delay, uniformly distributed between two inclusive bounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delay {
    /// The minimum delay, in nanoseconds.
    pub(crate) least_ns: u64,
    /// The maximum delay, in nanoseconds. It must be at least `least_ns`.
    pub(crate) most_ns: u64,
}

impl Delay {
    /// Creates a delay between `least_ns` and `most_ns`.
    ///
    /// # Panics
    /// If `least_ns` is greater than `most_ns`.
    pub const fn between(least_ns: u64, most_ns: u64) -> Self {
        assert!(
            least_ns <= most_ns,
            "a delay's least_ns must not exceed its most_ns"
        );
        Self { least_ns, most_ns }
    }

    /// Creates a constant delay of `ns` nanoseconds.
    pub const fn exactly(ns: u64) -> Self {
        Self::between(ns, ns)
    }

    pub(super) fn draw(self, rng: &mut Rng) -> u64 {
        rng.u64(self.least_ns..=self.most_ns.max(self.least_ns))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_more_draw_from_a_stream_leaves_the_others_alone() {
        let (mut a, mut b) = (Streams::of(7), Streams::of(7));
        a.network.u64(..);
        assert_eq!(a.disk.u64(..), b.disk.u64(..));
        assert_eq!(a.named("x").u64(..), b.named("x").u64(..));
        assert_ne!(a.network.u64(..), b.network.u64(..));
        assert_ne!(a.named("x").u64(..), a.named("y").u64(..));
    }

    #[test]
    fn events_occur_with_their_configured_probability() {
        let mut rng = Rng::with_seed(3);
        let hits = (0..100_000).filter(|_| happens(&mut rng, 10_000)).count();
        assert!((800..1_200).contains(&hits), "{hits} of about 1,000");
        assert!(!happens(&mut rng, 0));
        assert!(happens(&mut rng, MILLION));
    }
}
