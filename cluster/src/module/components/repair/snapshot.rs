//! Gets a sound snapshot in place of a damaged one, or of a part of the log that cannot be repaired.

use super::RepairNeeds;
use crate::{
    archive_ops::{
        offer::{BackupInfo, Offer},
        replication::Origin,
        snapshot_fetch::{Copies, SnapshotFetch, Source},
    },
    consensus::{
        codecs::{backup::BackupResponse, repair::SnapshotWanted},
        protocol::To,
    },
    module::{
        control::Activity, error::ModuleError, events::Event, monitoring::alarm::STALL_NS,
        peers::origins::copy_timeout_ns,
    },
    storage::{
        file_writer::AsyncFile as _,
        recording_log::{At, SnapshotSet},
    },
};

/// The interval between queries for the members' snapshots.
const INTERVAL_NS: i64 = 500_000_000;

/// The search for a snapshot, and its copy.
#[derive(Debug)]
pub(super) struct SnapshotRepair {
    /// The positions of the damaged snapshots. They are deleted once replaced.
    losses: Vec<i64>,
    /// The snapshots that could not be loaded at startup, and stay valid until a copy replaces them.
    unloadable: Vec<At>,
    /// The number of queries so far, which selects the member to ask.
    queries: usize,
    query_due_ns: i64,
    /// The correlation id of the last query, and the member that it went to.
    query: Option<(i64, i32)>,
    response: Option<BackupInfo>,
    /// Since when a snapshot has been needed.
    needed_ns: Option<i64>,
    offered_ns: Option<i64>,
    started_ns: i64,
    copies: Copies,
    fetch: Option<(At, SnapshotFetch)>,
}

impl SnapshotRepair {
    pub(super) fn new(unloadable: Vec<At>, now_ns: i64) -> Self {
        Self {
            losses: Vec::new(),
            unloadable,
            queries: 0,
            query_due_ns: now_ns,
            query: None,
            response: None,
            needed_ns: None,
            offered_ns: None,
            started_ns: now_ns,
            copies: Copies::default(),
            fetch: None,
        }
    }

    pub(super) const fn is_copying(&self) -> bool {
        self.fetch.is_some()
    }

    pub(super) const fn has_losses(&self) -> bool {
        !self.losses.is_empty()
    }

    /// Returns whether a member has recently offered a snapshot that would help.
    pub(super) fn has_offer(&self, now_ns: i64) -> bool {
        self.offered_ns.is_some_and(|ns| ns > now_ns - 2 * STALL_NS)
    }

    /// Invalidates the snapshot to which a damaged recording belongs, if there is one.
    pub(super) fn on_damage(&mut self, recording_id: i64, needs: &mut RepairNeeds<'_>) {
        let log = &*needs.recording_log;
        if !log.names(recording_id) {
            // It may be the remains of an interrupted snapshot.
            needs.store.search_again();
        }
        let is_new = |at: &At| log.has_snapshot(*at) || !self.losses.contains(&at.log_position);
        let damaged = log.snapshot_with(recording_id).filter(is_new);
        if let Some(at) = damaged.filter(|at| !is_among(&self.unloadable, *at)) {
            needs.store.retire(&log.recordings_at(at.log_position));
            self.losses.retain(|it| *it != at.log_position);
            self.losses.push(at.log_position);
            needs.recording_log.invalidate_snapshot(at);
            needs.outbox.publish(Event::SnapshotLost);
        }
    }

    pub(super) fn on_response(&mut self, response: &BackupResponse<'_>) {
        if self
            .query
            .is_some_and(|(id, _)| id == response.correlation_id)
        {
            self.response = Some(BackupInfo::of(response));
        }
    }

    /// An election waits for the archive to stop copying. What has been copied is kept.
    pub(super) fn on_election(&mut self) {
        self.fetch = None;
    }

    /// Works towards a snapshot at or after the position `needed`, and one for each damaged one.
    /// `is_blocked` is whether the member cannot go on without it. Returns whether such a member
    /// has it now, and must restart.
    pub(super) fn poll(
        &mut self,
        needed: Option<i64>,
        is_blocked: bool,
        needs: &mut RepairNeeds<'_>,
    ) -> Result<bool, ModuleError> {
        let now_ns = needs.now.mono_ns;
        if self.is_copying() {
            self.advance_copy(needs);
            return Ok(false);
        }
        if needed.is_none() && !self.has_losses() {
            (self.needed_ns, self.copies) = Default::default();
            return Ok(false);
        }
        if !needs.recording_log.is_idle() {
            return Ok(false);
        }
        let mut sets = needs.recording_log.snapshots(needs.context.service_count);
        sets.retain(|it| !is_among(&self.unloadable, it.at));
        let mut positions = sets.iter().map(|it| it.at.log_position);
        let newest = positions.find(|it| *it <= needs.election.append().position());
        if needs.store.is_stored() {
            self.drop_replaced(&sets, needs);
        }
        let lost = self.losses.iter().max().copied().filter(|_| !is_blocked);
        let uncovered = needed.filter(|needed| newest.is_none_or(|newest| *needed > newest));
        let Some(position) = uncovered.into_iter().chain(lost).max() else {
            (self.needed_ns, self.copies) = Default::default();
            return Ok(is_blocked);
        };
        if let (Some(response), Some((_, member))) = (self.response.take(), self.query)
            && let (term, _) = response.last_term
            && let Ok(offer) = response.into_offer(needs.context.service_count, position)
        {
            self.on_offer(
                Source::new(member, term, offer.at),
                offer,
                is_blocked,
                needs,
            )?;
        }
        let silent_ns = now_ns - self.offered_ns.unwrap_or(self.started_ns);
        let timeout_ns = if needs.members.others().count() == 0 {
            STALL_NS
        } else {
            needs.context.startup_canvass_timeout.0.max(4 * STALL_NS)
        };
        if needs.repair_start.lacks_state() && silent_ns > timeout_ns {
            let common = needs.election.common();
            return Err(ModuleError::SnapshotNeeded {
                term: common.term_history().last_term(),
                position: common.log_start,
            });
        }
        if now_ns >= self.query_due_ns {
            self.ask(position, needs);
        }
        Ok(false)
    }

