//! The atomic values that the conductor and the replayer share for one replay.
//!
//! | Value | Single writer | Ordering | Reader |
//! |---|---|---|---|
//! | position, connected, damage | The replayer | Release | The conductor |
//! | readable, verifiable | The conductor | Release | The replayer |
//! | aborted | The conductor, before it changes the recording's files | `SeqCst` | The replayer, after each read |

use taranis_runtime::mem::Word64;

/// The atomic values of one replay. Clones share the same memory.
#[derive(Clone, Debug)]
pub(crate) struct ReplayAtomics {
    position: Word64,
    connected: Word64,
    /// The readable position, bitwise inverted if the recording has stopped there.
    readable: Word64,
    aborted: Word64,
    /// The position of the damage that the last read has met, or -1.
    damage: Word64,
    verifiable: Word64,
}

impl ReplayAtomics {
    pub(crate) fn new(position: i64) -> Self {
        Self {
            position: Word64::alone(position),
            connected: Word64::alone(0),
            readable: Word64::alone(position),
            aborted: Word64::alone(0),
            damage: Word64::alone(-1),
            verifiable: Word64::alone(position),
        }
    }

    /// Returns the position up to which the replay has published.
    pub(crate) fn position(&self) -> i64 {
        self.position.load_acquire()
    }

    pub(super) fn set_position(&self, position: i64) {
        self.position.store_release(position);
    }

    /// Returns whether a subscriber has ever connected.
    pub(crate) fn has_connected(&self) -> bool {
        self.connected.load_acquire() != 0
    }

    pub(super) fn set_connected(&self) {
        if !self.has_connected() {
            self.connected.store_release(1);
        }
    }

    /// Returns the position up to which the recording can be read, and whether it has stopped
    /// there.
    pub(super) fn readable(&self) -> (i64, bool) {
        let word = self.readable.load_acquire();
        (word.max(!word), word < 0)
    }

    /// Sets the readable position, and returns whether it has changed.
    pub(crate) fn set_readable(&self, position: i64, is_final: bool) -> bool {
        let word = if is_final { !position } else { position };
        let has_changed = self.readable.load_relaxed() != word;
        if has_changed {
            self.readable.store_release(word);
        }
        has_changed
    }

    pub(crate) fn damage(&self) -> Option<i64> {
        Some(self.damage.load_acquire()).filter(|it| *it >= 0)
    }

    pub(super) fn set_damage(&self, position: Option<i64>) {
        self.damage.store_release(position.unwrap_or(-1));
    }

    /// Returns the position up to which the checksum files cover the recording.
    pub(super) fn verifiable(&self) -> i64 {
        self.verifiable.load_acquire()
    }

    /// Sets that position, and returns whether it has changed.
    pub(crate) fn set_verifiable(&self, position: i64) -> bool {
        let has_changed = self.verifiable.load_relaxed() != position;
        if has_changed {
            self.verifiable.store_release(position);
        }
        has_changed
    }

    /// Aborts the replay. Nothing that is read from now on is published.
    pub(crate) fn abort(&self) {
        self.aborted.store_volatile(1);
    }

    pub(crate) fn is_aborted(&self) -> bool {
        self.aborted.load_volatile() != 0
    }
}
