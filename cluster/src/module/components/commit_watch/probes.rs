//! Finds the voters that a leader does not hear, but that its followers reach (09 §19.4 L 6).
//!
//! A stalled leader stays if the others are no quorum. So it must tell a dead voter from one that has
//! only lost its link with the leader.
//!
//! ```text
//!   leader ◄──► relay ◄──► silent voter
//! ```

use std::collections::BTreeMap;

use super::CommitWatchNeeds;
use crate::consensus::{lateness::Probe, protocol::To};

#[derive(Debug, Default)]
pub(crate) struct Probes {
    due_ns: Option<i64>,
    /// When each voter last answered, by its id.
    answered_ns: BTreeMap<i32, i64>,
}

impl Probes {
    /// Probes each silent voter through each other voter, once per heartbeat interval.
    pub(super) fn send(&mut self, needs: &mut CommitWatchNeeds<'_>) {
        let (election, now_ns) = (needs.election, needs.now.mono_ns);
        if self.due_ns.is_some_and(|due_ns| now_ns < due_ns) {
            return;
        }
        self.due_ns = Some(now_ns + election.settings().leader_heartbeat_interval_ns);
        let is_heard = |id: &i32| election.is_heard(*id, now_ns);
        for member_id in election.other_voters().filter(|id| !is_heard(id)) {
            for relay_member_id in election.other_voters().filter(is_heard) {
                let probe = Probe {
                    leader_member_id: needs.own.id,
                    relay_member_id,
                    member_id,
                    is_answer: false,
                };
                needs.outbox.send(To::Member(relay_member_id), &probe);
            }
        }
    }

    /// Relays or answers a probe, or notes its answer.
    pub(crate) fn on_probe(&mut self, mut probe: Probe, needs: &mut CommitWatchNeeds<'_>) {
        let (common, now_ns) = (needs.election.common(), needs.now.mono_ns);
        let recipient = if probe.is_answer {
            probe.leader_member_id
        } else {
            probe.member_id
        };
        if recipient != needs.own.id {
            if probe.relay_member_id == needs.own.id {
                needs.outbox.send(To::Member(recipient), &probe);
            }
        } else if probe.is_answer {
            if common.index_of(probe.member_id).is_some() {
                self.answered_ns.insert(probe.member_id, now_ns);
            }
        } else if !common.is_impaired() && !common.is_late(common.own, now_ns) {
            probe.is_answer = true;
            needs.outbox.send(To::Member(probe.relay_member_id), &probe);
        }
    }

    /// Returns whether a voter is silent, but has answered a probe within the heartbeat timeout.
    pub(super) fn has_found(&self, id: i32, needs: &CommitWatchNeeds<'_>) -> bool {
        let (election, now_ns) = (needs.election, needs.now.mono_ns);
        let since_ns = now_ns - election.settings().leader_heartbeat_timeout_ns;
        let answered_ns = self.answered_ns.get(&id);
        answered_ns.is_some_and(|at_ns| *at_ns >= since_ns) && !election.is_heard(id, now_ns)
    }
}
