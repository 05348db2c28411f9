//! The effects that an election step returns, such as sending a message or writing a file.
//!
//! The executor, which is the consensus module, performs the effects in order and makes no protocol
//! decisions.

use super::{
    edges::Code,
    message::{Message, UnsentMessage},
    reason::Reason,
};
use crate::consensus::{quorum::Committed, term_history::Change};

/// The id of an effect whose completion is returned as `ExecutorInput::Done`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket(pub(crate) u32);

/// The destination of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum To {
    /// Every other member.
    All,
    /// The member with this id.
    Member(i32),
}

/// A member's role, as shown in the role counter (type 201).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// A follower (code 0).
    Follower,
    /// A candidate (code 1).
    Candidate,
    /// The leader (code 2).
    Leader,
}

impl Role {
    /// Returns the role's code in the role counter and in `JoinLog` (spec 08 §1.6).
    #[must_use]
    pub(crate) const fn code(self) -> i32 {
        match self {
            Self::Follower => 0,
            Self::Candidate => 1,
            Self::Leader => 2,
        }
    }
}

/// The entry that Taranis adds after the footer of `node-state.dat` (spec 09 §19.4). It is stored
/// with a single write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeStateEntry {
    /// Whether the node may have lost votes or log data.
    pub impaired: bool,
    /// The first term whose `TERM` entry this node wrote under `Rules::Strict` (the rules for a
    /// cluster without Java members), or -1 if none.
    pub strict_from: i64,
    /// A commit position that the node has seen, below which it refuses to truncate its log even
    /// after a restart. An outdated value is harmless.
    pub commit: i64,
    /// The service version that the log has activated up to `commit`, or 0 (09 §19.4 Y 6).
    pub service_version: u16,
    /// The log truncation in progress, if any.
    pub truncation: Option<Truncation>,
}

impl NodeStateEntry {
    /// The values assumed if the file has no such entry: the node has lost nothing.
    pub const ABSENT: Self = Self {
        impaired: false,
        strict_from: -1,
        commit: 0,
        service_version: 0,
        truncation: None,
    };

    /// Forgets what is known to be committed beyond the `end` of a log that has lost data.
    pub(super) const fn forget_after(&mut self, end: i64) {
        if end < self.commit {
            (self.commit, self.service_version) = (end, 0);
        }
    }
}

/// A truncation of the log (spec 09 §19.4 R).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Truncation {
    /// The position to truncate to.
    pub to: i64,
    /// The member's last term when the truncation was decided.
    pub term: i64,
}

/// Where the log is read from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The leader's live log publication.
    Live,
    /// A replay of the leader's recording to this node's catch-up endpoint.
    Catchup,
}

/// An error that stops the node until an operator intervenes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Fatal {
    /// Following the leader would truncate committed data (spec 09 §19.4 X).
    #[error("refused truncation below commit position: to={to} committed={committed}")]
    TruncationBelowCommit {
        /// The position to which the leader's term history requires the log to be truncated.
        to: i64,
        /// The position that this node knows to be committed.
        committed: i64,
    },
    /// A `NewLeadershipTermEvent` in the log contradicts the term history, which consists of the
    /// `TERM` entries of the recording log.
    #[error("term event leadershipTermId={term} base={base} is not in the recording log")]
    TermNotInHistory {
        /// The event's term.
        term: i64,
        /// The event's term base log position.
        base: i64,
    },
    /// An operator began a new log from a snapshot (seeding) on this node, but not on the leader.
    #[error(
        "this node's log was seeded from a snapshot, and that of member {leader}, which leads, was not: seed all members, or run `taranis cluster set-aside` on this one"
    )]
    LeaderNotSeeded {
        /// The leader's member id.
        leader: i32,
    },
}

