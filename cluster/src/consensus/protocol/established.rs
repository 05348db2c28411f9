//! The `CLOSED` state, which is normal operation of a leader or follower after the election has
//! ended (spec 09 §5, §19.4 C and G 5).

use super::edges::Code;
use super::effect::Effect;
use super::facts::Settings;
use super::reason::Reason;
use super::refusals;
use super::state::{Closed, Following, Leading, State};
use super::turn::{StepContext, passed};

/// The minimum interval between writes of the commit position to `node-state.dat`. The stored
/// position guards against the truncation of committed data after a restart (09 §19.4 X).
pub(super) const STORE_INTERVAL_NS: i64 = 1_000_000_000;

/// Runs `FOLLOWER_READY`: reports the position to the leader and completes the election. If the
/// report cannot be sent, it is repeated in `CLOSED`.
pub(crate) fn ready_tick(mut following: Following, turn: &mut StepContext<'_>) -> State {
    if turn.awaits_recovery(following.term, following.leader_commit.unwrap_or(0)) {
        return await_recovery(following, turn);
    }
    following.reported_ns = None;
    turn.report(&mut following, 0);
    following.heard_ns = turn.now();
    turn.common.commit = turn.common.commit.max(turn.facts.applied);
    turn.completed(following.leader, following.term, turn.facts.applied);
    turn.enter(
        Code::FollowerReady,
        State::Closed(Closed::Follower(following)),
        Reason::Ready,
    )
}

/// Follows the log in `FOLLOWER_READY` until the member is whole (09 §19.4 D 4).
fn await_recovery(mut following: Following, turn: &mut StepContext<'_>) -> State {
    if turn.facts.image.is_some_and(|image| image.closed) {
        return turn.enter_init(Code::FollowerReady, Reason::LogEnded);
    }
    if turn.since_state_change() >= turn.facts.settings.leader_heartbeat_timeout_ns {
        return turn.enter_init(Code::FollowerReady, Reason::Timeout);
    }
    turn.report(&mut following, 0);
    turn.consume();
    State::FollowerReady(following)
}

pub(crate) fn follower_tick(mut following: Following, turn: &mut StepContext<'_>) -> State {
    turn.report(&mut following, 0);
    turn.consume();
    store_commit(turn);
    let readable = turn.append().position().min(turn.common.notified);
    if let Some(image) = turn
        .facts
        .image
        .filter(|image| image.closed && turn.has_consumed(readable))
    {
        turn.common.gracefully_closed_leader = image.end_of_stream.then_some(following.leader);
        return turn.enter_init(Code::Closed, Reason::LogEnded);
    }
    if turn.has_transfer_vote() {
        return turn.enter_init(Code::Closed, Reason::Called);
    }
    if turn.has_vote_request() && !turn.still_leads(&following) {
        return turn.enter_init(Code::Closed, Reason::VoteRequest);
    }
    if turn.now() >= following.silent_ns(turn.facts.settings) {
        return turn.enter_init(Code::Closed, Reason::LeaderSilent);
    }
    refusals::tick(&mut following, turn).unwrap_or(State::Closed(Closed::Follower(following)))
}

pub(crate) fn leader_tick(mut leading: Leading, turn: &mut StepContext<'_>) -> State {
    if let Some(reason) = turn.must_step_down(&leading) {
        return turn.enter_init(Code::Closed, reason);
    }
    let count = turn.count(&leading);
    if count.active < turn.needed() || !turn.is_acknowledged() {
        turn.suspend_candidacy();
        return turn.enter_init(Code::Closed, Reason::InactiveQuorum);
    }
    leading.gate_open |= count.gate && turn.rules().is_strict_or_mixed();
    turn.commit(&count);
    let pacing = turn.common.commit_pacing(turn.rules());
    turn.announce_commit(&mut leading, &count, pacing);
    store_commit(turn);
    State::Closed(Closed::Leader(leading))
}

impl Following {
    /// Returns the time at which the leader times out, unless a message from it arrives first.
    pub(crate) fn silent_ns(&self, settings: &Settings) -> i64 {
        self.heard_ns
            .saturating_add(settings.leader_heartbeat_timeout_ns)
    }
}

impl StepContext<'_> {
    /// Returns whether a quorum has sent `AppendPosition` to this leader within the heartbeat
    /// timeout. Other messages do not count, because a member that is canvassing does not receive
    /// from any leader. Always true under Aeron's rules, and for one timeout after the election.
    fn is_acknowledged(&self) -> bool {
        let since_ns = self.now() - self.facts.settings.leader_heartbeat_timeout_ns;
        let reports = |member: usize| {
            self.common.members[member]
                .reported_ns
                .is_some_and(|ns| ns > since_ns)
        };
        let reporting = self.common.other_voters().filter(|&at| reports(at));
        !self.rules().is_strict_or_mixed()
            || self.common.since_ns > since_ns
            || reporting.count() + 1 >= self.needed()
    }
}

/// Stores an activation at once, because a later start reads it in the log only after its election.
pub(super) fn store_version(turn: &mut StepContext<'_>, version: u16) {
    if turn.rules().is_strict_or_mixed() && version > turn.common.entry.service_version {
        let entry = &mut turn.common.entry;
        (entry.commit, entry.service_version) = (entry.commit.max(turn.common.commit), version);
        let entry = *entry;
        turn.issue(|ticket| Effect::WriteNodeState { ticket, entry });
    }
}

fn store_commit(turn: &mut StepContext<'_>) {
    let commit = turn.common.commit;
    if !turn.rules().is_strict_or_mixed() || commit <= turn.common.entry.commit {
        return;
    }
    let mut stored = Some(turn.common.entry_stored_ns);
    if passed(&mut stored, turn.now(), STORE_INTERVAL_NS) {
        turn.common.entry_stored_ns = turn.now();
        turn.common.entry.commit = commit;
        turn.out.push(Effect::StoreNodeState(turn.common.entry));
    }
}
