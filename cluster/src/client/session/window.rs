//! What a client with a window knows about the fate of its offers (09 §19.4 O 8).

use std::ops::RangeInclusive;

use super::unconfirmed::Unconfirmed;
use crate::consensus::codecs::callers::ResponseTag;

/// How far a caller's offers are committed, and how far it has received their responses. The later
/// offers are in its [`Unconfirmed`] queue.
#[derive(Debug, Default)]
pub(crate) struct Window {
    /// The number of committed messages, once the cluster has reported it.
    committed: Option<i64>,
    /// For each service that reports, the number of messages whose responses have all arrived.
    answered: [Option<i64>; ResponseTag::SERVICES],
    /// The numbers of the messages whose responses are lost, until the application is told.
    pub(crate) lost: Option<RangeInclusive<i64>>,
    /// Whether the client asks for a new caller if the one that it resumes has expired.
    pub(crate) may_renew: bool,
}

impl Window {
    #[inline]
    pub(crate) const fn committed(&self) -> Option<i64> {
        self.committed
    }

    /// Notes that a service has applied `count` messages, and that its responses to them have arrived.
    #[inline]
    pub(crate) fn on_applied(&mut self, service_id: i32, count: i64, queue: &mut Unconfirmed) {
        if self.has_sent(count, queue) {
            self.on_answered(service_id, count);
            self.commit(count, queue);
        }
    }

    /// Notes a response, which shows that those to all earlier messages have arrived.
    #[inline]
    pub(crate) fn on_response(&mut self, stamp: ResponseTag, queue: &Unconfirmed) {
        if self.has_sent(stamp.count, queue) {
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
    pub(crate) fn settle(&mut self, count: i64, queue: &mut Unconfirmed) {
        self.commit(count, queue);
        queue.rewind();
        let answered = self.answered.iter_mut().flatten();
        let least = answered.map(|it| std::mem::replace(it, count)).min();
        if let Some(least) = least.filter(|least| *least < count) {
            let first = self.lost.as_ref().map_or(least + 1, |it| *it.start());
            self.lost = Some(first..=count);
        }
    }

    #[inline]
    fn has_sent(&self, number: i64, queue: &Unconfirmed) -> bool {
        let last = self.committed.map(|it| it + queue.sent() as i64);
        number > 0 && Some(number) <= last
    }

    #[inline]
    fn commit(&mut self, count: i64, queue: &mut Unconfirmed) {
        let before = self.committed.unwrap_or(count);
        queue.confirm((count - before).max(0) as usize);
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
    use super::{super::unconfirmed::tests::resend, *};

    /// Returns a window that was bound with the count 10, and has sent the messages 11 to 14.
    fn full() -> (Window, Unconfirmed) {
        let (mut window, mut queue) = (Window::default(), Unconfirmed::with_window(4));
        window.on_service(0, 10);
        window.settle(10, &mut queue);
        assert_eq!(window.lost, None);
        (11..=14).for_each(|number| queue.on_offer(&[number]));
        (window, queue)
    }

    #[test]
    fn a_report_makes_room_unless_it_counts_messages_that_were_not_sent() {
        let (mut window, mut queue) = full();
        window.on_applied(0, 15, &mut queue);
        window.on_applied(0, 9, &mut queue);
        assert_eq!((queue.is_full(), window.committed()), (true, Some(10)));
        window.on_applied(0, 11, &mut queue);
        assert_eq!((queue.is_full(), window.committed()), (false, Some(11)));
    }

    #[test]
    fn a_second_failover_during_the_resending_keeps_the_order() {
        let (mut window, mut queue) = full();
        window.settle(11, &mut queue);
        assert_eq!(resend(&mut queue, 2), [12, 13]);
        window.settle(12, &mut queue);
        assert_eq!(resend(&mut queue, 9), [13, 14]);
        assert_eq!(window.lost, Some(11..=12));
    }

    #[test]
    fn the_lost_responses_begin_after_those_of_the_slowest_service() {
        let (mut window, mut queue) = full();
        window.on_applied(0, 14, &mut queue);
        let (service_id, count) = (1, 13);
        window.on_response(ResponseTag { service_id, count }, &queue);
        window.settle(14, &mut queue);
        assert_eq!(window.lost.take(), Some(13..=14));
        window.settle(14, &mut queue);
        assert_eq!(window.lost, None);
    }
}
