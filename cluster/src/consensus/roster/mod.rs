//! Membership changes: the roster, which lists a cluster's voters and learners (09 §19.4 K).
//!
//! The roster is not in the log. Each member stores its own copy, and adopts any newer one. The
//! leader changes one voter at a time, so that the majorities of neighbouring rosters overlap.
//!
//! A roster's *stamp* is its term and version, which say which of two rosters is newer. An *incarnation*
//! is a random number that a node draws when it has lost its votes or its roster.
//!
//! ```text
//!   operator ── Change ──► leader ── stores ──► its record ──► election (voters, learners)
//!                            │ Roster ▲ Hello
//!                            ▼        │
//!                         other nodes ── store ──► their records ──► election
//! ```
//!
//! Start with [`Membership`]. Like the election, it does no I/O and reads no clock, so the
//! consensus module and the randomised model test run the same code.
//!
//! | File | Contents |
//! |---|---|
//! | `membership` | The state machine of one node: what it accepts, adopts and stores |
//! | `founding` | When a founder's roster comes into force |
//! | `awaited` | The voters that a new cluster waits for before it admits clients |
//! | `gossip` | Whom a node sends its roster or a `Hello` to |
//! | `hellos` | The processes that know no leader, and whether one has taken a member's place |
//! | `first` | The first roster of static members |
//! | `live_log` | The learners that an only voter sends no live log to |
//! | `leader`, `plan` | When a leader may replace the roster, and by which one |
//! | `change` | An operator's requests, and the reasons to refuse them |
//! | `history` | Which members were changed when, so that no request takes effect twice |
//! | `view` | What the state machine knows about the election and the other members |
//! | `text`, `stored` | The roster's format, and what a node stores |
//! | `options` | The settings that the state machine needs |

mod awaited;
mod change;
mod first;
mod founding;
mod gossip;
mod hellos;
mod history;
mod leader;
mod live_log;
mod membership;
mod options;
mod plan;
mod stored;
#[cfg(test)]
mod tests;
pub(crate) mod text;
mod view;

use std::{fmt, num::NonZeroU64};

pub use awaited::Awaited;
pub use change::{Answer, Change};
pub(crate) use founding::Past;
pub(crate) use gossip::Contact;
pub(crate) use history::{History, UNKNOWN_VERSION, first_version_in};
pub use membership::{Action, Membership, Options};
pub use stored::{Standing, Stored};
pub(crate) use text::member_of;
pub use view::{Report, View};

use super::{identity::Identity, members::Member, quorum::threshold};

/// The maximum number of members in a roster.
pub(crate) const MEMBERS_MAX: usize = 16;

/// The version of a roster. Two are compared by term, and then by the number of the change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RosterVersion {
    /// The term of the leader that wrote the roster.
    pub term: i64,
    /// The number of the change, from 1.
    pub version: u32,
}

impl RosterVersion {
    /// The stamp of a roster that an operator has written, and that no leader has used yet.
    pub const FOUNDING: Self = Self {
        term: -1,
        version: 1,
    };
}

/// A random number that a node draws whenever it has lost its votes or its roster. A member is
/// known by its id and its incarnation, so a node with an empty disk cannot act as its former self.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Incarnation(NonZeroU64);

impl Incarnation {
    pub(crate) fn new(value: u64) -> Option<Self> {
        NonZeroU64::new(value).map(Self)
    }

    /// Makes an incarnation from any random number.
    pub fn drawn(random: u64) -> Self {
        Self::new(random).unwrap_or(Self(NonZeroU64::MIN))
    }

    pub(crate) const fn get(self) -> u64 {
        self.0.get()
    }
}

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// What a node says about itself in the trailer of each message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "the flags of the trailer, each of which is one bit"
)]
pub struct Sender {
    /// The incarnation of the sender's directory.
    pub incarnation: Incarnation,
    /// The stamp of its roster, if it has one.
    pub stamp: Option<RosterVersion>,
    /// Whether it may have lost log data, and has not caught up since.
    pub(crate) is_impaired: bool,
    /// Whether it follows the leader's live log.
    pub(crate) is_live: bool,
    /// Whether it has no roster, and is no static member either.
    pub(crate) is_blank: bool,
}

