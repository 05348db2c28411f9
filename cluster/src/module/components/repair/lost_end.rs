//! Gives up the end of the log from a damaged frame on, if no other voter has that frame and it is not
//! known to be committed (09 §19.4 V 8).
//!
//! Without that cut, the member with the damaged log would stay out of every election, and an impaired voter
//! that waits for its term would never vote. No voter can supply the frame, and the entries after it cannot
//! be applied without it.

use std::{collections::BTreeSet, ops::Range};

use taranis_archive::{conductor::inspector::Damage, sums::SECTOR};

use super::{
    RepairNeeds,
    cut::Cut,
    ranges::INTERVAL_NS,
    tail_supply::{READ_TIMEOUT_NS, query_of},
};
use crate::{
    consensus::protocol::To,
    module::repair::{
        BLOCK, UNIT,
        reads::Purpose,
        tail_answer::{Answer, Status},
    },
};

/// The check of one damaged range.
#[derive(Debug)]
pub(super) struct LostEnd {
    damage: Damage,
    /// The voters whose last answer was that they lack the range's end.
    lacking: BTreeSet<i32>,
    /// The start of a frame, which advances to the one that the damage begins in.
    frame: i64,
    is_frame_found: bool,
    due_ns: i64,
}

impl LostEnd {
    /// Starts, advances or drops the check. `damage` is the first range that keeps a member without a
    /// leader from replaying its log.
    pub(super) fn poll(
        check: &mut Option<Self>,
        damage: Option<Damage>,
        needs: &mut RepairNeeds<'_>,
    ) -> Option<Cut> {
        let kept = needs.election.common().protected().max(needs.log.applied());
        let damage = damage.filter(|it| kept < it.range.end && needs.election.is_checking());
        check.take_if(|it| Some(&it.damage) != damage.as_ref());
        let damage = damage?;
        let frame = kept.max(needs.term_before(damage.range.start + 1)?.base);
        let cut = check.get_or_insert_with(|| Self {
            is_frame_found: frame >= damage.range.start,
            damage,
            lacking: BTreeSet::new(),
            frame,
            due_ns: i64::MIN,
        });
        let cut = cut.advance(needs);
        check.take_if(|_| cut.is_some());
        cut
    }

    fn advance(&mut self, needs: &mut RepairNeeds<'_>) -> Option<Cut> {
        let mut voters = needs.election.other_voters().peekable();
        let is_lost = voters.peek().is_some() && voters.all(|id| self.lacking.contains(&id));
        let now_ns = needs.now.mono_ns;
        if is_lost && self.is_frame_found {
            let (member, position) = (needs.own.id, self.frame);
            tracing::warn!(
                member,
                "the log is cut off at position {position}, because it is damaged after that, no other \
                 voter has that part, and it is not known to be committed"
            );
            return Some(Cut::at(position));
        }
        if now_ns < self.due_ns {
            return None;
        }
        if is_lost {
            let end = self.damage.range.start.min((self.frame & -BLOCK) + BLOCK);
            let (id, range) = (Some(self.damage.recording_id), self.frame & -SECTOR..end);
            (needs.repair_start).read(id, self.damage.format, range, Purpose::LostEnd);
            self.due_ns = now_ns + READ_TIMEOUT_NS;
        } else {
            let query = query_of(self.last_unit(), self.damage.format, needs)?;
            needs.outbox.send(To::All, &query);
            self.due_ns = now_ns + INTERVAL_NS;
        }
        None
    }

    /// A log that lacks this in the same term also lacks all that follows.
    const fn last_unit(&self) -> Range<i64> {
        self.damage.range.end - UNIT as i64..self.damage.range.end
    }

    pub(super) fn on_answer(&mut self, answer: &Answer) {
        if answer.position != self.last_unit().start {
            return;
        }
        if matches!(answer.status, Status::Missing | Status::Superseded) {
            self.lacking.insert(answer.member_id);
        } else {
            self.lacking.remove(&answer.member_id);
        }
    }

    /// Follows the frames through verified bytes of the own log.
    pub(super) fn on_read(&mut self, position: i64, bytes: &[u8]) {
        let length_at = |frame: i64| {
            let header = bytes.get(usize::try_from(frame - position).ok()?..)?;
            let length = i64::from(i32::from_le_bytes(*header.first_chunk()?));
            (length > 0).then_some((length + UNIT as i64 - 1) & -(UNIT as i64))
        };
        while let Some(length) = length_at(self.frame).filter(|_| !self.is_frame_found) {
            let (next, start) = (self.frame + length, self.damage.range.start);
            self.frame = if next <= start { next } else { self.frame };
            (self.is_frame_found, self.due_ns) = (next >= start, i64::MIN);
        }
    }
}
