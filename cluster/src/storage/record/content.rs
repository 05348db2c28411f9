//! What the member record holds, and its text.
//!
//! The text is a series of sections, of which empty ones are left out. Each is a line with its name and its
//! length in bytes, the content, and a line feed. Most contents are decimal numbers with spaces between them.

use std::{collections::BTreeMap, fmt::Write as _};

use crate::{
    consensus::{
        identity::{Claim, Identity, Origin, Succession},
        roster::{
            Incarnation, Standing, Stored,
            text::{field, hex},
        },
    },
    storage::{
        damage,
        recording_log::layout::{self, Entry},
    },
};

/// The owner id of a backup node.
pub const BACKUP: i32 = -1;

/// The state of a member or a backup. The default is that of a node which has never run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    /// The cluster and the member that the directories belong to.
    pub ownership: Ownership,
    /// `None` unless the member syncs its votes, because `node-state.dat` would often differ otherwise.
    pub(crate) votes: Option<Votes>,
    /// The ids of the static members that have written the log, in ascending order with commas between them.
    pub member_ids: Option<String>,
    /// `None` if the members are static.
    pub roster: Option<Stored>,
    pub(crate) former_roster: Option<FormerRoster>,
    pub(crate) lack: Option<Lack>,
    /// The recordings of the snapshots that a start could not load, until the member has done without them.
    pub(crate) passed_over: Vec<i64>,
    /// The fingerprint of the files at a clean stop. It is empty from each start on.
    pub clean_stop: Vec<i64>,
    /// The recordings to delete, as `archive_ops::store` lists them.
    pub garbage: Vec<i64>,
    /// The recordings of an unfinished snapshot install, as `module::install_note` lists them.
    pub(crate) install: Vec<i64>,
}

/// To which cluster and node the directories belong.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Ownership {
    /// The cluster's identity, and whether it is confirmed.
    pub claim: Claim,
    /// A member id, or [`BACKUP`].
    pub(crate) owner: Option<i32>,
    /// The generation of the archive that `recording.log` describes. It rises whenever a member goes on with
    /// another archive, which reuses the recording ids of the former one (09 §19.4 A).
    pub(crate) generation: i64,
    /// The generation of the archive in the directory, unless that has not been used yet.
    pub(crate) archive_generation: Option<i64>,
    /// The cluster from which a restore has brought the data.
    pub origin: Option<Origin>,
    /// How the confirmed identity has replaced another.
    pub(crate) succession: Option<Succession>,
    /// Whether an election with this member makes a new cluster (09 §19.4 I 12).
    pub(crate) has_accepted_loss: bool,
}

/// What shows a write to `node-state.dat` that the disk has lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Votes {
    pub(crate) term: i64,
    pub(crate) is_impaired: bool,
}

/// The roster of a node that has found its votes missing. It counts again if they return (09 §19.4 K 9).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FormerRoster {
    /// The highest term in which the node is known to have taken part.
    pub(crate) term: i64,
    pub(crate) stored: Stored,
}

/// The note of a member that has found data missing, and has not recovered since (09 §19.4 A).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lack {
    pub(crate) is_accepted: bool,
    /// The position up to which the log may have been committed.
    pub(crate) position: i64,
    pub(crate) log: Option<KeptLog>,
}

/// The entries of `recording.log` for an archive that the member does not have at present.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeptLog {
    pub(crate) generation: i64,
    pub(crate) entries: Vec<Entry>,
}

impl Votes {
    /// The votes of a member that has cast none.
    pub(crate) const NONE: Self = Self {
        term: -1,
        is_impaired: false,
    };

    /// Returns votes that promise all that either has promised.
    pub(crate) fn joined(self, other: Self) -> Self {
        Self {
            term: self.term.max(other.term),
            is_impaired: self.is_impaired || other.is_impaired,
        }
    }
}

impl Record {
    /// Notes that the member lacks data, which may have been committed up to `position`.
    pub(crate) fn note_lack(&mut self, position: i64) {
        let lack = self.lack.get_or_insert_default();
        lack.position = lack.position.max(position);
    }

    /// Makes the member's next start an impaired one.
    pub(crate) fn impair(&mut self) {
        self.votes.get_or_insert(Votes::NONE).is_impaired = true;
    }

    /// Gives the rosters the identity that has replaced theirs, so that both change in one write.
    pub(super) fn follow_succession(&mut self) {
        let successor =
            (self.ownership.claim.confirmed()).filter(|_| self.ownership.succession.is_some());
        let former = self.former_roster.as_mut().map(|it| &mut it.stored);
        for stored in self.roster.iter_mut().chain(former) {
            if let (Standing::Known(roster), Some(identity)) = (&mut stored.standing, successor) {
                roster.identity = identity;
            }
        }
    }

