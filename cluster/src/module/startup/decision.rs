//! What a member starts as. This is decided once, after all files in its cluster directory have been read and
//! before any is written (09 §19.4 A).

use std::path::Path;

use crate::{
    consensus::{
        identity::Identity,
        members::Members,
        roster::{Incarnation, Roster, Standing, Stored},
    },
    module::membership::settings::{MembershipSettings, Mode},
    storage::{
        node_state::{self, Amendment, Format, FoundState},
        record::{Directory, FormerRoster, Record, Votes},
    },
};

/// What a starting member has found.
#[derive(Clone, Debug)]
pub(crate) struct Findings {
    pub(crate) record: Record,
    pub(crate) outdated: Option<Directory>,
    /// `None` if `node-state.dat` is missing, or damaged beyond repair.
    pub(crate) state: Option<FoundState>,
    pub(crate) log: FoundLog,
    pub(crate) traces: Traces,
}

/// What `recording.log` describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FoundLog {
    Nothing,
    /// A snapshot from which an operator has begun a new log.
    Seed,
    Terms,
}

/// Where there is a sign that the node has run before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Traces {
    pub(crate) in_directories: bool,
    /// Whether a file elsewhere shows that it has had a cluster, or no such file could have been kept.
    pub(crate) elsewhere: bool,
}

/// The settings that the decision depends on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wanted<'a> {
    pub(crate) membership: &'a MembershipSettings,
    pub(crate) members: &'a Members,
    pub(crate) member_id: i32,
    pub(crate) syncs_votes: bool,
}

/// How far a member can vouch for its past.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Condition {
    /// It has kept all its promises.
    Whole,
    /// It is new, or may have lost promises. It votes only after it has heard from all members (rule D).
    Impaired,
    /// It is impaired, and elects no leader without the data that it knows to have had (rule A).
    LacksData,
    /// No roster names it, so it takes part in nothing until it has joined one (rule K 9).
    Blank,
    /// It proposes a new cluster, and is blank until no other node has shown one (rule K 12).
    Founder,
}

/// What a member writes before it starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Start {
    pub(crate) condition: Condition,
    pub(crate) record: Record,
    pub(crate) amendment: Amendment,
}

