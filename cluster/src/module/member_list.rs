//! The members of the cluster, as this node knows them now.

use taranis_transport::uri::ChannelUri;

use super::{channels, error::ModuleError};
use crate::consensus::{
    identity::Identity,
    members::{Member, Members},
    roster::{Entry, Roster},
};

/// Aeron's `NULL_VALUE`, in place of a member's id.
pub(crate) const NO_MEMBER: i32 = -1;

/// The members' endpoints and roles. Only the component that keeps the roster changes them.
#[derive(Debug)]
pub(crate) struct MemberList {
    own_id: i32,
    members: Members,
    /// The roster in force. Without one, all of `members` vote.
    roster: Option<Roster>,
    joins_only: Option<Identity>,
}

impl MemberList {
    pub(super) const fn new(own_id: i32, members: Members, joins_only: Option<Identity>) -> Self {
        Self {
            own_id,
            members,
            roster: None,
            joins_only,
        }
    }

    /// Returns the voters and learners, and this node even if it is neither.
    pub(super) const fn all(&self) -> &Members {
        &self.members
    }

    pub(super) fn get(&self, id: i32) -> Option<&Member> {
        self.members.get(id)
    }

    pub(super) fn others(&self) -> impl Iterator<Item = &Member> {
        self.members.others(self.own_id)
    }

    /// Returns the identity of the only cluster that this node's settings let it join.
    pub(super) const fn joins_only(&self) -> Option<Identity> {
        self.joins_only
    }

    pub(super) const fn roster(&self) -> Option<&Roster> {
        self.roster.as_ref()
    }

    pub(super) fn is_voter(&self, id: i32) -> bool {
        match &self.roster {
            Some(roster) => roster.entry(id).is_some_and(|entry| entry.is_voter),
            None => self.members.get(id).is_some(),
        }
    }

    pub(super) fn voter_count(&self) -> usize {
        self.members
            .iter()
            .filter(|it| self.is_voter(it.id))
            .count()
    }

    /// Returns the id and the destination of each member to which a leader sends the live log.
    pub(super) fn log_destinations(
        &self,
        log_channel: &str,
    ) -> Result<Vec<(i32, String)>, ModuleError> {
        if !channels::is_log_mdc(&ChannelUri::parse(log_channel)?) {
            return Ok(Vec::new());
        }
        let entry = |id| self.roster.as_ref().and_then(|roster| roster.entry(id));
        self.others()
            .filter(|member| !entry(member.id).is_some_and(Entry::is_standby))
            .map(|it| Ok((it.id, channels::destination(log_channel, &it.log)?)))
            .collect()
    }

    /// Returns whether the roster in force has the same voters and learners as `roster`.
    pub(super) fn has_roles_of(&self, roster: &Roster) -> bool {
        let role = |it: &Entry| (it.id(), it.is_voter);
        let roles = || roster.entries.iter().map(role);
        (self.roster.as_ref()).is_some_and(|old| old.entries.iter().map(role).eq(roles()))
    }

    /// Puts a roster in force. Without `members`, the known endpoints stay.
    pub(super) fn update(&mut self, roster: Roster, members: Option<Members>) {
        self.roster = Some(roster);
        if let Some(members) = members {
            self.members = members;
        }
    }
}