/// An action for the consensus module to perform. An effect that has a ticket (a completion id) is
/// completed with `ExecutorInput::Done`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Sets the election state counter with release ordering, and logs `OLD -> NEW reason`.
    Enter {
        /// The previous state.
        from: Code,
        /// The new state.
        to: Code,
        /// The reason for the transition.
        reason: Reason,
    },
    /// Sets the role counter.
    SetRole(Role),
    /// Sends a message immediately. Everything that the message reports is already on disk.
    Send {
        /// The destination.
        to: To,
        /// The message to send.
        message: Message,
    },
    /// Raises the candidate term in `node-state.dat`, syncs the file, and then sends the message.
    /// The order is enforced by [`UnsentMessage::seal`], which needs proof of the write. Completes
    /// with `Outcome::Proposed`.
    PersistThenSend {
        /// The id under which the completion is returned.
        ticket: Ticket,
        /// The term to persist.
        candidate_term: i64,
        /// The message to send after the write, if any, and its destination.
        then: Option<(To, UnsentMessage)>,
    },
    /// Writes and syncs the `NodeStateEntry` that Taranis adds to `node-state.dat`. Completes with
    /// `Outcome::Written`.
    WriteNodeState {
        /// The id under which the completion is returned.
        ticket: Ticket,
        /// The entry to write.
        entry: NodeStateEntry,
    },
    /// Writes the `NodeStateEntry` that Taranis adds to `node-state.dat` when convenient, with no
    /// sync and no completion. This stores the commit position lazily.
    StoreNodeState(NodeStateEntry),
    /// Writes and syncs `TERM` entries in the recording log. Completes with
    /// `Outcome::TermHistoryWritten`.
    WriteTermHistory {
        /// The id under which the completion is returned.
        ticket: Ticket,
        /// The change to the term history.
        change: Change,
    },
    /// Compares the recording log's `TERM` entries with the log and repairs them on disk (spec
    /// 09 §19.4 R, "At start"). Completes with `Outcome::TermHistoryChecked`.
    CheckTermHistory {
        /// The id under which the completion is returned.
        ticket: Ticket,
    },
    /// Performs Aeron's `prepareForNewLeadership`, and closes what the previous attempt opened
    /// (spec 09 §11.2, §12.1). Completes with `Outcome::Done` once nothing is recording
    /// the log any more.
    Prepare {
        /// The id under which the completion is returned.
        ticket: Ticket,
        /// The position up to which the consensus module has applied the log. Its uncommitted state
        /// is rolled back to this position.
        log_position: i64,
    },
    /// Truncates the log recording, or repeats an interrupted truncation. Completes with
    /// `Outcome::Done`.
    TruncateLog {
        /// The id under which the completion is returned.
        ticket: Ticket,
        /// The new stop position.
        to: i64,
    },
    /// Creates the term's log publication at `position` (spec 09 §13.1). Completes with
    /// `Outcome::Published`.
    OpenLog {
        /// The id under which the completion is returned.
        ticket: Ticket,
        /// The initial position of the publication.
        position: i64,
    },
    /// Starts recording the leader's log publication, and has the services join it (spec 09 §13.2).
    /// Completes with `Outcome::Joined`.
    JoinAsLeader {
        /// The id under which the completion is returned.
        ticket: Ticket,
        /// The leader's term.
        leadership_term_id: i64,
        /// The log position at which to join.
        position: i64,
    },
    /// Appends the `NewLeadershipTermEvent`. Completes with `Outcome::Done`, or with
    /// `Failed`, in which case the election requests it again.
    AppendTermEvent {
        /// The id under which the completion is returned.
        ticket: Ticket,
        /// The new term.
        leadership_term_id: i64,
        /// The log position at which the term begins.
        base: i64,
    },
    /// Replays the local recording to the consensus module and the services (spec 09 §13.3).
    /// Completes with `Outcome::Done`, when `StepInputs::applied` has reached `to`.
    Replay {
        /// The id under which the completion is returned.
        ticket: Ticket,
        /// The start position of the replay.
        from: i64,
        /// The end position of the replay.
        to: i64,
    },
    /// Replicates the log from the leader's archive (spec 09 §13.5). Reports
    /// `Outcome::Joined` if this creates the local recording, and completes with
    /// `Outcome::Replicated` when the replication has ended and the recording has stopped.
    Replicate {
        /// The id under which the completion is returned.
        ticket: Ticket,
        /// The leader's member id.
        leader: i32,
        /// The id of the leader's log recording.
        recording_id: i64,
        /// The position at which to stop.
        to: i64,
    },
    /// Stops the running replication.
    StopReplication,
    /// Replaces the local log with the leader's newest snapshot and the adjoining part of its log,
    /// and then restarts the node from those files (spec 09 §19.4 S). The only completion is
    /// `Outcome::Failed`, because on success the restart discards this election.
    TakeSnapshot {
        /// The id under which the completion is returned.
        ticket: Ticket,
        /// The leader's member id.
        leader: i32,
        /// The end of the committed data in this member's log. The snapshot must cover it.
        committed: i64,
    },
    /// Subscribes to the leader's log and resolves the local endpoint. Completes with
    /// `Outcome::Done`.
    SubscribeLog {
        /// The id under which the completion is returned.
        ticket: Ticket,
        /// Whether to subscribe to the live log or to a catch-up replay.
        source: Source,
        /// The session id of the leader's log publication.
        log_session_id: i32,
    },
    /// Waits for the log image, starts recording it, and has the services join it (spec 09 §13.4).
    /// Completes with `Outcome::Joined`, or with `Failed` if the image does not join at
    /// `position`.
    JoinLog {
        /// The id under which the completion is returned.
        ticket: Ticket,
        /// The join position that the image must have.
        position: i64,
        /// Whether the leader has just started.
        is_startup: bool,
    },
    /// Adds the live log's destination to the catch-up subscription.
    AddLiveDestination,
    /// Removes the catch-up destination from the subscription.
    RemoveCatchupDestination,
    /// On the leader, starts replaying the log from `position` to a member, at the endpoint given
    /// in that member's `CatchupPosition` (spec 09 §13.6).
    StartCatchup {
        /// The id of the member that is catching up.
        member: i32,
        /// The start position of the replay.
        position: i64,
    },
    /// On the leader, stops a member's catch-up replay.
    StopCatchup {
        /// The id of the member that was catching up.
        member: i32,
    },
    /// Advances the commit position. A leader raises its commit counter. A follower consumes the
    /// log up to this position, and its commit counter tracks what it has consumed.
    Commit(Committed),
    /// Completes the election (spec 09 §11.7): the node now has a leader.
    Complete {
        /// The leader's member id.
        leader: i32,
        /// The leader's term.
        leadership_term_id: i64,
        /// The log position at which the election completed.
        log_position: i64,
    },
    /// Notifies the operator. The same condition is reported only once.
    Report(Report),
    /// Stops the node without modifying any file.
    Stop(Fatal),
}

