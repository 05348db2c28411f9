//! The model of log purging and snapshot install (09 §19.4 S).
//!
//! A member purges its log before the snapshots that it retains. It installs the leader's snapshot
//! if the leader has purged data that it lacks.

use super::{
    archive::Planted,
    disk::{Disk, Log},
    history::Violation,
    member::ModelMember,
    snapshot::{ServiceState, Snapshot},
    world::World,
};
use taranis_cluster::consensus::{
    protocol::{ExecutorInput, Outcome, Ticket},
    term_history::PlannedHistory,
};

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

/// The random purges of the members' logs.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Purges {
    /// A member purges its log once in this many rounds. 0 means never.
    pub(crate) one_in: u64,
}

impl Purges {
    /// Purges the log of member `index` at random, unless another member is copying from it.
    pub(crate) fn work(self, world: &mut World, index: usize) {
        let is_read = Self::is_copied_from(world, index);
        let is_up = world.members[index].process.is_some();
        if is_up && !is_read && world.rng.one_in(self.one_in) {
            Self::purge_now(world, index);
        }
    }

    pub(crate) fn purge_now(world: &mut World, index: usize) {
        let planted = world.planted == Some(Planted::PurgesApplied);
        let member = &mut world.members[index];
        let applied = member.applied();
        let before = member.disk.log.start;
        member.disk.purge();
        if planted && applied > 0 {
            member.disk.log.start = applied;
        }
        let start = member.disk.log.start;
        if start > before {
            world.note(index, &format!("purges its log up to {start}"));
            world.step(index, ExecutorInput::Purged(start));
        }
    }

    fn is_copied_from(world: &World, source: usize) -> bool {
        let copies = |member: &ModelMember| member.copies.iter().any(|copy| copy.source == source);
        let id = world.members[source].settings.member_id;
        let restores = |member: &ModelMember| {
            let process = member.process.as_ref();
            let restoring = process.and_then(|process| process.restoring);
            restoring.is_some_and(|restoring| restoring.leader == id)
        };
        let mut members = world.members.iter();
        members.any(|member| copies(member) || restores(member))
    }

    /// Erases the disk of a member whose purged log has no usable snapshot, as an operator would.
    /// Reports a safety violation, unless a simulated power loss has cut the log back to before its
    /// newest snapshot.
    pub(crate) fn wipe_if_unstartable(world: &mut World, index: usize) {
        let member = &mut world.members[index];
        let start = member.disk.log.start;
        if start == 0 || member.disk.snapshot().is_some() {
            return;
        }
        let is_torn = member.disk.is_torn();
        member.disk = Disk::default();
        if !is_torn {
            let member = member.settings.member_id;
            world.history.broken(Violation::Purged { member, start });
        }
    }
}

impl SnapshotInstall {
    pub(crate) fn request(
        world: &mut World,
        index: usize,
        ticket: Ticket,
        leader: i32,
        committed: i64,
    ) {
        let due = world.round + 2 + world.rng.below(8) + world.archive_delay();
        if let Some(process) = &mut world.members[index].process {
            process.restoring = Some(Self {
                ticket,
                leader,
                committed,
                due,
            });
        }
    }

    /// Completes a snapshot install that is due: atomically replaces the member's log, and restarts
    /// its process.
    pub(crate) fn work(world: &mut World, index: usize) {
        let process = world.members[index].process.as_ref();
        let Some(restoring) = process.and_then(|process| process.restoring) else {
            return;
        };
        let Some(source) = world.index_of(restoring.leader) else {
            return;
        };
        let is_up = world.network.is_up(source, index) && world.network.is_up(index, source);
        if world.round < restoring.due || !is_up || world.members[source].process.is_none() {
            return;
        }
        if world.members[source].refuses(&world.members[index]) {
            return;
        }
        let planted = world.planted == Some(Planted::TakesUncommitted);
        let source = &world.members[source].disk;
        let own = &world.members[index].disk;
        let replaced = own.replaced_by(source, planted);
        let Some(disk) = replaced.filter(|disk| disk.log.end() >= restoring.committed) else {
            if let Some(process) = &mut world.members[index].process {
                process.restoring = None;
            }
            world.step(
                index,
                ExecutorInput::Done(restoring.ticket, Outcome::Failed),
            );
            return;
        };
        world.note(index, &format!("has the snapshot @{}", disk.log.end()));
        world.kill(index, false);
        world.members[index].disk = disk;
        world.replaced += 1;
        world.start(index);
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
        let last_term = self.term_history.last_term();
        let term_history = PlannedHistory::of_snapshot(
            term,
            source.term_history.entry(term)?.base,
            snapshot.position,
            last_term,
        );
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
