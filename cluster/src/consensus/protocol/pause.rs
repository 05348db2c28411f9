//! The rules for a leader that resumes after its process was paused (spec 09 §19.4 G 5 and D 1).
//!
//! A member's clock excludes its own pauses, but the other members' clocks keep running. A member
//! that has lost its files waits until any deposed leader must have stepped down, and then follows
//! whichever leader answers. A paused leader could outlast that wait. So if its quorum has timed
//! out in real time, it lets no member join until its existing followers have reported again.

use super::{common::Common, edges::Code, reason::Reason, state::State, turn::StepContext};

/// How many heartbeat intervals a resumed leader keeps a joining member waiting.
const CONFIRMATION_INTERVALS: i64 = 2;

impl Common {
    /// Records that this member resumed at `now_ns` after a pause of `paused_ns`, which its clock
    /// excludes.
    pub(super) fn on_pause(&mut self, now_ns: i64, paused_ns: i64) {
        self.resumed_ns = Some(now_ns);
        for member in &mut self.members {
            member.paused_since_report_ns += paused_ns;
        }
    }
}

/// Returns whether this established leader's quorum has timed out if its own pauses are counted.
pub(crate) fn is_unconfirmed(state: &State, turn: &StepContext<'_>) -> bool {
    let common = &*turn.common;
    let has_paused = common.resumed_ns.is_some_and(|ns| ns >= common.since_ns);
    if !has_paused || state.code() != Code::Closed || !turn.rules().is_strict_or_mixed() {
        return false;
    }
    let since_ns = turn.now() - turn.facts.settings.leader_heartbeat_timeout_ns;
    let reporting = common.other_voters().filter(|&index| {
        let member = &common.members[index];
        member
            .reported_ns
            .is_some_and(|ns| ns > since_ns + member.paused_since_report_ns)
    });
    reporting.count() + 1 < turn.needed()
}

/// Drops a joining member's message, because this leader has not heard from a quorum since its
/// pause. If the followers have had time to report, the leader steps down, because the joining
/// member can then join only through an election.
pub(crate) fn reject_joining_member(state: State, turn: &mut StepContext<'_>) -> State {
    let wait_ns = CONFIRMATION_INTERVALS * turn.facts.settings.leader_heartbeat_interval_ns;
    if turn
        .common
        .resumed_ns
        .is_some_and(|ns| ns > turn.now() - wait_ns)
    {
        return state;
    }
    turn.enter_init(Code::Closed, Reason::InactiveQuorum)
}
