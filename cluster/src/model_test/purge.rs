//! The model of log purging and snapshot install (09 §19.4 S).
//!
//! A member purges its log before the snapshots that it retains. It installs the leader's snapshot
//! if the leader has purged data that it lacks.

use super::archive::Planted;
use super::disk::{Disk, Log};
use super::history::Violation;
use super::member::Member;
use super::snapshot::{ServiceState, Snapshot};
use super::world::World;
use crate::election::{Input, Outcome, Ticket};
use crate::term_history::PlannedHistory;

/// The number of snapshots that a member retains.
const RETAINED_SNAPSHOTS: usize = 2;

/// A running install of the leader's snapshot.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SnapshotInstall {
    ticket: Ticket,
    leader: i32,
    /// The position that the installing member knows to be committed.
    committed: i64,
    due: u64,
}

impl World {
    /// Purges the log of member `index` at random, unless another member is copying from it.
    pub(crate) fn purge(&mut self, index: usize) {
        let is_read = self.is_copied_from(index);
        let is_up = self.members[index].process.is_some();
        if is_up && !is_read && self.rng.one_in(self.purge_one_in) {
            self.purge_now(index);
        }
    }

    pub(crate) fn purge_now(&mut self, index: usize) {
        let planted = self.planted == Some(Planted::PurgesApplied);
        let member = &mut self.members[index];
        let applied = member.process.as_ref().map_or(0, |process| process.applied);
        let before = member.disk.log.start;
        member.disk.purge();
        if planted && applied > 0 {
            member.disk.log.start = applied;
        }
        let start = member.disk.log.start;
        if start > before {
            self.note(index, &format!("purges its log up to {start}"));
            self.step(index, Input::Purged(start));
        }
    }

    fn is_copied_from(&self, source: usize) -> bool {
        let copies = |member: &Member| member.copies.iter().any(|copy| copy.source == source);
        let id = self.members[source].settings.member_id;
        let restores = |member: &Member| {
            let process = member.process.as_ref();
            let restoring = process.and_then(|process| process.restoring);
            restoring.is_some_and(|restoring| restoring.leader == id)
        };
        let mut members = self.members.iter();
        members.any(|member| copies(member) || restores(member))
    }

    pub(crate) fn request_snapshot_install(
        &mut self,
        index: usize,
        ticket: Ticket,
        from: (i32, i64),
    ) {
        let due = self.round + 2 + self.rng.below(8) + self.archive_delay();
        if let Some(process) = &mut self.members[index].process {
            process.restoring = Some(SnapshotInstall {
                ticket,
                leader: from.0,
                committed: from.1,
                due,
            });
        }
    }

    /// Completes a snapshot install that is due: atomically replaces the member's log, and restarts
    /// its process.
    pub(crate) fn work_on_restoring(&mut self, index: usize) {
        let process = self.members[index].process.as_ref();
        let Some(restoring) = process.and_then(|process| process.restoring) else {
            return;
        };
        let is_leader = |member: &Member| member.settings.member_id == restoring.leader;
        let Some(source) = self.members.iter().position(is_leader) else {
            return;
        };
        let is_up = self.network.is_up(source, index) && self.network.is_up(index, source);
        if self.round < restoring.due || !is_up || self.members[source].process.is_none() {
            return;
        }
        if self.members[source].refuses(&self.members[index]) {
            return;
        }
        let planted = self.planted == Some(Planted::TakesUncommitted);
        let source = &self.members[source].disk;
        let own = &self.members[index].disk;
        let replaced = own.replaced_by(source, planted);
        let Some(disk) = replaced.filter(|disk| disk.log.end() >= restoring.committed) else {
            if let Some(process) = &mut self.members[index].process {
                process.restoring = None;
            }
            self.step(index, Input::Done(restoring.ticket, Outcome::Failed));
            return;
        };
        self.note(index, &format!("has the snapshot @{}", disk.log.end()));
        self.kill(index, false);
        self.members[index].disk = disk;
        self.replaced += 1;
        self.start(index);
    }

    /// Erases the disk of a member whose purged log has no usable snapshot, as an operator would.
    /// Reports a safety violation, unless a simulated power loss has cut the log back to before its
    /// newest snapshot.
    pub(crate) fn wipe_if_unstartable(&mut self, index: usize) {
        let member = &mut self.members[index];
        let start = member.disk.log.start;
        if start == 0 || member.disk.snapshot().is_some() {
            return;
        }
        let is_torn = member.disk.is_torn();
        member.disk = Disk::default();
        if !is_torn {
            let member = member.settings.member_id;
            self.history.broken(Violation::Purged { member, start });
        }
    }
}

impl Disk {
    /// Deletes all but the newest snapshots, and purges the log up to a frame before the oldest one
    /// retained, because a real purge stops at a segment boundary.
    fn purge(&mut self) {
        let extra = self.snapshots.len().saturating_sub(RETAINED_SNAPSHOTS);
        self.snapshots.drain(..extra);
        if self.snapshots.len() < RETAINED_SNAPSHOTS {
            return;
        }
        let oldest = self.snapshots.first().map_or(0, |oldest| oldest.position);
        let before = self.log.blocks.iter().rev();
        let mut before = before.filter(|block| block.end < oldest);
        let base = before.next().map_or(0, |block| block.end);
        self.log.start = self.log.start.max(base);
    }

    /// Returns this member's files, with its log replaced by the newest snapshot of `source` and
    /// the log up to that snapshot.
    fn replaced_by(&self, source: &Self, takes_recorded: bool) -> Option<Self> {
        let snapshot = if takes_recorded {
            Snapshot {
                position: source.log.end(),
                state: ServiceState::of(source.log.blocks.iter()),
            }
        } else {
            source.snapshots.last().copied()?
        };
        let term = snapshot.state.term;
        let place = (term, source.term_history.entry(term)?.base);
        let last_term = self.term_history.last_term();
        let term_history = PlannedHistory::of_snapshot(place, snapshot.position, last_term);
        let blocks = source.log.blocks.iter().copied();
        Some(Self {
            term_history: term_history.completed(),
            log: Log {
                blocks: blocks
                    .take_while(|block| block.end <= snapshot.position)
                    .collect(),
                start: source.log.start,
            },
            has_recording: true,
            snapshots: vec![snapshot],
            ..self.clone()
        })
    }
}
