//! The model of membership changes (spec 09 §19.4 K). Each process runs the real membership state
//! machine beside its election, and `node` executes its actions.
//!
//! A walk has up to six nodes. It begins with static members that get their first roster, or with
//! one founder. An operator then adds, promotes, demotes and removes members at random, among the
//! faults of [`random`](super::random), wiped disks and power failures. In some walks the
//! operator also starts nodes on the wrong disk.

mod faults;
mod node;
#[cfg(test)]
mod scripts;
mod walk;
mod wrong_disks;

use super::Violation;

pub(super) use node::{RosterProcess, Rosters};
pub use walk::{RosterPlan, RosterReport, replay, run};

/// A rule that the model's execution breaks on purpose, to show that the walks need it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Flaw {
    /// K 1: a roster is used before it is on disk.
    UsedBeforeStored,
    /// K 1: a power failure takes the last votes with it.
    VotesNotSynced,
    /// K 3: only leaders send their roster.
    OnlyLeadersSpread,
    /// K 4: a member votes whatever the candidate's stamp.
    VotesAcrossStamps,
    /// K 5: a higher version replaces a roster even if its term is lower.
    VersionBeatsTerm,
    /// K 5 and K 7: a leader takes each report as if it came with its own stamp.
    ReportsAcrossStamps,
    /// K 6: a learner's report counts like that of a voter.
    LearnersCount,
    /// K 8: a change affects two voters.
    TwoVotersAtOnce,
    /// K 8: a leader does not wait until a majority of the new voters has all that is committed.
    NewVotersUnchecked,
    /// K 9: a node with an empty disk keeps its incarnation.
    IncarnationKept,
    /// K 9: a node votes after a power failure without having heard all voters.
    ImpairedVotesAlone,
    /// Q 3: a learner's echo confirms a read. It shows only in walks with clients.
    LearnersEcho,
    /// K 9: only a blank node's `Hello` stands for an empty log, and not that of an old disk.
    OldDiskIgnored,
    /// K 9: a blank node's `Hello` is never forgotten.
    HelloKept,
}

impl Flaw {
    /// Returns whether a violation is what the broken rule prevents. Most rules are for safety.
    fn explains(self, violation: &Violation) -> bool {
        let is_for_liveness = matches!(self, Self::OnlyLeadersSpread | Self::OldDiskIgnored);
        matches!(violation, Violation::NotLive { .. }) == is_for_liveness
    }
}