/// The role that an operator wants a member to have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wanted {
    /// It is to vote.
    Voter,
    /// It is to follow without a vote.
    Learner,
    /// It is to be removed.
    Gone,
}

/// One member in a roster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Its id and endpoints.
    pub member: Member,
    /// `None` until the leader has received the member's first `Hello`.
    pub incarnation: Option<Incarnation>,
    /// Whether it votes under this roster.
    pub is_voter: bool,
    /// What the operator has requested for it.
    pub wanted: Wanted,
}

impl Entry {
    /// Returns the entry of a member that has not been in contact yet.
    pub const fn added(member: Member, wanted: Wanted) -> Self {
        Self {
            member,
            incarnation: None,
            is_voter: false,
            wanted,
        }
    }

    pub(crate) const fn voter(member: Member, incarnation: Incarnation) -> Self {
        Self {
            member,
            incarnation: Some(incarnation),
            is_voter: true,
            wanted: Wanted::Voter,
        }
    }

    /// Returns the member's id.
    pub const fn id(&self) -> i32 {
        self.member.id
    }

    /// Returns whether this learner is to become a voter.
    pub fn awaits_promotion(&self) -> bool {
        !self.is_voter && self.wanted == Wanted::Voter
    }

    /// Returns whether this voter is to become a learner, or to go.
    pub fn awaits_demotion(&self) -> bool {
        self.is_voter && self.wanted != Wanted::Voter
    }

    /// Returns whether this learner stays one. It then reads a replay instead of the live log, so
    /// that it takes no part in the log's flow control.
    pub(crate) fn is_standby(&self) -> bool {
        !self.is_voter && self.wanted != Wanted::Voter
    }
}

/// The members of a cluster. At least one of them is a voter, and their ids are unique.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Roster {
    /// The cluster's identity.
    pub identity: Identity,
    /// The version, which orders the rosters of a cluster.
    pub stamp: RosterVersion,
    /// One entry for each member.
    pub entries: Vec<Entry>,
    /// The members of which a majority must vote before any client is admitted. It is empty from
    /// then on. The text form of format 6 allows no further line, so it is stored and sent apart.
    pub awaited: Awaited,
}

impl Roster {
    /// Returns the first roster of a new cluster. `founder` is its only voter, and the `others`
    /// become voters once they have caught up.
    pub fn founded<'a>(
        founder: Member,
        incarnation: Incarnation,
        others: impl Iterator<Item = &'a Member>,
    ) -> Self {
        let others = others.map(|member| Entry::added(member.clone(), Wanted::Voter));
        let founder = Entry::voter(founder, incarnation);
        Self {
            identity: Identity::drawn(incarnation.get()),
            stamp: RosterVersion::FOUNDING,
            entries: [founder].into_iter().chain(others).collect(),
            awaited: Awaited::default(),
        }
    }

    /// Makes a founded roster admit no client until a majority of these members votes.
    pub(crate) fn awaiting(self, ids: Vec<i32>) -> Self {
        let awaited = Awaited::at_founding(ids);
        Self { awaited, ..self }
    }

    /// Returns the entry of the member with this id.
    pub fn entry(&self, id: i32) -> Option<&Entry> {
        self.entries.iter().find(|entry| entry.id() == id)
    }

    fn entry_mut(&mut self, id: i32) -> Option<&mut Entry> {
        self.entries.iter_mut().find(|entry| entry.id() == id)
    }

    /// Returns whether this incarnation of member `id` is in the roster.
    pub fn names(&self, id: i32, incarnation: Incarnation) -> bool {
        (self.entry(id)).is_some_and(|entry| entry.incarnation == Some(incarnation))
    }

    /// Returns the ids of the voters.
    pub fn voters(&self) -> impl Iterator<Item = i32> {
        self.entries.iter().filter(|it| it.is_voter).map(Entry::id)
    }

    /// Returns the learners that are to become voters.
    fn promotions(&self) -> impl Iterator<Item = &Entry> + Clone {
        self.entries.iter().filter(|it| it.awaits_promotion())
    }

    /// Returns whether `holds` is true for a majority of the voters.
    pub fn has_majority(&self, holds: impl Fn(i32) -> bool) -> bool {
        self.voters().filter(|id| holds(*id)).count() >= threshold(self.voters().count())
    }
}
