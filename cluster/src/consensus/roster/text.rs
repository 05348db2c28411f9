//! The text form of a roster, which both the member record and the `Roster` message carry.
//!
//! ```text
//! identity=5f1c09a27be3d846
//! term=7
//! version=3
//! member=voter voter 9b1f6c0d22e47a35 0,a:9002,a:9003,a:9004,a:0,a:8010
//! member=learner voter none 3,d:9002,d:9003,d:9004,d:0,d:8010
//! ```
//!
//! A member's line has its role, its wanted role, its incarnation and its endpoints.

use std::{fmt, str::FromStr};

use super::{Awaited, Entry, Incarnation, MEMBERS_MAX, Roster, RosterVersion, Wanted};
use crate::consensus::{
    identity::Identity,
    members::{Member, Members},
};

/// The maximum length of a member's endpoints, which allows for the longest host names.
const ENDPOINTS_MAX: usize = 2_048;
/// No cluster reaches this term, and terms near the end of the range could not be exceeded.
const TERM_MAX: i64 = 1 << 62;

/// Parses one member, `id,ingress,consensus,log,catchup,archive`.
pub(crate) fn member_of(text: &str) -> Result<Member, String> {
    if text.len() > ENDPOINTS_MAX {
        let length = text.len();
        return Err(format!(
            "a member's endpoints have {length} bytes; expected at most {ENDPOINTS_MAX}"
        ));
    }
    let members = Members::from_str(text).map_err(|error| error.to_string())?;
    let only = members.iter().next().filter(|_| members.len() == 1);
    only.cloned()
        .ok_or_else(|| format!("`{text}` has {} members; expected one", members.len()))
}

/// Parses the next line, `key=value`.
pub(crate) fn field<'a, T>(
    lines: &mut impl Iterator<Item = &'a str>,
    key: &str,
    parse: impl FnOnce(&str) -> Option<T>,
) -> Result<T, String> {
    let line = lines.next().unwrap_or_default();
    let value = line.strip_prefix(key).and_then(|it| it.strip_prefix('='));
    (value.and_then(parse)).ok_or_else(|| format!("`{line}` is not a valid `{key}=` line"))
}

/// Parses an identity or an incarnation: 16 hexadecimal digits.
pub(crate) fn hex(text: &str) -> Option<u64> {
    let is_hex = text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    u64::from_str_radix(text, 16).ok().filter(|_| is_hex)
}

impl Wanted {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Voter => "voter",
            Self::Learner => "learner",
            Self::Gone => "gone",
        }
    }
}

fn entry_of(text: &str) -> Option<Entry> {
    let mut words = text.splitn(4, ' ');
    let mut role = || {
        let word = words.next()?;
        let all = [Wanted::Voter, Wanted::Learner, Wanted::Gone];
        all.into_iter().find(|role| role.name() == word)
    };
    let (role, wanted) = (role().filter(|it| *it != Wanted::Gone)?, role()?);
    let incarnation = match words.next()? {
        "none" if role == Wanted::Learner => None,
        digits => Some(Incarnation::new(hex(digits)?)?),
    };
    Some(Entry {
        member: member_of(words.next()?).ok()?,
        incarnation,
        is_voter: role == Wanted::Voter,
        wanted,
    })
}

impl FromStr for Roster {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let lines = &mut text.lines().peekable();
        let identity = field(lines, "identity", |it| Identity::new(hex(it)?))?;
        let term = field(lines, "term", |it| {
            it.parse().ok().filter(|term| (-1..TERM_MAX).contains(term))
        })?;
        let version = field(lines, "version", |it| it.parse().ok().filter(|it| *it > 0))?;
        let mut roster = Self {
            identity,
            stamp: RosterVersion { term, version },
            entries: Vec::new(),
            awaited: Awaited::default(),
        };
        while lines.peek().is_some() {
            let entry = field(lines, "member", entry_of)?;
            if roster.entry(entry.id()).is_some() {
                return Err(format!("member {} is listed twice", entry.id()));
            }
            if roster.entries.len() == MEMBERS_MAX {
                return Err(format!("the roster has more than {MEMBERS_MAX} members"));
            }
            roster.entries.push(entry);
        }
        if roster.voters().next().is_none() {
            return Err("the roster has no voter".to_owned());
        }
        Ok(roster)
    }
}

impl fmt::Display for Roster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (identity, RosterVersion { term, version }) = (self.identity, self.stamp);
        writeln!(f, "identity={identity}\nterm={term}\nversion={version}")?;
        for entry in &self.entries {
            let role = if entry.is_voter { "voter" } else { "learner" };
            let (wanted, member) = (entry.wanted.name(), entry.member.show());
            match entry.incarnation {
                Some(incarnation) => writeln!(f, "member={role} {wanted} {incarnation} {member}")?,
                None => writeln!(f, "member={role} {wanted} none {member}")?,
            }
        }
        Ok(())
    }
}

impl Roster {
    /// Describes the roles in one line, for the log.
    pub fn summary(&self) -> String {
        let list = |is_voter: bool| {
            let entries = self.entries.iter().filter(|it| it.is_voter == is_voter);
            let mut ids: Vec<_> = entries.map(Entry::id).collect();
            ids.sort_unstable();
            ids
        };
        let (version, voters, learners) = (self.stamp.version, list(true), list(false));
        format!("version {version}, voters {voters:?}, learners {learners:?}")
    }
}
