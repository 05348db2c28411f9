//! A member's progress as a leader or candidate sees it (`FollowerProgress`). It is the member's
//! whole latest report, including the term, rather than only a log position (spec 09 §19.4 C).

/// The type of message that carried a progress report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A `CanvassPosition` message.
    Canvass,
    /// A `Vote` message. It counts only in elections, not towards the commit position.
    Vote,
    /// An `AppendPosition` message.
    Append,
    /// An `AppendPosition` from a Java member that is catching up from this leader. It carries the
    /// term of the data that the member has consumed, not of the data that it is recording.
    Catchup,
}

/// The latest progress report of one member. A later report replaces it, even if its position is
/// lower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerProgress {
    /// The type of message that carried the report.
    pub kind: Kind,
    /// The `logLeadershipTermId` of a canvass or vote, or the `leadershipTermId` of other messages.
    pub term: i64,
    /// The log position up to which the member has recorded.
    pub position: i64,
    /// The time at which the report was received, on the monotonic clock.
    pub at_ns: i64,
    /// The member's promise: the highest term that it has been a candidate in, granted a vote in or
    /// followed. For an `AppendPosition`, this is the message's term.
    pub promise: i64,
    /// The protocol version from a canvass or vote request. For other messages, it is the member's
    /// last known version.
    pub protocol_version: i32,
}

impl FollowerProgress {
    /// Returns how up to date the member's log is, for comparison in elections.
    #[must_use]
    pub(crate) const fn rank(&self) -> Rank {
        Rank {
            term: self.term,
            position: self.position,
        }
    }
}

/// How up to date a log is. Logs are ordered by last term, then by position (spec 09 §11.3
/// `compareLog`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rank {
    /// The term of the recording log's last `TERM` entry, or -1 if there is none.
    pub(crate) term: i64,
    /// The append position in bytes.
    pub(crate) position: i64,
}
