//! What the membership knows about its node's election, and about the other members.

use super::{Entry, Roster, RosterVersion, Sender};
use crate::consensus::{
    evidence::Rank,
    lateness::Obstacle,
    protocol::{Closed, Common, Settings, State},
    recorded::Recorded,
};

/// A member is reachable for this many heartbeat intervals after its last report.
const CONTACT_INTERVALS: i64 = 5;

/// A node's part in the election.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Role {
    /// It knows no leader.
    #[default]
    Seeking,
    Following,
    /// It has won the ballot of this term, and its election has not ended.
    Elected(i64),
    /// It is the established leader of this term.
    Leading(i64),
}

/// A member's latest report to this leader. It counts towards the commit position if the member is
/// a voter.
#[derive(Clone, Copy, Debug)]
pub struct Report {
    pub(crate) id: i32,
    /// The stamp that the same message carried.
    pub(crate) stamp: Option<RosterVersion>,
    pub(crate) position: i64,
    pub(crate) at_ns: i64,
}

/// A copy of the election's state. It is reused, so that updating it does not allocate.
#[derive(Debug, Default)]
pub struct View {
    pub(super) now_ns: i64,
    pub(super) role: Role,
    pub(super) own_id: i32,
    pub(super) is_impaired: bool,
    /// Whether this leader is transferring its leadership or stopping the cluster.
    pub is_leaving: bool,
    /// The position up to which the log may have been acknowledged to clients.
    pub commit: i64,
    pub(crate) reports: Vec<Report>,
    /// The members that should not become the leader, with the reason.
    pub(crate) obstacles: Vec<(i32, Obstacle)>,
    /// The end of the data in this node's log that it knows to be committed, while it has no leader.
    pub(super) committed: Option<Rank>,
    /// The best log of any voter, while this node has no leader and has heard all of them.
    pub(super) best_log: Option<Rank>,
    /// Reports from before this time are too old to show that a member is reachable.
    contact_since_ns: i64,
}

impl View {
    /// Brings the view up to date with the state of the protocol.
    pub fn update(
        &mut self,
        common: &Common,
        state: &State,
        settings: &Settings,
        append: Recorded,
        now_ns: i64,
    ) {
        let contact_ns = settings
            .leader_heartbeat_interval_ns
            .saturating_mul(CONTACT_INTERVALS)
            .min(settings.leader_heartbeat_timeout_ns);
        (self.now_ns, self.contact_since_ns) = (now_ns, now_ns.saturating_sub(contact_ns));
        self.own_id = settings.member_id;
        (self.is_impaired, self.commit) = (common.is_impaired(), common.commit());
        self.reports.clear();
        self.role = match (state, state.leading()) {
            (State::Closed(Closed::Leader(leading)), _) => {
                self.commit = self.commit.max(leading.base);
                self.reports.extend(common.reports(leading));
                Role::Leading(leading.term)
            }
            (_, Some(leading)) => Role::Elected(leading.term),
            _ if state.following().is_some() => Role::Following,
            _ => Role::Seeking,
        };
        (self.committed, self.best_log) = match self.role {
            Role::Seeking => (common.committed_rank(append), common.best_log(append)),
            Role::Following | Role::Elected(_) | Role::Leading(_) => (None, None),
        };
    }

    /// Returns a member's report, if it is recent.
    pub(super) fn report(&self, id: i32) -> Option<&Report> {
        let is_recent = |report: &&Report| report.at_ns > self.contact_since_ns;
        self.reports.iter().filter(is_recent).find(|it| it.id == id)
    }

    /// Returns whether a member is this leader, or has a recent report for which `holds` is true.
    pub(super) fn has_reported(&self, id: i32, holds: impl Fn(&Report) -> bool) -> bool {
        id == self.own_id || self.report(id).is_some_and(holds)
    }

    pub(super) fn is_reachable(&self, id: i32) -> bool {
        self.has_reported(id, |_| true)
    }
}

/// The trailer of each member's latest message.
#[derive(Debug, Default)]
pub(crate) struct Trailers(Vec<Heard>);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Heard {
    id: i32,
    /// `None` if the member's membership is static.
    pub(super) sender: Option<Sender>,
    pub(super) at_ns: i64,
    /// The time since which all its messages have said that it follows the live log.
    pub(super) live_since_ns: Option<i64>,
}

impl Trailers {
    #[inline]
    pub(super) fn record(&mut self, id: i32, sender: Option<Sender>, at_ns: i64) {
        let earlier = self.0.iter_mut().find(|it| it.id == id);
        let since_ns = earlier.as_ref().and_then(|it| it.live_since_ns);
        let is_live = sender.is_some_and(|sender| sender.is_live);
        let heard = Heard {
            id,
            sender,
            at_ns,
            live_since_ns: is_live.then_some(since_ns.unwrap_or(at_ns)),
        };
        match earlier {
            Some(earlier) => *earlier = heard,
            None => self.0.push(heard),
        }
    }

    pub(super) fn heard(&self, id: i32) -> Option<&Heard> {
        self.0.iter().find(|it| it.id == id)
    }

    pub(super) fn sender(&self, id: i32) -> Option<Sender> {
        self.heard(id)?.sender
    }

    /// Returns whether a member has sent nothing after `since_ns`.
    pub(super) fn is_silent(&self, id: i32, since_ns: i64) -> bool {
        self.heard(id).is_none_or(|it| it.at_ns <= since_ns)
    }

    /// Returns whether `roster` names every member that has been heard.
    pub(super) fn are_named_by(&self, roster: &Roster) -> bool {
        let is_named = |it: &Heard| {
            it.sender
                .is_some_and(|sender| roster.names(it.id, sender.incarnation))
        };
        self.0.iter().all(is_named)
    }

    /// Forgets the incarnations that are not among `entries`.
    pub(super) fn retain(&mut self, entries: &[Entry]) {
        self.0.retain(|heard| {
            let incarnation = heard.sender.map(|sender| sender.incarnation);
            let is_it = |entry: &Entry| entry.id() == heard.id && entry.incarnation == incarnation;
            incarnation.is_some() && entries.iter().any(is_it)
        });
    }
}
