//! The times at which a tick has work in the `CLOSED` state although no input has arrived. Between
//! them, the executor needs to tick only after an input, or when its [`StepInputs`] have changed.
//!
//! [`StepInputs`]: super::StepInputs

use super::common::Common;
use super::established::STORE_INTERVAL_NS;
use super::facts::Settings;
use super::refusals;
use super::state::{Closed, State};

/// The next deadlines of an established leader or follower. `i64::MAX` means none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Deadlines {
    /// The deadline that clients or followers wait for: a failover, or a held commit position.
    pub(crate) exact_ns: i64,
    /// The deadline that may be met a little late, such as that of a heartbeat.
    pub(crate) lax_ns: i64,
}

impl Deadlines {
    /// Returns the deadlines that follow a tick at `ticked_ns`, or `None` during an election, which
    /// must be ticked all the time.
    pub(crate) fn after_tick(
        state: &State,
        common: &Common,
        settings: &Settings,
        ticked_ns: i64,
    ) -> Option<Self> {
        let after = |at_ns: Option<i64>, wait_ns: i64| {
            let due_ns = at_ns.map(|at_ns| at_ns.saturating_add(wait_ns));
            // The tick has dealt with earlier times. Some timeouts end only after their last
            // nanosecond, so the tick's own time still counts.
            let due_ns = due_ns.filter(|due_ns| *due_ns >= ticked_ns);
            due_ns.map_or(i64::MAX, |due_ns| due_ns.max(ticked_ns + 1))
        };
        let interval_ns = settings.leader_heartbeat_interval_ns;
        let timeout_ns = settings.leader_heartbeat_timeout_ns;
        let is_unstored =
            settings.rules.is_strict_or_mixed() && common.commit > common.entry.commit;
        let stored_ns = is_unstored.then_some(common.entry_stored_ns);
        let store_ns = after(stored_ns, STORE_INTERVAL_NS);
        let State::Closed(closed) = state else {
            return None;
        };
        match closed {
            Closed::Follower(following) => Some(Self {
                exact_ns: refusals::due_ns(common, following).min(following.silent_ns(settings)),
                lax_ns: store_ns.min(after(following.reported_ns, interval_ns)),
            }),
            Closed::Leader(leading) => {
                let quorum_ns = common.others().map(|index| {
                    let member = &common.members[index];
                    let evidence_ns = common.evidence[index].map(|it| it.at_ns);
                    after(member.reported_ns, timeout_ns)
                        .min(after(evidence_ns, timeout_ns))
                        .min(after(member.heard_ns, 2 * timeout_ns))
                });
                let own_ns = store_ns
                    .min(after(leading.committed_ns, interval_ns))
                    .min(after(Some(common.since_ns), timeout_ns));
                let pacing = common.commit_pacing(settings.rules);
                Some(Self {
                    exact_ns: after(pacing.deadline_ns(leading), 0),
                    lax_ns: quorum_ns.fold(own_ns, i64::min),
                })
            }
            Closed::Stopped(_) => None,
        }
    }
}
