//! The read-only context of an election step: the settings, the time, and the positions of the
//! local log and its recording.

use super::{commit_pacing::CommitPacing, restore::FirstSource};
use crate::consensus::{recorded::Recorded, rules::Rules};

/// The election's settings, which are fixed for the life of a node. Durations are in nanoseconds.
#[derive(Clone, Debug)]
pub struct Settings {
    /// This member's id, which must be in `members`.
    pub member_id: i32,
    /// The ids of all members, in ascending order.
    pub members: Vec<i32>,
    /// The consensus rules: Aeron's original ones or a stricter set. They must be the same on all
    /// members.
    pub rules: Rules,
    /// The only member that may become a candidate (`aeron.cluster.appointed.leader.id`).
    pub appointed_leader: Option<i32>,
    /// Whether to trust this node's state for one start, although its files look new or incomplete
    /// (spec 09 §19.4 D).
    ///
    /// This is needed to start a new cluster without all of its members. Never leave it set: the
    /// node would also be trusted after its disk had been replaced.
    pub bootstrap: bool,
    /// How long a leader may be silent before it is presumed lost (`leaderHeartbeatTimeout`).
    pub leader_heartbeat_timeout_ns: i64,
    /// The interval between heartbeats (`leaderHeartbeatInterval`).
    pub leader_heartbeat_interval_ns: i64,
    /// How long the first canvass waits for all members (`startupCanvassTimeout`).
    pub startup_canvass_timeout_ns: i64,
    /// How long a ballot may last (`electionTimeout`).
    pub election_timeout_ns: i64,
    /// The interval between canvass messages (`electionStatusInterval`).
    pub election_status_interval_ns: i64,
    /// The distance in bytes from the end of a catch-up at which the live destination is added:
    /// min(term length / 4, 32 MiB).
    pub live_join_window: i64,
    /// The application version, which is sent in `NewLeadershipTerm`.
    pub app_version: i32,
    /// Whether a doubtful tail is compared with other copies. It is then cut off only after
    /// `ExecutorInput::TailUnconfirmed`.
    pub compares_tail: bool,
    /// If this node has found data missing, the position up to which it knows that data to be committed
    /// (spec 09 §19.4 A).
    pub missing_data: Option<i64>,
    /// When a leader sends a new commit position.
    pub commit_pacing: CommitPacing,
    /// What an empty member fetches first.
    pub first_source: FirstSource,
}

impl Settings {
    /// Creates settings with Aeron's defaults (spec 09 §0.1) for member `member_id` of `members`.
    #[must_use]
    pub fn new(member_id: i32, mut members: Vec<i32>) -> Self {
        members.sort_unstable();
        members.dedup();
        Self {
            member_id,
            members,
            rules: Rules::default(),
            appointed_leader: None,
            bootstrap: false,
            leader_heartbeat_timeout_ns: 10_000_000_000,
            leader_heartbeat_interval_ns: 200_000_000,
            startup_canvass_timeout_ns: 60_000_000_000,
            election_timeout_ns: 1_000_000_000,
            election_status_interval_ns: 100_000_000,
            live_join_window: 16 * 1024 * 1024,
            app_version: 1,
            compares_tail: false,
            missing_data: None,
            commit_pacing: CommitPacing::default(),
            first_source: FirstSource::default(),
        }
    }

    /// Returns how long a node that may have lost its state waits for silent members (spec 09 §19.4
    /// D 1).
    #[must_use]
    pub(crate) const fn silence_ns(&self) -> i64 {
        self.election_timeout_ns + 2 * self.leader_heartbeat_timeout_ns
    }
}

/// The state of the follower's log image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Image {
    /// The position received so far.
    pub position: i64,
    /// Whether the image has been closed.
    pub closed: bool,
    /// Whether the image ended at the leader's end of stream.
    pub end_of_stream: bool,
}

/// The read-only inputs of an election step, which the consensus module samples once per duty
/// cycle.
#[derive(Clone, Copy, Debug)]
pub struct StepInputs<'a> {
    /// The election's settings.
    pub settings: &'a Settings,
    /// The time on the monotonic clock.
    pub now_ns: i64,
    /// The cluster time, which is sent in `NewLeadershipTerm`.
    pub timestamp: i64,
    /// Random bits, fresh for every step.
    pub random: u64,
    /// The position of the log recording: its counter, or its stop position if it is not active.
    pub recorded: Recorded,
    /// The position up to which the consensus module has consumed the log.
    pub applied: i64,
    /// A follower's log image, once the follower has subscribed and joined.
    pub image: Option<Image>,
}
