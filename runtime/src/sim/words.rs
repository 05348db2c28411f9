//! Watches words of shared memory, so that counter updates become simulation events.
//!
//! A hook in the store itself would add an instruction per counter update to production builds.
//! Instead, the simulator compares each watched word with its previous value when it switches to
//! another host, and at the end of each round of duty cycles. A counter has one writer, which runs
//! one duty cycle per round. The comparison sees the last value of that duty cycle, and no other
//! agent can see the earlier ones.

use crate::mem::{OutOfRegion, Region, Word64};

/// Evenly spaced 64-bit words of a region, such as the values of its counters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Words {
    /// The offset of the first word, a multiple of 8.
    pub first: usize,
    /// The distance between words in bytes, a multiple of 8.
    pub stride: usize,
    /// The number of words.
    pub count: usize,
}

/// A hook that sees each store to a watched word and returns the value that the word should hold.
pub type Memory = Box<dyn FnMut(&InMemory<'_>) -> i64>;

/// A store to a watched word, as observed after the duty cycles of its host's agents.
#[non_exhaustive]
pub struct InMemory<'a> {
    /// The region that contains the word.
    pub region: &'a Region,
    /// The index of the word within its [`Words`].
    pub index: usize,
    /// The value that was stored.
    pub value: i64,
}

/// The number of words that are looked at beyond the last one that has ever changed. They are counters, which are
/// allocated in ascending order.
const LOOK_AHEAD: usize = 96;

/// The watched words of one region, each with its last observed value.
pub(super) struct WatchedWords {
    region: Region,
    words: Vec<(Word64, i64)>,
    /// The number of words that are looked at.
    reach: usize,
}

impl WatchedWords {
    pub(super) fn new(region: &Region, words: Words) -> Result<Self, OutOfRegion> {
        let mut watched = Vec::with_capacity(words.count);
        for index in 0..words.count {
            let word = region.word64(words.first + index * words.stride)?;
            let value = word.load_relaxed();
            watched.push((word, value));
        }
        Ok(Self {
            region: region.clone(),
            words: watched,
            reach: LOOK_AHEAD,
        })
    }

    /// Calls `on_change` with the index and the value of every word that has changed since the last
    /// call.
    pub(super) fn look(
        &mut self,
        memory: &mut Option<Memory>,
        mut on_change: impl FnMut(u64, i64),
    ) {
        for (index, (word, before)) in self.words.iter_mut().enumerate() {
            if index >= self.reach {
                return;
            }
            // Relaxed: the whole simulation runs on this thread.
            let mut value = word.load_relaxed();
            if value != *before {
                if let Some(memory) = memory {
                    value = memory(&InMemory {
                        region: &self.region,
                        index,
                        value,
                    });
                    word.store_release(value);
                }
                *before = value;
                self.reach = self.reach.max(index + 1 + LOOK_AHEAD);
                on_change(index as u64, value);
            }
        }
    }
}
