//! Decides whether a leader delays a purge for members that still need the data (09 §19.4 S).
//! Such a delay is a *hold*.
//!
//! A member delays a purge while it is alive and lacks a part of the log. A member that has asked
//! for a snapshot counts as alive until it has loaded one, because it restarts to do that and sends
//! nothing meanwhile. No member delays a purge for longer than `cluster.purge_wait_timeout`.
//! Otherwise a full disk on that member would cause the leader's disk to fill too.

use std::collections::BTreeMap;

use crate::consensus::evidence::Rank;

/// What the leader knows about another member at this moment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Follower {
    pub(crate) id: i32,
    pub(crate) is_alive: bool,
    /// The last term and position that the member has reported to this leader.
    pub(crate) reported: Option<Rank>,
}

/// The state of the purge delay for each member.
#[derive(Debug, Default)]
pub(crate) struct PurgeHolds(BTreeMap<i32, Hold>);

#[derive(Debug, Default)]
struct Hold {
    state: State,
    /// The term and position of the snapshot that the member is installing. It is cleared once the
    /// member reports having reached both.
    install: Option<Rank>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Idle,
    Since(i64),
    /// The timeout has passed, and the purge may proceed.
    Expired,
    /// The log was purged after the timeout. The member gets a new timeout if it requests a
    /// snapshot.
    Overtaken,
}

impl PurgeHolds {
    /// Records that a member has requested a snapshot. `snapshot` is the newest snapshot's term and
    /// position.
    pub(super) fn on_snapshot_request(&mut self, member: i32, snapshot: Rank) {
        let hold = self.0.entry(member).or_default();
        hold.install = Some(snapshot);
        if hold.state == State::Overtaken {
            hold.state = State::Idle;
        }
    }

    /// Records that the log has been purged.
    pub(super) fn on_purge(&mut self) {
        for hold in self.0.values_mut() {
            if hold.state == State::Expired {
                hold.state = State::Overtaken;
            }
        }
    }

    /// Returns whether a member holds back the purge of the log before `position`.
    pub(crate) fn holds(
        &mut self,
        follower: Follower,
        position: i64,
        now_ns: i64,
        timeout_ns: i64,
    ) -> Verdict {
        let hold = self.0.entry(follower.id).or_default();
        hold.install.take_if(|snapshot| {
            let has = |it: Rank| it.term >= snapshot.term && it.position >= snapshot.position;
            follower.reported.is_some_and(has)
        });
        let lacks = follower.reported.is_none_or(|it| it.position < position);
        let is_needed = hold.install.is_some() || lacks && follower.is_alive;
        let (state, verdict) = match hold.state {
            _ if !is_needed || timeout_ns == 0 => (State::Idle, Verdict::Free),
            State::Idle => (State::Since(now_ns), Verdict::Begins),
            State::Since(since_ns) if now_ns - since_ns < timeout_ns => {
                (hold.state, Verdict::Continues)
            }
            State::Since(_) => (State::Expired, Verdict::Expires),
            State::Expired | State::Overtaken => (hold.state, Verdict::Free),
        };
        hold.state = state;
        verdict
    }

    /// Forgets all delays. Only a leader delays purges, and what it knew in an earlier term is out
    /// of date.
    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }
}

/// Whether one member holds a purge back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Free,
    Begins,
    Continues,
    /// The member still needs the data, but its timeout has expired.
    Expires,
}

#[cfg(test)]
mod tests {
    use super::{Verdict::*, *};

    const PURGE: i64 = 1_000;
    const TIMEOUT_NS: i64 = 100;
    const SNAPSHOT: Rank = rank(3, 2_000);

    const fn rank(term: i64, position: i64) -> Rank {
        Rank { term, position }
    }

    fn follower(id: i32, is_alive: bool, reported: Option<Rank>) -> Follower {
        Follower {
            id,
            is_alive,
            reported,
        }
    }

    fn ask(holds: &mut PurgeHolds, follower: Follower, now_ns: i64) -> Verdict {
        holds.holds(follower, PURGE, now_ns, TIMEOUT_NS)
    }

    #[test]
    fn only_a_live_member_that_may_lack_the_data_holds_a_purge_back() {
        for (is_alive, reported, expected) in [
            (true, Some(rank(3, PURGE - 32)), Begins),
            (true, None, Begins),
            (true, Some(rank(3, PURGE)), Free),
            (false, Some(rank(3, 0)), Free),
            (false, None, Free),
        ] {
            let verdict = ask(
                &mut PurgeHolds::default(),
                follower(1, is_alive, reported),
                0,
            );
            assert_eq!(verdict, expected, "{is_alive} {reported:?}");
        }
    }

    #[test]
    fn a_snapshot_install_holds_a_purge_back_even_while_the_member_is_silent() {
        let mut holds = PurgeHolds::default();
        holds.on_snapshot_request(1, SNAPSHOT);
        assert_eq!(ask(&mut holds, follower(1, false, None), 0), Begins);
        // This report must not count as having the snapshot. An uncommitted tail of an old term can
        // reach beyond the leader's snapshot position.
        let old_tail = Some(rank(2, 5_000));
        assert_eq!(ask(&mut holds, follower(1, false, old_tail), 1), Continues);
        assert_eq!(ask(&mut holds, follower(1, true, Some(SNAPSHOT)), 2), Free);
        assert_eq!(ask(&mut holds, follower(1, false, None), 3), Free);
    }

    #[test]
    fn each_member_has_its_own_timeout_and_a_new_one_only_after_a_purge() {
        let mut holds = PurgeHolds::default();
        let behind = |id| follower(id, true, Some(rank(3, 0)));
        assert_eq!(ask(&mut holds, behind(1), 0), Begins);
        assert_eq!(ask(&mut holds, behind(1), TIMEOUT_NS), Expires);
        holds.on_snapshot_request(1, SNAPSHOT);
        assert_eq!(ask(&mut holds, behind(1), TIMEOUT_NS), Free);
        assert_eq!(ask(&mut holds, behind(2), TIMEOUT_NS), Begins);
        holds.on_purge();
        assert_eq!(ask(&mut holds, behind(1), TIMEOUT_NS), Free);
        holds.on_snapshot_request(1, SNAPSHOT);
        assert_eq!(ask(&mut holds, behind(1), TIMEOUT_NS), Begins);
    }
}
