//! Watches words of shared memory, so that counter updates become simulation events.
//!
//! A hook in the store itself would add an instruction per counter update to production builds.
//! Instead, the simulator compares each watched word with its previous value when it switches to
//! another host, and at the end of each round. A counter has one writer, which runs one duty cycle
//! per round. The comparison sees the last value of that duty cycle, and no other agent can see the
//! earlier ones.

use crate::mem::{OutOfRegion, Region, Word64};

/// Evenly spaced 64-bit words of a region, such as the values of its counters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Words {
    /// Offset of the first, a multiple of 8.
    pub first: usize,
    /// From one to the next, a multiple of 8.
    pub stride: usize,
    /// How many.
    pub count: usize,
}

/// Sees each store to a watched word, and says what the word holds from then on.
pub type Memory = Box<dyn FnMut(&InMemory<'_>) -> i64>;

/// A store to a watched word, once the agents of its host have had their turns.
#[non_exhaustive]
pub struct InMemory<'a> {
    /// What the word lies in.
    pub region: &'a Region,
    /// Which of its [`Words`] it is.
    pub index: usize,
    /// What was stored.
    pub value: i64,
}

/// One word and what it held when it was last looked at.
pub(super) struct Watched {
    region: Region,
    words: Vec<(Word64, i64)>,
}

/// A word that holds something else than before.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stored {
    pub(super) index: u64,
    pub(super) value: i64,
}

impl Watched {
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
        })
    }

    /// Gives every word that changed to `told`.
    pub(super) fn look(&mut self, memory: &mut Option<Memory>, mut told: impl FnMut(Stored)) {
        for (index, (word, before)) in self.words.iter_mut().enumerate() {
            // Relaxed: the whole world runs on this thread.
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
                told(Stored {
                    index: index as u64,
                    value,
                });
            }
        }
    }
}
