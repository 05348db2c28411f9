//! Notifications to one of the driver's agents, which say that the shared state of a stream has
//! changed. They spare the agent from polling that state for every stream. The sender's are in the
//! CnC file, so that publishers can set them too.

use std::sync::Arc;

use taranis_runtime::mem::{OutOfRegion, Region, Word64};

const WORD_BITS: usize = u64::BITS as usize;
/// The offset of the lower level, which leaves the upper level a cache line of its own.
const WORDS_AT: usize = 64;

/// One agent's pending notifications, as a bitmap with two levels. Any thread may set a bit, and
/// the agent takes them. Streams whose ids have the same [`bit_of`] are notified together.
#[derive(Clone, Debug)]
pub(crate) struct Notifications(Arc<Bitmap>);

#[derive(Debug)]
struct Bitmap {
    /// The bitmap's upper level. Bit `i` is set if `words[i]` may be non-zero.
    summary: Word64,
    words: Box<[Word64]>,
}

/// Notifies one agent about one stream. The default does nothing.
#[derive(Clone, Debug, Default)]
pub(crate) struct Notifier(Option<(Notifications, usize)>);

/// Returns the bit for the stream with this registration or correlation id. There are 4,096 bits,
/// so several streams may share one.
pub(crate) fn bit_of(id: i64) -> usize {
    id as usize % (WORD_BITS * WORD_BITS)
}

impl Default for Notifications {
    fn default() -> Self {
        Self::at(&Region::heap(Self::LENGTH), 0).expect("the region has the bitmap's length")
    }
}

impl Notifications {
    pub(super) const LENGTH: usize = WORDS_AT + 8 * WORD_BITS;

    pub(super) fn at(region: &Region, offset: usize) -> Result<Self, OutOfRegion> {
        let words = (0..WORD_BITS).map(|at| region.word64(offset + WORDS_AT + 8 * at));
        Ok(Self(Arc::new(Bitmap {
            summary: region.word64(offset)?,
            words: words.collect::<Result<_, _>>()?,
        })))
    }

    pub(crate) fn notifier(&self, id: i64) -> Notifier {
        Notifier(Some((self.clone(), bit_of(id))))
    }

    /// Returns whether a notification waits, with one load.
    #[inline]
    pub(crate) fn has_any(&self) -> bool {
        self.0.summary.load_relaxed() != 0
    }

    /// Clears the bits that are set, and calls `on_bit` for each.
    pub(crate) fn take(&self, mut on_bit: impl FnMut(usize)) {
        if !self.has_any() {
            return;
        }
        // SYNC notification: pairs with `notify`, so the changed state is visible afterwards.
        for word in ones(self.0.summary.fetch_set(0)) {
            ones(self.0.words[word].fetch_set(0)).for_each(|bit| on_bit(word * WORD_BITS + bit));
        }
    }
}

impl Notifier {
    /// Announces a change. Call this after the change has been stored.
    pub(crate) fn notify(&self) {
        let Some((Notifications(bitmap), bit)) = &self.0 else {
            return;
        };
        let word = bit / WORD_BITS;
        // SYNC notification: pairs with `take`, so that the notified agent sees the changed state.
        // Both levels are always set, so a publisher that dies between them hides no later bit.
        bitmap.words[word].fetch_or(1 << (bit % WORD_BITS));
        bitmap.summary.fetch_or(1 << word);
    }
}

/// Returns the indexes of the bits that are set.
fn ones(word: i64) -> impl Iterator<Item = usize> {
    let mut word = word.cast_unsigned();
    std::iter::from_fn(move || {
        let index = (word != 0).then(|| word.trailing_zeros() as usize)?;
        word &= word - 1;
        Some(index)
    })
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    fn taken(notifications: &Notifications) -> Vec<usize> {
        let mut bits = Vec::new();
        notifications.take(|bit| bits.push(bit));
        bits
    }

    #[test]
    fn each_bit_is_taken_once() {
        let notifications = Notifications::default();
        for id in [4_095, 3, 70, 3, 4_096 + 70] {
            notifications.notifier(id).notify();
        }
        assert_eq!(taken(&notifications), [3, 70, 4_095]);
        assert!(taken(&notifications).is_empty());
    }

    #[test]
    fn the_last_change_of_another_thread_is_never_missed() {
        const CHANGES: i64 = 20_000;
        let notifications = Notifications::default();
        let values = [Word64::alone(0), Word64::alone(0)];
        let mut seen = [0; 2];
        let mut read = || notifications.take(|bit| seen[bit] = values[bit].load_relaxed());
        thread::scope(|scope| {
            let writers = [0, 1].map(|id| {
                let (notifier, value) = (notifications.notifier(id), &values[id as usize]);
                scope.spawn(move || {
                    for change in 1..=CHANGES {
                        value.store_relaxed(change);
                        notifier.notify();
                    }
                })
            });
            while !writers.iter().all(|writer| writer.is_finished()) {
                read();
            }
        });
        read();
        assert_eq!(seen, [CHANGES; 2]);
    }
}
