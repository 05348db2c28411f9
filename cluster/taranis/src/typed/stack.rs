//! A recursive type is walked by recursion, so a deep state would overflow a thread's stack, and abort every
//! member. Such a walk therefore gets a stack of its own, and ends with an error before it has used that up.

use std::{cell::Cell, io, ptr};

use corosensei::{on_stack, stack::DefaultStack};

/// Only the pages that are used take memory.
const LENGTH: usize = 128 << 20;
/// How much of it a hash may use. Encoding follows a hash, and so needs no check of its own.
pub(super) const FOR_HASH: usize = 32 << 20;
/// How much the check of a snapshot may use, and its load. Another build may have larger frames.
pub(super) const FOR_CHECK: usize = 48 << 20;
pub(super) const FOR_LOAD: usize = 120 << 20;

thread_local! {
    static STACK: Cell<Option<DefaultStack>> = const { Cell::new(None) };
}

/// Runs a function on the large stack of this thread. It fails if that cannot be mapped.
pub(super) fn on_large_stack<T>(run: impl FnOnce() -> T) -> io::Result<T> {
    let mut stack = STACK.take().map_or_else(|| DefaultStack::new(LENGTH), Ok)?;
    let result = on_stack(&mut stack, run);
    STACK.set(Some(stack));
    Ok(result)
}

/// Decodes a message on that stack, and passes the limit for a deep one.
///
/// # Panics
/// Panics if there is no memory for the stack. A member must not reject what the others accept.
#[inline(never)]
pub(super) fn decoding<T>(run: impl FnOnce(StackLimit) -> T) -> T {
    on_large_stack(|| run(StackLimit::after(FOR_CHECK))).expect("there is memory for a large stack")
}

/// The lowest address that a recursion may reach.
#[derive(Clone, Copy)]
pub(super) struct StackLimit(usize);

impl StackLimit {
    pub(super) const NONE: Self = Self(0);

    /// Allows `length` bytes below the caller's frame.
    pub(super) fn after(length: usize) -> Self {
        Self(address().saturating_sub(length))
    }

    /// Allows `length` bytes less.
    #[inline]
    pub(super) const fn less(self, length: usize) -> Self {
        Self(self.0 + length)
    }

    #[inline]
    pub(super) fn is_reached(self) -> bool {
        address() < self.0
    }
}

#[inline]
fn address() -> usize {
    let local = 0_u8;
    ptr::from_ref(&local).addr()
}
