//! The problems of a leader whose cluster lacks voters.

use crate::{
    consensus::roster::{Roster, Wanted},
    module::monitoring::problem::{Cause, Problem, id_set},
};

/// Returns the problem of a cluster that admits no clients yet (09 §19.4 K 14).
pub(crate) fn awaited_problem(roster: &Roster) -> Option<Problem> {
    let ids = roster.awaited.ids().iter().copied();
    let absent = ids.filter(|id| roster.voters().all(|voter| voter != *id));
    (!roster.awaited.is_empty()).then(|| Cause::VotersAwaited.with(id_set(absent)))
}

/// Returns whether the voters survive fewer failures than the wanted ones would. During a replacement they
/// survive as many, because the old member votes until the new one does.
fn is_weakened(roster: &Roster) -> bool {
    let survivable = |voters: usize| voters.saturating_sub(1) / 2;
    let wanted = roster
        .entries
        .iter()
        .filter(|it| it.wanted == Wanted::Voter);
    survivable(roster.voters().count()) < survivable(wanted.count())
}

/// Watches the members that are to vote, and do not, in a cluster that admits clients.
#[derive(Debug, Default)]
pub(crate) struct MissingVoters {
    since_ns: Option<i64>,
}

impl MissingVoters {
    /// Returns the problem once a voter has been missing for `limit_ns`. `roster` is `None` unless
    /// this member leads.
    pub(crate) fn poll(
        &mut self,
        roster: Option<&Roster>,
        now_ns: i64,
        limit_ns: i64,
    ) -> Option<Problem> {
        let roster = roster.filter(|it| it.awaited.is_empty() && is_weakened(it));
        let missing = roster.and_then(|it| it.entries.iter().find(|it| it.awaits_promotion()));
        self.since_ns = missing.map(|_| self.since_ns.unwrap_or(now_ns));
        let (entry, since_ns) = missing.zip(self.since_ns)?;
        (now_ns - since_ns >= limit_ns).then(|| Cause::VoterMissing.with(entry.id()))
    }
}