/// Why a member does not start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    HasRoster,
    /// Two sources, each with its name, and the clusters that they name.
    TwoClusters([(&'static str, Identity); 2]),
    UnknownCluster,
    /// The data was written with the `stored` ids, whose majorities need not overlap with the `listed` ones.
    OtherMembers {
        listed: String,
        stored: String,
    },
}

/// Decides what a member starts as. `drawn` is a new incarnation. The first row that applies counts.
///
/// | Found | Members | Result |
/// |---|---|---|
/// | A roster, or votes in a roster's format | static | [`Refusal::HasRoster`] |
/// | The roster, the identity and `membership.identity` differ | roster | [`Refusal::TwoClusters`] |
/// | A log or a seed, but neither votes for a roster nor an identity | roster | [`Refusal::UnknownCluster`] |
/// | A log of other member ids | static | [`Refusal::OtherMembers`] |
/// | No trace in the directories of the founder | roster | [`Condition::Founder`] |
/// | No roster, or none that the votes vouch for | roster | [`Condition::Blank`] |
/// | A note that data is missing, or an outdated directory | any | [`Condition::LacksData`] |
/// | A commit position, but neither a log nor a seed | any | [`Condition::LacksData`] |
/// | Neither a log nor a seed, and an identity but no votes, or only evidence elsewhere | static | [`Condition::LacksData`] |
/// | No votes, no log, the flag *impaired* in either file, or a page cache that may be lost | any | [`Condition::Impaired`] |
/// | Anything else | any | [`Condition::Whole`] |
///
/// A refusal writes nothing. Any other result keeps all that the missing files would need if they returned.
/// What only the archive can show is added later, by `lost_log`.
pub(crate) fn decide(
    found: Findings,
    wanted: Wanted<'_>,
    drawn: Incarnation,
) -> Result<Start, Refusal> {
    let mut record = found.record.clone();
    let kept_log = record.lack.as_ref().and_then(|it| it.log.as_ref());
    // Entries that are kept for a missing archive count, because this start may find it again.
    let has_log = found.log == FoundLog::Terms || kept_log.is_some();
    let is_founder = found.makes_founder(wanted);
    match wanted.membership.mode {
        Mode::Static if found.has_used_roster() => return Err(Refusal::HasRoster),
        Mode::Static => {}
        Mode::Roster => {
            match is_founder.then(|| proposal(wanted, drawn)).flatten() {
                Some(stored) => record.roster = Some(stored),
                None => choose_roster(&mut record, found.state, has_log, drawn),
            }
            let has_data = has_log || found.log == FoundLog::Seed;
            check_identity(&record, wanted.membership.identity, has_data)?;
        }
    }
    let standing = record.roster.as_ref().map(|it| it.standing.clone());
    let listed =
        matches!(standing, None | Some(Standing::Static)).then(|| wanted.members.id_text());
    if let (Some(listed), Some(stored)) = (&listed, record.member_ids.clone())
        && has_log
        && *listed != stored
    {
        let listed = listed.clone();
        return Err(Refusal::OtherMembers { listed, stored });
    }
    if found.shows_missing_data(wanted) {
        record.note_lack(found.state.map_or(0, |it| it.commit));
    }
    let lacks_data = record.lack.as_ref().is_some_and(|it| !it.is_accepted);
    // The ids stay for files that may return.
    let stays = lacks_data && listed.is_some() || standing == Some(Standing::Blank);
    record.member_ids = record.member_ids.take().filter(|_| stays).or(listed);
    let amendment = Amendment {
        votes: record.votes.unwrap_or(Votes::NONE),
        has_lost_cache: found.state.is_some_and(|it| it.has_lost_cache),
    };
    let votes = found.state.map(|it| amendment.applied_to(it.votes));
    let syncs_votes = wanted.syncs_votes || standing.is_some();
    record.votes = syncs_votes.then(|| votes.unwrap_or(Votes::NONE));
    record.clean_stop.clear();
    let condition = match standing {
        Some(_) if is_founder => Condition::Founder,
        Some(Standing::Blank) => Condition::Blank,
        _ if lacks_data => Condition::LacksData,
        _ if found.log == FoundLog::Terms && votes.is_some_and(|it| !it.is_impaired) => {
            Condition::Whole
        }
        _ => Condition::Impaired,
    };
    Ok(Start {
        condition,
        record,
        amendment,
    })
}

impl Findings {
    fn has_used_roster(&self) -> bool {
        self.record.roster.is_some() || self.state.is_some_and(|it| it.format == Format::Roster)
    }

    /// That is also the case after the founder has lost its disk. It then rejoins, because its roster is only a
    /// proposal.
    fn makes_founder(&self, wanted: Wanted<'_>) -> bool {
        let membership = wanted.membership;
        membership.founder == Some(wanted.member_id)
            && membership.identity.is_none()
            && !self.traces.in_directories
    }

    fn shows_missing_data(&self, wanted: Wanted<'_>) -> bool {
        let has_had_cluster = match self.record.ownership.claim.confirmed() {
            Some(_) => self.state.is_none(),
            None => self.traces.elsewhere,
        };
        // With a roster, a node without its votes takes part in nothing anyway.
        let has_had_log = self.state.is_some_and(|it| it.commit > 0)
            || has_had_cluster && wanted.membership.mode == Mode::Static;
        self.outdated.is_some() || self.log == FoundLog::Nothing && has_had_log
    }
}

fn proposal(wanted: Wanted<'_>, incarnation: Incarnation) -> Option<Stored> {
    let (own, members) = (wanted.members.get(wanted.member_id)?, wanted.members);
    let roster = Roster::founded(own.clone(), incarnation, members.others(own.id));
    Some(Stored {
        incarnation,
        standing: Standing::Known(roster),
    })
}

/// Gives the record the roster that the votes vouch for, and keeps one that they do not.
fn choose_roster(
    record: &mut Record,
    state: Option<FoundState>,
    has_log: bool,
    drawn: Incarnation,
) {
    let mut found = record.roster.take();
    // A node that has given a roster up is no static member, whatever its votes look like.
    let may_be_static = has_log && record.former_roster.is_none();
    // A static member's votes may have been missing at its first start with a roster.
    let are_static_back = may_be_static && state.is_some_and(|it| it.format == Format::Static);
    found.take_if(|it| it.standing == Standing::Blank && are_static_back);
    let format = state.map(|it| it.format_beside(found.is_some()));
    let voted_term = state.filter(|_| format == Some(Format::Roster));
    let are_votes_back =
        |former: &mut FormerRoster| voted_term.is_some_and(|it| it.votes.term >= former.term);
    if let Some(former) = record.former_roster.take_if(are_votes_back) {
        found = Some(former.stored);
    }
    let stored = Stored::at_start(found.clone(), format, may_be_static, drawn);
    if let Some(given_up) = found.filter(|it| it.standing != Standing::Blank)
        && stored.standing == Standing::Blank
    {
        record.former_roster = Some(FormerRoster::of(given_up, record.votes));
    }
    record.roster = Some(stored);
}

/// Checks that the roster, the log and the settings belong to one cluster.
fn check_identity(
    record: &Record,
    wanted: Option<Identity>,
    has_data: bool,
) -> Result<(), Refusal> {
    let (stored, ownership) = (record.roster.as_ref(), record.ownership);
    let former = ownership.succession.map(|it| it.former);
    let named = [
        (
            "the roster",
            stored.and_then(Stored::roster).map(|it| it.identity),
        ),
        ("the member record", ownership.claim.confirmed()),
        (
            "membership.identity",
            wanted.filter(|it| Some(*it) != former),
        ),
    ];
    let mut known = named.into_iter().filter_map(|(name, it)| Some((name, it?)));
    let is_blank = stored.is_some_and(|it| it.standing == Standing::Blank);
    match known.next() {
        Some(first) => match known.find(|it| it.1 != first.1) {
            Some(other) => Err(Refusal::TwoClusters([first, other])),
            None => Ok(()),
        },
        None if is_blank && has_data => Err(Refusal::UnknownCluster),
        None => Ok(()),
    }
}

impl Refusal {
    /// Returns the message for the operator of the member in this cluster directory.
    pub(crate) fn to_text(&self, directory: &Path) -> String {
        let directory = directory.display();
        match self {
            Self::HasRoster => format!("{directory}: {}", node_state::NEEDS_ROSTER),
            Self::TwoClusters([(name, ours), (other, theirs)]) => {
                format!(
                    "{directory}: {name} names cluster {ours}, but {other} names cluster {theirs}"
                )
            }
            Self::UnknownCluster => format!(
                "{directory}: the log belongs to no known cluster. Check cluster.dir and archive.dir, or \
                 set membership.identity to the identity of the cluster that wrote it. If the log is not \
                 needed, run `taranis cluster set-aside`"
            ),
            Self::OtherMembers { listed, stored } => format!(
                "cluster.members has the ids {listed}; expected {stored}, with which the data in \
                 {directory} was written. To change the members, stop all of them, and run `taranis \
                 cluster accept-members` on each with its new settings"
            ),
        }
    }
}

#[cfg(test)]
#[path = "decision_tests.rs"]
mod tests;
