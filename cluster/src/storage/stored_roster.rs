//! A node's incarnation and its roster in the member record (09 §19.4 K 1).

use super::{node_state::Format, record::Part};
use crate::consensus::roster::{Incarnation, RosterVersion, Standing, Stored};

impl Stored {
    /// Returns what a node starts with (K 9). `found` is in its record, `node_state` is the format of
    /// its `node-state.dat`, and `drawn` is a new incarnation.
    pub fn at_start(
        found: Option<Self>,
        node_state: Option<Format>,
        has_log: bool,
        drawn: Incarnation,
    ) -> Self {
        let stamp = found.as_ref().and_then(Self::roster).map(|it| it.stamp);
        // The only voter of a founding roster has promised nothing to anybody, so it needs no votes.
        let has_votes =
            node_state == Some(Format::Roster) || stamp == Some(RosterVersion::FOUNDING);
        let was_static = node_state == Some(Format::Static) && has_log && stamp.is_none();
        found.filter(|_| has_votes).unwrap_or(Self {
            incarnation: drawn,
            standing: if was_static {
                Standing::Static
            } else {
                Standing::Blank
            },
        })
    }
}

/// The roster of a running node.
#[derive(Debug)]
pub(crate) struct StoredRoster {
    pub(crate) part: Part<Stored>,
    is_awaited: bool,
}

impl StoredRoster {
    pub(crate) const fn new(stored: Stored) -> Self {
        Self {
            part: Part::stored(stored),
            is_awaited: false,
        }
    }

    /// Queues a write. `next_done` returns `stored` once it is on disk. No earlier write may be pending.
    pub(crate) fn store(&mut self, stored: Stored) {
        self.part.set(stored);
        self.is_awaited = true;
    }

    pub(crate) fn next_done(&mut self) -> Option<Stored> {
        let is_done = self.is_awaited && self.part.is_stored();
        self.is_awaited &= !is_done;
        is_done.then(|| self.part.get().clone())
    }
}
