//! The `Arena` type, in which an agent prepares bytes in place before it sends them.

use std::slice;

use super::{Region, Span};

/// The alignment of each span, which is a cache line.
const ALIGNMENT: usize = 64;

/// A heap block that is filled from its start, and is reused once all of its spans are dropped.
#[derive(Debug)]
pub struct Arena {
    /// The block. Only parts of it before `used` are ever shared.
    region: Region,
    used: usize,
}

impl Arena {
    /// Creates an arena of at least `len` bytes.
    pub fn new(len: usize) -> Self {
        Self {
            region: Region::heap(Self::room_for(len)),
            used: 0,
        }
    }

    /// Returns the number of bytes that a span of `len` bytes takes up.
    pub fn room_for(len: usize) -> usize {
        len.max(1).next_multiple_of(ALIGNMENT)
    }

    /// Returns the size of the arena in bytes.
    pub fn capacity(&self) -> usize {
        self.region.len()
    }

    /// Returns the number of free bytes. It is the capacity if no span is left.
    pub fn remaining(&mut self) -> usize {
        if self.region.is_unique() {
            self.used = 0;
        }
        self.capacity() - self.used
    }

    /// Lets `fill` write `len` bytes, which may hold earlier contents, and returns them as a span.
    /// Returns `None` if there is no room.
    pub fn write(&mut self, len: usize, fill: impl FnOnce(&mut [u8])) -> Option<Span> {
        let room = Some(Self::room_for(len)).filter(|room| *room <= self.remaining())?;
        let part = self.region.part(self.used, room).ok()?;
        self.used += room;
        // SAFETY: the bytes are initialised, and lie in `part`, which keeps them alive. Nothing else
        // can reach them: each earlier span has a region of its own that ends before them, or was
        // dropped before `is_unique` succeeded, and `part` is not shared before the slice ends.
        fill(unsafe { slice::from_raw_parts_mut(part.as_ptr(), len) });
        part.span(0, len).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_reused_only_after_every_span_is_dropped() {
        let mut arena = Arena::new(128);
        let first = arena.write(3, |bytes| bytes.fill(1)).unwrap();
        let second = arena.write(64, |bytes| bytes.fill(2)).unwrap();
        assert_eq!(first.region().len(), 64, "a span must not reach the next");
        drop(second);
        assert!(arena.write(1, |_| panic!("there is no room")).is_none());
        let mut read = [0; 3];
        first.read(&mut read);
        assert_eq!(read, [1; 3]);
        drop(first);
        assert!(arena.write(128, |bytes| bytes.fill(3)).is_some());
        assert!(arena.write(129, |_| panic!("it is too long")).is_none());
    }
}
