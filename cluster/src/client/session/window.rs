//! What a client with a window knows about the fate of its offers (09 §19.4 O 8, O 11).

use std::ops::RangeInclusive;

use super::{
    silences::{Silences, Verdict},
    unconfirmed::Unconfirmed,
};
use crate::consensus::codecs::callers::ResponseTag;

/// The members are told what has arrived once they keep about this many bytes of it, but at most at this interval.
const RECEIPT_LENGTH: usize = 32 << 10;
const RECEIPT_INTERVAL_NS: i64 = 10_000_000;
/// About what the members keep for a request beside its responses.
const REQUEST_LENGTH: usize = 8;

/// How far a caller's offers are committed, and how far it has received their responses. The later
/// offers are in its [`Unconfirmed`] queue.
#[derive(Debug, Default)]
pub(super) struct Window {
    /// The number of committed messages, once the cluster has reported it.
    committed: Option<i64>,
    /// The highest number that a service has responded to.
    answered: i64,
    /// What has arrived from each service that reports.
    services: [Option<Arrived>; ResponseTag::SERVICES],
    /// The numbers of the messages whose responses are lost, until the application is told.
    lost: Option<RangeInclusive<i64>>,
    /// Set once another service than the first reports.
    silences: Option<Silences>,
    /// The length of the outcomes since the last receipt, and the earliest time of the next one.
    unreceipted: usize,
    receipt_ns: Option<i64>,
}

/// What has arrived from one service.
#[derive(Clone, Copy, Debug, Default)]
struct Arrived {
    /// The number of messages whose responses have all arrived, or are reported as lost.
    count: i64,
    /// The numbers of responses and of errors to the next message.
    partial: [u32; 2],
    /// While the service repeats outcomes, how many of those it has yet to pass.
    ahead: Option<[u32; 2]>,
}

impl Arrived {
    #[inline]
    fn advance(&mut self, count: i64) {
        if count > self.count {
            (self.count, self.partial) = (count, [0; 2]);
            self.ahead = self.ahead.and(Some([0; 2]));
        }
    }
}

impl Window {
    #[inline]
    pub(super) const fn committed(&self) -> Option<i64> {
        self.committed
    }

    /// Returns how many messages the cluster has shown to be committed. A response shows that before any report does.
    pub(super) fn confirmed(&self) -> i64 {
        self.answered.max(self.committed.unwrap_or(0))
    }

    /// Returns the number of messages whose outcomes have all arrived, once the cluster has accepted the client.
    pub(super) fn received(&self) -> Option<i64> {
        let counts = self.services.iter().flatten().map(|it| it.count);
        self.committed.and_then(|_| counts.min())
    }

    /// Notes that a service has applied `count` messages, and that its responses to them have arrived.
    #[inline]
    pub(super) fn on_applied(&mut self, service_id: i32, count: i64, queue: &mut Unconfirmed) {
        let has_sent = self.has_sent(count, queue);
        self.note_service(service_id);
        if let Some(arrived) = self.service(service_id) {
            arrived.iter_mut().for_each(|it| it.ahead = None);
            // The first report of a further service may follow the binding.
            if has_sent || count == 0 {
                arrived.get_or_insert_default().advance(count);
            }
        }
        if has_sent {
            self.commit(count, queue);
        }
    }

    /// Notes a response or an error, which shows that those to all earlier messages have arrived. Returns whether it
    /// is new, and not a repetition.
    #[inline]
    pub(super) fn on_response(
        &mut self,
        tag: ResponseTag,
        reply: Result<&[u8], &str>,
        queue: &Unconfirmed,
    ) -> bool {
        if !self.has_sent(tag.count, queue) {
            return true;
        }
        self.answered = self.answered.max(tag.count);
        self.unreceipted += reply.map_or_else(str::len, <[u8]>::len);
        let Some(arrived) = self.service(tag.service_id) else {
            return true;
        };
        let (arrived, kind) = (arrived.get_or_insert_default(), usize::from(reply.is_err()));
        arrived.advance(tag.count - 1);
        if tag.count <= arrived.count {
            // The service has sent it between two messages, unless it repeats.
            return arrived.ahead.is_none();
        }
        if let Some(ahead) = arrived.ahead.as_mut().filter(|it| it[kind] > 0) {
            ahead[kind] -= 1;
            return false;
        }
        arrived.partial[kind] = arrived.partial[kind].saturating_add(1);
        if self.silences.is_some() {
            self.note(tag.count..=tag.count, Verdict::Answered, self.received());
        }
        true
    }

    #[inline]
    fn note_service(&mut self, service_id: i32) {
        if service_id != 0 {
            self.silences.get_or_insert_default();
        }
    }

    fn note(&mut self, numbers: RangeInclusive<i64>, verdict: Verdict, received: Option<i64>) {
        if let Some((silences, received)) = self.silences.as_mut().zip(received) {
            silences.note(numbers, verdict, received);
        }
    }

