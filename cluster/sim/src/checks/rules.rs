//! The invariants of the simulation. Each observation of the members' counters is checked against
//! the history of earlier observations.

use std::collections::BTreeMap;

use crate::{observer::MemberState, workloads::timer_workload::TimerWorkloadState};
use taranis_cluster::demo::ServiceState;

/// The invariants, and the history of observations that is needed to check them.
///
/// | invariant | checked for |
/// |---|---|
/// | a term has one leader | all members |
/// | a new leader has all committed entries | the first observation of a term's leader |
/// | the commit position never decreases | each member; across restarts, outside elections |
/// | only committed entries are applied | each service, against its member's commit position |
/// | digest and log position agree after each bid | all services |
/// | the timer workload's digest agrees after each task | all services |
/// | a healthy leader is not deposed | from [`Self::keep_leader`] to [`Self::release_leader`] |
/// | an isolated leader answers no new bids | the client, see [`Self::depose`] |
#[derive(Default)]
pub(crate) struct Rules {
    members: Vec<CommitPositions>,
    /// The leader of each term.
    leaders: BTreeMap<i64, usize>,
    /// The greatest commit position observed on any member.
    committed: i64,
    /// The service's digest and log position, by number of applied bids (client requests).
    applied: BTreeMap<i64, (u64, i64)>,
    /// The timer workload's digest, by number of completed tasks. A task is a timer followed by a
    /// message from the service to the cluster.
    timer_workload: BTreeMap<i64, i64>,
    /// The member that must remain leader, and its term.
    kept: Option<(usize, i64)>,
    /// The isolated members, each with the index of the first bid sent after it was isolated.
    deposed: BTreeMap<usize, usize>,
    broken: Vec<String>,
    /// The first violation that only delays the clients or the operator.
    delay: Option<String>,
}

/// The greatest commit position observed on a member, since its last start and overall.
#[derive(Clone, Copy, Default)]
struct CommitPositions {
    in_this_life: i64,
    ever: i64,
}

impl Rules {
    pub(crate) fn new(members: usize) -> Self {
        Self {
            members: vec![CommitPositions::default(); members],
            ..Self::default()
        }
    }

    /// Records that a member has started. Its commit position is zero until it has read its files.
    pub(crate) fn on_start(&mut self, member: usize) {
        self.members[member].in_this_life = 0;
    }

    /// Requires the current leader to remain leader from now on, even if other members restart.
    pub(crate) fn keep_leader(&mut self) {
        let last = self.leaders.last_key_value();
        self.kept = self
            .kept
            .or_else(|| last.map(|(term, leader)| (*leader, *term)));
    }

    /// Allows the leader to change again.
    pub(crate) fn release_leader(&mut self) {
        self.kept = None;
    }

    /// Records that a member is isolated from its quorum, and the index of the first bid that it
    /// must not answer.
    pub(crate) fn depose(&mut self, member: usize, bid: usize) {
        self.deposed.insert(member, bid);
    }

    /// Allows a member to answer again.
    pub(crate) fn reinstate(&mut self, member: usize) {
        self.deposed.remove(&member);
    }

    /// Checks that an answer to the client did not come from an isolated leader.
    pub(crate) fn on_answer(&mut self, bid: usize, leader: usize) {
        if self.deposed.get(&leader).is_some_and(|first| bid >= *first) {
            self.broken.push(format!(
                "member {leader} answered bid {bid}, which was sent after it was cut off from the others"
            ));
        }
    }

    /// Records a violation that another checker has found.
    pub(crate) fn on_violation(&mut self, violation: String) {
        self.broken.push(violation);
    }

    /// Records a violation that loses nothing.
    pub(crate) fn on_delay(&mut self, violation: String) {
        self.delay.get_or_insert(violation);
    }

    /// Forgets what was observed after the member state `kept`, because a majority has lost its
    /// unsynced data. That state must survive, but everything after it may be replaced.
    pub(crate) fn forget_after(&mut self, kept: Option<MemberState>) {
        let of = |part: fn(MemberState) -> i64| kept.map_or(0, part);
        self.committed = of(|kept| kept.commit_position);
        for member in &mut self.members {
            member.ever = member.ever.min(self.committed);
        }
        self.leaders.split_off(&of(|kept| kept.term + 1));
        self.applied.split_off(&of(|kept| kept.service.count + 1));
        self.timer_workload
            .split_off(&of(|kept| kept.timer_workload.done + 1));
    }

    /// Checks one simultaneous observation of all members. A member that is down is `None`.
    pub(crate) fn look(&mut self, all: &[Option<MemberState>]) {
        let shown = || {
            let all = all.iter().enumerate();
            all.filter_map(|(member, shown)| Some((member, (*shown)?)))
        };
        for (member, shown) in shown() {
            self.check_commit(member, shown);
            self.check_service(member, shown);
            self.check_timer_workload(member, shown.timer_workload);
            if shown.is_leader() {
                self.check_leader(member, shown);
            }
        }
        let positions = shown().map(|(_, shown)| shown.commit_position);
        self.committed = positions.fold(self.committed, i64::max);
    }

