//! Decides when a leader may replace its roster (09 §19.4 K 7 and K 8).
//!
//! ```text
//!   settled ──► commit only what a majority of the next voters has too ──► it has all that is
//!      ▲                                                                   committed
//!      └──── a majority of the voters has reported the new stamp ◄── store ◄──┘
//! ```

use std::collections::VecDeque;

use super::{
    Answer, Change, Entry, Incarnation, Roster, RosterVersion, change,
    live_log::LiveLog,
    membership::Action,
    plan::{Facts, LeaderStep},
};
use crate::consensus::protocol::RosterInput;

/// The changes of one established leader.
#[derive(Debug)]
pub(crate) struct Leader {
    pub(super) term: i64,
    /// The stamp that a majority of its voters has reported in this term.
    settled: Option<RosterVersion>,
    /// The next roster, and the time at which the leader stops waiting for its voters.
    preparing: Option<(Roster, i64)>,
    /// The time before which the leader takes no step.
    paused_until_ns: i64,
    has_tried_to_leave: bool,
    live_log: LiveLog,
}

impl Leader {
    /// Takes no step before `first_step_ns`, so that clients can reconnect undisturbed.
    pub(crate) fn new(term: i64, first_step_ns: i64) -> Self {
        Self {
            term,
            settled: None,
            preparing: None,
            paused_until_ns: first_step_ns,
            has_tried_to_leave: false,
            live_log: LiveLog::default(),
        }
    }

    pub(super) fn is_settled(&self, roster: &Roster) -> bool {
        self.settled == Some(roster.stamp)
    }

    pub(super) const fn is_preparing(&self) -> bool {
        self.preparing.is_some()
    }

    /// Returns the ids of the learners that must not be destinations of the log.
    pub(super) fn excluded(&self) -> &[i32] {
        self.live_log.excluded()
    }

    /// Drops any next roster, because the one that it would replace is no longer in force.
    pub(super) fn on_roster(&mut self) {
        self.preparing = None;
    }

    /// Asserts that the next roster is a neighbour of `roster`, which is in force (K 8).
    pub(super) fn check_invariants(&self, roster: &Roster, own_id: i32) {
        assert!(
            self.settled.is_none_or(|stamp| stamp <= roster.stamp),
            "a roster is settled before it is stored"
        );
        let Some((next, _)) = &self.preparing else {
            return;
        };
        let expected = (roster.identity, roster.stamp.term, roster.stamp.version + 1);
        let found = (next.identity, next.stamp.term, next.stamp.version);
        assert_eq!(
            found, expected,
            "the next roster has the wrong identity or stamp"
        );
        let votes_in = |it: &Roster, entry: &Entry| {
            let other = it.entry(entry.id());
            other.is_some_and(|other| other.is_voter && other.incarnation == entry.incarnation)
        };
        let entries = roster.entries.iter().chain(&next.entries);
        let mut changed =
            entries.filter(|it| it.is_voter && votes_in(roster, it) != votes_in(next, it));
        assert!(
            changed.next().is_none_or(|it| it.id() != own_id),
            "the leader changes its own vote"
        );
        assert!(
            changed.next().is_none(),
            "the next roster changes more than one voter"
        );
    }

