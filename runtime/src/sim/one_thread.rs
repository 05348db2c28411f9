//! A `RefCell` that any thread may hold, but only the thread that created it may use.

use std::cell::RefCell;

use crate::thread_bound::ThreadBound;

/// A `RefCell` that any thread may hold, but that panics if used outside its creating thread.
///
/// Backend factories and region sources must be `Send` for real threads. A simulation has only one
/// thread, so the state behind them needs no locks or atomics.
pub(crate) struct OneThread<T> {
    value: ThreadBound<RefCell<T>>,
}

impl<T> OneThread<T> {
    /// Creates a cell that belongs to the calling thread.
    pub(crate) fn new(value: T) -> Self {
        Self {
            value: ThreadBound::new(RefCell::new(value)),
        }
    }

    /// Calls `use_it` with the value. The closure must not access this cell again.
    ///
    /// # Panics
    /// If called on another thread, or if the value is already borrowed.
    #[track_caller]
    pub(crate) fn with<R>(&self, use_it: impl FnOnce(&mut T) -> R) -> R {
        let Some(value) = self.value.peek() else {
            panic!(
                "a simulation may be used only on the thread that created it ({:?})",
                self.value.owner().id()
            );
        };
        use_it(&mut value.borrow_mut())
    }
}

#[cfg(test)]
mod tests {
    use std::{sync::Arc, thread};

    use super::*;

    #[test]
    fn another_thread_is_refused() {
        let cell = Arc::new(OneThread::new(7));
        let moved = Arc::clone(&cell);
        let used = thread::Builder::new().spawn(move || moved.with(|value| *value));
        assert!(used.unwrap().join().is_err());
        assert_eq!(cell.with(|value| *value), 7);
    }
}
