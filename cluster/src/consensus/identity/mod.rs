//! The identity of a cluster: a random number that distinguishes its members, archives and backups
//! from those of any other cluster (09 §19.4 I).
//!
//! A member's *claim* is what it has stored about the identity, and an *introduction* is the message in
//! which it tells the others.
//!
//! | File | Contents |
//! |---|---|
//! | `agreement` | The protocol by which members agree on one identity, as a pure state machine |
//! | `trailer` | The trailer that carries the identity at the end of each message between members |

mod agreement;
mod trailer;

use std::{fmt, num::NonZeroU64};

pub use agreement::{Agreement, Footing};
pub(crate) use trailer::Trailer;

/// The identity of a cluster. On the wire, zero stands for none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity(NonZeroU64);

impl Identity {
    pub(crate) fn new(value: u64) -> Option<Self> {
        NonZeroU64::new(value).map(Self)
    }

    /// Makes an identity from any random number.
    pub fn drawn(random: u64) -> Self {
        Self(NonZeroU64::new(random).unwrap_or(NonZeroU64::MIN))
    }

    pub(crate) const fn get(self) -> u64 {
        self.0.get()
    }

    /// Returns the owner name under which archives know this cluster.
    pub(crate) fn as_archive_owner(self) -> String {
        format!("cluster-{self}")
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// The cluster from which a restore has brought a member's data, and with it that cluster's sessions.
///
/// A static member on a backup's files has its identity, because it may be joining that very cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin(pub(crate) Option<Identity>);

/// How an identity has replaced another after an accepted loss (09 §19.4 I 12).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Succession {
    pub(crate) former: Identity,
    /// The term whose leader has drawn the new identity.
    pub(crate) term: i64,
}

/// A member's on-disk state in the agreement on the cluster identity.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Claim {
    /// The member knows no identity.
    #[default]
    None,
    /// The member has accepted this proposal, which the others may not have yet.
    Proposed(Identity),
    /// This is the identity of the member's cluster. Only an accepted loss replaces it.
    Confirmed(Identity),
}

impl Claim {
    pub(crate) const fn proposed(self) -> Option<Identity> {
        match self {
            Self::Proposed(identity) => Some(identity),
            Self::None | Self::Confirmed(_) => None,
        }
    }

    /// Returns the identity if it is confirmed.
    pub const fn confirmed(self) -> Option<Identity> {
        match self {
            Self::Confirmed(identity) => Some(identity),
            Self::None | Self::Proposed(_) => None,
        }
    }
}
