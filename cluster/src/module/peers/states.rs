//! The phases and wall clocks of the other members, and the comparison of the clocks (09 §19.4 L 8, L 9).

use crate::{
    consensus::lateness::{MemberState, Obstacle},
    module::{
        member_list::MemberList,
        monitoring::{
            phase::Phase,
            problem::{Cause, Problem},
        },
        timers::cluster_clock::{ClusterClock, TOLERANCE_NS},
    },
};

const SECOND_NS: i64 = 1_000_000_000;
/// The interval between the messages of a member that serves. Any other sends with each heartbeat.
pub(crate) const INTERVAL_NS: i64 = 2 * SECOND_NS;
/// How long a member's clock counts after its last message. It thus outlasts the repair of a failed machine.
const CLOCK_VALID_NS: i64 = 3_600 * SECOND_NS;

/// What another member has said last.
#[derive(Clone, Copy, Debug)]
struct Heard {
    id: i32,
    at_ns: i64,
    /// `None` once it is outdated, or if this release does not know it.
    phase: Option<Phase>,
    /// Its wall clock, less this system's monotonic clock. A delay of the message makes that too low.
    offset_ns: i64,
    is_voter: bool,
    /// Whether one of its services leaves out the digests of its state.
    is_unchecked: bool,
}

/// What this member knows about the phases and the clocks of the others. Java members and earlier releases
/// send neither, and count as fit.
#[derive(Debug, Default)]
pub(crate) struct MemberStates {
    heard: Vec<Heard>,
    /// The offsets of all known clocks, including this member's, in ascending order.
    offsets_ns: Vec<i64>,
}

impl MemberStates {
    pub(crate) fn phases(&self) -> impl Iterator<Item = (i32, Phase)> {
        self.heard.iter().filter_map(|it| Some((it.id, it.phase?)))
    }

    /// Returns the members that should not become the leader, with the reason.
    pub(crate) fn obstacles(&self) -> impl Iterator<Item = (i32, Obstacle)> {
        self.heard.iter().filter_map(|it| {
            let obstacle = match it.phase? {
                Phase::Serving if it.is_unchecked && self.successor(i64::MIN, false).is_some() => {
                    Some(Obstacle::Unchecked)
                }
                Phase::Serving => self.lead_ns(it.offset_ns).map(|_| Obstacle::ClockAhead),
                _ => Some(Obstacle::Behind),
            };
            Some((it.id, obstacle?))
        })
    }

    pub(crate) fn obstacle_of(&self, member_id: i32) -> Option<Obstacle> {
        (self.obstacles()).find_map(|(id, obstacle)| (id == member_id).then_some(obstacle))
    }

    pub(crate) fn is_unchecked(&self, member_id: i32) -> bool {
        (self.heard.iter()).any(|it| it.id == member_id && it.is_unchecked)
    }

    /// Returns whether another voter has recently reported a phase without a problem.
    pub(crate) fn knows_sound_voter(&self) -> bool {
        let is_sound = |it: &Heard| it.phase.is_some_and(|it| it != Phase::Stalled);
        self.heard.iter().any(|it| it.is_voter && is_sound(it))
    }

    /// Returns whether another voter has recently said that its state is checked.
    pub(crate) fn knows_checked_voter(&self) -> bool {
        (self.heard.iter()).any(|it| it.is_voter && !it.is_unchecked && it.phase.is_some())
    }

    /// Returns a voter that has said since `since_ns` that it serves, and whose clock is not ahead. It must be
    /// checked, unless `takes_any`.
    pub(crate) fn successor(&self, since_ns: i64, takes_any: bool) -> Option<i32> {
        let serves = |it: &&Heard| it.at_ns >= since_ns && it.phase == Some(Phase::Serving);
        let is_fit = |it: &&Heard| it.is_voter && self.lead_ns(it.offset_ns).is_none();
        let best =
            (self.heard.iter().filter(serves).filter(is_fit)).min_by_key(|it| it.is_unchecked);
        best.filter(|it| takes_any || !it.is_unchecked)
            .map(|it| it.id)
    }

