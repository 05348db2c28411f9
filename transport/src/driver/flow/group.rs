//! The `min` and `tagged` flow control strategies, which limit the sender to the slowest receiver
//! of a group (spec 03 §3.5).

use crate::{
    driver::{
        delegates::GroupSettings,
        event_log::{Code, StreamEvent, StreamLog},
    },
    frame::StatusMessage,
};

/// The number of receivers for which memory is preallocated.
const RECEIVERS_RESERVED: usize = 64;
/// The maximum number of tracked receivers. Receiver ids come from the network, so further
/// receivers are ignored.
const RECEIVERS_MAX: usize = 1024;

/// The receivers whose positions limit a publication.
#[derive(Debug)]
pub(crate) struct Group {
    receivers: Vec<Receiver>,
    min_size: usize,
    timeout_ns: i64,
    is_setup_requested: bool,
    /// The sender limit at the time when a new receiver was last sent the SETUP that it requested.
    /// The limit stays frozen there for the receiver timeout, so that the new receiver can join.
    held: Option<FrozenLimit>,
    pub(super) events: StreamLog,
}

#[derive(Debug)]
struct Receiver {
    id: i64,
    limit: i64,
    last_activity_ns: i64,
    is_leaving: bool,
}

#[derive(Clone, Copy, Debug)]
struct FrozenLimit {
    limit: i64,
    since_ns: i64,
}

impl Group {
    pub(super) fn new(settings: &GroupSettings) -> Self {
        Self {
            receivers: Vec::with_capacity(RECEIVERS_RESERVED),
            min_size: usize::try_from(settings.group_min_size).unwrap_or(0),
            timeout_ns: settings.receiver_timeout_ns,
            is_setup_requested: false,
            held: None,
            events: StreamLog::default(),
        }
    }

    /// Handles a status message that reports `position`, and returns the new sender limit.
    /// `matches` is whether the receiver belongs to the group.
    pub(super) fn on_status_message(
        &mut self,
        message: &StatusMessage,
        (position, matches): (i64, bool),
        limit: i64,
        now_ns: i64,
    ) -> i64 {
        let window = i64::from(message.receiver_window);
        let claimed = position + window;
        let slowest = if matches {
            self.note(message, claimed, now_ns)
        } else {
            self.slowest(now_ns)
        };
        if self.receivers.len() < self.min_size {
            limit
        } else if self.receivers.is_empty() {
            limit.max(claimed)
        } else {
            limit.max(slowest)
        }
    }

    /// Updates or adds a receiver of the group, and returns the limit of the slowest receiver.
    fn note(&mut self, message: &StatusMessage, claimed: i64, now_ns: i64) -> i64 {
        let known = self
            .receivers
            .iter_mut()
            .find(|receiver| receiver.id == message.receiver_id);
        if let Some(receiver) = known {
            receiver.is_leaving = message.is_end_of_stream();
            receiver.limit = claimed;
            receiver.last_activity_ns = now_ns;
            return self.slowest(now_ns);
        }
        let slowest = self.slowest(now_ns);
        // A new receiver that is more than a window behind the slowest one is not admitted, so that
        // it cannot stall the group.
        let keeps_up = claimed >= slowest.saturating_sub(message.receiver_window.into());
        let joins = self.receivers.is_empty() || keeps_up;
        if message.is_end_of_stream() || !joins || self.receivers.len() >= RECEIVERS_MAX {
            return slowest;
        }
        self.receivers.push(Receiver {
            id: message.receiver_id,
            limit: claimed,
            last_activity_ns: now_ns,
            is_leaving: false,
        });
        self.events
            .note(Code::ReceiverAdded, now_ns, || StreamEvent::Receiver {
                id: message.receiver_id,
                count: self.receivers.len(),
            });
        self.held = None;
        slowest.min(claimed)
    }

    pub(super) fn on_idle(&mut self, limit: i64, now_ns: i64) -> i64 {
        let timeout_ns = self.timeout_ns;
        let mut count = self.receivers.len();
        self.receivers.retain(|one| {
            let stays =
                !one.is_leaving && one.last_activity_ns.saturating_add(timeout_ns) >= now_ns;
            if !stays {
                count -= 1;
                let event = || StreamEvent::Receiver { id: one.id, count };
                self.events.note(Code::ReceiverRemoved, now_ns, event);
            }
            stays
        });
        if self.receivers.is_empty() || self.receivers.len() < self.min_size {
            return limit;
        }
        self.slowest(now_ns)
    }

