//! The model of snapshots. A snapshot stores a member's applied state next to the log, so that the
//! log before it need not be applied again.

use super::archive::Planted;
use super::disk::Block;
use super::history::Violation;
use super::member::Member;
use super::world::World;

/// What services have come to: a digest of the frames they were given. It knows nothing of the log it came from, which may be gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Applied {
    /// Frames given to them; as many were compared with the history.
    pub(crate) frames: usize,
    digest: u64,
    /// Of the last term event among them.
    pub(crate) term: i64,
}

/// That state as of a position of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Snapshot {
    pub(crate) position: i64,
    pub(crate) state: Applied,
}

/// A snapshot that is being written, while the log goes on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Writing {
    due: u64,
    snapshot: Snapshot,
}

impl Applied {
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

    /// What a log leads to.
    pub(crate) fn of<'a>(blocks: impl Iterator<Item = &'a Block>) -> Self {
        let mut state = Self::NOTHING;
        blocks.for_each(|block| state.apply(block));
        state
    }
}

impl World {
    /// Services have come to a frame that asks for a snapshot. It may take long to be written.
    pub(crate) fn take_snapshots(&mut self, index: usize) {
        let round = self.round;
        let planted = self.planted == Some(Planted::SnapshotsUncommitted);
        let Member {
            process: Some(process),
            disk,
            ..
        } = &mut self.members[index]
        else {
            return;
        };
        let last = disk.log.blocks.last().filter(|_| planted);
        if let Some(last) = last.filter(|last| last.asks_for_snapshot()) {
            process.asked = Some(Snapshot {
                position: last.end,
                state: Applied::of(disk.log.blocks.iter()),
            });
        }
        if process.asked.is_none() {
            return;
        }
        let delay = if self.rng.one_in(self.stalls) { 80 } else { 4 };
        if let Some(snapshot) = process.asked.take() {
            let due = round + delay;
            process.writing.push(Writing { due, snapshot });
        }
    }

    /// What has been written counts from then on; a process that dies before leaves nothing.
    pub(crate) fn write_snapshots(&mut self, index: usize) {
        let round = self.round;
        let Member {
            process: Some(process),
            disk,
            ..
        } = &mut self.members[index]
        else {
            return;
        };
        for done in process.writing.extract_if(.., |one| one.due <= round) {
            disk.keep(done.snapshot);
            self.snapshots += 1;
        }
    }

    /// A script has a member take one at once.
    pub(crate) fn keep_snapshot(&mut self, index: usize) {
        let Member {
            process: Some(process),
            disk,
            ..
        } = &mut self.members[index]
        else {
            return;
        };
        disk.keep(Snapshot {
            position: process.applied,
            state: process.services,
        });
    }

    /// A process starts from the newest snapshot that it can use.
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

    /// A machine loses power, and with it the end of a log that was not forced: less is left than the newest snapshot has, which was.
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