    /// Advances the changes, and returns the next roster once it may be stored. `arrivals` are the
    /// processes that have taken a member's place.
    pub(super) fn poll(
        &mut self,
        facts: Facts<'_>,
        arrivals: &[(i32, Incarnation)],
        out: &mut VecDeque<Action>,
    ) -> Option<Roster> {
        let (roster, view) = (facts.roster, facts.view);
        if roster.has_majority(|id| view.has_reported(id, |it| it.stamp == Some(roster.stamp))) {
            self.settled = Some(roster.stamp);
        }
        if self.live_log.poll(facts) {
            out.push_back(Action::UpdateLogDestinations);
        }
        if let Some((next, until_ns)) = self.preparing.take() {
            // A process that is being admitted may have ended, or its member may be back.
            let mut named = next
                .entries
                .iter()
                .filter_map(|it| Some((it.id(), it.incarnation?)));
            let is_current = named.all(|it| roster.names(it.0, it.1) || arrivals.contains(&it));
            if is_current
                && next.has_majority(|id| view.has_reported(id, |it| it.position >= view.commit))
            {
                return Some(next);
            }
            if is_current && view.now_ns < until_ns {
                self.preparing = Some((next, until_ns));
            } else {
                self.pause(facts);
                out.push_back(Action::Input(RosterInput::NextVoters(None)));
            }
        } else if self.obstacle(facts).is_none() && view.now_ns >= self.paused_until_ns {
            // A transfer is quickest before there are more voters, and newcomers then copy from
            // the leader that stays. One that has failed must not hold the other steps up.
            let first = facts.hand_over().filter(|_| !self.has_tried_to_leave);
            match first.or_else(|| facts.next_step(arrivals))? {
                LeaderStep::Replace(next) => self.prepare(next, facts, out),
                LeaderStep::HandOver(to) => {
                    self.has_tried_to_leave = true;
                    self.pause(facts);
                    out.push_back(Action::HandOver { to });
                }
            }
        }
        None
    }

    /// Returns why the roster cannot be replaced now.
    fn obstacle(&self, facts: Facts<'_>) -> Option<&'static str> {
        if !facts.roster.has_majority(|id| facts.view.is_reachable(id)) {
            Some("no majority of the voters is reachable")
        } else if facts.view.is_leaving {
            Some("the leader is stepping down")
        } else if self.is_preparing() || !self.is_settled(facts.roster) {
            Some("a majority has yet to store the previous change")
        } else {
            (facts.roster.stamp.version == u32::MAX).then_some("the roster has its last version")
        }
    }

    const fn pause(&mut self, facts: Facts<'_>) {
        self.paused_until_ns = facts.view.now_ns + 2 * facts.options.election_timeout_ns;
    }

    fn prepare(&mut self, mut next: Roster, facts: Facts<'_>, out: &mut VecDeque<Action>) {
        next.stamp.version += 1;
        let voters = next.voters().collect();
        out.push_back(Action::Input(RosterInput::NextVoters(Some(voters))));
        self.preparing = Some((next, facts.view.now_ns + facts.options.election_timeout_ns));
    }

    /// Judges an operator's request, and begins to store it if it is new.
    pub(super) fn on_request(
        &mut self,
        changes: &[Change],
        is_accepted: bool,
        facts: Facts<'_>,
        out: &mut VecDeque<Action>,
    ) -> Answer {
        let (roster, view) = (facts.roster, facts.view);
        if !is_accepted && !roster.has_majority(|id| view.is_reachable(id)) {
            let missing: Vec<_> = (roster.voters().filter(|id| !view.is_reachable(*id))).collect();
            return Answer::Refused(format!(
                "no majority of the voters is reachable: the members {missing:?} do not respond"
            ));
        }
        let next = match change::apply(changes, is_accepted, facts) {
            Ok(next) => next,
            Err(why) => return Answer::Refused(why),
        };
        if next == *roster {
            return match change::awaited(changes, facts) {
                Some(awaited) => Answer::Accepted(awaited),
                None if self.is_settled(roster) => Answer::Done(roster.summary()),
                None => Answer::Accepted("a majority has yet to store the change".to_owned()),
            };
        }
        if let Some(obstacle) = self.obstacle(facts) {
            return Answer::Later(obstacle.to_owned());
        }
        if (next.entry(view.own_id)).is_some_and(Entry::awaits_demotion) {
            // The members open their streams to any newcomers, which would slow the transfer.
            self.paused_until_ns = view.now_ns + facts.options.status_interval_ns;
        }
        self.prepare(next, facts, out);
        Answer::Accepted("the leader is storing the change".to_owned())
    }
}
