//! Exchanges ranges of the log with the other members. Each message holds at most one page.

use taranis_archive::{
    conductor::inspector::{Damage, Request},
    sums::{PAGE, SECTOR},
};

use super::{
    RepairNeeds, Term,
    ranges::{DamagedRanges, INTERVAL_NS},
};
use crate::module::repair::BLOCK;
use crate::{
    consensus::{
        codecs::repair::{LogBytes, LogQuery},
        protocol::To,
    },
    module::{monitoring::alarm::STALL_NS, repair::reads::Purpose},
};

/// The most bytes that a member is asked for in advance, and of one write, which is synced.
const BATCH: i64 = 4 * BLOCK;
/// The number of waiting requests to the archive from which nothing more is asked for.
const BACKLOG_MAX: usize = 8;

/// Both sides of the repair of logs.
#[derive(Debug, Default)]
pub(super) struct LogRepair {
    pub(super) damage: DamagedRanges,
    /// When a member last said that it has a leader.
    leader_ns: Option<i64>,
    /// Counts the elections. A read from before one may be of data that has been truncated.
    elections: u32,
    fetched: Option<Fetched>,
    /// The member that has just answered a query in full, and that query's unit.
    supplier: Option<(i32, i64)>,
    /// The position up to which the log has been asked for.
    requested: i64,
}

/// Verified bytes that wait for the rest of their batch.
#[derive(Debug)]
struct Fetched {
    damage: Damage,
    bytes: Vec<u8>,
    /// When they are written even if no more have come.
    due_ns: i64,
}

impl LogRepair {
    pub(super) fn hears_leader(&self, now_ns: i64) -> bool {
        self.leader_ns.is_some_and(|ns| ns > now_ns - STALL_NS)
    }

    pub(super) fn on_election(&mut self) {
        self.fetched = None;
        self.elections = self.elections.wrapping_add(1);
    }

    /// Asks for the next damaged range, if that is due. A member that has supplied the last one is
    /// asked alone, and also for those that follow, so that a long range does not wait for round trips.
    pub(super) fn query(&mut self, needs: &mut RepairNeeds<'_>) {
        let (now_ns, window) = (needs.now.mono_ns, window(needs));
        if (self.fetched.as_ref()).is_some_and(|it| now_ns >= it.due_ns) {
            self.write(needs);
        }
        let link = needs.repair_start.link();
        let is_disk_behind = link.is_some_and(|it| it.backlog() >= BACKLOG_MAX);
        if is_disk_behind && self.damage.has_passed(self.requested - 1) {
            return;
        }
        let supplier = self.supplier.take();
        let Some(Damage { range, format, .. }) = self.damage.next_query(window.min(BLOCK), now_ns)
        else {
            return;
        };
        let mut ask = |to, position: i64, end: i64| {
            let query = LogQuery {
                position,
                length: (end - position) as i32,
                format,
                member_id: needs.own.id,
            };
            needs.outbox.send(to, &query);
            end
        };
        let Some((member, unit)) = supplier else {
            self.requested = ask(To::All, range.start, range.end);
            return;
        };
        let damage_end = self.damage.end_at(range.start).unwrap_or(range.end);
        let ahead = match is_disk_behind {
            true => range.end,
            false => (range.start & -unit) + window.min(4 * unit),
        };
        self.requested = self.requested.max(range.start);
        while self.requested < damage_end.min(ahead) {
            let end = damage_end.min((self.requested & -unit) + unit);
            self.requested = ask(To::Member(member), self.requested, end);
        }
    }

    /// Has the archive write a member's bytes, if they belong to this log and are still needed.
    pub(super) fn on_bytes(
        &mut self,
        supplied: &LogBytes<'_>,
        sender: Option<i32>,
        needs: &mut RepairNeeds<'_>,
    ) {
        if supplied.leader_member_id >= 0 {
            self.leader_ns = Some(needs.now.mono_ns);
        }
        let (id, base) = (supplied.leadership_term_id, supplied.term_base_log_position);
        let term = (id >= 0).then_some(Term { id, base });
        if let Some(damage) = self.damage.replaced_by(supplied.position, supplied.bytes)
            && let end = damage.range.end
            && needs.term_before(end).zip(term).map_or_else(
                // A member that has installed a snapshot does not know the terms before it.
                || supplied.is_committed == 1 && needs.is_committed(end),
                |(own, other)| own == other,
            )
        {
            self.collect(damage, supplied.bytes, sender, needs);
            self.query(needs);
        }
    }

