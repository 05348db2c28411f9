//! Flow control, which computes the sender's position limit from the status messages of its
//! receivers (spec 03 §3).
//!
//! The strategies differ in the receivers that they track. The sender is limited by the slowest of
//! those (03 §3.5), and while there is none, by the highest limit that any receiver has reported.
//!
//! This module does no I/O, and the caller passes in the time.

mod by_default;

pub use self::by_default::GroupFlowControl;
use super::{
    delegates::{FlowControlSettings, Tracked},
    event_log::{Code, StreamEvent, StreamLog},
};
use crate::frame::{GroupTag, StatusMessage};

/// The number of receivers for which memory is preallocated.
const RECEIVERS_RESERVED: usize = 64;
/// The maximum number of tracked receivers. Receiver ids come from the network, so further
/// receivers are ignored.
const RECEIVERS_MAX: usize = 1024;

/// The flow control of one publication, with the receivers whose positions limit it.
#[derive(Debug)]
pub(crate) struct FlowControl {
    tracked: Tracked,
    receivers: Vec<Receiver>,
    min_size: usize,
    timeout_ns: i64,
    is_setup_requested: bool,
    /// The sender limit at the time when a new receiver was last sent the SETUP that it requested.
    /// The limit stays frozen there for the receiver timeout, so that the new receiver can join.
    held: Option<FrozenLimit>,
    /// The event log for added and removed receivers.
    pub(crate) events: StreamLog,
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

impl FlowControl {
    pub(crate) fn new(settings: FlowControlSettings) -> Self {
        let (reserved, min_size) = match settings.tracked {
            Tracked::None => (0, 0),
            Tracked::All | Tracked::Tagged(_) => (RECEIVERS_RESERVED, settings.group_min_size),
        };
        Self {
            tracked: settings.tracked,
            receivers: Vec::with_capacity(reserved),
            min_size: usize::try_from(min_size).unwrap_or(0),
            timeout_ns: settings.receiver_timeout_ns,
            is_setup_requested: false,
            held: None,
            events: StreamLog::default(),
        }
    }

    /// Returns whether the receiver that has sent a status message belongs to the group.
    fn tracks(&self, message: &StatusMessage) -> bool {
        match self.tracked {
            Tracked::None => false,
            Tracked::All => true,
            Tracked::Tagged(tag) => message.group_tag == GroupTag::Present(tag),
        }
    }

