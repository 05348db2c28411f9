//! The election messages as plain values (spec 08 §1.8).
//!
//! Three of the messages need a proof before they may be sent: a value which shows that the sender
//! has stored what the message reports. These have types of their own, as has `CatchupPosition`,
//! whose endpoint the election does not know. The others are the codecs' types.

pub use crate::consensus::codecs::consensus::{
    CanvassPosition, CommitPosition, NewLeadershipTerm, StopCatchup,
};
use crate::consensus::{
    codecs::waiver::{Waiver, WaiverStep},
    proposed::TermProposed,
    recorded::Recorded,
    rules::FromMemory,
    term_history::TermOnDisk,
};

/// A candidate's request for a vote (template 51).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestVote {
    /// The last term in the candidate's recording log.
    pub log_leadership_term_id: i64,
    /// The candidate's recorded log position.
    pub log_position: i64,
    /// The term of the candidacy.
    pub candidate_term_id: i64,
    /// The sender's member id.
    pub candidate_member_id: i32,
    /// The sender's protocol version, which distinguishes Taranis from Java.
    pub protocol_version: i32,
}

/// The response to a vote request (template 52).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Vote {
    /// The term that the vote applies to.
    pub candidate_term_id: i64,
    /// The last term in the voter's recording log.
    pub log_leadership_term_id: i64,
    /// The voter's recorded log position.
    pub log_position: i64,
    /// The candidate's member id.
    pub candidate_member_id: i32,
    /// The voter's member id.
    pub follower_member_id: i32,
    /// Whether the vote is granted.
    pub vote: bool,
}

impl NewLeadershipTerm {
    /// Returns whether this message is a snapshot offer: the receiver should install a snapshot,
    /// because the leader's log begins after the data that the receiver needs (spec 09 §19.4 S).
    ///
    /// An offer has neither a last term nor a next term, which is true of no other message. A
    /// member that does not support offers treats one as built for another last term, or as
    /// invalid.
    #[must_use]
    pub(crate) const fn offers_snapshot(&self) -> bool {
        self.log_leadership_term_id == -1
            && self.next_leadership_term_id == -1
            && self.next_term_base_log_position == -1
    }
}

/// A follower's report of its recorded position (template 54).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendPosition {
    /// The term that the report applies to.
    pub leadership_term_id: i64,
    /// The follower's recorded log position.
    pub log_position: i64,
    /// The sender's member id.
    pub follower_member_id: i32,
    /// [`APPEND_POSITION_FLAG_CATCHUP`] or 0.
    pub flags: u8,
}

/// The `AppendPosition` flag which shows that the follower is consuming a catch-up replay.
pub const APPEND_POSITION_FLAG_CATCHUP: u8 = 1;

/// A follower's request for a catch-up replay (template 56). The consensus module handles the
/// catch-up endpoint: it adds the endpoint when sending and stores it when receiving.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CatchupPosition {
    /// The leader's term.
    pub leadership_term_id: i64,
    /// Where the replay has to start.
    pub log_position: i64,
    /// The sender's member id.
    pub follower_member_id: i32,
}

/// A message that may be sent, because it was built from proof that what it reports is on disk.
///
/// ```
/// # use taranis_cluster::consensus::{protocol::{AppendPosition, Message, Proven, Vote}, recorded::Recorded, term_history::TermOnDisk};
/// fn report(term: TermOnDisk, recorded: Recorded) -> Message {
///     Message::AppendPosition(Proven::append_position(term, recorded, 1, 0))
/// }
/// fn answer(vote: Proven<Vote>) -> Message { Message::Vote(vote) }
/// ```
/// Plain numbers are not accepted as proof of a term or position, nor is a plain `Vote`:
///
/// ```compile_fail
/// # use taranis_cluster::consensus::{protocol::{AppendPosition, Message, Proven, Vote}, recorded::Recorded, term_history::TermOnDisk};
/// fn report(term: i64, recorded: Recorded) -> Message {
///     Message::AppendPosition(Proven::append_position(term, recorded, 1, 0))
/// }
/// ```
/// ```compile_fail
/// # use taranis_cluster::consensus::{protocol::{AppendPosition, Message, Proven, Vote}, recorded::Recorded, term_history::TermOnDisk};
/// fn report(term: TermOnDisk, recorded: i64) -> Message {
///     Message::AppendPosition(Proven::append_position(term, recorded, 1, 0))
/// }
/// ```
/// ```compile_fail
/// # use taranis_cluster::consensus::{protocol::{AppendPosition, Message, Proven, Vote}, recorded::Recorded, term_history::TermOnDisk};
/// fn answer(vote: Vote) -> Message { Message::Vote(vote) }
/// ```
/// ```compile_fail
/// # use taranis_cluster::consensus::{protocol::{AppendPosition, Message, Proven, Vote}, recorded::Recorded, term_history::TermOnDisk};
/// fn answer(vote: Vote) -> Message { Message::Vote(Proven(vote)) }
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Proven<T>(T);