    pub(super) fn encode(&self) -> String {
        let votes = self.votes.map(|it| [it.term, it.is_impaired.into()]);
        let former = self.former_roster.as_ref();
        let sections = [
            ("ownership", Some(self.ownership.encode())),
            ("votes", votes.map(|it| numbers(&it))),
            ("member-ids", self.member_ids.clone()),
            ("roster", self.roster.as_ref().map(Stored::to_text)),
            ("former-term", former.map(|it| numbers(&[it.term]))),
            ("former-roster", former.map(|it| it.stored.to_text())),
            ("lack", self.lack.as_ref().map(|it| numbers(&it.words()))),
            ("passed-over", Some(numbers(&self.passed_over))),
            ("clean-stop", Some(numbers(&self.clean_stop))),
            ("garbage", Some(numbers(&self.garbage))),
            ("install", Some(numbers(&self.install))),
        ];
        let mut text = String::new();
        for (name, content) in sections {
            if let Some(content) = content.filter(|it| !it.is_empty()) {
                let _ = writeln!(text, "{name} {}\n{content}", content.len());
            }
        }
        text
    }

    pub(super) fn decode(mut text: &str) -> Option<Self> {
        let mut sections = BTreeMap::new();
        while let Some((head, rest)) = text.split_once('\n') {
            let (name, length) = head.split_once(' ')?;
            let (content, rest) = rest.split_at_checked(length.parse().ok()?)?;
            sections.insert(name, content);
            text = rest.strip_prefix('\n')?;
        }
        let words = |name| -> Option<Vec<i64>> {
            let content = sections.get(name).copied().unwrap_or_default();
            (content.split_whitespace().map(|it| it.parse().ok())).collect()
        };
        let roster = |name| sections.get(name).map(|it| Stored::from_text(it));
        let former = roster("former-roster").transpose().ok()?;
        Some(Self {
            ownership: Ownership::decode(sections.get("ownership")?).ok()?,
            votes: words("votes")?.first_chunk().map(|&[term, flag]| Votes {
                term,
                is_impaired: flag != 0,
            }),
            member_ids: sections.get("member-ids").map(|it| (*it).to_owned()),
            roster: roster("roster").transpose().ok()?,
            former_roster: (former.zip(words("former-term")?.pop()))
                .map(|(stored, term)| FormerRoster { term, stored }),
            lack: match &words("lack")?[..] {
                [] => None,
                words => Some(Lack::of_words(words)?),
            },
            passed_over: words("passed-over")?,
            clean_stop: words("clean-stop")?,
            garbage: words("garbage")?,
            install: words("install")?,
        })
    }
}

fn numbers(words: &[i64]) -> String {
    Vec::from_iter(words.iter().map(i64::to_string)).join(" ")
}

impl Ownership {
    /// If two directories belong to different clusters or owners, returns a description of each one's.
    pub(super) fn mismatch(self, other: Self) -> Option<(String, String)> {
        let identities = self.claim.confirmed().zip(other.claim.confirmed());
        if let Some((ours, theirs)) = identities.filter(|(ours, theirs)| ours != theirs) {
            return Some((format!("cluster {ours}"), format!("cluster {theirs}")));
        }
        let name = |owner| match owner {
            BACKUP => "a backup node".to_owned(),
            member_id => format!("member {member_id}"),
        };
        let (ours, theirs) = self.owner.zip(other.owner)?;
        (ours != theirs).then(|| (name(ours), name(theirs)))
    }

    fn encode(self) -> String {
        let owner = match self.owner {
            None => "any".to_owned(),
            Some(BACKUP) => "backup".to_owned(),
            Some(member_id) => member_id.to_string(),
        };
        let (claim, generation) = (self.claim.to_lines(), self.generation);
        let origin = (self.origin).map(|it| format!("{:016x}", it.0.map_or(0, Identity::get)));
        let succession = (self.succession).map(|it| format!("{} {}", it.former, it.term));
        format!(
            "{claim}owner={owner}\ngeneration={generation}\narchive-generation={}\norigin={}\n\
             succeeds={}\naccepted-loss={}",
            (self.archive_generation).map_or_else(String::new, |it| it.to_string()),
            origin.unwrap_or_default(),
            succession.unwrap_or_default(),
            self.has_accepted_loss
        )
    }