    /// Handles a status message that reports `position`, and returns the new sender limit.
    pub(crate) fn on_status_message(
        &mut self,
        message: &StatusMessage,
        position: i64,
        limit: i64,
        now_ns: i64,
    ) -> i64 {
        let claimed = position + i64::from(message.receiver_window);
        let slowest = match self.tracked {
            Tracked::None => return limit.max(claimed),
            _ if self.tracks(message) => self.note(message, claimed, now_ns),
            _ => self.slowest(now_ns),
        };
        if !self.has_required_receivers() {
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

    /// Handles a duty cycle in which nothing was sent, and returns the new sender limit.
    #[inline]
    pub(crate) fn on_idle(&mut self, limit: i64, now_ns: i64) -> i64 {
        if self.receivers.is_empty() {
            return limit;
        }
        self.expire(now_ns);
        if self.receivers.is_empty() || !self.has_required_receivers() {
            return limit;
        }
        self.slowest(now_ns)
    }

    /// Removes the receivers that are leaving, or have been silent for the timeout.
    fn expire(&mut self, now_ns: i64) {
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
    }

    /// Records that a receiver has requested a SETUP.
    pub(crate) fn on_setup_requested(&mut self, message: &StatusMessage) {
        self.is_setup_requested |= self.tracks(message);
    }

    /// Records that a requested SETUP is being sent.
    pub(crate) fn on_setup_sent(&mut self, limit: i64, now_ns: i64) {
        if self.is_setup_requested && !self.receivers.is_empty() {
            self.held = Some(FrozenLimit {
                limit,
                since_ns: now_ns,
            });
        }
        self.is_setup_requested = false;
    }

    /// Records that a receiver has rejected the stream.
    pub(crate) fn on_error(&mut self, receiver_id: i64) {
        if let Some(receiver) = self
            .receivers
            .iter_mut()
            .find(|receiver| receiver.id == receiver_id)
        {
            receiver.is_leaving = true;
        }
    }

    /// Returns whether the publication has as many receivers as the strategy requires for a
    /// connection.
    pub(crate) fn has_required_receivers(&self) -> bool {
        self.receivers.len() >= self.min_size
    }

    /// Returns the number of tracked receivers.
    pub(crate) fn receivers(&self) -> usize {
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

    const TIMEOUT: i64 = 5_000_000_000;
    const TAG: i64 = 1001;

    fn tracking(tracked: Tracked, group_min_size: i32) -> FlowControl {
        FlowControl::new(FlowControlSettings {
            tracked,
            receiver_timeout_ns: TIMEOUT,
            group_min_size,
        })
    }

    fn message(receiver_id: i64, group_tag: GroupTag) -> StatusMessage {
        StatusMessage {
            flags: 0,
            session_id: 1,
            stream_id: 2,
            consumption_term_id: 0,
            consumption_term_offset: 0,
            receiver_window: 1_000,
            receiver_id,
            group_tag,
        }
    }

    fn untagged() -> [StatusMessage; 3] {
        [1, 2, 3].map(|receiver_id| message(receiver_id, GroupTag::Absent))
    }

    /// These strategies ignore the driver's group size.
    #[test]
    fn unicast_and_max_follow_the_fastest_receiver_and_never_lower_the_limit() {
        let mut flow = tracking(Tracked::None, 2);
        let [any, ..] = untagged();
        assert_eq!(flow.on_status_message(&any, 500, 0, 0), 1_500);
        assert_eq!(flow.on_status_message(&any, 100, 1_500, 0), 1_500);
        assert_eq!(flow.on_idle(1_500, i64::MAX), 1_500);
        assert!(flow.has_required_receivers());
        assert_eq!(flow.receivers(), 0);
    }

    /// Only receivers with the tag limit the sender and are counted. The publication is not
    /// connected until there are enough of them (03 §3.5).
    #[test]
    fn only_receivers_with_the_tag_hold_a_tagged_stream_back() {
        let mut flow = tracking(Tracked::Tagged(TAG), 1);
        let (mine, other) = (GroupTag::Present(TAG), GroupTag::Present(7));
        for tag in [other, GroupTag::Absent, GroupTag::OddLength] {
            assert_eq!(flow.on_status_message(&message(1, tag), 9_000, 0, 0), 0);
        }
        assert!(!flow.has_required_receivers());
        assert_eq!(flow.on_status_message(&message(2, mine), 0, 0, 0), 1_000);
        assert!(flow.has_required_receivers());
        assert_eq!(flow.receivers(), 1);
        let fast = message(1, other);
        assert_eq!(flow.on_status_message(&fast, 9_000, 1_000, 0), 1_000);
    }

    /// If no tagged receiver is present or required, any receiver advances the limit (03 §3.5.4).
    #[test]
    fn a_tagged_stream_without_tagged_receivers_follows_any() {
        let mut flow = tracking(Tracked::Tagged(TAG), 0);
        let [any, ..] = untagged();
        assert_eq!(flow.on_status_message(&any, 500, 0, 0), 1_500);
        assert_eq!(flow.on_status_message(&any, 700, 1_500, 0), 1_700);
        assert_eq!(flow.receivers(), 0);
    }

    /// The slowest receiver sets the limit until it has been silent for the timeout (03 §3.5).
    #[test]
    fn the_slowest_receiver_sets_the_limit_until_it_times_out() {
        let mut flow = tracking(Tracked::All, 0);
        let [slow, fast, _] = untagged();
        assert_eq!(flow.on_status_message(&slow, 0, 0, 0), 1_000);
        assert_eq!(flow.on_status_message(&fast, 500, 1_000, 0), 1_000);
        assert_eq!(flow.on_status_message(&fast, 5_000, 1_000, TIMEOUT), 1_000);
        assert_eq!(flow.on_idle(1_000, TIMEOUT), 1_000);
        assert_eq!(flow.on_idle(1_000, TIMEOUT + 1), 6_000);
        assert_eq!(flow.receivers(), 1);
    }

    /// A receiver that joins two windows behind does not hold the group back.
    #[test]
    fn a_late_joiner_far_behind_is_not_admitted() {
        let mut flow = tracking(Tracked::All, 0);
        let [first, far, near] = untagged();
        flow.on_status_message(&first, 10_000, 0, 0);
        assert_eq!(flow.on_status_message(&far, 7_999, 11_000, 0), 11_000);
        assert_eq!(flow.receivers(), 1);
        flow.on_status_message(&near, 9_500, 11_000, 0);
        assert_eq!(flow.receivers(), 2);
    }

    #[test]
    fn the_limit_holds_below_the_group_size_and_a_departed_receiver_is_removed_when_idle() {
        let mut flow = tracking(Tracked::All, 2);
        let [first, mut second, _] = untagged();
        assert_eq!(flow.on_status_message(&first, 0, 0, 0), 0);
        assert!(!flow.has_required_receivers());
        assert_eq!(flow.on_status_message(&second, 0, 0, 0), 1_000);
        assert!(flow.has_required_receivers());
        second.flags = StatusMessage::FLAG_EOS;
        flow.on_status_message(&second, 0, 1_000, 0);
        flow.on_idle(1_000, 1);
        assert!(!flow.has_required_receivers());
    }

    /// When a new receiver requests a SETUP, the sender limit must stay frozen until it joins or
    /// the receiver timeout expires (03 §3.5).
    #[test]
    fn the_limit_is_held_while_a_newcomer_joins() {
        let mut flow = tracking(Tracked::All, 0);
        let [old, new, _] = untagged();
        flow.on_status_message(&old, 0, 0, 0);
        flow.on_setup_requested(&new);
        flow.on_setup_sent(1_000, 10);
        assert_eq!(flow.on_status_message(&old, 900, 1_000, 11), 1_000);
        assert_eq!(
            flow.on_status_message(&old, 900, 1_000, 11 + TIMEOUT),
            1_900
        );
    }
}
