//! The election states. Each state holds the data that is valid only in that state (spec 09 §11.1).

use super::{
    commit_pacing::HeldCommit,
    edges::Code,
    effect::{Fatal, Ticket, Truncation},
    transfer::TransferVote,
};
use crate::consensus::term_history::Change;

/// The state of an election, or of the term that follows it. Each step consumes the state, so no
/// stale data survives a transition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum State {
    /// The `INIT` state (code 0).
    Init(Init),
    /// The `CANVASS` state (code 1).
    Canvass(Canvass),
    /// The `NOMINATE` state (code 2).
    Nominate(Nominate),
    /// The `CANDIDATE_BALLOT` state (code 3).
    CandidateBallot(CandidateBallot),
    /// The `FOLLOWER_BALLOT` state (code 4).
    FollowerBallot,
    /// The `LEADER_LOG_REPLICATION` state (code 5).
    LeaderLogReplication(LeaderLogReplication),
    /// The `LEADER_REPLAY` state (code 6).
    LeaderReplay(LeaderReplay),
    /// The `LEADER_INIT` state (code 7).
    LeaderInit(LeaderInit),
    /// The `LEADER_READY` state (code 8).
    LeaderReady(LeaderReady),
    /// The `FOLLOWER_LOG_REPLICATION` state (code 9).
    FollowerLogReplication(FollowerLogReplication),
    /// The `FOLLOWER_REPLAY` state (code 10).
    FollowerReplay(FollowerReplay),
    /// The `FOLLOWER_CATCHUP_INIT` state (code 11).
    FollowerCatchupInit(Subscribing),
    /// The `FOLLOWER_CATCHUP_AWAIT` state (code 12).
    FollowerCatchupAwait(Joining),
    /// The `FOLLOWER_CATCHUP` state (code 13).
    FollowerCatchup(FollowerCatchup),
    /// The `FOLLOWER_LOG_INIT` state (code 14).
    FollowerLogInit(FollowerLogInit),
    /// The `FOLLOWER_LOG_AWAIT` state (code 15).
    FollowerLogAwait(Joining),
    /// The `FOLLOWER_READY` state (code 16).
    FollowerReady(Following),
    /// The `CLOSED` state (code 17).
    Closed(Closed),
}

impl State {
    /// Returns whether this member is a candidate or a leader, or is about to become one.
    pub(crate) const fn stands_or_leads(&self) -> bool {
        matches!(self, Self::Nominate(_) | Self::CandidateBallot(_)) || self.leading().is_some()
    }

    /// Returns the state's code in the election state counter.
    #[must_use]
    pub const fn code(&self) -> Code {
        match self {
            Self::Init(_) => Code::Init,
            Self::Canvass(_) => Code::Canvass,
            Self::Nominate(_) => Code::Nominate,
            Self::CandidateBallot(_) => Code::CandidateBallot,
            Self::FollowerBallot => Code::FollowerBallot,
            Self::LeaderLogReplication(_) => Code::LeaderLogReplication,
            Self::LeaderReplay(_) => Code::LeaderReplay,
            Self::LeaderInit(_) => Code::LeaderInit,
            Self::LeaderReady(_) => Code::LeaderReady,
            Self::FollowerLogReplication(_) => Code::FollowerLogReplication,
            Self::FollowerReplay(_) => Code::FollowerReplay,
            Self::FollowerCatchupInit(_) => Code::FollowerCatchupInit,
            Self::FollowerCatchupAwait(_) => Code::FollowerCatchupAwait,
            Self::FollowerCatchup(_) => Code::FollowerCatchup,
            Self::FollowerLogInit(_) => Code::FollowerLogInit,
            Self::FollowerLogAwait(_) => Code::FollowerLogAwait,
            Self::FollowerReady(_) => Code::FollowerReady,
            Self::Closed(_) => Code::Closed,
        }
    }

    /// Returns the leader's data if this is one of the leader states.
    #[must_use]
    pub const fn leading(&self) -> Option<&Leading> {
        match self {
            Self::LeaderLogReplication(state) => Some(&state.leading),
            Self::LeaderReplay(state) => Some(&state.leading),
            Self::LeaderInit(state) => Some(&state.leading),
            Self::LeaderReady(state) => Some(&state.leading),
            Self::Closed(Closed::Leader(leading)) => Some(leading),
            Self::Closed(Closed::Follower(_) | Closed::Stopped(_))
            | Self::Init(_)
            | Self::Canvass(_)
            | Self::Nominate(_)
            | Self::CandidateBallot(_)
            | Self::FollowerBallot
            | Self::FollowerLogReplication(_)
            | Self::FollowerReplay(_)
            | Self::FollowerCatchupInit(_)
            | Self::FollowerCatchupAwait(_)
            | Self::FollowerCatchup(_)
            | Self::FollowerLogInit(_)
            | Self::FollowerLogAwait(_)
            | Self::FollowerReady(_) => None,
        }
    }

