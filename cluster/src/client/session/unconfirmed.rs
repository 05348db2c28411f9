//! The offers that a client with a window keeps until they are committed, and sends again after each new binding.

use crate::consensus::{codecs::pack::PackBuffer, message_queue::MessageQueue};

/// The kept offers, oldest first.
#[derive(Debug)]
pub(super) struct Unconfirmed {
    messages: MessageQueue,
    /// The number of offers that the current leader has been sent, and their total length.
    sent: usize,
    sent_length: usize,
    /// The most offers in flight.
    capacity: usize,
}

impl Unconfirmed {
    pub(super) fn with_capacity(capacity: usize) -> Self {
        Self {
            messages: MessageQueue::default(),
            sent: 0,
            sent_length: 0,
            capacity: capacity.max(1),
        }
    }

    /// Returns the number of the offers that are in flight.
    #[inline]
    pub(super) const fn sent(&self) -> usize {
        self.sent
    }

    #[inline]
    pub(super) fn is_full(&self) -> bool {
        self.messages.len() >= self.capacity
    }

    /// Returns whether there are offers that must be sent before any other message.
    #[inline]
    pub(super) fn has_unsent(&self) -> bool {
        self.sent < self.messages.len()
    }

    /// Returns the first unsent offer.
    #[inline]
    pub(super) fn next(&mut self) -> &[u8] {
        self.messages.get(self.sent, self.sent_length)
    }

    /// Fills `pack` with the unsent offers, as far as they fit into a frame of `payload_max` bytes.
    #[inline]
    pub(super) fn pack_unsent(&self, pack: &mut PackBuffer, payload_max: usize) {
        pack.clear();
        let mut offset = self.sent_length;
        while let Some([head, rest]) = self.messages.parts(self.sent + pack.count(), offset)
            && pack.has_room(head.len() + rest.len(), payload_max)
        {
            pack.push(head, rest);
            offset += head.len() + rest.len();
        }
    }

    /// Notes that the first unsent offers have been sent in this pack.
    #[inline]
    pub(super) const fn on_packed(&mut self, pack: &PackBuffer) {
        self.sent += pack.count();
        self.sent_length += pack.items_length();
    }

    /// Keeps a new offer, which is sent later.
    #[inline]
    pub(super) fn add_unsent(&mut self, message: &[u8]) {
        self.messages.push(0, &[message]);
    }

    /// Notes that the first unsent offer has been sent.
    pub(super) fn on_resent(&mut self) {
        self.sent_length += self.next().len();
        self.sent += 1;
    }

    /// Notes that a new offer has been sent.
    #[inline]
    pub(super) fn on_offer(&mut self, message: &[u8]) {
        self.messages.push(0, &[message]);
        (self.sent, self.sent_length) = (self.sent + 1, self.messages.byte_len());
    }

    /// Forgets up to `count` of the offers in flight, because they are committed.
    #[inline]
    pub(super) fn confirm(&mut self, count: usize) {
        let (count, before) = (count.min(self.sent), self.messages.byte_len());
        self.messages.remove(count);
        self.sent -= count;
        self.sent_length -= before - self.messages.byte_len();
    }

    /// Has all of the offers sent again.
    pub(super) const fn rewind(&mut self) {
        (self.sent, self.sent_length) = (0, 0);
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Sends up to `count` unsent offers, and returns their bytes.
    pub(in crate::client::session) fn resend(queue: &mut Unconfirmed, count: usize) -> Vec<u8> {
        let mut bytes = Vec::new();
        for _ in 0..count {
            if queue.has_unsent() {
                bytes.extend(queue.next());
                queue.on_resent();
            }
        }
        bytes
    }

    #[test]
    fn a_window_is_sent_again_whole_wherever_it_lies_in_the_ring() {
        let mut queue = Unconfirmed::with_capacity(3);
        for number in 0..200_u8 {
            queue.confirm(usize::from(queue.is_full()));
            queue.on_offer(&[number; 7]);
            if number % 5 == 4 {
                queue.rewind();
                let mut bytes = resend(&mut queue, 2);
                queue.confirm(usize::from(number % 2));
                bytes.extend(resend(&mut queue, 9));
                assert_eq!(bytes, [2, 1, 0].map(|it| [number - it; 7]).concat());
            }
        }
    }
}