    pub(super) fn on_setup_requested(&mut self) {
        self.is_setup_requested = true;
    }

    pub(super) fn on_setup_sent(&mut self, limit: i64, now_ns: i64) {
        if self.is_setup_requested && !self.receivers.is_empty() {
            self.held = Some(FrozenLimit {
                limit,
                since_ns: now_ns,
            });
        }
        self.is_setup_requested = false;
    }

    pub(super) fn on_error(&mut self, receiver_id: i64) {
        if let Some(receiver) = self
            .receivers
            .iter_mut()
            .find(|receiver| receiver.id == receiver_id)
        {
            receiver.is_leaving = true;
        }
    }

    pub(super) fn has_required(&self) -> bool {
        self.receivers.len() >= self.min_size
    }

    pub(super) fn receivers(&self) -> usize {
        self.receivers.len()
    }

    fn slowest(&mut self, now_ns: i64) -> i64 {
        if self
            .held
            .is_some_and(|held| now_ns - held.since_ns > self.timeout_ns)
        {
            self.held = None;
        }
        let held = self.held.map_or(i64::MAX, |held| held.limit);
        self.receivers
            .iter()
            .map(|receiver| receiver.limit)
            .fold(held, i64::min)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frame::GroupTag;

    const TIMEOUT: i64 = 5_000_000_000;

    fn group(min_size: i32) -> Group {
        Group::new(&GroupSettings {
            receiver_timeout_ns: TIMEOUT,
            group_min_size: min_size,
        })
    }

    fn message(receiver_id: i64, flags: u8) -> StatusMessage {
        StatusMessage {
            flags,
            session_id: 1,
            stream_id: 2,
            consumption_term_id: 0,
            consumption_term_offset: 0,
            receiver_window: 1_000,
            receiver_id,
            group_tag: GroupTag::Absent,
        }
    }

    /// The slowest receiver sets the limit until it has been silent for the timeout (03 §3.5).
    #[test]
    fn the_slowest_receiver_sets_the_limit_until_it_times_out() {
        let mut group = group(0);
        assert_eq!(
            group.on_status_message(&message(1, 0), (0, true), 0, 0),
            1_000
        );
        assert_eq!(
            group.on_status_message(&message(2, 0), (500, true), 1_000, 0),
            1_000
        );
        assert_eq!(
            group.on_status_message(&message(2, 0), (5_000, true), 1_000, TIMEOUT),
            1_000
        );
        assert_eq!(group.on_idle(1_000, TIMEOUT), 1_000);
        assert_eq!(group.on_idle(1_000, TIMEOUT + 1), 6_000);
        assert_eq!(group.receivers(), 1);
    }

    /// A receiver that joins two windows behind does not hold the group back.
    #[test]
    fn a_late_joiner_far_behind_is_not_admitted() {
        let mut group = group(0);
        group.on_status_message(&message(1, 0), (10_000, true), 0, 0);
        assert_eq!(
            group.on_status_message(&message(2, 0), (7_999, true), 11_000, 0),
            11_000
        );
        assert_eq!(group.receivers(), 1);
        group.on_status_message(&message(3, 0), (9_500, true), 11_000, 0);
        assert_eq!(group.receivers(), 2);
    }

    #[test]
    fn the_limit_holds_below_the_group_size_and_a_departed_receiver_is_removed_when_idle() {
        let mut group = group(2);
        assert_eq!(group.on_status_message(&message(1, 0), (0, true), 0, 0), 0);
        assert!(!group.has_required());
        assert_eq!(
            group.on_status_message(&message(2, 0), (0, true), 0, 0),
            1_000
        );
        assert!(group.has_required());
        group.on_status_message(&message(2, StatusMessage::FLAG_EOS), (0, true), 1_000, 0);
        group.on_idle(1_000, 1);
        assert!(!group.has_required());
    }

    /// When a new receiver requests a SETUP, the sender limit must stay frozen until it joins or
    /// the receiver timeout expires (03 §3.5).
    #[test]
    fn the_limit_is_held_while_a_newcomer_joins() {
        let mut group = group(0);
        group.on_status_message(&message(1, 0), (0, true), 0, 0);
        group.on_setup_requested();
        group.on_setup_sent(1_000, 10);
        assert_eq!(
            group.on_status_message(&message(1, 0), (900, true), 1_000, 11),
            1_000
        );
        assert_eq!(
            group.on_status_message(&message(1, 0), (900, true), 1_000, 11 + TIMEOUT),
            1_900
        );
    }
}
