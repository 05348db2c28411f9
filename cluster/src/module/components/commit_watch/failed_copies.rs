//! Members report that they cannot copy from their leader, because another leader may be able to supply
//! them (09 §19.4 L 7).

use std::collections::BTreeMap;

use crate::{
    consensus::{
        lateness::CopyFailure,
        protocol::{Code, Reason},
    },
    module::election_state::Election,
};

/// The number of failed copies at one position from which a voter is starved. One is normal, because
/// that is how a member learns that it needs a snapshot.
pub(super) const STARVED_FROM: u32 = 3;

/// Returns the report of a member that leaves the state `from`, if a copy has failed there and the member
/// could elect another leader.
pub(crate) fn report_of(from: Code, reason: Reason, election: &Election) -> Option<CopyFailure> {
    let was_copying = matches!(
        from,
        Code::FollowerLogReplication | Code::FollowerCatchupAwait | Code::FollowerCatchup
    );
    let may_elect = !election.common().is_impaired();
    (was_copying && reason.is_failure() && may_elect).then(|| CopyFailure {
        log_position: election.append().position(),
        member_id: election.settings().member_id,
    })
}

/// The position of each member's last failed copy from this leader, and the number of failures there.
#[derive(Debug, Default)]
pub(crate) struct FailedCopies(BTreeMap<i32, (i64, u32)>);

impl FailedCopies {
    pub(crate) fn on_report(&mut self, failure: CopyFailure, election: &Election) {
        let id = failure.member_id;
        if election.state().leading().is_some() && election.common().index_of(id).is_some() {
            self.add(id, failure.log_position);
        }
    }

    /// Notes that none of the leader's work is overdue. A member is then starved only after a further
    /// failure, because its position also stands still during an install that succeeds.
    pub(super) fn on_progress(&mut self) {
        for (_, count) in self.0.values_mut() {
            *count = (*count).min(STARVED_FROM - 1);
        }
    }

    pub(super) fn count_at(&self, id: i32, position: i64) -> u32 {
        let last = self.0.get(&id).filter(|(at, _)| *at == position);
        last.map_or(0, |(_, count)| *count)
    }

    fn add(&mut self, id: i32, position: i64) {
        let count = self.count_at(id, position).saturating_add(1);
        self.0.insert(id, (position, count));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_before_a_stall_starve_a_member_only_if_it_fails_again_at_that_position() {
        let mut copies = FailedCopies::default();
        for id in [1, 2, 3].repeat(5) {
            copies.add(id, 64);
        }
        copies.on_progress();
        copies.add(2, 64);
        copies.add(3, 128);
        let is_starved = |(id, position)| copies.count_at(id, position) >= STARVED_FROM;
        assert_eq!(
            [(1, 64), (2, 64), (3, 128)].map(is_starved),
            [false, true, false]
        );
    }
}