    /// Notes what another member has said.
    pub(crate) fn on_state(
        &mut self,
        state: &MemberState,
        members: &MemberList,
        clock: &ClusterClock,
        now_ns: i64,
    ) {
        self.heard.retain(|it| it.id != state.member_id);
        self.heard.push(Heard {
            id: state.member_id,
            at_ns: now_ns,
            phase: Phase::from_code(state.phase),
            offset_ns: (state.epoch_ns.max(0)).saturating_sub(clock.system().mono_ns),
            is_voter: members.is_voter(state.member_id),
            is_unchecked: state.is_unchecked,
        });
    }

    /// Forgets former members, and outdated phases and clocks. `timeout_ns` is the leader heartbeat timeout.
    pub(crate) fn expire(&mut self, members: &MemberList, now_ns: i64, timeout_ns: i64) {
        let heard = &mut self.heard;
        heard.retain(|it| now_ns - it.at_ns < CLOCK_VALID_NS && members.get(it.id).is_some());
        let valid_ns = timeout_ns.saturating_add(INTERVAL_NS);
        for outdated in heard.iter_mut().filter(|it| now_ns - it.at_ns >= valid_ns) {
            outdated.phase = None;
        }
    }

    /// Compares the clocks, and keeps the cluster time from following this one beyond the majority's. Returns this
    /// clock's offset.
    pub(crate) fn compare_clocks(&mut self, clock: &mut ClusterClock) -> i64 {
        let system = clock.system();
        let own_ns = system.epoch_ns - system.mono_ns;
        self.compare(own_ns);
        clock.set_ceiling(self.upper_median_ns().filter(|_| self.heard.len() >= 2));
        own_ns
    }

    fn compare(&mut self, own_ns: i64) {
        self.offsets_ns.clear();
        let others = self.heard.iter().map(|it| it.offset_ns);
        self.offsets_ns.extend(others.chain([own_ns]));
        self.offsets_ns.sort_unstable();
    }

    /// Returns how far a clock is ahead of at least half of the clocks, if that is too far.
    fn lead_ns(&self, offset_ns: i64) -> Option<i64> {
        let lower = self
            .offsets_ns
            .get(self.offsets_ns.len().checked_sub(1)? / 2)?;
        Some(offset_ns.saturating_sub(*lower)).filter(|it| *it > TOLERANCE_NS)
    }

    /// Returns the lowest offset that more than half of the clocks do not exceed.
    fn upper_median_ns(&self) -> Option<i64> {
        self.offsets_ns.get(self.offsets_ns.len() / 2).copied()
    }

    pub(crate) fn problem_of(&self, offset_ns: i64) -> Option<Problem> {
        let behind_ns = self.upper_median_ns()?.saturating_sub(offset_ns);
        let behind = (behind_ns > TOLERANCE_NS).then_some((Cause::ClockBehind, behind_ns));
        let ahead = self.lead_ns(offset_ns).map(|it| (Cause::ClockAhead, it));
        let (cause, by_ns) = ahead.or(behind)?;
        Some(cause.with(by_ns.saturating_add(SECOND_NS / 2) / SECOND_NS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each of up to seven clocks is right, a day ahead or a day behind.
    #[test]
    fn a_clock_is_reported_unless_it_agrees_with_more_than_half_or_lies_between_the_others() {
        const DAY_NS: i64 = 86_400 * SECOND_NS;
        for count in 1..=7 {
            for case in 0..3_i64.pow(count) {
                let errors = (0..count).map(|at| (case / 3_i64.pow(at) % 3 - 1) * DAY_NS);
                let mut offsets_ns: Vec<_> = errors.collect();
                offsets_ns.sort_unstable();
                let states = MemberStates {
                    heard: Vec::new(),
                    offsets_ns: offsets_ns.clone(),
                };
                for own in &offsets_ns {
                    let is_half = |side| {
                        let others = offsets_ns.iter().filter(|it| own.cmp(it) == side);
                        2 * others.count() >= offsets_ns.len()
                    };
                    let ahead = is_half(std::cmp::Ordering::Greater).then_some(Cause::ClockAhead);
                    let behind = is_half(std::cmp::Ordering::Less).then_some(Cause::ClockBehind);
                    let found = states.problem_of(*own).and_then(Problem::cause);
                    assert_eq!(found, ahead.or(behind), "{own} in {offsets_ns:?}");
                }
            }
        }
    }
}
