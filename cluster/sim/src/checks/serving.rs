//! The invariants that a sound majority serves while the other faults go on, and that it keeps a
//! leader that is sound too.

use crate::observer::MemberState;

/// The number of heartbeat timeouts for which a sound majority may owe the client an answer.
pub(crate) const SERVE_TIMEOUTS: u64 = 20;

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
    /// The time before which no wait counts.
    excused_ns: u64,
    /// The term and the index of the latest leader.
    leader: Option<(i64, usize)>,
    /// Since when each voter has been sound and in reach of that leader, after it has followed it.
    following_ns: Vec<Option<u64>>,
    /// Whether that leader had to stay at the last check.
    is_kept: bool,
    /// The time until which a fault that has ended may still cause an election.
    calm_ns: u64,
}

impl ServingCheck {
    pub(crate) const fn new(heartbeat_timeout_ns: u64) -> Self {
        Self {
            heartbeat_timeout_ns,
            owed: None,
            excused_ns: 0,
            leader: None,
            following_ns: Vec::new(),
            is_kept: false,
            calm_ns: 0,
        }
    }

    /// Returns whether a sound majority owed an answer at the last check.
    pub(crate) const fn is_answer_owed(&self) -> bool {
        self.owed.is_some()
    }

    /// Gives the cluster the whole time again from `from_ns` on, because of another fault.
    pub(crate) fn excuse_waits(&mut self, from_ns: u64) {
        self.excused_ns = self.excused_ns.max(from_ns);
    }

    /// Returns for how long a sound majority has owed an answer. `answered` is the number of answered
    /// bids, if the client waits for more.
    pub(crate) fn waited_ns(
        &mut self,
        now_ns: u64,
        voters: &[Voter],
        answered: Option<usize>,
    ) -> u64 {
        let answered = answered.filter(|_| has_majority(voters));
        let before = self.owed.filter(|(bid, _)| Some(*bid) == answered);
        self.owed = before.or_else(|| Some((answered?, now_ns)));
        self.owed.map_or(0, |(_, since_ns)| {
            now_ns.saturating_sub(since_ns.max(self.excused_ns))
        })
    }

    /// Notes a fault that may cause an election, and is in effect until `end_ns`.
    pub(crate) fn excuse_elections(&mut self, end_ns: u64) {
        self.calm_ns = self.calm_ns.max(end_ns + 3 * self.heartbeat_timeout_ns);
    }

    /// Returns whether the latest leader must stay. That holds while it has a quorum of sound voters that
    /// have followed it, whatever happens to the others. `is_harsh` is whether a fault is in effect that may
    /// still cause an election after its end, if it hits that quorum.
    pub(crate) fn must_keep_leader(
        &mut self,
        now_ns: u64,
        voters: &[Voter],
        is_harsh: bool,
    ) -> bool {
        let leads =
            |(at, it): (usize, &Voter)| Some((it.shown.filter(MemberState::is_leader)?.term, at));
        let latest = voters.iter().enumerate().filter_map(leads).max();
        if latest.is_some() && latest != self.leader {
            (self.leader, self.following_ns) = (latest, vec![None; voters.len()]);
        }
        let Some((term, leader)) = self.leader else {
            return false;
        };
        // While the leader must stay, neither a voter that leaves nor its own step down is an excuse.
        for (voter, since_ns) in voters.iter().zip(&mut self.following_ns) {
            let is_sound = voter.is_sound && voter.unreachable >> leader & 1 == 0;
            *since_ns = voter.shown.filter(|_| is_sound).and_then(|shown| {
                let follows = shown.is_settled() && shown.term == term;
                let before = since_ns.filter(|_| follows || self.is_kept);
                before.or_else(|| follows.then_some(now_ns))
            });
        }
        let has_quorum = |until_ns| {
            let follows = |it: &&Option<u64>| it.is_some_and(|ns| ns <= until_ns);
            follows(&&self.following_ns[leader])
                && self.following_ns.iter().filter(follows).count() > voters.len() / 2
        };
        let is_settled = has_quorum(now_ns.saturating_sub(self.heartbeat_timeout_ns / 2));
        if is_harsh && !has_quorum(now_ns) {
            self.excuse_elections(now_ns);
        }
        self.is_kept = is_settled && now_ns > self.calm_ns;
        self.is_kept
    }
}

/// Returns whether a majority of the voters is sound, and has good links among itself.
fn has_majority(voters: &[Voter]) -> bool {
    let mut sets = (0_u32..1 << voters.len()).rev();
    sets.any(|set| {
        let mut members = (0..).zip(voters).filter(|(at, _)| set >> at & 1 == 1);
        set.count_ones() as usize == voters.len() / 2 + 1
            && members.all(|(_, it)| it.is_sound && it.unreachable & set == 0)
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