    /// Returns the number of bids in the log up to a position.
    pub(crate) fn bids_up_to(&self, end: i64) -> i64 {
        let mut applied = self.applied.iter().rev();
        let last = applied.find(|(_, (_, position))| *position <= end);
        last.map_or(0, |(count, _)| *count)
    }

    /// Returns the greatest commit position that any member has shown.
    pub(crate) const fn committed(&self) -> i64 {
        self.committed
    }

    /// Returns the leader of each observed term.
    pub(crate) fn leaders(&self) -> &BTreeMap<i64, usize> {
        &self.leaders
    }

    /// Returns a description of each violation of safety found so far.
    pub(crate) fn broken(&self) -> &[String] {
        &self.broken
    }

    pub(crate) fn delay(&self) -> Option<&str> {
        self.delay.as_deref()
    }

    fn check_commit(&mut self, member: usize, shown: MemberState) {
        let position = shown.commit_position;
        let CommitPositions { in_this_life, ever } = self.members[member];
        if position < in_this_life {
            self.broken.push(format!(
                "member {member}: the commit position went back from {in_this_life} to {position}"
            ));
        } else if shown.is_settled() && position < ever {
            self.broken.push(format!(
                "member {member}: its election ended at commit position {position}, and it had {ever} before a restart"
            ));
        }
        self.members[member] = CommitPositions {
            in_this_life: position,
            ever: ever.max(position),
        };
    }

    fn check_leader(&mut self, member: usize, shown: MemberState) {
        let (term, position, committed) = (shown.term, shown.commit_position, self.committed);
        let is_new = !self.leaders.contains_key(&term);
        let leader = *self.leaders.entry(term).or_insert(member);
        if leader != member {
            self.broken.push(format!(
                "members {leader} and {member} both led term {term}"
            ));
        }
        if is_new && position < committed {
            self.broken.push(format!(
                "member {member} leads term {term} from commit position {position}, where {committed} was committed"
            ));
        }
        // A leader that is stopping may still show an earlier term.
        if let Some((healthy, before)) = self.kept.filter(|(_, before)| *before < term) {
            self.on_delay(format!(
                "member {member} leads term {term}, though member {healthy} led term {before} and was healthy"
            ));
        }
    }

    fn check_timer_workload(&mut self, member: usize, shown: TimerWorkloadState) {
        let TimerWorkloadState { done, digest, .. } = shown;
        let first = *self.timer_workload.entry(done).or_insert(digest);
        if first != digest {
            self.broken.push(format!(
                "member {member}: digest {digest:016x} after {done} tasks, where another had {first:016x}"
            ));
        }
    }

