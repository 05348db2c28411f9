//! The model of leadership transfers, which run concurrently with the other activity and faults
//! (spec 09 §19.4).

use super::world::World;
use taranis_cluster::consensus::protocol::ExecutorInput;

/// The number of rounds after which a leader abandons a transfer and resumes appending.
const TIMEOUT: u64 = 10;

/// A leadership transfer in progress, during which the leader appends nothing.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LeadershipTransfer {
    to: Option<i32>,
    until: u64,
}

impl LeadershipTransfer {
    /// Starts a transfer on every established leader, either to a random member or to any that is
    /// ready.
    pub(crate) fn begin(world: &mut World) {
        let members = world.members.len();
        let to = (world.rng.one_in(2))
            .then(|| world.members[world.rng.index(members)].settings.member_id);
        let leads = |index: &usize| world.members[*index].leads();
        let leaders: Vec<usize> = (0..members).filter(leads).collect();
        for index in leaders {
            Self::begin_on(world, index, to);
        }
    }

    /// Starts a transfer on the leader `index`.
    pub(crate) fn begin_on(world: &mut World, index: usize, to: Option<i32>) {
        world.note(index, "is to hand over");
        if let Some(process) = &mut world.members[index].process {
            let until = world.round + TIMEOUT;
            process.handing_over = Some(Self { to, until });
        }
    }

    /// Runs one round of the leadership transfer of member `index`, if it has one.
    pub(crate) fn work(world: &mut World, index: usize) {
        let leads = world.members[index].leads();
        let log_position = world.members[index].disk.log.end();
        let Some(process) = &mut world.members[index].process else {
            return;
        };
        let round = world.round;
        process
            .handing_over
            .take_if(|it| !leads || round >= it.until);
        if let Some(Self { to, .. }) = process.handing_over {
            world.step(index, ExecutorInput::HandOver { to, log_position });
        }
    }
}
