//! The words in shared memory, such as log tails and subscriber positions, whose change wakes a
//! resting stream.

use taranis_runtime::mem::Word64;

use crate::log::append::notice::AppendNotice;

/// The longest stride, in bytes. A position crosses a stride when it passes a multiple of its length.
const STRIDE_MAX: i64 = 4_096;
/// The least number of strides in a window. A limit or a window moves in steps of an eighth.
const STRIDES_PER_WINDOW: i64 = 16;

/// Returns whether a position that has moved must be reported to the conductor at once. The
/// conductor finds shorter moves by polling.
pub(crate) const fn crosses_stride(from: i64, to: i64) -> bool {
    (from ^ to) & -STRIDE_MAX != 0
}

/// The words that one stream watches, each with the value that was last seen.
#[derive(Debug, Default)]
pub(crate) struct Watches {
    words: Vec<(Word64, i64)>,
    /// The number of words that the current visit has added. A visit usually adds the same words
    /// as the one before, whose handles are therefore kept.
    added: usize,
    has_seen_change: bool,
    /// The low bits of the words, whose change needs no visit at once.
    within_stride: i64,
    /// The means to ask the writer for a notification instead of polling the words, if there is any.
    pub(crate) notice: Option<AppendNotice>,
}

impl Watches {
    /// Watches a word, and returns its value. A visit must call this before it acts on the word, or
    /// it may miss a change.
    pub(crate) fn add(&mut self, word: &Word64) -> i64 {
        let value = word.load_acquire();
        match self.words.get_mut(self.added) {
            Some((known, seen)) if known.is_same(word) => {
                self.has_seen_change |= std::mem::replace(seen, value) != value;
            }
            Some(other) => *other = (word.clone(), value),
            None => self.words.push((word.clone(), value)),
        }
        self.added += 1;
        value
    }

    /// Forgets the words that the visit has not added again. Returns whether one of the others has
    /// changed since the visit before.
    pub(super) fn end_visit(&mut self) -> bool {
        self.words.truncate(std::mem::take(&mut self.added));
        std::mem::take(&mut self.has_seen_change)
    }

    /// Declares that the words are positions in a stream with this window. A move that is short
    /// compared with the window then needs no visit at once.
    pub(crate) fn set_window(&mut self, window: i64) {
        let stride = (window / STRIDES_PER_WINDOW).clamp(1, STRIDE_MAX);
        self.within_stride = (1 << stride.ilog2()) - 1;
    }

    #[inline]
    pub(super) fn have_changed(&self) -> bool {
        self.differ_in(!0)
    }

    /// Returns whether a word has changed in a way that needs a visit at once.
    #[inline]
    pub(super) fn are_urgent(&self) -> bool {
        self.differ_in(!self.within_stride)
    }

    #[inline]
    fn differ_in(&self, bits: i64) -> bool {
        let mut words = self.words.iter();
        words.any(|(word, seen)| (word.load_relaxed() ^ seen) & bits != 0)
    }

    /// Requests a notification of the next change, and returns whether one will come.
    pub(super) fn request_notice(&self) -> bool {
        self.notice.as_ref().is_some_and(AppendNotice::request)
    }

    /// Returns whether the request for a notification still stands.
    pub(super) fn awaits_notice(&self) -> bool {
        self.notice.as_ref().is_some_and(AppendNotice::is_requested)
    }
}
