//! The model of leadership transfers, which run concurrently with the other activity and faults
//! (spec 09 §19.4).

use super::world::World;
use crate::election::{Input, Reason};

/// The number of rounds after which a leader abandons a transfer and resumes appending.
const TIMEOUT: u64 = 10;

/// A leadership transfer in progress, during which the leader appends nothing.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LeadershipTransfer {
    to: Option<i32>,
    until: u64,
}

impl World {
    /// Starts a transfer on every established leader, either to a random member or to any that is
    /// ready.
    pub(crate) fn begin_transfer(&mut self) {
        let members = self.members.len();
        let to =
            (self.rng.one_in(2)).then(|| self.members[self.rng.index(members)].settings.member_id);
        let until = self.round + TIMEOUT;
        let leads = |index: &usize| matches!(self.members[*index].is_settled(), Some((_, true)));
        let leaders: Vec<usize> = (0..members).filter(leads).collect();
        for index in leaders {
            self.note(index, "is to hand over");
            if let Some(process) = &mut self.members[index].process {
                process.handing_over = Some(LeadershipTransfer { to, until });
            }
        }
    }

    /// Runs one round of the leadership transfer of member `index`, if it has one.
    pub(crate) fn hand_over(&mut self, index: usize) {
        let leads = matches!(self.members[index].is_settled(), Some((_, true)));
        let log_position = self.members[index].disk.log.end();
        let Some(process) = &mut self.members[index].process else {
            return;
        };
        let round = self.round;
        process
            .handing_over
            .take_if(|it| !leads || round >= it.until);
        if let Some(LeadershipTransfer { to, .. }) = process.handing_over {
            self.step(index, Input::HandOver { to, log_position });
        }
    }

    /// Counts a nomination if it resulted from a leadership transfer.
    pub(crate) fn count_transfers(&mut self, reason: Reason) {
        self.transfers += u64::from(reason == Reason::Called);
    }
}
