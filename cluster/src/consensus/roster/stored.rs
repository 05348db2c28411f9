//! What a node stores about its membership (09 §19.4 K 1).

use super::{Incarnation, Roster};

/// What a node knows about the members of its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Standing {
    /// The node is a member by `cluster.members`, until its leader writes the first roster.
    Static,
    /// The node is new or has lost its files. It takes part in nothing until a roster names it.
    Blank,
    /// The node has a roster.
    Known(Roster),
}

/// What the member record holds of a node's membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    /// The incarnation of the node's directory.
    pub incarnation: Incarnation,
    /// What the node knows of its cluster.
    pub standing: Standing,
}

impl Stored {
    /// Returns the roster, if the node has one.
    pub const fn roster(&self) -> Option<&Roster> {
        match &self.standing {
            Standing::Known(roster) => Some(roster),
            Standing::Static | Standing::Blank => None,
        }
    }
}