    /// Adds bytes to the batch that is being fetched, and has it written once it is complete.
    fn collect(
        &mut self,
        damage: Damage,
        bytes: &[u8],
        sender: Option<i32>,
        needs: &RepairNeeds<'_>,
    ) {
        let (range, now_ns) = (damage.range.clone(), needs.now.mono_ns);
        let due_ns = now_ns + INTERVAL_NS;
        match &mut self.fetched {
            Some(it) if it.damage.range.end == range.start => {
                it.bytes.extend(bytes);
                (it.damage.range.end, it.due_ns) = (range.end, due_ns);
            }
            // Another member has answered the same query first.
            _ if self.damage.has_passed(range.start) => return,
            Some(it) if it.damage.range.contains(&range.start) => return,
            _ => {
                self.write(needs);
                let bytes = bytes.to_vec();
                self.fetched = Some(Fetched {
                    damage,
                    bytes,
                    due_ns,
                });
            }
        }
        let unit = self.damage.on_fetched(range.end, now_ns);
        self.supplier = sender.zip(unit);
        if self.damage.end_at(range.end).is_none() || range.end % BATCH == 0 {
            self.write(needs);
        }
    }

    fn write(&mut self, needs: &RepairNeeds<'_>) {
        if let (Some(it), Some(link)) = (self.fetched.take(), needs.repair_start.link()) {
            link.send(Request::Write(it.damage, it.bytes));
        }
    }

    /// Has the archive read and verify what a member asks for, before the position `verified`.
    pub(super) fn on_query(&self, query: &LogQuery, verified: i64, needs: &mut RepairNeeds<'_>) {
        if query.member_id < 0 {
            return;
        }
        let (member_id, elections) = (query.member_id, self.elections);
        let verified = verified & -SECTOR;
        let is_valid = (0..needs.election.append().position().min(verified))
            .contains(&query.position)
            && (1..=window(needs).min(BLOCK)).contains(&query.length.into());
        let id = needs.recording.id();
        if !is_valid || id.is_none() || needs.repair_start.link().is_none() {
            return self.supply(member_id, elections, SECTOR, &[], needs);
        }
        let range = query.position..verified.min(query.position + i64::from(query.length));
        let purpose = Purpose::Log {
            member_id,
            elections,
        };
        needs.repair_start.read(id, query.format, range, purpose);
    }

    /// Sends the result of a read to the member that has asked for it.
    pub(super) fn supply(
        &self,
        member_id: i32,
        elections: u32,
        mut position: i64,
        bytes: &[u8],
        needs: &mut RepairNeeds<'_>,
    ) {
        let mut bytes = if elections == self.elections {
            bytes
        } else {
            &[]
        };
        loop {
            let (page, rest) = bytes.split_at(bytes.len().min((PAGE - position % PAGE) as usize));
            Self::supply_page(member_id, position, page, needs);
            (position, bytes) = (position + page.len() as i64, rest);
            if bytes.is_empty() {
                return;
            }
        }
    }

    fn supply_page(member_id: i32, position: i64, bytes: &[u8], needs: &mut RepairNeeds<'_>) {
        let end = position + bytes.len() as i64;
        let term = needs.term_before(end);
        let message = LogBytes {
            position,
            leadership_term_id: term.map_or(-1, |it| it.id),
            term_base_log_position: term.map_or(-1, |it| it.base),
            leader_member_id: needs.election.leader(),
            is_committed: needs.is_committed(end).into(),
            bytes,
        };
        needs.outbox.send(To::Member(member_id), &message);
    }
}

/// Returns the most bytes in flight. They fill at most half the window of a consensus stream.
fn window(needs: &RepairNeeds<'_>) -> i64 {
    (needs.peers.term_length() / 4).clamp(4 * PAGE, BATCH)
}
