//! Chooses the leader's next step towards the roles that the operator wants (09 §19.4 K 8, K 9).

use super::{
    Entry, Incarnation, Roster, Wanted,
    membership::Options,
    view::{Trailers, View},
};
use crate::consensus::lateness::Obstacle;

/// The log publication of an only voter sends no data until it has had a status message from a
/// receiver. With the default settings, a driver sends that within this time: one heartbeat interval
/// and one status message timeout. An earlier promotion would stall the commits meanwhile.
const FIRST_RECEIVER_NS: i64 = 350_000_000;

/// What a leader knows when it plans a change, or judges an operator's request.
#[derive(Clone, Copy)]
pub(crate) struct Facts<'a> {
    pub(crate) roster: &'a Roster,
    pub(super) view: &'a View,
    pub(super) trailers: &'a Trailers,
    pub(super) options: &'a Options,
}

/// A leader's next step.
pub(crate) enum LeaderStep {
    /// Replace the roster. The new one has at most one voter more or less, and the old stamp.
    Replace(Roster),
    /// Transfer the leadership to this member, because the leader itself is to stop voting.
    HandOver(i32),
}

impl Facts<'_> {
    /// Returns the next step that is possible now. `arrivals` are the nodes whose `Hello` has a
    /// member's id and endpoints, but not its incarnation.
    pub(super) fn next_step(&self, arrivals: &[(i32, Incarnation)]) -> Option<LeaderStep> {
        let (entries, own_id) = (&self.roster.entries, self.view.own_id);
        let silent_ns = self.view.now_ns - self.options.timeout_ns;
        let admitted = arrivals
            .iter()
            .filter(|(id, _)| *id != own_id && self.trailers.is_silent(*id, silent_ns))
            .map(|&(id, incarnation)| {
                self.with(id, |it| {
                    (it.incarnation, it.is_voter) = (Some(incarnation), false)
                })
            });
        let dropped = entries
            .iter()
            .filter(|entry| !entry.is_voter && entry.wanted == Wanted::Gone)
            .map(|entry| self.with(entry.id(), |_| {}));
        let promoted = entries
            .iter()
            .filter(|entry| self.is_ready(entry) && (self.may_promote() || self.is_overdue(entry)))
            .map(|entry| self.with(entry.id(), |it| it.is_voter = true));
        // Unreachable voters go first, because each of the others is needed for a majority.
        let surplus = |is_reachable| {
            (self.surplus().map(Entry::id))
                .filter(move |id| *id != own_id && self.view.is_reachable(*id) == is_reachable)
        };
        let demoted =
            (surplus(false).chain(surplus(true))).map(|id| self.with(id, |it| it.is_voter = false));
        let mut steps = admitted.chain(dropped).chain(promoted).chain(demoted);
        let next = steps.find(|next| next.has_majority(|id| self.view.is_reachable(id)));
        let is_last = || self.surplus().any(|entry| entry.id() == own_id);
        (next.map(LeaderStep::Replace)).or_else(|| self.hand_over().filter(|_| is_last()))
    }

    /// Returns the roster with one entry changed. A learner that is to go is left out.
    fn with(&self, id: i32, change: impl FnOnce(&mut Entry)) -> Roster {
        let mut next = self.roster.clone();
        next.entry_mut(id).map(change);
        next.entries
            .retain(|it| it.id() != id || it.is_voter || it.wanted != Wanted::Gone);
        let voters = next.voters().count();
        next.awaited.end_if_complete(voters);
        next
    }

    /// Returns a transfer to the best voter that stays, if this leader is to stop voting.
    pub(super) fn hand_over(&self) -> Option<LeaderStep> {
        (self.roster.entry(self.view.own_id)).filter(|entry| entry.awaits_demotion())?;
        let staying = self.roster.entries.iter();
        let staying = staying.filter(|it| it.is_voter && it.wanted == Wanted::Voter);
        let reports = staying.filter_map(|entry| self.view.report(entry.id()));
        let is_whole = |id| self.trailers.sender(id).is_some_and(|it| !it.is_impaired);
        let is_fit = |id| is_whole(id) && self.view.obstacles.iter().all(|it| it.0 != id);
        let best = (reports.filter(|it| is_fit(it.id))).max_by_key(|report| report.position)?;
        Some(LeaderStep::HandOver(best.id))
    }

    /// Returns the voters that are to stop voting. There are none while a promotion is pending.
    fn surplus(&self) -> impl Iterator<Item = &Entry> {
        let entries = &self.roster.entries;
        let may_shrink = !entries.iter().any(Entry::awaits_promotion);
        entries
            .iter()
            .filter(move |it| may_shrink && it.awaits_demotion())
    }

    fn is_ready(&self, entry: &Entry) -> bool {
        entry.awaits_promotion() && self.lacks(entry, true).is_none()
    }

    /// An even number of voters tolerates no more failures than one voter less. So a learner waits
    /// for another that is on its way, if its promotion alone would make the number even.
    fn may_promote(&self) -> bool {
        let pending = self.roster.promotions();
        let ready = pending.clone().filter(|it| self.is_ready(it)).count();
        ready >= pending.count().min(2) || self.roster.voters().count().is_multiple_of(2)
    }

    /// A cluster that admits no clients yet waits only for a heartbeat timeout for a second learner.
    fn is_overdue(&self, entry: &Entry) -> bool {
        let since_ns = self
            .trailers
            .heard(entry.id())
            .and_then(|it| it.live_since_ns);
        !self.roster.awaited.is_empty()
            && since_ns.is_some_and(|it| self.view.now_ns - it >= self.options.timeout_ns)
    }

    /// Returns what keeps a learner from being promoted.
    pub(super) fn lacks(&self, entry: &Entry, needs_live_log: bool) -> Option<Lack> {
        if entry.incarnation.is_none() {
            return Some(Lack::Contact);
        }
        let (id, commit) = (entry.id(), self.view.commit);
        let Some((report, sender)) = self.view.report(id).zip(self.trailers.sender(id)) else {
            let is_silent = self
                .trailers
                .is_silent(id, self.view.now_ns - self.options.timeout_ns);
            return Some(if is_silent {
                Lack::Answer
            } else {
                Lack::Report
            });
        };
        let behind = commit.saturating_sub(report.position);
        if behind > self.options.lag_max {
            Some(Lack::Bytes(behind))
        } else if sender.is_impaired {
            Some(Lack::Report)
        } else if self.view.obstacles.contains(&(id, Obstacle::Behind)) {
            Some(Lack::Replay)
        } else {
            (needs_live_log && !self.receives_live_log(id)).then_some(Lack::LiveLog)
        }
    }

    fn receives_live_log(&self, id: i32) -> bool {
        let wait_ns = match self.roster.voters().count() {
            1 => FIRST_RECEIVER_NS,
            _ => 0,
        };
        let since_ns = self.trailers.heard(id).and_then(|it| it.live_since_ns);
        since_ns.is_some_and(|since_ns| self.view.now_ns - since_ns >= wait_ns)
    }
}

/// What keeps a learner from being promoted.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum Lack {
    #[error(
        "has never been in contact; start it with `membership.mode = \"roster\"`. If it runs, its \
         log says whether it has another cluster's directories"
    )]
    Contact,
    #[error("is not responding")]
    Answer,
    #[error("is not up to date: it is still copying the log, or has stopped")]
    Report,
    #[error("is {0} bytes behind the commit position")]
    Bytes(i64),
    #[error("has the log, but it or its service has not caught up")]
    Replay,
    #[error("has not joined the live log yet")]
    LiveLog,
}
