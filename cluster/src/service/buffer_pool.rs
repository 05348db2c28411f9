//! A pool of reusable byte buffers, which bounds a queue and keeps it from allocating.

/// Buffers that keep their memory when they are given back.
#[derive(Debug, Default)]
pub(crate) struct BufferPool {
    spare: Vec<Vec<u8>>,
    in_use: usize,
}

impl BufferPool {
    /// Returns an empty buffer, which must be given back.
    pub(crate) fn take(&mut self) -> Vec<u8> {
        self.in_use = self.in_use.saturating_add(1);
        self.spare.pop().unwrap_or_default()
    }

    pub(crate) fn give_back(&mut self, mut buffer: Vec<u8>) {
        self.in_use = self.in_use.saturating_sub(1);
        buffer.clear();
        self.spare.push(buffer);
    }

    /// Returns the number of buffers that have not been given back.
    pub(crate) const fn in_use(&self) -> usize {
        self.in_use
    }
}