/// A condition that an operator should know about, and may have to fix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Report {
    /// A member runs Java, so ballots use Aeron's rules instead of a simple majority (spec 09 §19.4
    /// M).
    Java {
        /// The id of the Java member.
        member: i32,
    },
    /// The node is configured for a mixed cluster, but no member runs Java.
    AllOurs,
    /// This node's recording log lacks the `TERM` entry that follows `term`, so it cannot tell a
    /// lagging member which term to copy next.
    Hole {
        /// The last term of the member that needs the missing term.
        term: i64,
    },
    /// A member's message was dropped because its term is implausibly high.
    OutOfReach {
        /// The term in the message.
        term: i64,
        /// The highest term that this node knows.
        known: i64,
    },
    /// This node has lost its state or never had any, so it cannot vote or become a candidate until
    /// it has received every other member's position (spec 09 §19.4 D 2).
    Blank {
        /// The id of the first member whose position is missing.
        missing: i32,
    },
}

/// The effects of one step, in order. The list is reused, so that a step does not allocate.
#[derive(Debug, Default)]
pub struct Effects {
    list: Vec<Effect>,
}

impl Effects {
    /// Creates an empty list with capacity for one step in a cluster of `members` members.
    #[must_use]
    pub fn with_room_for(members: usize) -> Self {
        Self {
            list: Vec::with_capacity(16 + 4 * members),
        }
    }

    /// Removes the effects and returns them in order.
    pub fn drain(&mut self) -> impl Iterator<Item = Effect> + '_ {
        self.list.drain(..)
    }

    pub(crate) fn push(&mut self, effect: Effect) {
        self.list.push(effect);
    }
}