    /// Returns whether the application has yet to be told of lost responses.
    #[inline]
    pub(super) fn has_lost(&mut self) -> bool {
        if self.lost.is_none()
            && let Some(received) = self.silences.as_ref().and_then(|_| self.received())
        {
            self.lost = self.silences.as_mut().and_then(|it| it.take(received));
        }
        self.lost.is_some()
    }

    /// Returns the next messages whose responses are lost, for the application.
    #[inline]
    pub(super) fn take_lost(&mut self) -> Option<RangeInclusive<i64>> {
        self.has_lost().then(|| self.lost.take())?
    }

    /// Notes that a service repeats its outcomes from the number `first` on, up to its next report.
    pub(super) fn on_repeating(&mut self, service_id: i32, first: i64, queue: &Unconfirmed) {
        let last_unknown = first.saturating_sub(1);
        self.note_service(service_id);
        if self.has_sent(last_unknown, queue) {
            self.lose(service_id, 0..=last_unknown);
        }
        if let Some(Some(arrived)) = self.service(service_id) {
            arrived.ahead = Some(arrived.partial);
        }
    }

    /// Notes that a service cannot repeat responses to these messages. Returns those for which that is a loss.
    /// If it `is_silent` and has given none, that depends on the other services.
    pub(super) fn on_not_kept(
        &mut self,
        service_id: i32,
        is_silent: bool,
        numbers: RangeInclusive<i64>,
        queue: &Unconfirmed,
    ) -> Option<RangeInclusive<i64>> {
        if !self.has_sent(*numbers.end(), queue) {
            return None;
        } else if !is_silent || self.silences.is_none() {
            return self.lose(service_id, numbers);
        }
        let received = self.received();
        let passed = self.pass(service_id, numbers)?;
        self.note(passed, Verdict::Silent, received);
        None
    }

    /// Moves a service past these messages, and returns those that it had not passed.
    fn pass(
        &mut self,
        service_id: i32,
        numbers: RangeInclusive<i64>,
    ) -> Option<RangeInclusive<i64>> {
        let arrived = self.service(service_id)?.as_mut()?;
        let (first, last) = (*numbers.start().max(&(arrived.count + 1)), *numbers.end());
        (first <= last).then(|| arrived.advance(last))?;
        Some(first..=last)
    }

    /// Gives up a service's responses to these messages, and returns those that had not arrived.
    fn lose(
        &mut self,
        service_id: i32,
        numbers: RangeInclusive<i64>,
    ) -> Option<RangeInclusive<i64>> {
        let received = self.received();
        let (first, last) = self.pass(service_id, numbers)?.into_inner();
        self.note(first..=last, Verdict::Answered, received);
        self.lost = Some(match self.lost.take() {
            Some(earlier) => first.min(*earlier.start())..=last.max(*earlier.end()),
            None => first..=last,
        });
        Some(first..=last)
    }

    /// Notes a service's first report in a new binding, which has this count and ends what it repeats.
    pub(super) fn on_service(&mut self, service_id: i32, count: i64) {
        self.note_service(service_id);
        if let Some(arrived) = self.service(service_id)
            && arrived.is_none_or(|it| it.ahead.is_some())
        {
            *arrived = Some(Arrived {
                count,
                ..Arrived::default()
            });
        }
    }

    /// Takes the count of a new binding, which is not below [`Self::committed`]. All later messages
    /// must be sent again. Unless the leader's services repeat them, the missing responses are lost.
    pub(super) fn settle(&mut self, count: i64, are_repeated: bool, queue: &mut Unconfirmed) {
        self.commit(count, queue);
        queue.rewind();
        for service_id in 0..ResponseTag::SERVICES as i32 {
            if !are_repeated {
                self.lose(service_id, 0..=count);
            }
            if let Some(Some(arrived)) = self.service(service_id) {
                arrived.count = arrived.count.min(count);
            }
        }
    }

    /// Returns the count for a receipt, if one is due. With `is_last`, it is due if anything has arrived.
    #[inline]
    pub(super) fn due_receipt(&self, is_last: bool, now_ns: i64) -> Option<i64> {
        let is_due = match is_last {
            true => self.unreceipted > 0,
            false => {
                self.unreceipted >= RECEIPT_LENGTH && self.receipt_ns.is_none_or(|it| now_ns >= it)
            }
        };
        is_due.then(|| self.received())?
    }

    pub(super) const fn on_receipt_sent(&mut self, now_ns: i64) {
        self.unreceipted = 0;
        self.receipt_ns = Some(now_ns.saturating_add(RECEIPT_INTERVAL_NS));
    }

    #[inline]
    fn has_sent(&self, number: i64, queue: &Unconfirmed) -> bool {
        // Nothing is sent before the cluster has reported a count.
        let last = self.committed.map(|it| it + queue.sent() as i64);
        number > 0 && last.is_some_and(|last| number <= last)
    }

    #[inline]
    fn commit(&mut self, count: i64, queue: &mut Unconfirmed) {
        let before = self.committed.unwrap_or(count);
        let confirmed = (count - before).max(0) as usize;
        queue.confirm(confirmed);
        self.unreceipted += confirmed * REQUEST_LENGTH;
        self.committed = Some(before.max(count));
    }

