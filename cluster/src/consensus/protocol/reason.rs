//! The reasons for election state transitions, which are logged for operators and scripts.

/// The cause of an election state transition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// `INIT` has finished cleaning up after the previous election attempt.
    Cleaned,
    /// This node is the cluster's only member.
    OnlyMember,
    /// Every member has reported its position, and none has a better log.
    UnanimousCanvass,
    /// The canvass deadline passed with a quorum.
    QuorumCanvass,
    /// The only active leaders have terms below the lowest one that this node will still take part
    /// in (spec 09 §19.4 P 5).
    OnlyDeposedLeaders,
    /// The candidate term is on disk, so this node can request votes.
    Standing,
    /// All members granted their votes.
    UnanimousLeader,
    /// A quorum granted its votes.
    QuorumLeader,
    /// Too many members refused their votes.
    Refused,
    /// The ballot has run out of time.
    BallotTimeout,
    /// This node voted for another member.
    Voted,
    /// The leader's `NewLeadershipTerm` message is meant for a log whose last term differs from
    /// this node's.
    OtherLogTerm,
    /// The leader's term starts beyond the end of the local log.
    BehindTerm,
    /// The local log reaches the start of the leader's term.
    AtTerm,
    /// The local log must be truncated to match the leader's.
    Truncating,
    /// The leader no longer has the log data that this node needs, or this node is empty.
    NeedsSnapshot,
    /// A quorum has adopted the term.
    GateOpen,
    /// The log is empty, so there is nothing to replicate before the term starts.
    EmptyLog,
    /// The local log has been replayed.
    Replayed,
    /// The log is being recorded, and the services have joined it.
    Joined,
    /// The first event of the term has been appended.
    TermStarted,
    /// A term has been copied from the leader.
    Copied,
    /// The replication failed or ran out of time.
    ReplicationFailed,
    /// The leader's log is ahead of the local one, so a catch-up replay is needed.
    NeedsCatchup,
    /// The live log can be joined directly.
    JoinsLive,
    /// The subscription to the log has been added.
    Subscribed,
    /// The follower has caught up with the leader.
    CaughtUp,
    /// The follower is ready to report its position to the leader.
    Ready,
    /// This node has seen, or promised to honour, a greater term (spec 09 §19.4 P 4).
    Deposed,
    /// The leader has lost contact with its quorum (spec 09 §5.2, §19.4 G 5).
    InactiveQuorum,
    /// The leader has been silent for its heartbeat timeout.
    LeaderSilent,
    /// The leader's machine refuses datagrams, and the leader has not answered a probe (spec 09 §19.4 N).
    LeaderPortClosed,
    /// The leader's log stream has ended.
    LogEnded,
    /// This node has transferred its leadership to another member.
    HandedOver,
    /// The leader has transferred its leadership to this node.
    Called,
    /// The local archive has stopped recording the log (spec 09 §3.4).
    RecordingStopped,
    /// A vote request with a greater term has arrived (spec 09 §5.4).
    VoteRequest,
    /// A message from the leader of a greater term has arrived (spec 09 §5.4).
    NewLeader,
    /// A stage of the election timed out.
    Timeout,
    /// The consensus module failed to perform an action that the election requested, such as a disk
    /// write.
    Failed,
    /// The leader's message contradicts itself.
    InvalidMessage,
    /// Under Aeron's rules, the leader's commit position does not cover the log to be replayed.
    ReplayRejected,
    /// The node is stopping because of a fatal error.
    Stopped,
}

impl Reason {
    /// Returns whether this is a failure that an immediate retry would most likely repeat.
    pub(crate) const fn is_failure(self) -> bool {
        matches!(
            self,
            Self::Failed
                | Self::ReplicationFailed
                | Self::RecordingStopped
                | Self::Timeout
                | Self::InvalidMessage
                | Self::ReplayRejected
        )
    }

    /// Returns a lower-case description for log lines.
    #[must_use]
    pub const fn text(self) -> &'static str {
        match self {
            Self::Cleaned => "cleaned up",
            Self::OnlyMember => "only member",
            Self::UnanimousCanvass => "unanimous canvass",
            Self::QuorumCanvass => "quorum canvass",
            Self::OnlyDeposedLeaders => "only deposed leaders heard",
            Self::Standing => "candidate term on disk",
            Self::UnanimousLeader => "unanimous leader",
            Self::QuorumLeader => "quorum leader",
            Self::Refused => "refused",
            Self::BallotTimeout => "ballot timeout",
            Self::Voted => "voted",
            Self::OtherLogTerm => "answer for another log term",
            Self::BehindTerm => "behind the leader's term",
            Self::AtTerm => "at the leader's term",
            Self::Truncating => "truncating",
            Self::NeedsSnapshot => "needs the leader's snapshot",
            Self::GateOpen => "gate open",
            Self::EmptyLog => "empty log",
            Self::Replayed => "replayed",
            Self::Joined => "joined",
            Self::TermStarted => "term started",
            Self::Copied => "term copied",
            Self::ReplicationFailed => "replication failed",
            Self::NeedsCatchup => "needs catch-up",
            Self::JoinsLive => "joins live log",
            Self::Subscribed => "subscribed",
            Self::CaughtUp => "caught up",
            Self::Ready => "ready",
            Self::Deposed => "greater term or promise seen",
            Self::InactiveQuorum => "inactive follower quorum",
            Self::LeaderSilent => "leader heartbeat timeout",
            Self::LeaderPortClosed => "the leader's port is closed",
            Self::LogEnded => "log disconnected from leader",
            Self::HandedOver => "leadership handed over",
            Self::Called => "called to lead",
            Self::RecordingStopped => "log recording stopped",
            Self::VoteRequest => "unexpected vote request",
            Self::NewLeader => "unexpected new leader",
            Self::Timeout => "timeout",
            Self::Failed => "failed",
            Self::InvalidMessage => "invalid message",
            Self::ReplayRejected => "log replay rejected",
            Self::Stopped => "stopped",
        }
    }
}
