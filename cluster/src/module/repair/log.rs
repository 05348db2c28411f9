//! Exchanges ranges of the log with the other members, one page at a time.

use taranis_archive::__private::{Damage, PAGE, Request};

use super::{RepairNeeds, Supplied, ranges::DamagedRanges};
use crate::{
    consensus::{
        codecs::repair::{LogBytes, LogQuery},
        election::To,
    },
    module::monitoring::alarm::STALL_NS,
};

/// Both sides of the repair of logs.
#[derive(Debug, Default)]
pub(super) struct LogRepair {
    pub(super) damage: DamagedRanges,
    /// When a member last said that it has a leader.
    leader_ns: Option<i64>,
    /// Counts the elections. A read from before one may be of data that has been truncated.
    epoch: i32,
}

impl LogRepair {
    pub(super) fn hears_leader(&self, now_ns: i64) -> bool {
        self.leader_ns > Some(now_ns - STALL_NS)
    }

    pub(super) const fn on_election(&mut self) {
        self.epoch = self.epoch.wrapping_add(1);
    }

    /// Asks all members for the next damaged range, if that is due.
    pub(super) fn query(&mut self, needs: &mut RepairNeeds<'_>) {
        let Some(Damage { range, format, .. }) = self.damage.next_query(needs.now.mono_ns) else {
            return;
        };
        let query = LogQuery {
            position: range.start,
            length: (range.end - range.start) as i32,
            format,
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
        if let Some(damage) = self.damage.replaced_by(supplied.position, &supplied.bytes)
            && let Some(link) = &needs.repair_start.link
            && let end = damage.range.end
            && needs.term_before(end).zip(supplied.term).map_or_else(
                // A member that has installed a snapshot does not know the terms before it.
                || supplied.is_committed && needs.is_committed(end),
                |(own, other)| own == other,
            )
        {
            link.send(Request::Write(damage, supplied.bytes.clone()));
        }
    }

    /// Has the archive read and verify what a member asks for.
    pub(super) fn on_query(&self, query: &LogQuery, needs: &mut RepairNeeds<'_>) {
        if query.member_id < 0 {
            return;
        }
        let token = i64::from(self.epoch) << 32 | i64::from(query.member_id);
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
            recording_id: Some(recording_id),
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
