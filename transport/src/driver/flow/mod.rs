//! Flow control, which computes the sender's position limit from the status messages of its
//! receivers (spec 03 §3).
//!
//! This module does no I/O, and the caller passes in the time.

mod by_default;
mod group;

pub use self::by_default::GroupFlowControl;
use self::group::Group;
use super::{delegates::FlowControlSettings, event_log::StreamLog};
use crate::frame::{GroupTag, StatusMessage};

/// The retransmission limits in receiver windows, for unicast and for a group (03 §3.2, §3.3).
const UNICAST_RETRANSMIT_WINDOWS: i64 = 16;
const GROUP_RETRANSMIT_WINDOWS: i64 = 4;

/// The flow control strategy of one publication, with its state.
#[derive(Debug)]
pub(crate) enum FlowControl {
    /// Uses the limit of the single receiver.
    Unicast,
    /// Uses the highest limit that any receiver has reported.
    Max,
    /// Uses the limit of the slowest receiver.
    Min(Group),
    /// Uses the limit of the slowest receiver that has the group tag.
    Tagged { group: Group, tag: i64 },
}

impl FlowControl {
    pub(crate) fn new(settings: &FlowControlSettings) -> Self {
        match settings {
            FlowControlSettings::Unicast => Self::Unicast,
            FlowControlSettings::Max => Self::Max,
            FlowControlSettings::Min(settings) => Self::Min(Group::new(settings)),
            FlowControlSettings::Tagged { group, tag } => Self::Tagged {
                group: Group::new(group),
                tag: *tag,
            },
        }
    }

    /// Sets the event log for added and removed receivers, if the strategy tracks receivers.
    pub(crate) fn log_to(&mut self, events: &StreamLog) {
        if let Self::Min(group) | Self::Tagged { group, .. } = self {
            group.events = events.clone();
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
        match self {
            Self::Unicast | Self::Max => limit.max(claimed),
            Self::Min(group) => group.on_status_message(message, (position, true), limit, now_ns),
            Self::Tagged { group, tag } => {
                let matches = message.group_tag == GroupTag::Present(*tag);
                group.on_status_message(message, (position, matches), limit, now_ns)
            }
        }
    }

    /// Handles a duty cycle in which nothing was sent, and returns the new sender limit.
    pub(crate) fn on_idle(&mut self, limit: i64, now_ns: i64) -> i64 {
        match self {
            Self::Unicast | Self::Max => limit,
            Self::Min(group) | Self::Tagged { group, .. } => group.on_idle(limit, now_ns),
        }
    }

    /// Records that a receiver has requested a SETUP.
    pub(crate) fn on_setup_requested(&mut self, message: &StatusMessage) {
        match self {
            Self::Unicast | Self::Max => {}
            Self::Min(group) => group.on_setup_requested(),
            Self::Tagged { group, tag } => {
                if message.group_tag == GroupTag::Present(*tag) {
                    group.on_setup_requested();
                }
            }
        }
    }

    /// Records that a requested SETUP is being sent.
    pub(crate) fn on_setup_sent(&mut self, limit: i64, now_ns: i64) {
        match self {
            Self::Unicast | Self::Max => {}
            Self::Min(group) | Self::Tagged { group, .. } => group.on_setup_sent(limit, now_ns),
        }
    }

    /// Records that a receiver has rejected the stream.
    pub(crate) fn on_error(&mut self, receiver_id: i64) {
        match self {
            Self::Unicast | Self::Max => {}
            Self::Min(group) | Self::Tagged { group, .. } => group.on_error(receiver_id),
        }
    }

    /// Returns whether the publication has as many receivers as the strategy requires for a
    /// connection.
    pub(crate) fn has_required_receivers(&self) -> bool {
        match self {
            Self::Unicast | Self::Max => true,
            Self::Min(group) | Self::Tagged { group, .. } => group.has_required(),
        }
    }

    /// Returns the number of tracked receivers, or `None` if the strategy does not track them.
    pub(crate) fn receivers(&self) -> Option<usize> {
        match self {
            Self::Unicast | Self::Max => None,
            Self::Min(group) | Self::Tagged { group, .. } => Some(group.receivers()),
        }
    }

    /// Returns the maximum length of a retransmission, in initial windows.
    pub(crate) fn retransmit_windows(&self) -> i64 {
        match self {
            Self::Unicast => UNICAST_RETRANSMIT_WINDOWS,
            Self::Max | Self::Min(_) | Self::Tagged { .. } => GROUP_RETRANSMIT_WINDOWS,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::delegates::GroupSettings;

    const TIMEOUT: i64 = 5_000_000_000;

    fn tagged(min_size: i32) -> FlowControl {
        let group = GroupSettings {
            receiver_timeout_ns: TIMEOUT,
            group_min_size: min_size,
        };
        FlowControl::new(&FlowControlSettings::Tagged { group, tag: 1001 })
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

    #[test]
    fn unicast_and_max_follow_the_fastest_receiver_and_never_lower_the_limit() {
        for settings in [FlowControlSettings::Unicast, FlowControlSettings::Max] {
            let mut flow = FlowControl::new(&settings);
            let any = message(1, GroupTag::Absent);
            assert_eq!(flow.on_status_message(&any, 500, 0, 0), 1_500);
            assert_eq!(flow.on_status_message(&any, 100, 1_500, 0), 1_500);
            assert_eq!(flow.on_idle(1_500, i64::MAX), 1_500);
            assert!(flow.has_required_receivers());
            assert_eq!(flow.receivers(), None);
        }
    }

    /// Only receivers with the tag limit the sender and are counted. The publication is not
    /// connected until there are enough of them (03 §3.5).
    #[test]
    fn only_receivers_with_the_tag_hold_a_tagged_stream_back() {
        let mut flow = tagged(1);
        let (mine, other) = (GroupTag::Present(1001), GroupTag::Present(7));
        for tag in [other, GroupTag::Absent, GroupTag::OddLength] {
            assert_eq!(flow.on_status_message(&message(1, tag), 9_000, 0, 0), 0);
        }
        assert!(!flow.has_required_receivers());
        assert_eq!(flow.on_status_message(&message(2, mine), 0, 0, 0), 1_000);
        assert!(flow.has_required_receivers());
        assert_eq!(flow.receivers(), Some(1));
        let fast = message(1, other);
        assert_eq!(flow.on_status_message(&fast, 9_000, 1_000, 0), 1_000);
    }

    /// If no tagged receiver is present or required, any receiver advances the limit (03 §3.5.4).
    #[test]
    fn a_tagged_stream_without_tagged_receivers_follows_any() {
        let mut flow = tagged(0);
        let any = message(1, GroupTag::Absent);
        assert_eq!(flow.on_status_message(&any, 500, 0, 0), 1_500);
        assert_eq!(flow.on_status_message(&any, 700, 1_500, 0), 1_700);
        assert_eq!(flow.receivers(), Some(0));
    }
}
