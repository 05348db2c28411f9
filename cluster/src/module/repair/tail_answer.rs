//! A member's answer to the comparison of an unverified tail of the log (09 §19.4 V 7).

use super::{BLOCK, UNIT};
use crate::consensus::{codecs::repair::TailAnswer, evidence::Rank};

/// The end of the missing range if a member's log does not continue in the term that is asked for.
pub(crate) const NEVER: i64 = i64::MAX & -BLOCK;

/// What a member has of a range of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    /// Its log does not have that term there.
    Missing,
    /// It needs another copy itself. A member may also say this of what it has purged.
    Damaged,
    /// It has purged the range, or has no checksums for it.
    Purged,
    Unverified,
    Verified,
    /// It has committed a later term without that range, which therefore will never be committed.
    Superseded,
}

impl Status {
    /// Returns the values of `status` and of `crc` in an answer without bytes.
    pub(crate) const fn codes(self) -> (i32, i32) {
        match self {
            Self::Missing | Self::Damaged => (0, 0),
            Self::Purged => (0, 1),
            Self::Unverified => (1, 0),
            Self::Verified => (2, 0),
            Self::Superseded => (3, 0),
        }
    }

    const fn of(answer: &TailAnswer<'_>) -> Option<Self> {
        Some(match (answer.status, answer.crc, answer.end) {
            (0, 1, _) => Self::Purged,
            (0, _, NEVER) => Self::Missing,
            (0, ..) => Self::Damaged,
            (1, ..) => Self::Unverified,
            (2, ..) => Self::Verified,
            (3, ..) => Self::Superseded,
            _ => return None,
        })
    }
}

/// An owned copy of a valid [`TailAnswer`].
#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) position: i64,
    pub(crate) end: i64,
    pub(crate) rank: Rank,
    pub(crate) crc: i32,
    pub(crate) status: Status,
    pub(crate) member_id: i32,
    pub(crate) leader_member_id: i32,
    pub(crate) is_impaired: bool,
    pub(crate) bytes: Vec<u8>,
}

impl Answer {
    /// Copies an answer, unless it is malformed.
    pub(crate) fn of(answer: &TailAnswer<'_>) -> Option<Self> {
        let status = Status::of(answer)?;
        let is_valid = answer.end > answer.position
            && answer.end % UNIT as i64 == 0
            && answer.bytes.len().is_multiple_of(UNIT)
            && answer.bytes.is_empty() != matches!(status, Status::Unverified | Status::Verified);
        is_valid.then(|| Self {
            position: answer.position,
            end: answer.end,
            rank: Rank {
                term: answer.log_leadership_term_id,
                position: answer.log_position,
            },
            crc: answer.crc,
            status,
            member_id: answer.member_id,
            leader_member_id: answer.leader_member_id,
            is_impaired: answer.is_impaired == 1,
            bytes: answer.bytes.to_vec(),
        })
    }
}