    #[inline]
    fn service(&mut self, service_id: i32) -> Option<&mut Option<Arrived>> {
        self.services.get_mut(usize::try_from(service_id).ok()?)
    }
}

#[cfg(test)]
mod tests {
    use super::{super::unconfirmed::tests::resend, *};

    const RESPONSE: Result<&[u8], &str> = Ok(b"response");
    const ERROR: Result<&[u8], &str> = Err("error");

    /// Returns a window that was bound with the count 10, and has sent the messages 11 to 14.
    fn full() -> (Window, Unconfirmed) {
        let (mut window, mut queue) = (Window::default(), Unconfirmed::with_capacity(4));
        window.on_service(0, 10);
        window.settle(10, false, &mut queue);
        assert_eq!(window.lost, None);
        (11..=14).for_each(|number| queue.on_offer(&[number]));
        (window, queue)
    }

    /// Passes replies of service 0 to the window, and returns which of them are new.
    fn arrive<const N: usize>(
        window: &mut Window,
        queue: &Unconfirmed,
        replies: [(i64, Result<&[u8], &str>); N],
    ) -> [bool; N] {
        let service_id = 0;
        replies.map(|(count, it)| window.on_response(ResponseTag { service_id, count }, it, queue))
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
        window.settle(11, false, &mut queue);
        assert_eq!(resend(&mut queue, 2), [12, 13]);
        window.settle(12, false, &mut queue);
        assert_eq!(resend(&mut queue, 9), [13, 14]);
        assert_eq!(window.lost, Some(11..=12));
    }

    #[test]
    fn the_lost_responses_begin_after_those_of_the_slowest_service() {
        let (mut window, mut queue) = full();
        window.on_applied(0, 14, &mut queue);
        let (service_id, count) = (1, 13);
        window.on_response(ResponseTag { service_id, count }, RESPONSE, &queue);
        assert_eq!(window.received(), Some(12));
        window.settle(14, false, &mut queue);
        assert_eq!(window.lost.take(), Some(13..=14));
        window.settle(14, false, &mut queue);
        assert_eq!(window.lost, None);
    }

    #[test]
    fn each_reply_is_new_once_however_often_its_repetition_is_cut_short() {
        let (mut window, mut queue) = full();
        let first = [(11, RESPONSE), (12, RESPONSE)];
        assert_eq!(arrive(&mut window, &queue, first), [true; 2]);
        window.on_repeating(0, 11, &queue);
        let second = [(11, RESPONSE), (12, RESPONSE), (12, RESPONSE)];
        assert_eq!(arrive(&mut window, &queue, second), [false, false, true]);
        window.on_repeating(0, 12, &queue);
        let third = [(12, RESPONSE), (12, RESPONSE), (12, ERROR), (13, RESPONSE)];
        let are_new = arrive(&mut window, &queue, third);
        assert_eq!(are_new, [false, false, true, true]);
        window.on_service(0, 13);
        window.settle(13, true, &mut queue);
        assert_eq!((window.received(), window.lost.take()), (Some(13), None));
        // A timer's message has the number of the last request.
        assert_eq!(arrive(&mut window, &queue, [(13, RESPONSE)]), [true]);
    }

    #[test]
    fn only_what_is_neither_received_nor_repeated_is_lost() {
        let (mut window, mut queue) = full();
        window.on_applied(0, 11, &mut queue);
        window.on_repeating(0, 13, &queue);
        assert_eq!(window.lost.take(), Some(12..=12));
        assert_eq!(window.on_not_kept(0, false, 11..=12, &queue), None);
        assert_eq!(window.on_not_kept(0, false, 12..=13, &queue), Some(13..=13));
        assert_eq!(window.on_not_kept(0, false, 14..=15, &queue), None);
        assert_eq!(arrive(&mut window, &queue, [(14, ERROR)]), [true]);
    }

    #[test]
    fn a_slower_service_repeats_its_outcomes_after_the_binding() {
        let (mut window, mut queue) = full();
        window.on_applied(1, 11, &mut queue);
        window.on_repeating(1, 11, &queue);
        window.on_service(1, 14);
        window.settle(14, true, &mut queue);
        assert_eq!(window.received(), Some(10));
        window.on_repeating(0, 11, &queue);
        assert_eq!(arrive(&mut window, &queue, [(11, RESPONSE)]), [true]);
        window.on_applied(0, 14, &mut queue);
        assert_eq!((window.received(), window.lost), (Some(14), None));
    }

    #[test]
    fn a_receipt_is_due_after_many_bytes_and_at_the_end() {
        let (mut window, mut queue) = full();
        assert_eq!(window.due_receipt(true, 0), None);
        window.on_applied(0, 11, &mut queue);
        let due = [false, true].map(|is_last| window.due_receipt(is_last, 0));
        assert_eq!(due, [None, Some(11)]);
        window.on_receipt_sent(0);
        arrive(&mut window, &queue, [(13, Ok(&[0; RECEIPT_LENGTH]))]);
        let due = [1, RECEIPT_INTERVAL_NS].map(|now_ns| window.due_receipt(false, now_ns));
        assert_eq!(due, [None, Some(12)]);
    }
}
