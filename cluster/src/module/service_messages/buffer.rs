//! A first-in, first-out buffer for the service messages that are not yet committed.

use std::collections::VecDeque;

/// The bytes that Aeron's ring buffer adds to a message: the record header and the session header.
const OVERHEAD: usize = 8 + 32;
const ALIGNMENT: usize = 8;

/// A queue of messages whose payloads are stored contiguously in one growable allocation.
#[derive(Clone, Debug, Default)]
pub(super) struct Buffer {
    bytes: Vec<u8>,
    /// The offset of `bytes[0]` among all bytes ever pushed.
    base: usize,
    messages: VecDeque<Message>,
    used: usize,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Message {
    /// The leadership term id that the service sent with the message.
    pub(super) leadership_term_id: i64,
    /// The log position after the message, once this member has appended it.
    pub(super) position: Option<i64>,
    offset: usize,
    length: usize,
}

/// Returns the size that a message counts for against the limit, as in Aeron's buffer.
const fn size_of(length: usize) -> usize {
    length.saturating_add(OVERHEAD).next_multiple_of(ALIGNMENT)
}

impl Buffer {
    pub(super) fn len(&self) -> usize {
        self.messages.len()
    }

    /// Returns the size of the messages in bytes, as Aeron's ring buffer counts it.
    pub(super) const fn used(&self) -> usize {
        self.used
    }

    /// Appends a message. Returns `false` if the buffer would exceed `max` bytes.
    pub(super) fn push(&mut self, leadership_term_id: i64, payload: &[u8], max: usize) -> bool {
        let size = size_of(payload.len());
        if size > max.saturating_sub(self.used) {
            return false;
        }
        self.make_room(payload.len());
        self.messages.push_back(Message {
            leadership_term_id,
            position: None,
            offset: self.base.wrapping_add(self.bytes.len()),
            length: payload.len(),
        });
        self.bytes.extend_from_slice(payload);
        self.used = self.used.saturating_add(size);
        true
    }

    /// Compacts a full buffer if at most half of its bytes are live, so that at most one byte is
    /// moved for each byte removed.
    fn make_room(&mut self, length: usize) {
        let is_full = self.bytes.capacity().saturating_sub(self.bytes.len()) < length;
        let left = match self.messages.front() {
            Some(first) => first.offset.wrapping_sub(self.base),
            None => self.bytes.len(),
        };
        if is_full && left >= self.bytes.len() / 2 || self.messages.is_empty() {
            self.bytes.drain(..left);
            self.base = self.base.wrapping_add(left);
        }
    }

    /// Removes the oldest message, and returns whether there was one.
    pub(super) fn pop(&mut self) -> bool {
        let Some(message) = self.messages.pop_front() else {
            return false;
        };
        self.used = self.used.saturating_sub(size_of(message.length));
        true
    }

    pub(super) fn get(&self, index: usize) -> Option<(&Message, &[u8])> {
        let message = self.messages.get(index)?;
        Some((message, self.payload(message)))
    }

    pub(super) fn get_mut(&mut self, index: usize) -> Option<&mut Message> {
        self.messages.get_mut(index)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Message, &[u8])> {
        let messages = self.messages.iter();
        messages.map(|message| (message, self.payload(message)))
    }

    fn payload(&self, message: &Message) -> &[u8] {
        let from = message.offset.wrapping_sub(self.base);
        let bytes = self.bytes.get(from..from.saturating_add(message.length));
        bytes.unwrap_or_default()
    }
}
