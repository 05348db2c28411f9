//! What a node stores about its membership (09 §19.4 K 1).

use super::{Incarnation, Roster};

/// What a node knows about the members of its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    /// The node is a member by `cluster.members`, until its leader writes the first roster.
    Static,
    /// The node is new or has lost its files. It takes part in nothing until a roster names it.
    Blank,
    Known(Roster),
}

/// What the member record holds of a node's membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Stored {
    pub(crate) incarnation: Incarnation,
    pub(crate) standing: Standing,
}

impl Stored {
    pub(crate) const fn roster(&self) -> Option<&Roster> {
        match &self.standing {
            Standing::Known(roster) => Some(roster),
            Standing::Static | Standing::Blank => None,
        }
    }
}
