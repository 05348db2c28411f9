//! Exchanges ranges of the log with the other members, one page at a time.

use std::ops::Range;

use taranis_archive::__private::{Damage, PAGE, Request, SECTOR};

use super::{RepairNeeds, Supplied};
use crate::{
    consensus::{
        codecs::repair::{LogBytes, LogQuery},
        election::To,
    },
    module::monitoring::alarm::STALL_NS,
};

/// The wait for an answer before the next range is asked for. Later answers are still used.
const INTERVAL_NS: i64 = 50_000_000;

/// Both sides of the repair of logs.
#[derive(Debug, Default)]
pub(super) struct LogRepair {
    damage: Vec<Damage>,
    /// When damage was first reported, or last shrank.
    progress_ns: i64,
    query_due_ns: i64,
    /// The position from which the next query looks for damage.
    cursor: i64,
    /// Whether the next query is for one sector, because nothing came for its page. The other logs
    /// may continue in another term there.
    is_narrow: bool,
    /// When a member last said that it has a leader.
    leader_ns: Option<i64>,
    /// Counts the elections. A read from before one may be of data that has been truncated.
    epoch: i32,
}

impl LogRepair {
    pub(super) const fn has_damage(&self) -> bool {
        !self.damage.is_empty()
    }

    pub(super) fn hears_leader(&self, now_ns: i64) -> bool {
        self.leader_ns > Some(now_ns - STALL_NS)
    }

    pub(super) const fn on_election(&mut self) {
        self.epoch = self.epoch.wrapping_add(1);
    }

    pub(super) fn set_damage(&mut self, damage: Vec<Damage>, now_ns: i64) {
        let remains = |old: &Damage| damage.iter().any(|it| covers(it, &old.range));
        if !self.has_damage() || !self.damage.iter().all(remains) {
            (self.progress_ns, self.query_due_ns, self.is_narrow) = (now_ns, now_ns, false);
        }
        self.damage = damage;
    }

    /// Returns the damaged ranges if none has been repaired for a while.
    pub(super) fn unreadable(&self, now_ns: i64) -> Vec<Range<i64>> {
        let ranges = self.damage.iter().map(|it| it.range.clone());
        ranges
            .filter(|_| now_ns >= self.progress_ns + STALL_NS)
            .collect()
    }

    /// Asks all members for the next damaged range, if that is due.
    pub(super) fn query(&mut self, needs: &mut RepairNeeds<'_>) {
        if self
            .damage
            .last()
            .is_some_and(|it| it.range.end <= self.cursor)
        {
            self.cursor = 0;
        }
        let next = self.damage.iter().find(|it| it.range.end > self.cursor);
        let Some(Damage { range, format, .. }) =
            next.filter(|_| needs.now.mono_ns >= self.query_due_ns)
        else {
            return;
        };
        let position = range.start.max(self.cursor);
        let end_of = |unit: i64| (position & -unit) + unit;
        let end = range
            .end
            .min(end_of(if self.is_narrow { SECTOR } else { PAGE }));
        self.cursor = if self.is_narrow {
            end_of(PAGE).min((range.end + SECTOR - 1) & -SECTOR)
        } else {
            position
        };
        (self.is_narrow, self.query_due_ns) = (!self.is_narrow, needs.now.mono_ns + INTERVAL_NS);
        let query = LogQuery {
            position,
            length: (end - position) as i32,
            format: *format,
            member_id: needs.own.id,
        };
        needs.outbox.send(To::All, &query);
    }

    /// Has the archive write a member's bytes, if they belong to this log and are still needed.
    pub(super) fn on_bytes(&mut self, supplied: &Supplied, needs: &RepairNeeds<'_>) {
        self.leader_ns = supplied
            .has_leader
            .then_some(needs.now.mono_ns)
            .or(self.leader_ns);
        let range = supplied.position
            ..supplied
                .position
                .saturating_add(supplied.bytes.len() as i64);
        if let Some(damage) = self.damage.iter().find(|it| covers(it, &range))
            && let Some(link) = &needs.repair_start.link
            && !range.is_empty()
            && needs.term_before(range.end).zip(supplied.term).map_or_else(
                // A member that has installed a snapshot does not know the terms before it.
                || supplied.is_committed && needs.is_committed(range.end),
                |(own, other)| own == other,
            )
        {
            link.send(Request::Write(
                Damage { range, ..*damage },
                supplied.bytes.clone(),
            ));
        }
    }

    /// Has the archive read and verify what a member asks for.
    pub(super) fn on_query(&self, query: &LogQuery, needs: &mut RepairNeeds<'_>) {
        let token = i64::from(self.epoch) << 32 | i64::from(query.member_id.cast_unsigned());
        let is_valid = (0..needs.election.append().position()).contains(&query.position)
            && (1..=PAGE).contains(&query.length.into());
        let (Some(link), Some(recording_id), true) =
            (&needs.repair_start.link, needs.recording.id(), is_valid)
        else {
            return self.supply(token, 0, &[], needs);
        };
        let (range, format) = (
            query.position..query.position + i64::from(query.length),
            query.format,
        );
        link.send(Request::Read {
            token,
            recording_id,
            range,
            format,
        });
    }

    /// Sends the result of a read to the member that has asked for it.
    pub(super) fn supply(
        &self,
        token: i64,
        position: i64,
        bytes: &[u8],
        needs: &mut RepairNeeds<'_>,
    ) {
        let end = position + bytes.len() as i64;
        let term = needs.term_before(end);
        let is_current = token >> 32 == i64::from(self.epoch);
        let message = LogBytes {
            position,
            leadership_term_id: term.map_or(-1, |it| it.id),
            term_base_log_position: term.map_or(-1, |it| it.base),
            leader_member_id: needs.election.leader(),
            is_committed: needs.is_committed(end).into(),
            bytes: if is_current { bytes } else { &[] },
        };
        needs.outbox.send(To::Member(token as i32), &message);
    }
}

const fn covers(damage: &Damage, range: &Range<i64>) -> bool {
    damage.range.start <= range.start && range.end <= damage.range.end
}