    /// Returns whether this member follows a leader's live log, without a catch-up replay.
    pub(crate) const fn follows_live_log(&self) -> bool {
        matches!(
            self,
            Self::Closed(Closed::Follower(_))
                | Self::FollowerCatchup(FollowerCatchup {
                    live_from: Some(_),
                    ..
                })
        )
    }

    /// Returns the follower's data if this is one of the follower states.
    pub(crate) const fn following(&self) -> Option<&Following> {
        match self {
            Self::FollowerLogReplication(state) => Some(&state.following),
            Self::FollowerReplay(state) => Some(&state.following),
            Self::FollowerCatchupInit(state) => Some(&state.following),
            Self::FollowerCatchupAwait(state) | Self::FollowerLogAwait(state) => {
                Some(&state.following)
            }
            Self::FollowerCatchup(state) => Some(&state.following),
            Self::FollowerLogInit(state) => Some(&state.following),
            Self::FollowerReady(following) | Self::Closed(Closed::Follower(following)) => {
                Some(following)
            }
            Self::Init(_)
            | Self::Canvass(_)
            | Self::Nominate(_)
            | Self::CandidateBallot(_)
            | Self::FollowerBallot
            | Self::LeaderLogReplication(_)
            | Self::LeaderReplay(_)
            | Self::LeaderInit(_)
            | Self::LeaderReady(_)
            | Self::Closed(Closed::Leader(_) | Closed::Stopped(_)) => None,
        }
    }

    /// Returns the follower's data if this is one of the follower states.
    pub(crate) const fn following_mut(&mut self) -> Option<&mut Following> {
        match self {
            Self::FollowerLogReplication(state) => Some(&mut state.following),
            Self::FollowerReplay(state) => Some(&mut state.following),
            Self::FollowerCatchupInit(state) => Some(&mut state.following),
            Self::FollowerCatchupAwait(state) | Self::FollowerLogAwait(state) => {
                Some(&mut state.following)
            }
            Self::FollowerCatchup(state) => Some(&mut state.following),
            Self::FollowerLogInit(state) => Some(&mut state.following),
            Self::FollowerReady(following) | Self::Closed(Closed::Follower(following)) => {
                Some(following)
            }
            Self::Init(_)
            | Self::Canvass(_)
            | Self::Nominate(_)
            | Self::CandidateBallot(_)
            | Self::FollowerBallot
            | Self::LeaderLogReplication(_)
            | Self::LeaderReplay(_)
            | Self::LeaderInit(_)
            | Self::LeaderReady(_)
            | Self::Closed(Closed::Leader(_) | Closed::Stopped(_)) => None,
        }
    }
}

/// The stages of `INIT`, in order. A stage with nothing to do is skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// A leader that transfers its leadership waits until its vote is on disk and sent. Only then
    /// does it end its log, because that starts an election which any member could win.
    TransferVote,
    Prepare,
    Flag,
    Invalidate,
    Intent,
    Truncate,
    Clamp,
    ClearIntent,
    Check,
    Propose,
}

/// The data of the `INIT` state, which cleans up and performs the disk writes before a canvass.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Init {
    pub(crate) stage: Stage,
    pub(crate) waiting: Option<Ticket>,
    pub(crate) cut: Option<Truncation>,
    /// Whether a stage of `INIT` or the previous election attempt has failed, so that a retry waits
    /// for the backoff.
    pub(crate) has_failed: bool,
}

impl Init {
    pub(crate) const fn new(stage: Stage, cut: Option<Truncation>) -> Self {
        Self {
            stage,
            waiting: None,
            cut,
            has_failed: false,
        }
    }
}

/// The data of the `CANVASS` state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Canvass {
    /// When this node has first and last heard from leaders of terms below the one that it has
    /// promised to honour, with no heartbeat timeout in between (09 §19.4 P 5).
    pub(crate) deposed_heard_ns: Option<(i64, i64)>,
}

/// The data of the `NOMINATE` state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Nominate {
    pub(crate) deadline_ns: i64,
    /// The pending write of the candidate term, and that term. It is kept here because refusing
    /// another candidate may raise the node's candidate term meanwhile.
    pub(crate) proposing: Option<(Ticket, i64)>,
    /// The vote of a leader that has transferred leadership to this node.
    pub(crate) called: Option<TransferVote>,
}

/// The data of the `CANDIDATE_BALLOT` state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CandidateBallot {
    pub(crate) term: i64,
}

/// The data that a leader keeps from its election to the end of its term.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leading {
    /// The term being led.
    pub term: i64,
    /// The term's base position: the leader's append position when it was elected.
    pub(crate) base: i64,
    /// The session id of the log publication, once that has been created.
    pub(crate) log_session_id: Option<i32>,
    /// Whether a quorum has adopted the term. Until then, the leader publishes, applies and answers
    /// only data that is known to be committed in earlier terms (spec 09 §19.4 G).
    pub(crate) gate_open: bool,
    pub(crate) opening: Ticket,
    pub(crate) announced_ns: Option<i64>,
    pub(crate) committed_ns: Option<i64>,
    pub(crate) announced_commit: i64,
    pub(super) held: Option<HeldCommit>,
}

