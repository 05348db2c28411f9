//! The one queue of the messages that a client may have to send again. It passes from each of the
//! client's sessions to the next.
//!
//! | A message that is | is kept | and sent again |
//! |---|---|---|
//! | an offer | not at all | never |
//! | an offer with a window | until it is committed | after each new binding |
//! | a request | until the next one begins | when the client's state machine decides so |

use crate::consensus::{codecs::pack::PackBuffer, message_queue::MessageQueue};

/// The kept offers, oldest first, and then the request.
#[derive(Debug, Default)]
pub(crate) struct Unconfirmed {
    messages: MessageQueue,
    has_request: bool,
    /// The number of offers that the current leader has been sent, and their total length.
    sent: usize,
    sent_length: usize,
    /// The most offers in flight, if the client has a window.
    window: Option<usize>,
}

impl Unconfirmed {
    pub(crate) fn with_window(capacity: usize) -> Self {
        Self {
            window: Some(capacity.max(1)),
            ..Self::default()
        }
    }

    /// Returns the number of a window's offers that are in flight.
    #[inline]
    pub(super) const fn sent(&self) -> usize {
        self.sent
    }

    #[inline]
    pub(crate) fn is_full(&self) -> bool {
        self.window
            .is_some_and(|capacity| self.messages.len() >= capacity)
    }

    /// Returns whether there are offers that must be sent before any other message.
    #[inline]
    pub(super) fn has_unsent(&self) -> bool {
        self.sent + usize::from(self.has_request) < self.messages.len()
    }

    /// Returns the first unsent offer, or else the request.
    #[inline]
    pub(super) fn next(&mut self) -> &[u8] {
        self.messages.get(self.sent, self.sent_length)
    }

    /// Fills `pack` with a window's unsent offers, as far as they fit into a frame of `payload_max` bytes.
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

    /// Keeps a window's new offer, which is sent later.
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
        if self.window.is_some() {
            self.messages.push(0, &[message]);
            (self.sent, self.sent_length) = (self.sent + 1, self.messages.byte_len());
        }
    }

    /// Keeps a request in place of the last one. A client with a window sends none.
    #[inline]
    pub(crate) fn set_request(&mut self, request: &[u8]) {
        if self.window.is_none() {
            if std::mem::replace(&mut self.has_request, true) {
                self.messages.remove_last();
            }
            self.messages.push(0, &[request]);
        }
    }

    /// Forgets up to `count` of a window's offers in flight, because they are committed.
    #[inline]
    pub(super) fn confirm(&mut self, count: usize) {
        let (count, before) = (count.min(self.sent), self.messages.byte_len());
        self.messages.remove(count);
        self.sent -= count;
        self.sent_length -= before - self.messages.byte_len();
    }

    /// Has all of a window's offers sent again.
    pub(super) const fn rewind(&mut self) {
        (self.sent, self.sent_length) = (0, 0);
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Sends up to `count` unsent offers, and returns their bytes.
    pub(crate) fn resend(queue: &mut Unconfirmed, count: usize) -> Vec<u8> {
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
    fn a_window_keeps_no_request() {
        let mut queue = Unconfirmed::with_window(2);
        queue.on_offer(b"a");
        queue.set_request(b"refused");
        queue.on_offer(b"b");
        queue.rewind();
        assert_eq!(resend(&mut queue, 9), b"ab");
    }

    #[test]
    fn a_window_is_sent_again_whole_wherever_it_lies_in_the_ring() {
        let mut queue = Unconfirmed::with_window(3);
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
