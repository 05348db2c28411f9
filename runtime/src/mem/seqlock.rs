//! A sequence lock: one writer publishes several words, and a reader gets either a consistent
//! snapshot of them or nothing.

use super::atomic::{Ordering, fence};

use super::{OutOfRegion, Region, Word64};

/// Returns the size in bytes of a sequence lock for `words` words, including its two change
/// counters.
pub const fn seqlock_bytes(words: usize) -> usize {
    8 * (words + 2)
}

/// The single writer of a sequence lock.
#[derive(Debug)]
pub struct SeqWriter<const N: usize> {
    begin: Word64,
    end: Word64,
    words: [Word64; N],
}

/// A reader of a sequence lock, which remembers the last update that it took.
#[derive(Clone, Debug)]
pub struct SeqReader<const N: usize> {
    begin: Word64,
    end: Word64,
    words: [Word64; N],
    seen: i64,
}

/// Returns the writer and a reader of `N` words at `offset`. An all-zero area means that nothing
/// has been published yet.
///
/// # Errors
/// [`OutOfRegion`] if the area is out of bounds.
pub fn seqlock<const N: usize>(
    region: &Region,
    offset: usize,
) -> Result<(SeqWriter<N>, SeqReader<N>), OutOfRegion> {
    let area = region.part(offset, seqlock_bytes(N))?;
    let (begin, end) = (area.word64(0)?, area.word64(8)?);
    let word = |at: usize| area.word64(16 + 8 * at).expect("the area has N words");
    let words: [Word64; N] = std::array::from_fn(word);
    let writer = SeqWriter {
        begin: begin.clone(),
        end: end.clone(),
        words: words.clone(),
    };
    Ok((
        writer,
        SeqReader {
            begin,
            end,
            words,
            seen: 0,
        },
    ))
}

impl<const N: usize> SeqWriter<N> {
    /// Publishes new values, replacing the previous ones.
    pub fn publish(&mut self, values: [i64; N]) {
        let change = self.begin.load_relaxed().wrapping_add(1);
        self.begin.store_release(change);
        // Order the words after `begin`, so a reader that sees a new word also sees the new
        // `begin`.
        fence(Ordering::Release);
        for (word, value) in self.words.iter().zip(values) {
            word.store_relaxed(value);
        }
        // SYNC seqlock-set: the words are stored before `end`.
        self.end.store_release(change);
    }
}

impl<const N: usize> SeqReader<N> {
    /// Returns the latest values, unless they were already taken or an update is in progress.
    pub fn take(&mut self) -> Option<[i64; N]> {
        // SYNC seqlock-set: the words are loaded after `end`.
        let change = self.end.load_acquire();
        if change == self.seen {
            return None;
        }
        let values = self.read(change)?;
        self.seen = change;
        Some(values)
    }

    /// Returns the latest values even if they were already taken, or `None` if nothing has been
    /// published or an update is in progress.
    pub fn get(&self) -> Option<[i64; N]> {
        let change = self.end.load_acquire();
        if change == 0 { None } else { self.read(change) }
    }

    fn read(&self, change: i64) -> Option<[i64; N]> {
        let values = std::array::from_fn(|at| self.words[at].load_relaxed());
        // Load the words before `begin`. If any of them was newer, `begin` has changed too.
        fence(Ordering::Acquire);
        (self.begin.load_relaxed() == change).then_some(values)
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    #[test]
    fn a_set_is_taken_once_and_can_be_read_again() {
        let region = Region::heap(seqlock_bytes(2));
        let (mut writer, mut reader) = seqlock::<2>(&region, 0).unwrap();
        assert_eq!((reader.get(), reader.take()), (None, None));
        writer.publish([1, -1]);
        writer.publish([2, -2]);
        assert_eq!(reader.take(), Some([2, -2]));
        assert_eq!(reader.take(), None);
        assert_eq!(reader.get(), Some([2, -2]));
    }

    #[test]
    fn sets_are_never_mixed() {
        let rounds = if cfg!(miri) { 200 } else { 100_000 };
        let region = Region::heap(seqlock_bytes(3));
        let (mut writer, mut reader) = seqlock::<3>(&region, 0).unwrap();
        let writing = thread::Builder::new()
            .spawn(move || {
                (1..=rounds).for_each(|round| writer.publish([round, 2 * round, 3 * round]))
            })
            .unwrap();
        let mut last = 0;
        while last < rounds {
            if let Some([one, two, three]) = reader.take() {
                assert_eq!((two, three), (2 * one, 3 * one));
                assert!(one > last);
                last = one;
            }
            thread::yield_now();
        }
        writing.join().unwrap();
    }
}
