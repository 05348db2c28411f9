//! The invariants that a sound majority serves while the other faults go on, and that it keeps a
//! leader that is sound too.

use crate::testkit::sim::observer::MemberState;

/// The longest time for which a sound majority may owe the client an answer.
pub(crate) const SERVE_NS: u64 = 20_000_000_000;

/// How long a member may send to a peer's former address after that peer's restart has begun. Its
/// driver looks once per second for peers that have been silent for 5 s (`docs/configuration.md`).
pub(crate) const STALE_ADDRESS_NS: u64 = 8_000_000_000;

/// What the faults have left of a voter.
#[derive(Clone, Copy)]
pub(crate) struct Voter {
    /// Whether it runs, has all its data, and is hit by no fault other than of a link.
    pub(crate) is_sound: bool,
    pub(crate) shown: Option<MemberState>,
    /// One bit for each voter with which it has no good link in both directions.
    pub(crate) unreachable: u32,
}

pub(crate) struct ServingCheck {
    heartbeat_timeout_ns: u64,
    /// The bid whose answer a sound majority owes, and since when.
    owed: Option<(usize, u64)>,
    /// The term that a sound majority has settled in, and since when.
    settled: Option<(i64, u64)>,
    /// The time until which a fault that has ended may still cause an election.
    calm_ns: u64,
}

impl ServingCheck {
    pub(crate) const fn new(heartbeat_timeout_ns: u64) -> Self {
        Self {
            heartbeat_timeout_ns,
            owed: None,
            settled: None,
            calm_ns: 0,
        }
    }

    /// Returns whether a sound majority owed an answer at the last check.
    pub(crate) const fn is_answer_owed(&self) -> bool {
        self.owed.is_some()
    }

    /// Gives the cluster the whole time again, because another fault has begun.
    pub(crate) fn on_fault(&mut self, now_ns: u64) {
        self.owed = self.owed.map(|(bid, _)| (bid, now_ns));
    }

    /// Returns for how long a sound majority has owed an answer. `answered` is the number of answered
    /// bids, if the client waits for more.
    pub(crate) fn waited_ns(
        &mut self,
        now_ns: u64,
        voters: &[Voter],
        answered: Option<usize>,
    ) -> u64 {
        let answered = answered.filter(|_| has_majority(voters, |_| true));
        let before = self.owed.filter(|(bid, _)| Some(*bid) == answered);
        self.owed = before.or_else(|| Some((answered?, now_ns)));
        self.owed.map_or(0, |(_, since_ns)| now_ns - since_ns)
    }

    /// Notes a fault that may cause an election, and is in effect until `end_ns`.
    pub(crate) fn excuse_elections(&mut self, end_ns: u64) {
        self.calm_ns = self.calm_ns.max(end_ns + 3 * self.heartbeat_timeout_ns);
    }

    /// Returns whether the current leader must stay. `may_elect` is whether a fault is in effect that
    /// is a reason for an election, whichever member it hits.
    pub(crate) fn must_keep_leader(
        &mut self,
        now_ns: u64,
        voters: &[Voter],
        may_elect: bool,
    ) -> bool {
        if may_elect {
            self.excuse_elections(now_ns);
        }
        let mut sound = voters.iter().filter(|it| it.is_sound);
        let leader = sound.find_map(|it| it.shown.filter(MemberState::is_leader));
        let Some(term) = leader.map(|it| it.term) else {
            // The leader's own step down is no excuse, but its death is.
            let is_sound = voters.iter().all(|it| it.is_sound && it.shown.is_some());
            self.settled = self.settled.filter(|_| is_sound);
            return self.is_calm(now_ns);
        };
        let follows = |it: &Voter| {
            it.shown
                .is_some_and(|it| it.is_settled() && it.term == term)
        };
        let before = self.settled.filter(|(before, _)| *before == term);
        self.settled = has_majority(voters, follows).then(|| before.unwrap_or((term, now_ns)));
        self.is_calm(now_ns)
    }

    fn is_calm(&self, now_ns: u64) -> bool {
        let is_old = |(_, since_ns)| now_ns > since_ns + self.heartbeat_timeout_ns / 2;
        now_ns > self.calm_ns && self.settled.is_some_and(is_old)
    }
}

/// Returns whether a majority of the voters is sound, fulfils `is_so`, and has good links among itself.
fn has_majority(voters: &[Voter], is_so: impl Fn(&Voter) -> bool) -> bool {
    let mut sets = (0_u32..1 << voters.len()).rev();
    sets.any(|set| {
        let mut members = (0..).zip(voters).filter(|(at, _)| set >> at & 1 == 1);
        set.count_ones() as usize == voters.len() / 2 + 1
            && members.all(|(_, it)| it.is_sound && it.unreachable & set == 0 && is_so(it))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn voters(all: [(bool, u32); 3]) -> [Voter; 3] {
        all.map(|(is_sound, unreachable)| Voter {
            is_sound,
            shown: None,
            unreachable,
        })
    }

    #[test]
    fn a_wait_counts_only_while_a_majority_is_sound_and_connected_and_nothing_is_answered() {
        let mut check = ServingCheck::new(1);
        let connected = voters([(true, 0b010), (false, 0b001), (true, 0)]);
        let apart = voters([(true, 0b100), (false, 0), (true, 0b001)]);
        let waits = [
            (10, connected, Some(5)),
            (30, connected, Some(5)),
            (40, connected, Some(6)),
            (45, connected, Some(6)),
            (50, apart, Some(6)),
            (60, connected, Some(6)),
            (70, connected, None),
        ];
        let waits = waits.map(|(now_ns, voters, bid)| check.waited_ns(now_ns, &voters, bid));
        assert_eq!(waits, [0, 20, 0, 5, 0, 0, 0]);
    }
}