impl<T> Proven<T> {
    /// Returns the message to encode.
    #[must_use]
    pub const fn message(&self) -> &T {
        &self.0
    }
}

impl Proven<AppendPosition> {
    /// Creates a position report from a term that is on disk and a position that is recorded (spec
    /// 09 §19.4 F).
    #[must_use]
    pub const fn append_position(
        term: TermOnDisk,
        recorded: Recorded,
        follower_member_id: i32,
        flags: u8,
    ) -> Self {
        Self(AppendPosition {
            leadership_term_id: term.term(),
            log_position: recorded.position(),
            follower_member_id,
            flags,
        })
    }

    /// Creates a position report under Aeron's rules, where the term need not be on disk.
    #[must_use]
    pub(crate) const fn from_memory(
        _licence: FromMemory,
        leadership_term_id: i64,
        recorded: Recorded,
        follower_member_id: i32,
        flags: u8,
    ) -> Self {
        Self(AppendPosition {
            leadership_term_id,
            log_position: recorded.position(),
            follower_member_id,
            flags,
        })
    }
}

impl Proven<Vote> {
    /// Creates a refusal, for a term that is not above the voter's own. It needs no proof, because
    /// a refusal commits the voter to nothing.
    #[must_use]
    pub(crate) const fn refusal(mut vote: Vote) -> Self {
        vote.vote = false;
        Self(vote)
    }
}

impl Proven<Waiver> {
    /// Creates a step of a waiver that claims nothing about the sender's disk.
    pub(super) fn waiver(waiver: Waiver) -> Self {
        debug_assert!(waiver.step != WaiverStep::Refused, "that needs a proof");
        Self(waiver)
    }
}

/// A message that cannot be sent until its candidate term is on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnsentMessage {
    /// A candidate's vote request.
    RequestVote(RequestVote),
    /// A voter's response.
    Vote(Vote),
    /// A follower's refusal of all votes up to a term.
    Waiver(Waiver),
}

impl UnsentMessage {
    /// Returns the term that must be on disk before the message is sent.
    #[must_use]
    pub(crate) const fn candidate_term(&self) -> i64 {
        match self {
            Self::RequestVote(request) => request.candidate_term_id,
            Self::Vote(vote) => vote.candidate_term_id,
            Self::Waiver(waiver) => waiver.promise,
        }
    }

    /// Returns the sendable message, or `None` if the term on disk is lower than the message's.
    #[must_use]
    pub const fn seal(self, proof: TermProposed) -> Option<Message> {
        if proof.candidate_term() < self.candidate_term() {
            return None;
        }
        Some(match self {
            Self::RequestVote(request) => Message::RequestVote(Proven(request)),
            Self::Vote(vote) => Message::Vote(Proven(vote)),
            Self::Waiver(waiver) => Message::Waiver(Proven(waiver)),
        })
    }
}

/// An outgoing election message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Message {
    /// The `CanvassPosition` message (template 50).
    CanvassPosition(CanvassPosition),
    /// The `RequestVote` message (template 51).
    RequestVote(Proven<RequestVote>),
    /// The `Vote` message (template 52).
    Vote(Proven<Vote>),
    /// The `NewLeadershipTerm` message (template 53).
    NewLeadershipTerm(NewLeadershipTerm),
    /// The `AppendPosition` message (template 54).
    AppendPosition(Proven<AppendPosition>),
    /// The `CommitPosition` message (template 55).
    CommitPosition(CommitPosition),
    /// The `CatchupPosition` message (template 56).
    CatchupPosition(CatchupPosition),
    /// The `StopCatchup` message (template 57).
    StopCatchup(StopCatchup),
    /// The `Waiver` message (template 1017).
    Waiver(Proven<Waiver>),
}

impl Message {
    /// Returns whether a failed send is retried until the election changes state (spec 09 §5.5).
    /// Other messages are either repeated periodically or not at all.
    #[must_use]
    pub(crate) const fn is_retried(&self) -> bool {
        match self {
            Self::RequestVote(_)
            | Self::AppendPosition(_)
            | Self::CatchupPosition(_)
            | Self::StopCatchup(_) => true,
            Self::CanvassPosition(_)
            | Self::Vote(_)
            | Self::NewLeadershipTerm(_)
            | Self::CommitPosition(_)
            | Self::Waiver(_) => false,
        }
    }
}
