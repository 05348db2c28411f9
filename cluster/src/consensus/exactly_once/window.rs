//! The offers that a caller keeps until it knows that they are committed (09 §19.4 O 8).

use std::{collections::VecDeque, ops::RangeInclusive};

use crate::consensus::{codecs::callers::Stamp, message_queue::MessageQueue};

/// A caller's unconfirmed offers, and how far it has received their responses.
#[derive(Debug)]
pub(crate) struct Window {
    capacity: usize,
    /// The number of committed messages, once the cluster has reported it.
    committed: Option<i64>,
    /// The messages after those, as far as they were sent since the last binding.
    sent: MessageQueue,
    /// The messages after `sent`, which an earlier leader or session has lost.
    pub(crate) unsent: VecDeque<Box<[u8]>>,
    /// For each service that reports, the number of messages whose responses have all arrived.
    answered: [Option<i64>; Stamp::SERVICES],
    /// The numbers of the messages whose responses are lost, until the application is told.
    pub(crate) lost: Option<RangeInclusive<i64>>,
}

impl Window {
    pub(crate) fn new(capacity: usize) -> Self {
        Self {
            capacity: capacity.max(1),
            committed: None,
            sent: MessageQueue::default(),
            unsent: VecDeque::new(),
            answered: [None; Stamp::SERVICES],
            lost: None,
        }
    }

    #[inline]
    pub(crate) const fn committed(&self) -> Option<i64> {
        self.committed
    }

    #[inline]
    pub(crate) fn is_full(&self) -> bool {
        self.sent.len() >= self.capacity
    }

    #[inline]
    pub(crate) fn on_sent(&mut self, message: &[u8]) {
        self.sent.push(0, &[message]);
    }

    /// Notes that a service has applied `count` messages, and that its responses to them have arrived.
    #[inline]
    pub(crate) fn on_applied(&mut self, service_id: i32, count: i64) {
        if self.has_sent(count) {
            self.on_answered(service_id, count);
            self.commit(count);
        }
    }

    /// Notes a response, which shows that those to all earlier messages have arrived.
    #[inline]
    pub(crate) fn on_response(&mut self, stamp: Stamp) {
        if self.has_sent(stamp.count) {
            self.on_answered(stamp.service_id, stamp.count - 1);
        }
    }

    /// Notes a service that will report from the next binding on, which has this count.
    pub(crate) fn on_service(&mut self, service_id: i32, count: i64) {
        if let Some(answered) = self.answered_by(service_id) {
            answered.get_or_insert(count);
        }
    }

    /// Takes the count of a new binding, which is not below [`Self::committed`]. All later messages
    /// must be sent again.
    pub(crate) fn settle(&mut self, count: i64) {
        self.commit(count);
        let mut lost = VecDeque::with_capacity(self.sent.len() + self.unsent.len());
        while let Some((_, parts)) = self.sent.front() {
            lost.push_back(parts.concat().into());
            self.sent.remove(1);
        }
        lost.append(&mut self.unsent);
        self.unsent = lost;
        let answered = self.answered.iter_mut().flatten();
        let least = answered.map(|it| std::mem::replace(it, count)).min();
        if let Some(least) = least.filter(|least| *least < count) {
            let first = self.lost.as_ref().map_or(least + 1, |it| *it.start());
            self.lost = Some(first..=count);
        }
    }

    #[inline]
    fn has_sent(&self, number: i64) -> bool {
        let last = self.committed.map(|it| it + self.sent.len() as i64);
        number > 0 && Some(number) <= last
    }

    #[inline]
    fn commit(&mut self, count: i64) {
        let before = self.committed.unwrap_or(count);
        self.sent.remove((count - before).max(0) as usize);
        self.committed = Some(before.max(count));
    }

    #[inline]
    fn on_answered(&mut self, service_id: i32, count: i64) {
        if let Some(answered) = self.answered_by(service_id) {
            *answered = (*answered).max(Some(count));
        }
    }

    #[inline]
    fn answered_by(&mut self, service_id: i32) -> Option<&mut Option<i64>> {
        self.answered.get_mut(usize::try_from(service_id).ok()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a window that was bound with the count 10, and has sent the messages 11 to 14.
    fn full() -> Window {
        let mut window = Window::new(4);
        window.on_service(0, 10);
        window.settle(10);
        assert_eq!(window.lost, None);
        (11..=14).for_each(|number| window.on_sent(&[number]));
        window
    }

    fn unsent(window: &Window) -> Vec<u8> {
        window.unsent.iter().map(|message| message[0]).collect()
    }

    #[test]
    fn a_report_makes_room_unless_it_counts_messages_that_were_not_sent() {
        let mut window = full();
        window.on_applied(0, 15);
        window.on_applied(0, 9);
        assert_eq!((window.is_full(), window.committed()), (true, Some(10)));
        window.on_applied(0, 11);
        assert_eq!((window.is_full(), window.committed()), (false, Some(11)));
    }

    #[test]
    fn a_second_failover_during_the_resending_keeps_the_order() {
        let mut window = full();
        window.settle(11);
        assert_eq!(unsent(&window), [12, 13, 14]);
        for _ in 0..2 {
            let message = window.unsent.pop_front().unwrap();
            window.on_sent(&message);
        }
        window.settle(12);
        assert_eq!(unsent(&window), [13, 14]);
        assert_eq!(window.lost, Some(11..=12));
    }

    #[test]
    fn the_lost_responses_begin_after_those_of_the_slowest_service() {
        let mut window = full();
        window.on_applied(0, 14);
        let (service_id, count) = (1, 13);
        window.on_response(Stamp { service_id, count });
        window.settle(14);
        assert_eq!(window.lost.take(), Some(13..=14));
        window.settle(14);
        assert_eq!(window.lost, None);
    }
}
