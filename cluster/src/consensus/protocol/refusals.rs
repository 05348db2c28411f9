//! A follower's shortened wait for a leader whose machine refuses its datagrams (spec 09 §19.4 N).
//!
//! A refusal is only a hint, because any host can forge it. So the follower probes the leader, and
//! any message that the leader sends as leader ends the suspicion.

use super::{
    common::Common,
    edges::Code,
    facts::Settings,
    message::{CommitPosition, Message},
    reason::Reason,
    state::{Closed, Following, State},
    turn::StepContext,
};

/// The `AppendPosition` flag that asks the leader for its commit position. Aeron and earlier
/// releases ignore it.
pub(super) const PROBE: u8 = 0x40;
/// The number of probes per heartbeat interval.
const PROBES: i64 = 10;

/// What a follower knows about the refusals since it last heard from its leader.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Suspicion {
    /// When the leader was last heard. The suspicion has ended if the follower has a later time.
    heard_ns: i64,
    probe_ns: i64,
    /// When the follower leaves the leader, provided that a second refusal has come.
    give_up_ns: i64,
    is_repeated: bool,
}

impl Suspicion {
    fn of(common: &Common, following: &Following) -> Option<Self> {
        common
            .suspicion
            .filter(|it| it.heard_ns == following.heard_ns)
    }

    fn new(before: Option<Self>, following: &Following, settings: &Settings, now_ns: i64) -> Self {
        let interval_ns = settings.leader_heartbeat_interval_ns;
        Self {
            heard_ns: following.heard_ns,
            probe_ns: before.map_or(now_ns, |it| it.probe_ns.max(now_ns)),
            // A leader that ignores probes, or is far away, still has time for its next heartbeat.
            give_up_ns: (following.heard_ns + interval_ns + interval_ns / 8)
                .max(now_ns + interval_ns / 4),
            is_repeated: false,
        }
    }
}

/// Returns when [`tick`] has work, or `i64::MAX`.
pub(super) fn due_ns(common: &Common, following: &Following) -> i64 {
    match Suspicion::of(common, following) {
        Some(it) if it.is_repeated => it.probe_ns.min(it.give_up_ns),
        Some(it) => it.probe_ns,
        None => i64::MAX,
    }
}

/// Notes that the machine of this node's leader has refused a datagram. Two refusals are enough,
/// because Linux sends a host only six in a burst, and other streams get some of those.
pub(super) fn on_refusal(state: &State, turn: &mut StepContext<'_>) {
    if let State::Closed(Closed::Follower(following)) = state
        && turn.rules().is_strict_or_mixed()
    {
        let before = turn.common.suspicion;
        turn.common.suspicion = Some(match Suspicion::of(turn.common, following) {
            Some(it) => Suspicion {
                is_repeated: true,
                ..it
            },
            None => Suspicion::new(before, following, turn.facts.settings, turn.now()),
        });
    }
}

/// Probes a suspected leader. Returns the next state if the follower leaves it.
pub(super) fn tick(following: &mut Following, turn: &mut StepContext<'_>) -> Option<State> {
    let (suspicion, now_ns) = (Suspicion::of(turn.common, following)?, turn.now());
    if suspicion.is_repeated && now_ns >= suspicion.give_up_ns {
        // As after the end of its log, no canvass or ballot waits for that leader.
        turn.common.gracefully_closed_leader = Some(following.leader);
        turn.common.leader_update_ns = None;
        return Some(turn.enter_init(Code::Closed, Reason::LeaderPortClosed));
    }
    if now_ns >= suspicion.probe_ns {
        let probe_ns = now_ns + (turn.facts.settings.leader_heartbeat_interval_ns / PROBES).max(1);
        turn.common.suspicion = Some(Suspicion {
            probe_ns,
            ..suspicion
        });
        following.reported_ns = None;
        turn.report(following, PROBE);
    }
    None
}

/// Answers a follower's probe, if this node is an established leader.
pub(super) fn answer(state: &State, turn: &mut StepContext<'_>, member: usize) {
    if let State::Closed(Closed::Leader(leading)) = state
        && leading.gate_open
    {
        let message = CommitPosition {
            leadership_term_id: leading.term,
            log_position: leading.announced_commit,
            leader_member_id: turn.own_id(),
        };
        turn.send_to(member, Message::CommitPosition(message));
    }
}
