//! A first-in, first-out buffer for the service messages that are not yet committed.

use std::collections::VecDeque;

/// What Aeron's ring buffer adds to a message: a record's header, and that of the message.
const OVERHEAD: usize = 8 + 32;
const ALIGNMENT: usize = 8;

/// Messages one behind the other, in one allocation that grows.
#[derive(Clone, Debug, Default)]
pub(super) struct Buffer {
    bytes: Vec<u8>,
    /// Offset of `bytes` in all that there ever was.
    base: usize,
    messages: VecDeque<Message>,
    used: usize,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Message {
    /// As the service knew it.
    pub(super) leadership_term_id: i64,
    /// Behind it in the log, once this member has appended it.
    pub(super) position: Option<i64>,
    offset: usize,
    length: usize,
}

/// What a message counts for in Aeron's buffer, and here.
const fn size_of(length: usize) -> usize {
    length.saturating_add(OVERHEAD).next_multiple_of(ALIGNMENT)
}

impl Buffer {
    /// Messages in it.
    pub(super) fn len(&self) -> usize {
        self.messages.len()
    }

    /// Their bytes, as Aeron's ring buffer counts them.
    pub(super) const fn used(&self) -> usize {
        self.used
    }

    /// Takes a message, unless there would be more bytes than `max`.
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

    /// Moves what is there to the front where it is at most half: so each byte is moved once at most for each that has left.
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

    /// Lets the first one go; whether there was one.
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
