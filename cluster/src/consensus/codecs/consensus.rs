//! Codecs for the messages between members: elections, log positions and termination (08 §1.8).
//!
//! Backup and standby nodes use the same stream. Their messages are in [`backup`](super::backup).

use std::fmt;

use taranis_runtime::sbe::{self, Field, Malformed, Reader, TooSmall, Writer};

use super::CLUSTER;
use crate::consensus::protocol::{self, Proven};

/// A term or position that its sender must have persisted before sending it (09 §19.4 P, F). It can
/// be obtained only from a [`Proven`] message, which carries the proof that it may be sent, or by
/// decoding a received message.
///
/// ```
/// # use taranis_cluster::consensus::{codecs::consensus::AppendPosition, protocol::{self, Proven}};
/// fn report(report: &Proven<protocol::AppendPosition>) -> AppendPosition { report.into() }
/// ```
/// A message without the proof cannot be encoded:
/// ```compile_fail
/// # use taranis_cluster::consensus::{codecs::consensus::AppendPosition, protocol::{self, Proven}};
/// fn report(report: &protocol::AppendPosition) -> AppendPosition { report.into() }
/// ```
/// ```compile_fail
/// # use taranis_cluster::consensus::{codecs::consensus::AppendPosition, protocol::{self, Proven}};
/// fn report(at: i64) -> AppendPosition {
///     AppendPosition { leadership_term_id: 1, log_position: at, follower_member_id: 1, flags: 0 }
/// }
/// ```
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Attested(i64);

impl Attested {
    /// Returns the term or position.
    #[must_use]
    pub const fn get(self) -> i64 {
        self.0
    }
}

/// Formats the value as a plain number.
impl fmt::Debug for Attested {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

impl Field for Attested {
    const LENGTH: usize = i64::LENGTH;

    fn read_nullable(
        block: &mut Reader<'_>,
        field: &'static str,
    ) -> Result<Option<Self>, Malformed> {
        Ok(i64::read_nullable(block, field)?.map(Self))
    }

    fn read(block: &mut Reader<'_>, field: &'static str) -> Result<Self, Malformed> {
        i64::read(block, field).map(Self)
    }

    fn write(self, block: &mut Writer<'_>) -> Result<(), TooSmall> {
        self.0.write(block)
    }
}

impl From<&Proven<protocol::RequestVote>> for RequestVote {
    fn from(proven: &Proven<protocol::RequestVote>) -> Self {
        let request = proven.message();
        Self {
            log_leadership_term_id: request.log_leadership_term_id,
            log_position: request.log_position,
            candidate_term_id: Attested(request.candidate_term_id),
            candidate_member_id: request.candidate_member_id,
            protocol_version: request.protocol_version,
        }
    }
}

impl From<&Proven<protocol::Vote>> for Vote {
    fn from(proven: &Proven<protocol::Vote>) -> Self {
        let vote = proven.message();
        Self {
            candidate_term_id: Attested(vote.candidate_term_id),
            log_leadership_term_id: vote.log_leadership_term_id,
            log_position: vote.log_position,
            candidate_member_id: vote.candidate_member_id,
            follower_member_id: vote.follower_member_id,
            vote: vote.vote,
        }
    }
}

impl From<&Proven<protocol::AppendPosition>> for AppendPosition {
    fn from(proven: &Proven<protocol::AppendPosition>) -> Self {
        let report = proven.message();
        Self {
            leadership_term_id: Attested(report.leadership_term_id),
            log_position: Attested(report.log_position),
            follower_member_id: report.follower_member_id,
            flags: report.flags,
        }
    }
}

sbe::messages! {
    schema CLUSTER;

    /// A member's report of the last term and position of its recorded log.
    CanvassPosition = 50, block 32 {
        log_leadership_term_id: i64,
        log_position: i64,
        /// The member's promise: the lowest term that it will still take part in (09 §19.4 P 3). A
        /// Java member sends its election's current term.
        leadership_term_id: i64,
        follower_member_id: i32,
        /// It distinguishes Taranis from Java.
        protocol_version: i32 = since 9 or 0,
    }

    /// A candidate's request for a vote.
    RequestVote = 51, block 32 {
        log_leadership_term_id: i64,
        log_position: i64,
        candidate_term_id: Attested,
        candidate_member_id: i32,
        protocol_version: i32 = since 9 or 0,
    }

    /// A vote that is granted or denied. The log term and position are those of the voter.
    Vote = 52, block 36 {
        candidate_term_id: Attested,
        log_leadership_term_id: i64,
        log_position: i64,
        candidate_member_id: i32,
        follower_member_id: i32,
        vote: bool,
    }

    /// A leader's announcement of its term, which also describes the next term that a lagging
    /// follower needs (09 §11.6). `commit_position` is -1 if it is unknown.
    NewLeadershipTerm = 53, block 96 {
        /// The receiver's last term in a reply, or the leader's last term in a periodic announcement.
        log_leadership_term_id: i64,
        /// The term after `log_leadership_term_id` in the leader's term history, or -1 if none.
        next_leadership_term_id: i64,
        /// The base position of the next term, or -1 if none.
        next_term_base_log_position: i64,
        /// The end position of the next term, or -1 if it has not ended.
        next_log_position: i64,
        leadership_term_id: i64,
        term_base_log_position: i64,
        /// The leader's append or publication position.
        log_position: i64,
        /// The id of the leader's log recording.
        leader_recording_id: i64,
        /// The leader's cluster time.
        timestamp: i64,
        leader_member_id: i32,
        /// The session id of the term's log publication.
        log_session_id: i32,
        app_version: i32,
        /// Whether the leader was elected directly after its node started.
        is_startup: bool,
        commit_position: i64 = since 15 or -1,
    }

    /// A follower's report of its recorded log position. `flags` is 1 during catch-up.
    AppendPosition = 54, block 21 {
        leadership_term_id: Attested,
        log_position: Attested,
        follower_member_id: i32,
        flags: u8 = since 8 or 0,
    }

    /// The leader's announcement of the commit position.
    CommitPosition = 55, block 20 {
        leadership_term_id: i64,
        log_position: i64,
        leader_member_id: i32,
    }

    /// A follower's request for a replay of the log from a position.
    CatchupPosition<'a> = 56, block 20 {
        leadership_term_id: i64,
        log_position: i64,
        follower_member_id: i32,
        ;
        catchup_endpoint: &'a str,
    }

    /// The leader's notice to a follower that its catch-up replay has ended.
    StopCatchup = 57, block 12 {
        /// The term of the `AppendPosition` that triggered this message.
        leadership_term_id: i64,
        follower_member_id: i32,
    }

    /// The leader's instruction to all members to terminate at a log position.
    TerminationPosition = 75, block 16 {
        leadership_term_id: i64,
        log_position: i64,
    }

    /// A member's confirmation that it has reached the termination position.
    TerminationAck = 76, block 20 {
        leadership_term_id: i64,
        log_position: i64,
        member_id: i32,
    }
}