/// The data of the `LEADER_LOG_REPLICATION` state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderLogReplication {
    pub(crate) leading: Leading,
    pub(crate) writing: Option<TermWrite>,
}

/// The data of the `LEADER_REPLAY` state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderReplay {
    pub(crate) leading: Leading,
    pub(crate) replay: Option<Ticket>,
}

/// The data of the `LEADER_INIT` state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderInit {
    pub(crate) leading: Leading,
    pub(crate) joining: Ticket,
    pub(crate) writing: Option<TermWrite>,
}

/// The data of the `LEADER_READY` state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderReady {
    pub(crate) leading: Leading,
    pub(crate) appending: Option<Ticket>,
}

/// The data that a follower keeps about its leader, from accepting it to the end of the term.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Following {
    /// The leader's term.
    pub term: i64,
    /// The log position at which the leader's term begins.
    pub(crate) base: i64,
    /// The session id of the leader's log publication.
    pub(crate) log_session_id: i32,
    pub(crate) leader: usize,
    pub(crate) recording_id: i64,
    /// The position that a catch-up must reach, if the local log is behind the leader's.
    pub(crate) join: Option<i64>,
    pub(crate) is_startup: bool,
    pub(crate) heard_ns: i64,
    pub(crate) reported: i64,
    pub(crate) reported_ns: Option<i64>,
    /// The highest commit position received from the leader in this term.
    pub(crate) leader_commit: Option<i64>,
}

/// A pending write of a `TERM` entry to the recording log. A node that may have lost its state
/// first writes the highest term that it has promised to honour (09 §19.4 D 1).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TermWrite {
    Promise(Ticket, Change),
    Entry(Ticket),
}

/// The data of the `FOLLOWER_LOG_REPLICATION` state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FollowerLogReplication {
    pub(crate) following: Following,
    pub(crate) term: i64,
    /// The base position of the term being copied, if its `TERM` entry has to be written.
    pub(crate) base: Option<i64>,
    pub(crate) stop: i64,
    pub(crate) deadline_ns: i64,
    pub(crate) opening: Option<TermWrite>,
    pub(crate) copy: CopyStage,
    pub(crate) progress: Progress,
}

/// The log position and the time when it last advanced, for detecting a stall.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Progress {
    pub(crate) position: i64,
    pub(crate) at_ns: i64,
}

impl Progress {
    /// Records `position`, and returns whether the log has not grown for `timeout_ns`.
    pub(crate) fn is_stuck(&mut self, position: i64, now_ns: i64, timeout_ns: i64) -> bool {
        if position > self.position {
            (self.position, self.at_ns) = (position, now_ns);
        }
        now_ns >= self.at_ns + timeout_ns
    }
}

/// The progress of copying a term or a snapshot from the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CopyStage {
    /// The copy has not started.
    No,
    /// The archive is replicating the term.
    Running(Ticket),
    /// All bytes up to the stop position are recorded.
    Recorded,
    /// The term's end position is being written.
    Closing(Ticket),
    /// The term history is being checked against the log (09 §19.4 F).
    Checking(Ticket),
    /// The promised term is being written, before a snapshot replaces the log (09 §19.4 S).
    Promising(Ticket),
    /// The leader's snapshot is being installed.
    Restoring(Ticket),
}

/// The data of the `FOLLOWER_REPLAY` state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FollowerReplay {
    pub(crate) following: Following,
    pub(crate) writing: Option<TermWrite>,
    pub(crate) replay: Option<Ticket>,
    pub(crate) replayed: bool,
}

/// The data of the `FOLLOWER_CATCHUP_INIT` state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subscribing {
    pub(crate) following: Following,
    pub(crate) ticket: Ticket,
}

/// The data of the `FOLLOWER_CATCHUP_AWAIT` and `FOLLOWER_LOG_AWAIT` states.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Joining {
    pub(crate) following: Following,
    pub(crate) ticket: Ticket,
    pub(crate) writing: Option<TermWrite>,
}

/// The data of the `FOLLOWER_CATCHUP` state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FollowerCatchup {
    pub(crate) following: Following,
    pub(crate) live_added: bool,
    /// Whether the driver has yet to change the log's destinations. The catch-up must not end
    /// meanwhile, because the leader then revokes the replay, which may be the image's only source.
    pub(crate) is_connecting: bool,
    /// The leader's announced position when the catch-up replay ended and only the live log
    /// remained, or when a standby joined. This member has caught up once it has applied the log
    /// that far.
    pub(crate) live_from: Option<i64>,
    pub(crate) progress: Progress,
}

/// The data of the `FOLLOWER_LOG_INIT` state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FollowerLogInit {
    pub(crate) following: Following,
    /// Whether the catch-up subscription exists and already carries the live log.
    pub(crate) subscribed: bool,
    pub(crate) subscribing: Option<Ticket>,
}

/// The data of the `CLOSED` state, in which no election is running.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Closed {
    /// This node is the leader.
    Leader(Leading),
    /// This node is a follower.
    Follower(Following),
    /// This node has stopped because of a fatal error.
    Stopped(Fatal),
}
