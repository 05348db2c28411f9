//! The invariants that a cluster is founded once, and that it answers no client before a majority of
//! its first members votes (09 §19.4 K 12, K 14).

use taranis_cluster::consensus::{identity::Identity, quorum::threshold, roster::Roster};

/// The interval at which the identities are compared. A roster stays on its disk for much longer.
const INTERVAL_NS: u64 = 100_000_000;

pub(crate) struct FoundingCheck {
    /// The number of voters that the first answer needs, until there has been one.
    needed: Option<usize>,
    identity: Option<Identity>,
    next_ns: u64,
}

impl FoundingCheck {
    /// `founders` is the number of members that the cluster is founded with, if it has a roster from
    /// its beginning.
    pub(crate) fn new(founders: Option<usize>) -> Self {
        Self {
            needed: founders.map(threshold),
            identity: None,
            next_ns: 0,
        }
    }

    /// Makes the next comparison of the identities due at once.
    pub(crate) const fn hurry(&mut self) {
        self.next_ns = 0;
    }

    /// Describes a violation. `rosters` reads those that the members use.
    pub(crate) fn violation(
        &mut self,
        now_ns: u64,
        has_answered: bool,
        mut rosters: impl FnMut() -> Vec<Roster>,
    ) -> Option<String> {
        if let Some(needed) = self.needed.take_if(|_| has_answered)
            && rosters().iter().all(|it| it.voters().count() < needed)
        {
            return Some(format!("a bid is answered before {needed} members vote"));
        }
        if now_ns < self.next_ns {
            return None;
        }
        self.next_ns = now_ns + INTERVAL_NS;
        rosters().into_iter().find_map(|Roster { identity, .. }| {
            let first = *self.identity.get_or_insert(identity);
            (identity != first)
                .then(|| format!("cluster {identity} is founded beside cluster {first}"))
        })
    }
}