    /// Deletes the damaged snapshots that a sound one has replaced. Only a seed snapshot, from which
    /// an operator has started a new log, is not replaced by a later one.
    fn drop_replaced(&mut self, sets: &[SnapshotSet], needs: &mut RepairNeeds<'_>) {
        let positions = || sets.iter().map(|it| it.at.log_position);
        let is_replaced =
            |lost: &mut i64| positions().any(|it| it == *lost || it > *lost && *lost > 0);
        for lost in self.losses.extract_if(.., is_replaced) {
            if positions().all(|it| it != lost) {
                needs.recording_log.forget_within(&(lost..lost + 1));
            }
            let member = needs.own.id;
            tracing::warn!(
                member,
                "the damaged snapshot at log position {lost} is replaced"
            );
        }
    }

    /// Asks the next member for its newest snapshot, or the one whose copy was interrupted. Asks the
    /// leader for a new snapshot if none has come.
    fn ask(&mut self, log_position: i64, needs: &mut RepairNeeds<'_>) {
        let now_ns = needs.now.mono_ns;
        self.query_due_ns = now_ns + INTERVAL_NS;
        self.queries += 1;
        let place = self.queries % needs.members.others().count().max(1);
        let begun = self.copies.resumable(needs.store);
        let begun = begun.filter(|_| self.copies.take_interruption());
        let same = begun.and_then(|it| needs.members.get(it.member_id));
        if let Some(member) = same.or_else(|| needs.members.others().nth(place)) {
            let correlation_id = needs.aeron.next_correlation_id();
            let query = needs
                .peers
                .snapshot_query(correlation_id, i64::MAX, needs.own);
            needs
                .outbox
                .publish(Event::Send(To::Member(member.id), query));
            self.query = Some((correlation_id, member.id));
        }
        if now_ns >= *self.needed_ns.get_or_insert(now_ns) + STALL_NS && !self.has_offer(now_ns) {
            needs.outbox.send(To::All, &SnapshotWanted { log_position });
            needs.outbox.publish(Event::SnapshotWanted { log_position });
        }
    }

    fn on_offer(
        &mut self,
        source: Source,
        offer: Offer,
        is_blocked: bool,
        needs: &mut RepairNeeds<'_>,
    ) -> Result<(), ModuleError> {
        let (at, end) = (offer.at, needs.election.append().position());
        let is_in_log = at.log_position <= if is_blocked { end } else { needs.log.applied() }
            && if offer.is_seed() {
                needs.recording_log.seed_term()
            } else {
                needs.term_before(at.log_position).map(|it| it.id)
            } == Some(at.leadership_term_id);
        let replaces_log = is_blocked && at.log_position >= end;
        // An own snapshot is useless if the log has lost the data before it.
        let is_own = !is_among(&self.unloadable, at)
            && at.log_position <= end
            && needs
                .recording_log
                .snapshots(0)
                .iter()
                .any(|it| it.at.log_position == at.log_position);
        if is_own || !is_in_log && !replaces_log {
            return Ok(());
        }
        self.offered_ns = Some(needs.now.mono_ns);
        // An election waits for the archive to stop copying.
        let is_held = needs.control.has(Activity::Abstaining) && needs.election.is_checking();
        let may_copy = is_held || needs.election.is_closed();
        let Some(member) = needs.members.get(source.member_id).filter(|_| may_copy) else {
            return Ok(());
        };
        needs.archive.routes().identity = needs.peers.identity().identity();
        if is_in_log {
            let origin = Origin::of(member, needs.context, needs.login, needs.archive)?;
            let timeout_ns = copy_timeout_ns(needs.context);
            let fetch = (self.copies).fetch(source, offer.parts, origin, timeout_ns, needs.store);
            self.fetch = Some((at, fetch));
        } else {
            self.copies = Copies::default();
            let member = member.id;
            needs.outbox.publish(Event::InstallFrom { member });
        }
        Ok(())
    }

    fn advance_copy(&mut self, needs: &mut RepairNeeds<'_>) {
        let Some((at, fetch)) = &mut self.fetch else {
            return;
        };
        let (store, counters, now_ns) =
            (&mut *needs.store, needs.aeron.counters(), needs.now.mono_ns);
        self.offered_ns = Some(now_ns);
        match fetch.poll(&mut self.copies, store, needs.archive, counters, now_ns) {
            Ok(None) => {}
            Ok(Some(fetched)) => {
                let (at, parts) = (*at, fetched.parts);
                if store.publish(needs.recording_log, &SnapshotSet { at, parts }) {
                    let others = self.unloadable.drain(..);
                    for other in others.filter(|it| it.log_position != at.log_position) {
                        needs.recording_log.invalidate_snapshot(other);
                    }
                    needs.outbox.publish(Event::SnapshotStored);
                    (self.fetch, self.copies) = Default::default();
                }
            }
            Err(error) => {
                needs.faults.report(error);
                self.fetch = None;
            }
        }
    }
}

fn is_among(snapshots: &[At], at: At) -> bool {
    snapshots
        .iter()
        .any(|it| it.log_position == at.log_position)
}
