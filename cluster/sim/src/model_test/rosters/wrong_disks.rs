//! An operator who starts nodes on the wrong disk (09 §19.4 K 9).
//!
//! Each machine has a second disk, which is empty at first, like the directory under a mount point.
//! A disk that is not in use keeps its files exactly as its last process left them.

use super::faults::{can_spare, has_roster, newest};
use crate::model_test::{disk::Disk, world::World};
use taranis_cluster::consensus::roster::Standing;

/// The operator of one walk.
#[derive(Debug)]
pub(super) struct WrongDisks {
    /// The operator makes a mistake once in this many rounds.
    rate: u64,
    /// The disk of each machine that is not in use.
    unused: Vec<Disk>,
    /// The machine that is on the wrong disk for a moment, and the round in which that ends.
    correction: Option<(usize, u64)>,
}

impl WrongDisks {
    pub(super) fn draw(world: &mut World) -> Self {
        Self {
            rate: [20, 60, 150][world.rng.index(3)],
            unused: vec![Disk::default(); world.members.len()],
            correction: None,
        }
    }

    /// Acts for one round. Returns whether a node has changed its disk.
    pub(super) fn act(&mut self, world: &mut World) -> bool {
        if let Some((index, _)) = self.correction.take_if(|(_, due)| *due <= world.round) {
            // The node may have rejoined meanwhile. Its data then counts like that of any member.
            let is_blank = world.members[index].disk.term_history.last().is_none();
            if is_blank || can_spare(world, index) {
                self.swap(world, index);
                return true;
            }
        }
        let index = world.rng.index(world.members.len());
        let is_due = world.rng.one_in(self.rate) && self.correction.is_none();
        if !is_due || !may_lose(world, index) {
            return false;
        }
        self.swap(world, index);
        if world.rng.one_in(2) {
            self.correction = Some((index, world.round + 1 + world.rng.below(20)));
        } else if world.rng.one_in(2) {
            reboot_all(world);
        }
        true
    }

    fn swap(&mut self, world: &mut World, index: usize) {
        world.kill(index, false);
        std::mem::swap(&mut world.members[index].disk, &mut self.unused[index]);
        world.note(index, "starts on its other disk");
        world.start(index);
    }
}

/// Returns whether a member may lose its disk. While the roster is being turned on, one of at least
/// three static members may.
fn may_lose(world: &World, index: usize) -> bool {
    if has_roster(world) {
        return can_spare(world, index);
    }
    let first = &world.members[0].settings.members;
    let is_whole = |disk: &Disk| {
        let is_member = disk
            .roster
            .as_ref()
            .is_some_and(|it| it.standing != Standing::Blank);
        is_member && disk.entry.is_some_and(|it| !it.impaired)
    };
    (3..).contains(&first.len())
        && index < first.len()
        && newest(world).is_none_or(|it| it.stamp.version == 1)
        && (world.members.iter().take(first.len())).all(|it| is_whole(&it.disk))
}

/// Cuts the power of all machines. No data is lost, but no member can know that.
fn reboot_all(world: &mut World) {
    for index in 0..world.members.len() {
        world.kill(index, false);
        let entry = &mut world.members[index].disk.entry;
        entry.iter_mut().for_each(|it| it.impaired = true);
        world.note(index, "loses its power, but no data");
        world.start(index);
    }
}
