//! Compares the members' settings that affect safety, and finds out whether commits are synced.

use std::collections::BTreeMap;

use super::Sighting;
use crate::{
    admin::messages::SYNC_LEVEL,
    module::{
        MemberRole,
        monitoring::problem::{Cause, Problem},
    },
};

/// The settings of all members.
#[derive(Clone, Debug)]
pub(super) struct Safety(Vec<Member>);

#[derive(Clone, Debug)]
struct Member {
    id: i32,
    is_voter: bool,
    /// The settings that it has reported. Other releases report fewer or more.
    settings: BTreeMap<String, String>,
    /// The reason why it cannot commit, if it has reported one.
    obstacle: Option<Cause>,
}

impl Member {
    fn of(sighting: &Sighting<'_>) -> Self {
        let report = sighting.report.as_ref();
        let lines = report.map_or("", |it| it.settings).lines();
        let printable = |text: &str| text.replace(char::is_control, " ");
        let pairs = lines.filter_map(|line| line.split_once('='));
        let problem = report.and_then(|it| Problem::of(it.commit_problem));
        Self {
            id: sighting.id,
            is_voter: sighting.roster_role != MemberRole::Learner,
            settings: pairs
                .map(|(name, value)| (printable(name), printable(value)))
                .collect(),
            obstacle: problem.and_then(Problem::cause),
        }
    }

    fn syncs(&self) -> Option<bool> {
        let level: u32 = self.settings.get(SYNC_LEVEL)?.parse().ok()?;
        Some(level > 0)
    }
}

/// Names some members, as in `members 1, 2`. Returns `None` if there are none.
fn named<'a>(members: impl IntoIterator<Item = &'a Member>) -> Option<String> {
    let ids: Vec<_> = members.into_iter().map(|it| it.id.to_string()).collect();
    match &ids[..] {
        [] => None,
        [id] => Some(format!("member {id}")),
        _ => Some(format!("members {}", ids.join(", "))),
    }
}

impl Safety {
    pub(super) fn of(sightings: &[Sighting<'_>]) -> Self {
        Self(sightings.iter().map(Member::of).collect())
    }

    fn member(&self, id: i32) -> Option<&Member> {
        self.0.iter().find(|it| it.id == id)
    }

    /// Returns whether a member syncs its commits, if it has reported that.
    pub(super) fn syncs(&self, id: i32) -> Option<bool> {
        self.member(id)?.syncs()
    }

    /// Returns the warnings that concern a member, in one line.
    pub(super) fn warnings_of(&self, id: i32) -> String {
        let Some(member) = self.member(id) else {
            return String::new();
        };
        let differences = member.settings.keys().filter_map(|it| self.difference(it));
        differences.collect::<Vec<_>>().join("; ")
    }

    /// Returns a line about syncing, and one for each warning.
    pub(super) fn to_text(&self) -> String {
        let mut names: Vec<_> = self.0.iter().flat_map(|it| it.settings.keys()).collect();
        names.sort_unstable();
        names.dedup();
        let differences = names.into_iter().filter_map(|it| self.difference(it));
        let lines: String = differences.map(|it| format!("warning: {it}\n")).collect();
        format!("\n{}\n{lines}", self.syncing())
    }

    /// Says whether commits are synced. Any majority can commit, so that takes all voters.
    fn syncing(&self) -> String {
        if self
            .0
            .iter()
            .any(|it| it.obstacle == Some(Cause::VotersAwaited))
        {
            return "no client is admitted yet, because too few members vote".to_owned();
        }
        let voters = || self.0.iter().filter(|it| it.is_voter);
        let with = |syncs| named(voters().filter(|it| it.syncs() == syncs));
        match (with(Some(true)), with(Some(false)), with(None)) {
            (None, None, _) => {
                "no voter has reported whether commits are synced to disk".to_owned()
            }
            (Some(_), None, None) => "commits are synced to disk".to_owned(),
            (Some(synced), None, Some(silent)) => {
                format!("commits are synced to disk on {synced}; that is unknown for {silent}")
            }
            (None, Some(_), None) => format!("commits are not synced to disk ({SYNC_LEVEL} is 0)"),
            (_, Some(unsynced), _) => {
                format!("commits are not synced to disk on {unsynced} ({SYNC_LEVEL} is 0)")
            }
        }
    }

    /// Describes the values of a setting, if the members that report it differ.
    fn difference(&self, name: &str) -> Option<String> {
        let mut holders: BTreeMap<&str, Vec<&Member>> = BTreeMap::new();
        for member in &self.0 {
            if let Some(value) = member.settings.get(name) {
                holders.entry(value).or_default().push(member);
            }
        }
        let values = holders.into_iter().filter_map(|(value, members)| {
            let value = if value.is_empty() { "empty" } else { value };
            Some(format!("{value} on {}", named(members)?))
        });
        let values: Vec<_> = values.collect();
        (values.len() > 1).then(|| format!("{name} differs: {}", values.join(" and ")))
    }
}
