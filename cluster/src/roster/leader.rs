//! Decides when a leader may replace its roster (09 §19.4 K 7 and K 8).
//!
//! ```text
//!   settled ──► commit only what a majority of the next voters has too ──► it has all that is
//!      ▲                                                                   committed
//!      └──── a majority of the voters has reported the new stamp ◄── store ◄──┘
//! ```

use std::collections::VecDeque;

use super::{
    Answer, Change, Entry, Incarnation, MEMBERS_MAX, Roster, Stamp, change,
    membership::Action,
    plan::{Facts, Step},
};
use crate::election::RosterInput;

/// The changes of one established leader.
#[derive(Debug)]
pub(super) struct Leader {
    pub(super) term: i64,
    /// The stamp that a majority of its voters has reported in this term.
    settled: Option<Stamp>,
    /// The next roster, and the time at which the leader stops waiting for its voters.
    preparing: Option<(Roster, i64)>,
    /// The time before which the leader takes no step.
    paused_until_ns: i64,
    has_tried_to_leave: bool,
    /// The nodes that have a member's id and endpoints, but not its incarnation.
    arrivals: Vec<(i32, Incarnation)>,
}

impl Leader {
    /// Takes no step before `first_step_ns`, so that clients can reconnect undisturbed.
    pub(super) const fn new(term: i64, first_step_ns: i64) -> Self {
        Self {
            term,
            settled: None,
            preparing: None,
            paused_until_ns: first_step_ns,
            has_tried_to_leave: false,
            arrivals: Vec::new(),
        }
    }

    pub(super) fn is_settled(&self, roster: &Roster) -> bool {
        self.settled == Some(roster.stamp)
    }

    pub(super) const fn is_preparing(&self) -> bool {
        self.preparing.is_some()
    }

    pub(super) fn on_arrival(&mut self, id: i32, incarnation: Incarnation) {
        self.arrivals.retain(|(other, _)| *other != id);
        if self.arrivals.len() < MEMBERS_MAX {
            self.arrivals.push((id, incarnation));
        }
    }

    /// Forgets the arrivals that a new roster has admitted, or for which it has no place.
    pub(super) fn on_roster(&mut self, roster: &Roster) {
        (self.arrivals).retain(|&(id, it)| roster.entry(id).is_some() && !roster.names(id, it));
    }

    /// Advances the changes, and returns the next roster once it may be stored.
    pub(super) fn poll(&mut self, facts: Facts<'_>, out: &mut VecDeque<Action>) -> Option<Roster> {
        let (roster, view) = (facts.roster, facts.view);
        if roster.has_majority(|id| view.has_reported(id, |it| it.stamp == Some(roster.stamp))) {
            self.settled = Some(roster.stamp);
        }
        if let Some((next, until_ns)) = self.preparing.take() {
            if next.has_majority(|id| view.has_reported(id, |it| it.position >= view.commit)) {
                return Some(next);
            }
            if view.now_ns < until_ns {
                self.preparing = Some((next, until_ns));
            } else {
                self.pause(facts);
                out.push_back(Action::Input(RosterInput::NextVoters(None)));
            }
        } else if self.obstacle(facts).is_none() && view.now_ns >= self.paused_until_ns {
            // A transfer is quickest before there are more voters, and newcomers then copy from
            // the leader that stays. One that has failed must not hold the other steps up.
            let first = facts.hand_over().filter(|_| !self.has_tried_to_leave);
            match first.or_else(|| facts.next_step(&self.arrivals))? {
                Step::Replace(next) => self.prepare(next, facts, out),
                Step::HandOver(to) => {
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
        (changes, is_accepted): (&[Change], bool),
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
        if (next.entry(view.own_id())).is_some_and(Entry::awaits_demotion) {
            // The members open their streams to any newcomers, which would slow the transfer.
            self.paused_until_ns = view.now_ns + facts.options.status_interval_ns;
        }
        self.prepare(next, facts, out);
        Answer::Accepted("the leader is storing the change".to_owned())
    }
}
