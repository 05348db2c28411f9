//! A queue of messages in one ring buffer, which allocates only while it grows.

use std::collections::VecDeque;

/// Messages in the order of their arrival, each with a number of its owner's choice.
#[derive(Debug, Default)]
pub(crate) struct MessageQueue {
    bytes: VecDeque<u8>,
    /// The length and the tag of each message.
    messages: VecDeque<(usize, i64)>,
}

impl MessageQueue {
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.messages.len()
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    /// Returns the total length of the messages.
    #[inline]
    pub(crate) fn byte_len(&self) -> usize {
        self.bytes.len()
    }

    /// Appends the message that consists of `parts`.
    #[inline]
    pub(crate) fn push(&mut self, tag: i64, parts: &[&[u8]]) {
        let before = self.bytes.len();
        parts.iter().for_each(|part| self.bytes.extend(*part));
        self.messages.push_back((self.bytes.len() - before, tag));
    }

    /// Returns the oldest message's tag, and its bytes in two parts.
    #[inline]
    pub(crate) fn front(&self) -> Option<(i64, [&[u8]; 2])> {
        Some((self.messages.front()?.1, self.parts(0, 0)?))
    }

    /// Returns the message with this index in two parts. `offset` is the length of those before it.
    #[inline]
    pub(crate) fn parts(&self, index: usize, offset: usize) -> Option<[&[u8]; 2]> {
        let end = offset + self.messages.get(index)?.0;
        let (first, second) = self.bytes.as_slices();
        let split = first.len();
        Some([
            &first[offset.min(split)..end.min(split)],
            &second[offset.max(split) - split..end.max(split) - split],
        ])
    }

    /// Passes each message with its tag to `handler`, and removes all.
    #[inline]
    pub(crate) fn drain(&mut self, mut handler: impl FnMut(i64, &[u8])) {
        let mut rest = &*self.bytes.make_contiguous();
        for (length, tag) in self.messages.drain(..) {
            let message;
            (message, rest) = rest.split_at(length);
            handler(tag, message);
        }
        self.bytes.clear();
    }

    /// Returns the message with this index, or no bytes. `offset` is the length of those before it.
    #[inline]
    pub(crate) fn get(&mut self, index: usize, offset: usize) -> &[u8] {
        let length = self.messages.get(index).map_or(0, |it| it.0);
        &self.bytes.make_contiguous()[offset..offset + length]
    }

    /// Removes up to `count` of the oldest messages.
    #[inline]
    pub(crate) fn remove(&mut self, count: usize) {
        let removed = self.messages.drain(..count.min(self.messages.len()));
        let length: usize = removed.map(|(length, _)| length).sum();
        self.bytes.drain(..length);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_stay_whole_across_the_end_of_the_ring_and_nothing_is_allocated() {
        let mut queue = MessageQueue::default();
        let mut split = 0;
        let mut run = |numbers: std::ops::Range<i64>| {
            for number in numbers {
                let (head, rest) = ([7], [number as u8; 40]);
                queue.push(number, &[&head, &rest[..number as usize % 41]]);
                if queue.len() > 5 {
                    let (tag, [first, second]) = queue.front().unwrap();
                    let expected = [7].into_iter().chain((0..tag % 41).map(|_| tag as u8));
                    assert!(first.iter().chain(second).copied().eq(expected));
                    assert_eq!(tag, number - 5);
                    split += usize::from(!second.is_empty());
                    queue.remove(1);
                }
            }
        };
        run(0..100);
        let allocations = taranis_runtime::testing::allocations(|| run(100..1_000));
        assert_eq!(allocations.here, 0);
        assert!(split > 0);
    }
}
