//! The state that the conductor and the sender continuously share for one network publication. It
//! is held in atomic words in the driver's private memory.
//!
//! ```text
//!   offset  word                     only writer   ordering          reader
//!   0       has receivers            sender        release/acquire   conductor
//!   8       unicast end-of-stream    sender        release/acquire   conductor
//!   16      sent position            sender        release/acquire   conductor
//!   24      has enough receivers     sender        release/acquire   conductor
//!   64      has spies                conductor     release/acquire   sender
//!   72      furthest spy position    conductor     release/acquire   sender
//!   80      end of stream            conductor     release/acquire   sender
//! ```
//!
//! The counters `snd-pos` and `snd-lmt` are only for tools. Any client can write to them, so the
//! driver does not rely on their values.

use taranis_runtime::mem::{OutOfRegion, Region, Word64};

use super::{
    agenda::{Watches, crosses_stride},
    notifications::Notifier,
};

const HAS_RECEIVERS: usize = 0;
const UNICAST_EOS: usize = 8;
const SENT_POSITION: usize = 16;
const HAS_ENOUGH: usize = 24;
const HAS_SPIES: usize = 64;
const SPY_POSITION: usize = 72;
const END_OF_STREAM: usize = 80;
const BYTES: usize = 128;

/// The conductor's handle to a publication's shared state.
#[derive(Debug)]
pub(crate) struct ConductorState {
    /// Notifies the sender of changes that it must act on.
    pub(crate) notifier: Notifier,
    words: Words,
}

/// The sender's handle to a publication's shared state.
#[derive(Debug)]
pub(crate) struct SenderState {
    /// Notifies the conductor of changes that it must act on.
    pub(crate) notifier: Notifier,
    words: Words,
}

/// The words that both handles refer to.
#[derive(Clone, Debug)]
struct Words {
    has_receivers: Word64,
    has_enough: Word64,
    unicast_eos: Word64,
    sent_position: Word64,
    has_spies: Word64,
    spy_position: Word64,
    end_of_stream: Word64,
}

/// Creates both handles for a new publication that starts at position `start`, with no receivers
/// and no spies.
pub(crate) fn stream_state(start: i64) -> Result<(ConductorState, SenderState), OutOfRegion> {
    let region = Region::cache_lines(BYTES);
    let words = Words {
        has_receivers: region.word64(HAS_RECEIVERS)?,
        has_enough: region.word64(HAS_ENOUGH)?,
        unicast_eos: region.word64(UNICAST_EOS)?,
        sent_position: region.word64(SENT_POSITION)?,
        has_spies: region.word64(HAS_SPIES)?,
        spy_position: region.word64(SPY_POSITION)?,
        end_of_stream: region.word64(END_OF_STREAM)?,
    };
    words.sent_position.store_release(start);
    let conductor = ConductorState {
        notifier: Notifier::default(),
        words: words.clone(),
    };
    let sender = SenderState {
        notifier: Notifier::default(),
        words,
    };
    Ok((conductor, sender))
}

/// Stores a value in a word that only the caller writes, and returns whether it has changed.
fn update(word: &Word64, value: i64) -> bool {
    let has_changed = word.load_relaxed() != value;
    if has_changed {
        word.store_release(value);
    }
    has_changed
}

impl ConductorState {
    /// Returns whether any receiver is live. A draining publication keeps sending as long as one is
    /// (03 §2.10).
    pub(crate) fn has_receivers(&self) -> bool {
        self.words.has_receivers.load_acquire() != 0
    }

    /// Returns whether at least as many receivers are live as flow control requires (03 §2.9.2).
    pub(crate) fn has_enough_receivers(&self) -> bool {
        self.words.has_enough.load_acquire() != 0
    }

    /// Returns whether the receiver of a unicast stream has signalled end of stream.
    pub(crate) fn has_unicast_eos(&self) -> bool {
        self.words.unicast_eos.load_acquire() != 0
    }

    /// Returns the position up to which the stream has been sent.
    pub(crate) fn sent_position(&self) -> i64 {
        self.words.sent_position.load_acquire()
    }

    /// Adds the sent position to `watches`, because the sender reports only its longer moves.
    pub(crate) fn watch(&self, watches: &mut Watches) {
        watches.add(&self.words.sent_position);
    }

    /// Publishes the position of the furthest spy, or `None` if there are no spies.
    pub(crate) fn set_spies(&self, furthest: Option<i64>) {
        let has_moved = furthest.is_some_and(|position| update(&self.words.spy_position, position));
        if update(&self.words.has_spies, furthest.is_some().into()) || has_moved {
            self.notifier.notify();
        }
    }

    /// Notifies the sender that no more data follows what is in the log.
    pub(crate) fn set_end_of_stream(&self) {
        self.words.end_of_stream.store_release(1);
        self.notifier.notify();
    }
}

impl SenderState {
    /// Publishes whether any receiver is live, and whether as many are as flow control requires.
    pub(crate) fn set_receivers(&self, are_live: bool, are_enough: bool) {
        let has_changed = update(&self.words.has_receivers, are_live.into());
        if update(&self.words.has_enough, (are_live && are_enough).into()) || has_changed {
            self.notifier.notify();
        }
    }

    /// Records that the unicast receiver has signalled end of stream. The conductor reads this in
    /// its periodic check of lingering publications.
    pub(crate) fn set_unicast_eos(&self) {
        self.words.unicast_eos.store_release(1);
    }

    /// Publishes the position up to which the stream has been sent.
    pub(crate) fn set_sent_position(&self, position: i64) {
        let before = self.words.sent_position.load_relaxed();
        if update(&self.words.sent_position, position) && crosses_stride(before, position) {
            self.notifier.notify();
        }
    }

    /// Returns the last published sent position, which is initially the start of the stream.
    pub(crate) fn sent_position(&self) -> i64 {
        self.words.sent_position.load_acquire()
    }

    /// Returns the position of the furthest spy, or `None` if there are no spies.
    pub(crate) fn spies(&self) -> Option<i64> {
        (self.words.has_spies.load_acquire() != 0).then(|| self.words.spy_position.load_acquire())
    }

    /// Returns whether the stream ends with the data that is in the log.
    pub(crate) fn is_end_of_stream(&self) -> bool {
        self.words.end_of_stream.load_acquire() != 0
    }
}