    fn decode(text: &str) -> Result<Self, String> {
        /// Parses a value that may be empty.
        fn optional<T>(parse: impl Fn(&str) -> Option<T>) -> impl Fn(&str) -> Option<Option<T>> {
            move |it| {
                it.is_empty()
                    .then_some(None)
                    .or_else(|| parse(it).map(Some))
            }
        }
        let succession = |text: &str| {
            let (former, term) = text.split_once(' ')?;
            Some(Succession {
                former: Identity::new(hex(former)?)?,
                term: term.parse().ok()?,
            })
        };
        let origin = |text: &str| Some(Origin(Identity::new(hex(text)?)));
        let lines = &mut text.lines();
        Ok(Self {
            claim: Claim::from_lines(lines)?,
            owner: field(lines, "owner", parse_owner)?,
            generation: field(lines, "generation", |it| it.parse().ok())?,
            archive_generation: field(lines, "archive-generation", optional(|it| it.parse().ok()))?,
            origin: field(lines, "origin", optional(origin))?,
            succession: field(lines, "succeeds", optional(succession))?,
            has_accepted_loss: field(lines, "accepted-loss", |it| it.parse().ok())?,
        })
    }
}

#[expect(clippy::option_option, reason = "`any` is a valid value")]
pub(super) fn parse_owner(text: &str) -> Option<Option<i32>> {
    match text {
        "any" => Some(None),
        "backup" => Some(Some(BACKUP)),
        member_id => member_id.parse().ok().filter(|id| *id >= 0).map(Some),
    }
}

impl Claim {
    pub(in crate::storage) fn to_lines(self) -> String {
        let (identity, state) = match self {
            Self::None => (0, "none"),
            Self::Proposed(identity) => (identity.get(), "proposed"),
            Self::Confirmed(identity) => (identity.get(), "confirmed"),
        };
        format!("identity={identity:016x}\nstate={state}\n")
    }

    pub(in crate::storage) fn from_lines(lines: &mut std::str::Lines<'_>) -> Result<Self, String> {
        let identity = Identity::new(field(lines, "identity", hex)?);
        field(lines, "state", |state| match (state, identity) {
            ("none", None) => Some(Self::None),
            ("proposed", Some(identity)) => Some(Self::Proposed(identity)),
            ("confirmed", Some(identity)) => Some(Self::Confirmed(identity)),
            _ => None,
        })
    }
}

impl Stored {
    /// Returns the incarnation, the awaited voters, the standing, and the roster if there is one.
    pub(crate) fn to_text(&self) -> String {
        let awaited = self.roster().map(|it| it.awaited.to_string());
        let standing = match &self.standing {
            Standing::Static => "static\n".to_owned(),
            Standing::Blank => "blank\n".to_owned(),
            Standing::Known(roster) => format!("roster\n{roster}"),
        };
        let (incarnation, awaited) = (self.incarnation, awaited.unwrap_or_default());
        format!("awaited={awaited}\nincarnation={incarnation}\nstanding={standing}")
    }

    fn from_text(text: &str) -> Result<Self, String> {
        let (first, rest) = text.split_once('\n').unwrap_or_default();
        let mut stored = Self::from_standing(rest)?;
        if let Standing::Known(roster) = &mut stored.standing
            && first != "awaited="
        {
            roster.awaited = field(&mut first.lines(), "awaited", |it| it.parse().ok())?;
        }
        Ok(stored)
    }

    /// Parses the text from the line `incarnation=` on.
    pub(super) fn from_standing(text: &str) -> Result<Self, String> {
        let parts = &mut text.splitn(3, '\n');
        let incarnation = field(parts, "incarnation", |it| Incarnation::new(hex(it)?))?;
        let standing = match parts.next().unwrap_or_default() {
            "standing=static" => Standing::Static,
            "standing=blank" => Standing::Blank,
            "standing=roster" => Standing::Known(parts.next().unwrap_or_default().parse()?),
            line => return Err(format!("`{line}` is not a valid `standing=` line")),
        };
        Ok(Self {
            incarnation,
            standing,
        })
    }
}

/// The states of a [`Lack`].
const MISSING: i64 = 1;
const ACCEPTED: i64 = 2;

impl Lack {
    /// Returns the state, the position, the generation of the kept log, and its entries.
    fn words(&self) -> Vec<i64> {
        let state = if self.is_accepted { ACCEPTED } else { MISSING };
        let (generation, image) = (self.log.as_ref())
            .map(|it| (it.generation, layout::image(&it.entries)))
            .unwrap_or_default();
        let mut words = vec![state, self.position, generation];
        words.extend(damage::decode_words(&image));
        words
    }

    pub(super) fn of_words(words: &[i64]) -> Option<Self> {
        let (&[state, position, generation], image) = words.split_first_chunk()?;
        let image = Vec::from_iter(image.iter().flat_map(|it| it.to_le_bytes()));
        let entries = layout::entries(&image).ok()?;
        Some(Self {
            is_accepted: state == ACCEPTED,
            position,
            log: (!entries.is_empty()).then_some(KeptLog {
                generation,
                entries,
            }),
        })
    }
}
