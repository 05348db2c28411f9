//! A one-way flag (`Latch`) that marks a publication or an image as closed.

use taranis_runtime::mem::Word32;

/// A flag that is set once when a publication or image is closed. Any thread may read it.
///
/// The log reader of a closed image no longer stores its position, because the driver may have
/// reused the position counter.
#[derive(Clone, Debug)]
pub struct Latch(Word32);

impl Latch {
    /// Creates an open latch.
    pub fn new() -> Self {
        Self(Word32::alone(0))
    }

    /// Closes the latch permanently.
    #[cold]
    pub fn close(&self) {
        self.0.store_release(1);
    }

    /// Returns whether the latch is closed. If it is, the closing thread's earlier writes are
    /// visible.
    #[inline]
    pub fn is_closed(&self) -> bool {
        self.0.load_acquire() != 0
    }
}

impl Default for Latch {
    fn default() -> Self {
        Self::new()
    }
}
