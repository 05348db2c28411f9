//! Answers the members that compare the unverified tails of their logs with this one (09 §19.4 V 7).

use std::{collections::BTreeMap, ops::Range};

use taranis_archive::sums::PAGE;
use taranis_transport::log::Shape;

use super::{RepairNeeds, Term, frames::Frames};
use crate::module::repair::tail_answer::{NEVER, Status};
use crate::{
    consensus::{
        codecs::repair::{TailAnswer, TailQuery},
        protocol::To,
    },
    module::repair::{BLOCK, UNIT, reads::Purpose},
};

/// The time after which a read that the archive has not answered is requested again.
pub(super) const READ_TIMEOUT_NS: i64 = 1_000_000_000;
/// The first sound part of a range that the archive has read. It may be empty.
#[derive(Clone, Copy)]
pub(super) struct Sound<'a> {
    pub(super) position: i64,
    pub(super) bytes: &'a [u8],
    pub(super) follows_damage: bool,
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
            let status = match own_term {
                // The terms before an installed snapshot are unknown.
                None if end > position => Status::Purged,
                Some(_) if committed.is_some_and(|it| it.id > term.id) => Status::Superseded,
                _ => Status::Missing,
            };
            return send(query, answer(query, status, NEVER, needs), needs);
        }
        let (id, member_id) = (needs.recording.id(), query.member_id);
        if id.is_none() || needs.repair_start.link().is_none() {
            return send(query, answer(query, Status::Purged, end, needs), needs);
        }
        let (end, purpose) = (end.min(position + length), Purpose::Tail { member_id });
        if let Some(token) = needs
            .repair_start
            .read(id, query.format, position..end, purpose)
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

    /// Answers a query with the first sound part, if that is known. The own log is unverified from
    /// the position `verified` on.
    pub(super) fn on_read(
        &mut self,
        member_id: i32,
        token: i64,
        sound: Option<Sound<'_>>,
        verified: i64,
        needs: &mut RepairNeeds<'_>,
    ) {
        let is_current = self
            .reads
            .get(&member_id)
            .is_some_and(|it| it.token == token);
        let read = is_current.then(|| self.reads.remove(&member_id)).flatten();
        let (Some(read), Some(sound)) = (read, sound) else {
            return;
        };
        let (query, position, bytes) = (&read.query, sound.position, sound.bytes);
        if bytes.is_empty() || position > query.position {
            let end = if bytes.is_empty() { read.end } else { position };
            let status = if sound.follows_damage {
                Status::Damaged
            } else {
                Status::Purged
            };
            return send(query, answer(query, status, end, needs), needs);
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

/// Returns the query for a range of the own log that lies within one term and one block.
pub(super) fn query_of(
    range: Range<i64>,
    format: i32,
    needs: &RepairNeeds<'_>,
) -> Option<TailQuery> {
    let (term, shape) = (
        needs.term_before(range.start + 1)?,
        needs.repair_start.shape()?,
    );
    Some(TailQuery {
        position: range.start,
        leadership_term_id: term.id,
        term_base_log_position: term.base,
        length: (range.end - range.start) as i32,
        format,
        initial_term_id: shape.initial_term_id,
        term_length: shape.term_length,
        member_id: needs.own.id,
    })
}

fn answer(
    query: &TailQuery,
    status: Status,
    end: i64,
    needs: &RepairNeeds<'_>,
) -> TailAnswer<'static> {
    let rank = needs.election.common().rank(needs.election.append());
    let (status, crc) = status.codes();
    TailAnswer {
        position: query.position,
        end,
        log_leadership_term_id: rank.term,
        log_position: rank.position,
        crc,
        status,
        member_id: needs.own.id,
        leader_member_id: needs.election.leader(),
        is_impaired: needs.election.common().is_impaired().into(),
        bytes: &[],
    }
}

fn send(query: &TailQuery, answer: TailAnswer<'_>, needs: &mut RepairNeeds<'_>) {
    needs.outbox.send(To::Member(query.member_id), &answer);
}
