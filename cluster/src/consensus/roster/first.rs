//! The first roster of a cluster whose members were static (09 §19.4 K 12).

use super::{
    Awaited, Entry, Incarnation, Roster, RosterVersion,
    view::{Trailers, View},
};
use crate::consensus::{identity::Identity, members::Members};

/// What the leader of static members knows about them.
pub(crate) struct StaticCluster<'a> {
    pub(crate) members: &'a Members,
    pub(crate) identity: Option<Identity>,
    /// The leader's own incarnation.
    pub(crate) incarnation: Incarnation,
    /// The blank nodes that have taken a member's place.
    pub(super) arrivals: &'a [(i32, Incarnation)],
    pub(super) trailers: &'a Trailers,
    pub(super) view: &'a View,
}

/// The reason why a cluster with static members cannot get its first roster yet.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum Unready {
    #[error(
        "member {0} is not responding, or has not caught up. Check that it runs and can be reached. Only \
         if its files are lost, start it on empty directories"
    )]
    Absent(i32),
    #[error("member {0} runs Java, or lacks `membership.mode = \"roster\"`")]
    Static(i32),
    #[error("its members have not agreed on an identity")]
    NoIdentity,
    #[error("a majority of its members has lost its files")]
    NoMajority,
}

impl StaticCluster<'_> {
    /// Returns the first roster of the leader of `term`, or what it waits for.
    pub(super) fn first_roster(&self, term: i64) -> Result<Roster, Unready> {
        self.members
            .iter()
            .try_for_each(|member| self.incarnation_of(member.id).map(drop))?;
        let identity = self.identity.ok_or(Unready::NoIdentity)?;
        let entries = self.members.iter();
        let entries = entries.map(|it| Ok(Entry::voter(it.clone(), self.incarnation_of(it.id)?)));
        let roster = Roster {
            identity,
            stamp: RosterVersion { term, version: 1 },
            entries: entries.collect::<Result<_, _>>()?,
            awaited: Awaited::default(),
        };
        let has_majority = roster.has_majority(|id| self.view.is_reachable(id));
        has_majority.then_some(roster).ok_or(Unready::NoMajority)
    }

    fn incarnation_of(&self, id: i32) -> Result<Incarnation, Unready> {
        if let Some((_, blank)) = self.arrivals.iter().find(|(other, _)| *other == id) {
            // The member stays a voter, so the majorities are those of the static members. No node
            // has this incarnation, and the leader then admits the blank node like any other (K 9).
            return Ok(Incarnation::drawn(!blank.get()));
        }
        let (incarnation, is_impaired) = match self.trailers.sender(id) {
            _ if id == self.view.own_id => (self.incarnation, self.view.is_impaired),
            _ if !self.view.is_reachable(id) => return Err(Unready::Absent(id)),
            Some(sender) => (sender.incarnation, sender.is_impaired),
            None => return Err(Unready::Static(id)),
        };
        (!is_impaired)
            .then_some(incarnation)
            .ok_or(Unready::Absent(id))
    }
}
