//! An operator's requests to change the members, and the leader's answers (09 §19.4 K 8).
//!
//! A request only sets wanted roles and endpoints. It can therefore be repeated, and it outlives
//! the leader that accepted it. `history` keeps a repetition from overruling a later request.

use std::{fmt, str::FromStr};

use super::{Entry, MEMBERS_MAX, Roster, Wanted, plan::Facts, text::member_of};
use crate::consensus::{members::Member, quorum::threshold};

/// One change of the members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Adds a member that does not vote.
    AddLearner(Member),
    /// Adds a learner that is promoted once it has caught up.
    AddVoter(Member),
    /// Makes the learner with this id a voter.
    Promote(i32),
    /// Makes the voter with this id a learner.
    Demote(i32),
    /// Removes the member with this id.
    Remove(i32),
    /// Replaces the endpoints of the member with this id.
    Move(Member),
}

/// The answer to a request, which consists of changes that are accepted or refused together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The changes have taken effect, and a majority has stored them. The text lists the members.
    Done(String),
    /// The changes are accepted. The text says what they wait for.
    Accepted(String),
    /// The request cannot be judged now. The text says why.
    Later(String),
    /// Nothing has been changed. The text says why.
    Refused(String),
}

impl Change {
    pub(crate) const fn id(&self) -> i32 {
        match self {
            Self::AddLearner(member) | Self::AddVoter(member) | Self::Move(member) => member.id,
            Self::Promote(id) | Self::Demote(id) | Self::Remove(id) => *id,
        }
    }

    const fn wanted(&self) -> Option<Wanted> {
        match self {
            Self::AddVoter(_) | Self::Promote(_) => Some(Wanted::Voter),
            Self::AddLearner(_) | Self::Demote(_) => Some(Wanted::Learner),
            Self::Remove(_) => Some(Wanted::Gone),
            Self::Move(_) => None,
        }
    }

    /// Returns whether a roster has the wanted role and the endpoints that this change sets.
    pub(super) fn is_recorded_in(&self, roster: &Roster) -> bool {
        let Some(entry) = roster.entry(self.id()) else {
            return matches!(self, Self::Remove(_));
        };
        self.member().is_none_or(|member| *member == entry.member)
            && self.wanted().is_none_or(|wanted| wanted == entry.wanted)
    }

    const fn member(&self) -> Option<&Member> {
        match self {
            Self::AddLearner(member) | Self::AddVoter(member) | Self::Move(member) => Some(member),
            Self::Promote(_) | Self::Demote(_) | Self::Remove(_) => None,
        }
    }

    /// Parses a request, which has one change on each line.
    pub(crate) fn parse_all(text: &str) -> Result<Vec<Self>, String> {
        let count = text.lines().count();
        if !(1..=2 * MEMBERS_MAX).contains(&count) {
            let most = 2 * MEMBERS_MAX;
            return Err(format!(
                "the request has {count} changes; expected 1 to {most}"
            ));
        }
        text.lines().map(str::parse).collect()
    }
}

impl FromStr for Change {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (verb, rest) = text.split_once(' ').unwrap_or((text, ""));
        let id = || {
            rest.parse()
                .map_err(|_| format!("`{rest}` is not a member id"))
        };
        match verb {
            "add-learner" => member_of(rest).map(Self::AddLearner),
            "add-voter" => member_of(rest).map(Self::AddVoter),
            "promote" => id().map(Self::Promote),
            "demote" => id().map(Self::Demote),
            "remove" => id().map(Self::Remove),
            "move" => member_of(rest).map(Self::Move),
            _ => Err(format!("this release does not know the change `{verb}`")),
        }
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AddLearner(member) => write!(f, "add-learner {}", member.show()),
            Self::AddVoter(member) => write!(f, "add-voter {}", member.show()),
            Self::Promote(id) => write!(f, "promote {id}"),
            Self::Demote(id) => write!(f, "demote {id}"),
            Self::Remove(id) => write!(f, "remove {id}"),
            Self::Move(member) => write!(f, "move {}", member.show()),
        }
    }
}

/// Returns the roster with the wanted roles and endpoints of `changes`, or the reason to refuse
/// them. A request that a leader has accepted before is not refused for the members' condition.
pub(super) fn apply(
    changes: &[Change],
    is_accepted: bool,
    facts: Facts<'_>,
) -> Result<Roster, String> {
    let mut next = facts.roster.clone();
    let is_repeated = changes.iter().all(|it| it.is_recorded_in(facts.roster));
    for (at, change) in changes.iter().enumerate() {
        let id = change.id();
        if changes.iter().take(at).any(|earlier| earlier.id() == id) {
            return Err(format!("member {id} is named twice in one request"));
        }
        match (change, next.entry_mut(id)) {
            (Change::AddLearner(member) | Change::AddVoter(member), found) => {
                let entry = Entry::added(member.clone(), change.wanted().unwrap_or(Wanted::Gone));
                match found {
                    Some(old) if (&old.member, old.wanted) == (member, entry.wanted) => {}
                    Some(old) if (&old.member, old.wanted) == (member, Wanted::Learner) => {
                        old.wanted = entry.wanted;
                    }
                    Some(old) => return Err(duplicate_id(old)),
                    None => next.entries.push(entry),
                }
            }
            // In a request that changes anything else, an unknown id is more likely a mistake.
            (Change::Remove(_), None)
                if is_accepted || is_repeated || facts.roster.awaited.ids().contains(&id) => {}
            (_, None) => {
                let members = facts.roster.summary();
                return Err(format!("there is no member {id} in the roster: {members}"));
            }
            (Change::Move(member), Some(entry)) => entry.member = member.clone(),
            (Change::Promote(_) | Change::Demote(_) | Change::Remove(_), Some(entry)) => {
                entry.wanted = change.wanted().unwrap_or(entry.wanted);
            }
        }
    }
    keep_unreplaced_voters(&mut next, changes, facts.roster);
    next.awaited.update(changes, facts.roster.voters().count());
    if next != *facts.roster {
        check_layout(&next, changes, facts)?;
        if !is_accepted {
            check_members(&next, changes, facts)?;
        }
    }
    Ok(next)
}

