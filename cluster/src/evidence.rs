//! A member's progress as a leader or candidate sees it (`FollowerProgress`). It is the member's whole
//! latest report, including the term, rather than only a log position (spec 09 §19.4 C).

pub use crate::compat::evidence::*;

/// Which message the report came in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// CanvassPosition.
    Canvass,
    /// Vote: evidence for elections only.
    Vote,
    /// AppendPosition.
    Append,
    /// AppendPosition of a Java member in a catch-up of this leader's: it says the term of what it has consumed, not that of what it records.
    Catchup,
}

/// The latest report of one member; a later one replaces it, also downwards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerProgress {
    /// The message it came in.
    pub kind: Kind,
    /// logLeadershipTermId of a canvass or vote, leadershipTermId of the others.
    pub term: i64,
    /// Bytes recorded by the member.
    pub position: i64,
    /// When it was received, monotonic.
    pub at_ns: i64,
    /// The member's promise; of an append its term.
    pub promise: i64,
    /// As sent in canvass and vote requests, else the last one known.
    pub protocol_version: i32,
}

impl FollowerProgress {
    /// The member's rank in elections: last term, then length.
    #[must_use]
    pub const fn rank(&self) -> Rank {
        Rank {
            term: self.term,
            position: self.position,
        }
    }
}

/// How up to date a log is: the last TERM entry, then the bytes (spec 09 §11.3 `compareLog`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rank {
    /// The last TERM entry of the recording log, -1 without one.
    pub term: i64,
    /// The append position in bytes.
    pub position: i64,
}
