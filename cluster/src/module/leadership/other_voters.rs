//! What a stalled leader knows of the other voters, to judge whether they could go on without it
//! (09 §19.4 L 3).

use super::{
    failed_copies::{FailedCopies, STARVED_FROM},
    probes::Probes,
};
use crate::{
    consensus::evidence::{FollowerProgress, Kind},
    module::monitoring::commit_watch::CommitWatchNeeds,
};

/// A voter that the leader hears, or that a probe has found.
pub(super) struct Voter {
    is_late: bool,
    /// Whether only a probe has found it.
    pub(super) is_found: bool,
    /// The number of its failed copies at the position that it reports.
    failures: u32,
    /// The position of its last report, of any kind and age. Once the term has begun, it must be of that term.
    reported: Option<i64>,
    /// That position, if the report is recent and the voter is not late. Once the term has begun, the voter
    /// must also have joined the log.
    pub(super) keeps_up_to: Option<i64>,
}

impl Voter {
    const fn is_starved(&self) -> bool {
        !self.is_late && self.failures >= STARVED_FROM
    }

    fn reaches(&self, position: i64) -> bool {
        !self.is_late && self.reported >= Some(position)
    }
}

pub(super) struct OtherVoters<'a> {
    pub(super) needs: &'a CommitWatchNeeds<'a>,
    pub(super) term: i64,
    pub(super) probes: &'a Probes,
    pub(super) failed_copies: &'a FailedCopies,
}

impl OtherVoters<'_> {
    pub(super) fn is_quorum(&self, counts: impl Fn(&Voter) -> bool) -> bool {
        self.count(counts) >= self.needs.election.common().quorum_size()
    }

    pub(super) fn does_one_keep_up_to(&self, position: i64) -> bool {
        self.count(|it| it.keeps_up_to >= Some(position)) > 0
    }

    /// Returns whether the voters that a quorum needs have the log up to `position`, and none has all that
    /// follows. Such voters begin their catch-up again and again, so their last reports count.
    pub(super) fn are_cut_off_at(&self, position: i64) -> bool {
        let election = self.needs.election;
        let reaching = |position: i64| self.count(|it| it.reaches(position));
        let needed = election.common().quorum_size() - 1;
        (reaching(position + 1) + 1..=reaching(position)).contains(&needed)
            && reaching(election.append().position().max(position + 1)) == 0
            && self.is_quorum(|it| !it.is_late)
    }

    /// Returns whether some voters cannot copy from this leader, and are a quorum with those that could
    /// give them the log up to `position`.
    pub(super) fn are_starved_below(&self, position: i64) -> bool {
        self.count(Voter::is_starved) > 0
            && self.count(|it| it.reaches(position)) > 0
            && self.is_quorum(|it| it.is_starved() || it.is_found || it.reaches(position))
    }

    fn count(&self, counts: impl Fn(&Voter) -> bool) -> usize {
        let election = self.needs.election;
        let all = election
            .common()
            .other_voters()
            .zip(election.other_voters());
        all.filter_map(|(index, id)| self.voter(index, id))
            .filter(counts)
            .count()
    }

    fn voter(&self, index: usize, id: i32) -> Option<Voter> {
        let (election, now_ns) = (self.needs.election, self.needs.now.mono_ns);
        let (common, settings) = (election.common(), election.settings());
        let recent_ns = (settings.leader_heartbeat_timeout_ns / 2)
            .max(2 * settings.leader_heartbeat_interval_ns);
        let is_late = common.is_late(index, now_ns);
        let keeps_up = |it: &FollowerProgress| {
            (it.kind == Kind::Append || !election.leads())
                && it.at_ns >= now_ns - recent_ns
                && !is_late
        };
        let last = common.evidence.get(index).copied().flatten();
        let failures = last.map_or(0, |it| self.failed_copies.count_at(id, it.position));
        let report = last.filter(|it| it.term == self.term || !election.leads());
        let voter = Voter {
            is_late,
            is_found: self.probes.has_found(id, self.needs),
            failures,
            reported: report.map(|it| it.position),
            keeps_up_to: report.filter(keeps_up).map(|it| it.position),
        };
        (voter.is_found || election.is_heard(id, now_ns)).then_some(voter)
    }
}