/// Cancels the departures that earlier requests have left waiting for a promotion, if `changes`
/// cancel a promotion without adding another. The roster does not say which newcomer replaces which
/// voter, so all voters stay that `changes` do not name.
fn keep_unreplaced_voters(next: &mut Roster, changes: &[Change], before: &Roster) {
    if next.promotions().count() < before.promotions().count() {
        let is_named = |id| {
            changes
                .iter()
                .any(|it| it.id() == id && it.wanted().is_some())
        };
        let departing = next.entries.iter_mut().filter(|it| it.awaits_demotion());
        for entry in departing.filter(|it| !is_named(it.id())) {
            entry.wanted = Wanted::Voter;
        }
    }
}

fn duplicate_id(entry: &Entry) -> String {
    let (id, role, endpoints) = (entry.id(), entry.wanted.name(), entry.member.show());
    format!("the id {id} is in use by `{endpoints}`, whose wanted role is `{role}`")
}

/// Checks that a roster is valid, whatever the condition of its members.
fn check_layout(next: &Roster, changes: &[Change], facts: Facts<'_>) -> Result<(), String> {
    if next.entries.len() > MEMBERS_MAX {
        return Err(format!("a cluster can have at most {MEMBERS_MAX} members"));
    }
    if next.entries.len() > 1 && !facts.options.can_grow {
        return Err("cluster.log_channel is an IPC channel, which reaches no other member".into());
    }
    if !next.entries.iter().any(|it| it.wanted == Wanted::Voter) {
        return Err("the cluster would have no voter left; add or promote another first".into());
    }
    for member in changes.iter().filter_map(Change::member) {
        let others = next.entries.iter().filter(|it| it.id() != member.id);
        // Port 0 selects any free port, so it never conflicts.
        for endpoint in member.endpoints().filter(|it| !it.ends_with(":0")) {
            let uses = |it: &str| it.eq_ignore_ascii_case(endpoint);
            if let Some(other) = others.clone().find(|it| it.member.endpoints().any(uses)) {
                let id = other.id();
                return Err(format!("the address `{endpoint}` is in use by member {id}"));
            }
        }
    }
    Ok(())
}

/// Checks that the members are in a condition in which the changes keep the cluster available.
fn check_members(next: &Roster, changes: &[Change], facts: Facts<'_>) -> Result<(), String> {
    let (view, own) = (facts.view, &facts.options.own);
    let mut moved = Vec::new();
    for change in changes {
        match (change, facts.roster.entry(change.id())) {
            (Change::Promote(id), Some(entry)) if entry.is_standby() => {
                if let Some(lack) = facts.lacks(entry, false) {
                    return Err(format!("member {id} cannot be promoted, because it {lack}"));
                }
            }
            (Change::Move(member), _) if member.id == own.id && member != own => {
                let id = own.id;
                return Err(format!(
                    "member {id} is the leader; transfer the leadership first"
                ));
            }
            (Change::Move(member), _) if member.id != own.id => moved.push(member.id),
            _ => {}
        }
    }
    // A member that a `reach` setting has found at its new address stays reachable.
    moved.retain(|id| facts.options.reach_of(*id) != next.entry(*id).map(|it| &it.member));
    if !next.has_majority(|id| view.is_reachable(id) && !moved.contains(&id)) {
        return Err("no majority of the voters would be reachable during the move".to_owned());
    }
    let staying = next.entries.iter().filter(|it| it.wanted == Wanted::Voter);
    let shrinks = |change: &Change| matches!(change, Change::Demote(_) | Change::Remove(_));
    // A learner is promoted only when it is reachable, and before any voter goes.
    let is_there = |entry: &&Entry| !entry.is_voter || view.is_reachable(entry.id());
    let (count, there) = (staying.clone().count(), staying.filter(is_there).count());
    if changes.iter().any(shrinks) && there < threshold(count) {
        return Err(format!(
            "only {there} of the {count} remaining voters are reachable, which is no majority"
        ));
    }
    Ok(())
}

/// Returns what accepted changes still wait for, or `None` if they have taken effect.
pub(super) fn awaited(changes: &[Change], facts: Facts<'_>) -> Option<String> {
    let is_unmet = |change: &&Change| {
        let entry = facts.roster.entry(change.id());
        entry.is_some_and(|entry| match change.wanted() {
            Some(Wanted::Voter) => !entry.is_voter,
            Some(Wanted::Learner) => entry.is_voter,
            Some(Wanted::Gone) => true,
            None => false,
        })
    };
    let id = changes.iter().find(is_unmet)?.id();
    let pending = facts.roster.promotions();
    let lacks =
        pending.filter_map(|it| Some(format!("member {} {}", it.id(), facts.lacks(it, true)?)));
    let lacks: Vec<_> = lacks.collect();
    Some(if !lacks.is_empty() {
        lacks.join("; ")
    } else if id == facts.view.own_id {
        format!("member {id} must first transfer its leadership")
    } else {
        format!("the role of member {id} changes once a majority of the new voters is up to date")
    })
}