    pub(crate) fn check_service(&mut self, member: usize, shown: MemberState) {
        let ServiceState {
            count,
            digest,
            position,
        } = shown.service;
        let committed = shown.commit_position;
        if position > committed {
            self.broken.push(format!(
                "member {member}: its service is at position {position}, where {committed} is committed"
            ));
        }
        if count == 0 {
            return;
        }
        let (first, at) = *self.applied.entry(count).or_insert((digest, position));
        if (first, at) != (digest, position) {
            self.broken.push(format!(
                "member {member}: digest {digest:016x} at position {position} after {count} bids, where another had {first:016x} at {at}"
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a follower that has finished its election and whose service has applied nothing.
    fn follower(commit_position: i64) -> MemberState {
        MemberState::new(0, 17, 4, commit_position, state(0, 0, 0))
    }

    fn leader(term: i64, commit_position: i64) -> MemberState {
        MemberState::new(2, 17, term, commit_position, state(0, 0, 0))
    }

    fn in_election(commit_position: i64) -> MemberState {
        MemberState::new(0, 1, 4, commit_position, state(0, 0, 0))
    }

    fn state(count: i64, digest: u64, position: i64) -> ServiceState {
        ServiceState {
            count,
            digest,
            position,
        }
    }

    fn applied(commit_position: i64, service: ServiceState) -> MemberState {
        MemberState::new(0, 17, 4, commit_position, service)
    }

    /// Asserts that only the last observation in `history` violates invariants, and that the
    /// messages begin with the texts in `expected`.
    fn breaks(rules: &mut Rules, history: &[&[Option<MemberState>]], expected: &[&str]) {
        let (last, before) = history.split_last().unwrap();
        for look in before {
            rules.look(look);
        }
        assert_eq!((rules.broken(), rules.delay()), (&[][..], None));
        rules.look(last);
        let unsafe_ones = rules.broken().iter().map(String::as_str);
        let broken: Vec<_> = unsafe_ones.chain(rules.delay()).collect();
        assert_eq!(broken.len(), expected.len(), "{broken:?}");
        for (found, expected) in broken.iter().zip(expected) {
            assert!(found.starts_with(expected), "{found}");
        }
    }

    #[test]
    fn two_leaders_of_one_term_are_found_also_when_one_is_dead() {
        let history: [&[_]; 3] = [
            &[Some(leader(4, 0)), Some(follower(0)), None],
            &[None, Some(leader(5, 0)), Some(follower(0))],
            &[None, None, Some(leader(4, 0))],
        ];
        breaks(
            &mut Rules::new(3),
            &history,
            &["members 0 and 2 both led term 4"],
        );
    }

    #[test]
    fn a_commit_position_that_goes_back_is_found() {
        let history: [&[_]; 3] = [
            &[Some(in_election(64))],
            &[Some(in_election(96))],
            &[Some(in_election(64))],
        ];
        let expected = "member 0: the commit position went back from 96 to 64";
        breaks(&mut Rules::new(1), &history, &[expected]);
    }

    /// A member has its committed entries on disk. After a restart its commit position begins at 0,
    /// but must be back at the old value when its election ends.
    #[test]
    fn a_member_that_has_forgotten_what_it_committed_is_found() {
        let mut rules = Rules::new(1);
        rules.look(&[Some(follower(96))]);
        rules.on_start(0);
        let history: [&[_]; 3] = [
            &[Some(in_election(0))],
            &[Some(in_election(64))],
            &[Some(follower(64))],
        ];
        let expected = "member 0: its election ended at commit position 64, and it had 96";
        breaks(&mut rules, &history, &[expected]);
    }

    #[test]
    fn a_leader_without_all_that_was_committed_is_found() {
        let history: [&[_]; 3] = [
            &[Some(leader(4, 96)), Some(follower(96)), Some(follower(64))],
            &[None, Some(follower(96)), Some(follower(64))],
            &[None, Some(follower(96)), Some(leader(5, 64))],
        ];
        let expected = "member 2 leads term 5 from commit position 64, where 96 was committed";
        breaks(&mut Rules::new(3), &history, &[expected]);
    }

    #[test]
    fn a_service_ahead_of_the_commit_position_is_found() {
        let mut rules = Rules::new(2);
        rules.look(&[Some(leader(4, 96)), Some(applied(96, state(0, 0, 96)))]);
        // After a restart, nothing counts as committed until the member's counter shows it again,
        // whatever its log contains.
        rules.on_start(1);
        let restarted = |commit_position, position| {
            let shown = MemberState::new(0, 1, 4, commit_position, state(0, 0, position));
            [Some(leader(4, 96)), Some(shown)]
        };
        let history: [&[_]; 3] = [&restarted(0, 0), &restarted(64, 64), &restarted(64, 96)];
        let expected = "member 1: its service is at position 96, where 64 is committed";
        breaks(&mut rules, &history, &[expected]);
    }

    #[test]
    fn a_different_digest_or_position_after_the_same_number_of_bids_is_found() {
        let of = |service| Some(applied(1_000, service));
        let history: [&[_]; 4] = [
            &[of(state(0, 0, 0)), None, None],
            &[of(state(7, 70, 700)), of(state(8, 80, 800)), None],
            &[None, of(state(8, 80, 800)), of(state(7, 70, 700))],
            &[None, of(state(7, 71, 700)), of(state(8, 80, 832))],
        ];
        let expected = [
            "member 1: digest 0000000000000047 at position 700 after 7 bids",
            "member 2: digest 0000000000000050 at position 832 after 8 bids",
        ];
        breaks(&mut Rules::new(3), &history, &expected);
    }

    #[test]
    fn a_different_digest_after_the_same_number_of_timer_tasks_is_found() {
        let of = |done, digest| {
            let timer_workload = TimerWorkloadState {
                done,
                digest,
                left: 0,
            };
            let mut shown = follower(96);
            shown.timer_workload = timer_workload;
            Some(shown)
        };
        let history: [&[_]; 3] = [
            &[of(1, 10), of(2, 20)],
            &[of(2, 20), of(3, 30)],
            &[of(3, 31), of(3, 30)],
        ];
        let expected = "member 0: digest 000000000000001f after 3 tasks";
        breaks(&mut Rules::new(2), &history, &[expected]);
    }

    /// A healthy leader counts as deposed whichever other member leads the later term.
    #[test]
    fn a_member_that_deposes_a_healthy_leader_is_found() {
        for deposer in [0, 2] {
            let mut rules = Rules::new(3);
            rules.look(&[Some(leader(4, 0)), None, None]);
            rules.look(&[None, Some(leader(5, 0)), None]);
            rules.keep_leader();
            let mut last = [None; 3];
            last[deposer] = Some(leader(6, 0));
            let history: [&[_]; 4] = [
                &[None, Some(leader(5, 0)), None],
                &[Some(follower(0)), Some(leader(5, 0)), None],
                &[Some(follower(0)), Some(in_election(0)), None],
                &last,
            ];
            let expected = format!("member {deposer} leads term 6, though member 1 led term 5");
            breaks(&mut rules, &history, &[&expected]);
        }
    }
}
