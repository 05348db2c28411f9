//! Runs a function a little at a time.
//!
//! Serde walks a value in one call, which would stop the service for the whole of a snapshot. A thread is
//! no way out, because the simulator and an invoked node have only one. The call therefore gets a stack of
//! its own, and is suspended after each piece.

use std::io;

use corosensei::{Coroutine, CoroutineResult, Yielder, stack::DefaultStack};
use taranis_runtime::__private::ThreadBound;

/// The size of a main thread's stack. Only the pages that are used take memory.
const STACK_LENGTH: usize = 8 << 20;

/// A suspended function that produces items, and at last a result.
pub(super) struct Steps<T: 'static, R: 'static>(ThreadBound<Coroutine<bool, T, R>>);

/// Passes an item to the caller, and returns whether the function is to go on.
pub(super) type Pause<'a, T> = &'a mut dyn FnMut(T) -> bool;

impl<T, R> Steps<T, R> {
    pub(super) fn new(run: impl FnOnce(Pause<'_, T>) -> R + 'static) -> io::Result<Self> {
        let start = |yielder: &Yielder<bool, T>, mut goes_on: bool| {
            run(&mut |item| {
                goes_on = goes_on && yielder.suspend(item);
                goes_on
            })
        };
        let coroutine = Coroutine::with_stack(DefaultStack::new(STACK_LENGTH)?, start);
        Ok(Self(ThreadBound::new(coroutine)))
    }

    /// Runs the function until its next item, or to its end. It must not be called after that.
    pub(super) fn resume(&mut self) -> CoroutineResult<T, R> {
        let coroutine = self.0.get().expect("a service stays on its thread");
        coroutine.resume(true)
    }
}

impl<T, R> Drop for Steps<T, R> {
    /// Has the function return, because its stack cannot be unwound in a build with `panic = "abort"`.
    fn drop(&mut self) {
        if let Some(coroutine) = self.0.get().filter(|it| !it.done()) {
            coroutine.resume(false);
        }
    }
}
