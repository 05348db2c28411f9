//! Answers the members that compare the unverified tails of their logs with this one (09 §19.4 V 7).

use std::collections::BTreeMap;

use taranis_archive::__private::PAGE;
use taranis_transport::log::Shape;

use super::{
    RepairNeeds, Term,
    frames::{Frames, UNIT},
    log::BLOCK,
    reads::Purpose,
};
use crate::consensus::{
    codecs::repair::{TailAnswer, TailQuery},
    election::To,
    evidence::Rank,
};

/// The time after which a read that the archive has not answered is requested again.
pub(super) const READ_TIMEOUT_NS: i64 = 1_000_000_000;
/// The end of the missing range if a member's log does not continue in the term that is asked for.
pub(super) const NEVER: i64 = i64::MAX & -BLOCK;

/// What a member has of a range of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Status {
    Missing,
    Unverified,
    Verified,
    /// It has committed a later term without that range, which therefore will never be committed.
    Superseded,
}

/// An owned copy of a message of the comparison.
#[derive(Debug)]
pub(crate) enum TailMessage {
    Query(TailQuery),
    Answer(Answer),
}

/// An owned copy of a valid [`TailAnswer`].
#[derive(Debug)]
pub(crate) struct Answer {
    pub(super) position: i64,
    pub(super) end: i64,
    pub(super) rank: Rank,
    pub(super) crc: i32,
    pub(super) status: Status,
    pub(super) member_id: i32,
    pub(super) leader_member_id: i32,
    pub(super) is_impaired: bool,
    pub(super) bytes: Vec<u8>,
}

impl TailMessage {
    /// Copies an answer, unless it is malformed.
    pub(crate) fn of(answer: &TailAnswer<'_>) -> Option<Self> {
        use Status::{Missing, Superseded, Unverified, Verified};
        let mut all = [Missing, Unverified, Verified, Superseded].into_iter();
        let status = all.find(|it| *it as i32 == answer.status)?;
        let is_valid = answer.end > answer.position
            && answer.end % UNIT as i64 == 0
            && answer.bytes.len().is_multiple_of(UNIT)
            && answer.bytes.is_empty() == matches!(status, Missing | Superseded);
        is_valid.then(|| {
            Self::Answer(Answer {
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
        })
    }
}

/// The queries for which the archive is reading, at most one for each member.
#[derive(Debug, Default)]
pub(super) struct TailSupply {
    reads: BTreeMap<i32, Read>,
}

#[derive(Debug)]
struct Read {
    token: i64,
    query: TailQuery,
    shape: Shape,
    end: i64,
    timeout_ns: i64,
}

impl TailSupply {
    /// A read from before an election may be of data that has been truncated.
    pub(super) fn on_election(&mut self) {
        self.reads.clear();
    }

    pub(super) fn on_query(&mut self, query: &TailQuery, needs: &mut RepairNeeds<'_>) {
        let (position, length, now_ns) =
            (query.position, i64::from(query.length), needs.now.mono_ns);
        let is_valid = (0..i64::MAX - BLOCK).contains(&position)
            && (1..=BLOCK - position % BLOCK).contains(&length)
            && (position | length) % UNIT as i64 == 0
            && needs.members.get(query.member_id).is_some();
        let Ok(shape) = Shape::new(query.term_length, query.initial_term_id) else {
            return;
        };
        let is_reading =
            (self.reads.get(&query.member_id)).is_some_and(|it| now_ns < it.timeout_ns);
        if !is_valid || is_reading || needs.election.is_truncating() {
            return;
        }
        let term = Term {
            id: query.leadership_term_id,
            base: query.term_base_log_position,
        };
        let (own_term, end) = (needs.term_before(position + 1), needs.term_end(position));
        if own_term != Some(term) || end <= position {
            let committed = needs.term_before(needs.log.applied());
            // The terms before an installed snapshot are unknown.
            let is_superseded = own_term.is_some() && committed.is_some_and(|it| it.id > term.id);
            let status = if is_superseded {
                Status::Superseded
            } else {
                Status::Missing
            };
            return send(query, answer(query, status, NEVER, needs), needs);
        }
        let (id, member_id) = (needs.recording.id(), query.member_id);
        if id.is_none() || needs.repair_start.link.is_none() {
            return send(query, answer(query, Status::Missing, end, needs), needs);
        }
        let (end, purpose) = (end.min(position + length), Purpose::Tail { member_id });
        if let Some(token) = needs
            .repair_start
            .read((id, query.format), position..end, purpose)
        {
            let read = Read {
                token,
                query: *query,
                shape,
                end,
                timeout_ns: now_ns + READ_TIMEOUT_NS,
            };
            self.reads.insert(query.member_id, read);
        }
    }

    /// Answers a query with the position and the bytes of the first sound part, if that is known. The
    /// own log is unverified from the position `verified` on.
    pub(super) fn on_read(
        &mut self,
        (member_id, token): (i32, i64),
        sound: Option<(i64, &[u8])>,
        verified: i64,
        needs: &mut RepairNeeds<'_>,
    ) {
        let is_current = self
            .reads
            .get(&member_id)
            .is_some_and(|it| it.token == token);
        let read = is_current.then(|| self.reads.remove(&member_id)).flatten();
        let (Some(read), Some((position, bytes))) = (read, sound) else {
            return;
        };
        let query = &read.query;
        if bytes.is_empty() || position > query.position {
            let end = if bytes.is_empty() { read.end } else { position };
            return send(query, answer(query, Status::Missing, end, needs), needs);
        }
        let end = position + bytes.len() as i64;
        let (status, end) = if position < verified {
            (Status::Verified, end.min(verified))
        } else {
            (Status::Unverified, end)
        };
        let (bytes, _) = bytes.split_at((end - position) as usize);
        let (page, _) = bytes.split_at(bytes.len().min((PAGE - position % PAGE) as usize));
        let frames = Frames {
            shape: read.shape,
            position,
            bytes,
        };
        let message = TailAnswer {
            crc: frames.crc(),
            bytes: page,
            ..answer(query, status, end, needs)
        };
        send(query, message, needs);
    }
}

fn answer(
    query: &TailQuery,
    status: Status,
    end: i64,
    needs: &RepairNeeds<'_>,
) -> TailAnswer<'static> {
    let rank = needs.election.common().rank(needs.election.append());
    TailAnswer {
        position: query.position,
        end,
        log_leadership_term_id: rank.term,
        log_position: rank.position,
        crc: 0,
        status: status as i32,
        member_id: needs.own.id,
        leader_member_id: needs.election.leader(),
        is_impaired: needs.election.common().is_impaired().into(),
        bytes: &[],
    }
}

fn send(query: &TailQuery, answer: TailAnswer<'_>, needs: &mut RepairNeeds<'_>) {
    needs.outbox.send(To::Member(query.member_id), &answer);
}
