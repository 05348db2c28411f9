//! A wrapper that can move between threads, but gives access to its value only on the thread that
//! created it.

use std::{
    mem::ManuallyDrop,
    thread::{self, Thread, ThreadId},
};

thread_local! {
    /// The cached thread id. Calling `thread::current` in every duty cycle would update a reference
    /// count.
    static THIS: ThreadId = thread::current().id();
}

/// A value that only the thread that created it can access. Other threads can move the wrapper, and
/// leak the value if they drop it.
///
/// # Soundness
/// The value need not be `Send`, because [`Self::get`] returns it only on the owning thread and a
/// drop on any other thread leaks it. In particular, another thread never frees an `io_uring`
/// instance whose buffers the kernel may still write to.
pub(crate) struct ThreadBound<T> {
    owner: Thread,
    value: ManuallyDrop<T>,
}

impl<T> ThreadBound<T> {
    /// Binds a value to the calling thread.
    pub(crate) fn new(value: T) -> Self {
        Self {
            owner: thread::current(),
            value: ManuallyDrop::new(value),
        }
    }

    /// Returns the value, or `None` if the caller is not on the owning thread.
    pub(crate) fn get(&mut self) -> Option<&mut T> {
        self.is_here().then(|| &mut *self.value)
    }

    /// Like [`Self::get`], but returns a shared reference.
    pub(crate) fn peek(&self) -> Option<&T> {
        self.is_here().then(|| &*self.value)
    }

    pub(crate) fn owner(&self) -> &Thread {
        &self.owner
    }

    /// Returns whether the caller is on the owning thread.
    pub(crate) fn is_here(&self) -> bool {
        THIS.with(|this| *this == self.owner.id())
    }
}

impl<T> Drop for ThreadBound<T> {
    fn drop(&mut self) {
        if self.is_here() {
            // SAFETY: dropped once, here, and not used afterwards.
            unsafe { ManuallyDrop::drop(&mut self.value) }
        }
    }
}

// SAFETY: the value is accessed and dropped only on the owning thread.
unsafe impl<T> Send for ThreadBound<T> {}
// SAFETY: a shared reference also gives access to the value only on the owning thread.
unsafe impl<T> Sync for ThreadBound<T> {}

#[cfg(test)]
mod tests {
    use std::rc::Rc;

    use super::*;

    #[test]
    fn another_thread_neither_reaches_nor_drops_it() {
        let witness = Rc::new(());
        let mut bound = ThreadBound::new(Rc::clone(&witness));
        assert!(bound.get().is_some());
        let other = thread::Builder::new();
        let travelled = other
            .spawn(move || bound.get().is_none() && bound.peek().is_none())
            .unwrap();
        assert!(travelled.join().unwrap());
        assert_eq!(Rc::strong_count(&witness), 2, "leaked, not dropped");

        drop(ThreadBound::new(Rc::clone(&witness)));
        assert_eq!(Rc::strong_count(&witness), 2, "dropped on its own thread");
    }
}
