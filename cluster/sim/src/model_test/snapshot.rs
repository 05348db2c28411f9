//! The model of snapshots. A snapshot stores a member's applied state next to the log, so that the
//! log before it need not be applied again.

use super::archive::Planted;
use super::disk::Block;
use super::history::Violation;
use super::world::World;

/// The services' state: a digest of the frames that they have applied. It does not refer to the
/// log, which may have been purged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ServiceState {
    /// The number of frames applied. The model's safety checker (`history`) has verified each of
    /// them.
    pub(crate) frames: usize,
    digest: u64,
    /// The term of the last term event applied.
    pub(crate) term: i64,
}

/// The services' state at a log position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Snapshot {
    pub(crate) position: i64,
    pub(crate) state: ServiceState,
}

/// A snapshot that is being written while the log continues to grow.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SnapshotWrite {
    due: u64,
    snapshot: Snapshot,
}

impl ServiceState {
    pub(crate) const NOTHING: Self = Self {
        frames: 0,
        digest: 0,
        term: -1,
    };

    pub(crate) fn apply(&mut self, block: &Block) {
        self.frames += 1;
        self.digest = (self.digest.rotate_left(5) ^ block.id).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        self.term = block.event.map_or(self.term, |event| event.term);
    }

    /// Returns the state that results from applying `blocks`.
    pub(crate) fn of<'a>(blocks: impl Iterator<Item = &'a Block>) -> Self {
        let mut state = Self::NOTHING;
        blocks.for_each(|block| state.apply(block));
        state
    }
}

impl World {
    /// Starts writing a snapshot if the services have reached a frame that requests one. The write
    /// may stall.
    pub(crate) fn take_snapshots(&mut self, index: usize) {
        let round = self.round;
        let planted = self.planted == Some(Planted::SnapshotsUncommitted);
        let member = &mut self.members[index];
        let Some(process) = &mut member.process else {
            return;
        };
        let last = member.disk.log.blocks.last().filter(|_| planted);
        if let Some(last) = last.filter(|last| last.asks_for_snapshot()) {
            process.requested_snapshot = Some(Snapshot {
                position: last.end,
                state: ServiceState::of(member.disk.log.blocks.iter()),
            });
        }
        if process.requested_snapshot.is_none() {
            return;
        }
        let delay = if self.rng.one_in(self.stalls) { 80 } else { 4 };
        if let Some(snapshot) = process.requested_snapshot.take() {
            let due = round + delay;
            process.writing.push(SnapshotWrite { due, snapshot });
        }
    }

    /// Stores the snapshots whose writes are due. An unfinished snapshot is lost with its process.
    pub(crate) fn write_snapshots(&mut self, index: usize) {
        let round = self.round;
        let member = &mut self.members[index];
        let Some(process) = &mut member.process else {
            return;
        };
        for done in process.writing.extract_if(.., |one| one.due <= round) {
            member.disk.keep(done.snapshot);
            self.snapshots += 1;
        }
    }

    /// Takes a snapshot immediately, for a script's `snapshot` command.
    pub(crate) fn keep_snapshot(&mut self, index: usize) {
        let member = &mut self.members[index];
        let Some(process) = &mut member.process else {
            return;
        };
        member.disk.keep(Snapshot {
            position: process.applied,
            state: process.services,
        });
    }

    /// Loads the newest usable snapshot into a starting process. The safety checker reports a
    /// violation if the committed log does not lead to the snapshot's state.
    pub(crate) fn restore(&mut self, index: usize) {
        let Some(snapshot) = self.members[index].disk.snapshot() else {
            return;
        };
        let id = self.members[index].settings.member_id;
        self.restored += 1;
        if !self.history.leads_to(&snapshot) {
            self.history.broken(Violation::Restored {
                member: id,
                position: snapshot.position,
            });
        }
        if let Some(process) = &mut self.members[index].process {
            process.applied = snapshot.position;
            process.bound = snapshot.position;
            process.services = snapshot.state;
        }
        self.note(index, &format!("restores @{}", snapshot.position));
    }

    /// Simulates a power loss in which the newest snapshot survives, because it was synced, but the
    /// unsynced log is cut back to before that snapshot. Returns false, and does nothing, if there
    /// is no snapshot.
    pub(crate) fn tear_log(&mut self, index: usize) -> bool {
        let Some(newest) = self.members[index].disk.snapshots.last().copied() else {
            return false;
        };
        let left = self.rng.index(newest.state.frames);
        self.kill(index, false);
        let member = &mut self.members[index];
        member.copies.clear();
        member.disk.log.blocks.truncate(left);
        true
    }
}
