//! The problems that a member finds in its cluster, as its counters and admin reports carry them.
//!
//! A member has at most one problem in each [`Area`]. `status`, `health`, `/readyz`, the metrics
//! and the log all describe it from the same counter value.

use std::fmt;

/// What a problem affects. The value is the type id of the area's counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Area {
    /// Commits have stalled.
    Commits = 2_111,
    /// The log is not purged.
    Purges = 2_112,
    /// Timers are held up.
    Timers = 2_113,
    /// A member needs attention.
    Members = 2_114,
    /// A member's history or state is in doubt.
    History = 2_117,
    /// A limit is near or reached.
    Limits = 2_126,
}

impl Area {
    pub(crate) const ALL: [Self; 6] = [
        Self::Commits,
        Self::Purges,
        Self::Timers,
        Self::Members,
        Self::History,
        Self::Limits,
    ];

    /// Returns the type id of its counter.
    pub const fn type_id(self) -> i32 {
        self as i32
    }

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Commits => "commits",
            Self::Purges => "purges",
            Self::Timers => "timers",
            Self::Members => "members",
            Self::History => "history",
            Self::Limits => "limits",
        }
    }
}

/// The likely cause of a problem. The values are published, so they must not change. Each comment
/// names the problem's detail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// No detail.
    MajoritySilent = 1,
    /// The log's MTU.
    FollowersNotRecording = 2,
    /// No detail.
    ArchiveNotRecording = 3,
    /// The service's id.
    ServiceNotReading = 4,
    /// No detail.
    LogFull = 5,
    /// The leader's id.
    LeaderSilent = 6,
    /// The log's MTU.
    LogNotArriving = 7,
    /// The leader's id.
    LeaderNotCommitting = 8,
    /// No detail.
    NoLeader = 9,
    /// The startup canvass timeout in seconds.
    StartupCanvass = 10,
    /// No detail.
    DataMissing = 11,
    /// The id of the member that is behind.
    MemberBehind = 20,
    /// No detail.
    ArchiveBusy = 21,
    /// No detail.
    PurgeFailed = 22,
    /// No detail.
    SnapshotFailed = 23,
    /// The step in seconds.
    ClockStepped = 40,
    /// The difference in seconds.
    ClusterTimeAhead = 41,
    /// The difference from the other members' clocks in seconds.
    ClockAhead = 42,
    /// The same.
    ClockBehind = 43,
    /// The member's id.
    DuplicateMember = 60,
    /// The awaited members that do not vote, as `id_set` returns them.
    VotersAwaited = 61,
    /// The member's id.
    VoterMissing = 62,
    /// The log position by which the replay has differed. The member may not lead or serve.
    HistoryDiffers = 80,
    /// The same for a difference that is only reported.
    ReplayDiffers = 81,
    /// No detail.
    ReplayUnchecked = 82,
    /// The log position by which no majority has agreed with the member. It may not lead or serve.
    MembersDiffer = 83,
    /// The limit.
    SessionsFull = 90,
    /// The same.
    CallersFull = 91,
}

/// Each cause, with its area and its label in the metrics.
pub(crate) const CAUSES: [(Cause, Area, &str); 28] = {
    use {Area::*, Cause::*};
    [
        (MajoritySilent, Commits, "majority_silent"),
        (FollowersNotRecording, Commits, "followers_not_recording"),
        (ArchiveNotRecording, Commits, "archive_not_recording"),
        (ServiceNotReading, Commits, "service_not_reading"),
        (LogFull, Commits, "log_full"),
        (LeaderSilent, Commits, "leader_silent"),
        (LogNotArriving, Commits, "log_not_arriving"),
        (LeaderNotCommitting, Commits, "leader_not_committing"),
        (NoLeader, Commits, "no_leader"),
        (StartupCanvass, Commits, "startup_canvass"),
        (DataMissing, Commits, "data_missing"),
        (MemberBehind, Purges, "member_behind"),
        (ArchiveBusy, Purges, "archive_busy"),
        (PurgeFailed, Purges, "purge_failed"),
        (SnapshotFailed, Purges, "snapshot_failed"),
        (ClockStepped, Timers, "clock_stepped"),
        (ClusterTimeAhead, Timers, "cluster_time_ahead"),
        (ClockAhead, Timers, "clock_ahead"),
        (ClockBehind, Timers, "clock_behind"),
        (DuplicateMember, Members, "duplicate_member"),
        (VotersAwaited, Commits, "voters_awaited"),
        (VoterMissing, Members, "voter_missing"),
        (HistoryDiffers, History, "history_differs"),
        (ReplayDiffers, History, "replay_differs"),
        (ReplayUnchecked, History, "replay_unchecked"),
        (MembersDiffer, History, "members_differ"),
        (SessionsFull, Limits, "sessions_full"),
        (CallersFull, Limits, "callers_full"),
    ]
};

/// A counter has the cause in its last two decimal digits, and the detail before them.
const CAUSE_RANGE: i64 = 100;

/// The member ids that fit into a detail as one bit each.
const SET_IDS: std::ops::Range<i32> = 0..56;

/// Returns a detail that stands for some members, or 0 if an id is too high for that.
pub(crate) fn id_set(mut ids: impl Iterator<Item = i32>) -> i64 {
    let set = ids.try_fold(0, |set, id| SET_IDS.contains(&id).then(|| set | 1 << id));
    set.unwrap_or(0)
}

/// Returns the ids in such a detail as the arguments of a command.
fn ids_in(set: i64) -> String {
    let ids = SET_IDS.filter(|id| set >> id & 1 == 1);
    let text = ids.map(|id| id.to_string()).collect::<Vec<_>>().join(" ");
    if text.is_empty() {
        "ID...".to_owned()
    } else {
        text
    }
}

/// A problem, in the form of a counter value other than 0. A later release may add causes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Problem(i64);

impl Cause {
    /// Returns the problem with this cause and a detail, which is not negative.
    pub fn with(self, detail: impl Into<i64>) -> Problem {
        let detail = detail.into().clamp(0, i64::MAX / CAUSE_RANGE - 1);
        Problem(detail * CAUSE_RANGE + self as i64)
    }
}

impl From<Cause> for Problem {
    fn from(cause: Cause) -> Self {
        Self(cause as i64)
    }
}

impl Problem {
    /// Returns the problem that a counter's value stands for, if any.
    pub fn of(value: i64) -> Option<Self> {
        (value != 0).then_some(Self(value))
    }

    /// Returns its counter's value.
    pub const fn value(self) -> i64 {
        self.0
    }

    /// Returns whether this problem of [`Area::History`] keeps its member from being ready.
    pub(crate) fn withholds_readiness(self) -> bool {
        self.cause() != Some(Cause::ReplayDiffers)
    }

    /// Returns whether this is a difference that keeps its member from leading and serving.
    pub(crate) fn is_disqualifying(self) -> bool {
        matches!(
            self.cause(),
            Some(Cause::HistoryDiffers | Cause::MembersDiffer)
        )
    }

    /// Returns whether a first start or a change of members has this problem for a while.
    pub(crate) fn is_routine(self) -> bool {
        matches!(
            self.cause(),
            Some(Cause::VotersAwaited | Cause::VoterMissing)
        )
    }

    /// Returns the cause, if this release knows it.
    pub fn cause(self) -> Option<Cause> {
        let mut causes = CAUSES.into_iter().map(|(cause, ..)| cause);
        causes.find(|cause| *cause as i64 == self.0 % CAUSE_RANGE)
    }
}

impl fmt::Display for Problem {
    #[expect(
        clippy::too_many_lines,
        reason = "it is a table of one text for each cause"
    )]
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let detail = self.0 / CAUSE_RANGE;
        let Some(cause) = self.cause() else {
            return write!(f, "problem {}; see the member's log", self.0);
        };
        match cause {
            Cause::MajoritySilent => f.write_str(
                "cannot commit: the leader does not hear a majority; check the other members and \
                 the network",
            ),
            Cause::FollowersNotRecording => write!(
                f,
                "cannot commit: the followers answer but do not record the log; check their disks \
                 and services, and that the network carries the log's MTU of {detail} bytes"
            ),
            Cause::ArchiveNotRecording => f.write_str(
                "cannot commit: this member's archive does not record the log; check its disk",
            ),
            Cause::ServiceNotReading => write!(
                f,
                "cannot apply: service {detail} does not read the log; check for a callback that hangs"
            ),
            Cause::LogFull => f.write_str(
                "cannot commit: the log is full; `taranis streams` names what holds it back",
            ),
            Cause::LeaderSilent => write!(
                f,
                "cannot commit: the leader, member {detail}, is silent; check it and the network"
            ),
            Cause::LogNotArriving => write!(
                f,
                "cannot commit: a part of the log does not arrive; check that the network carries \
                 the log's MTU of {detail} bytes"
            ),
            Cause::LeaderNotCommitting => write!(
                f,
                "cannot commit: this member has recorded entries that the leader, member {detail}, \
                 does not commit; see the leader's health"
            ),
            Cause::NoLeader => f.write_str(
                "cannot commit: this member finds no leader; its log says whom it waits for",
            ),
            Cause::StartupCanvass => write!(
                f,
                "cannot commit: a majority runs, but a member that has just started waits {detail} \
                 s for the others; start them, or lower cluster.startup_canvass_timeout"
            ),
            Cause::DataMissing => f.write_str(
                "cannot commit: this member lacks data that its cluster has had, and finds no leader \
                 that has it; start all members, and check their cluster.dir and archive.dir and the \
                 mounts. Only if the data is lost for good, stop each member that says this, and run \
                 `taranis cluster accept-loss` with its settings",
            ),
            Cause::MemberBehind => write!(
                f,
                "cannot purge: member {detail} is behind and still needs the data"
            ),
            Cause::ArchiveBusy => f.write_str(
                "cannot purge: a replay is reading the data, or the archive's disk is slow",
            ),
            Cause::PurgeFailed => f.write_str(
                "cannot purge: the archive has refused to delete; see `taranis cluster errors`",
            ),
            Cause::SnapshotFailed => f.write_str(
                "cannot purge: the latest snapshot has failed; see `taranis cluster errors`",
            ),
            Cause::ClockStepped => write!(
                f,
                "this member's clock has jumped {detail} s ahead; timers and timestamps follow \
                 only if that lasts"
            ),
            Cause::ClusterTimeAhead => write!(
                f,
                "cluster time is {detail} s ahead of this member's clock, so timers run at half \
                 speed while it leads; a member's clock is or was wrong"
            ),
            Cause::ClockAhead | Cause::ClockBehind => write!(
                f,
                "this member's clock is {detail} s {} other members' clocks; check the time \
                 synchronisation of all members",
                if cause == Cause::ClockAhead {
                    "ahead of"
                } else {
                    "behind"
                }
            ),
            Cause::DuplicateMember => write!(
                f,
                "two nodes run as member {detail}; stop one, and check its cluster.member_id"
            ),
            Cause::VotersAwaited => write!(
                f,
                "admits no clients until a majority of the listed members votes, which they do once they \
                 have caught up. If they make no progress, check that they run and that all UDP ports \
                 are open between them, and after `force`, add them with --voter. Only if they are lost \
                 for good, run `taranis cluster remove {}`",
                ids_in(detail)
            ),
            Cause::VoterMissing => write!(
                f,
                "member {detail} does not vote yet, so the cluster survives fewer failures than \
                 planned; see that member's health"
            ),
            Cause::HistoryDiffers => write!(
                f,
                "this build treats the old log differently before position {detail}; see \
                 `taranis cluster errors` for the remedies"
            ),
            Cause::ReplayDiffers => write!(
                f,
                "the replay has differed from the recorded history before position {detail}; see \
                 `taranis cluster errors`"
            ),
            Cause::MembersDiffer => write!(
                f,
                "a service has differed from other members' before position {detail}, and no \
                 majority agrees with it; see `taranis cluster errors` for the remedies"
            ),
            Cause::SessionsFull => write!(
                f,
                "refuses new clients: all {detail} sessions are in use; close some, or raise cluster.max_sessions"
            ),
            Cause::CallersFull => write!(
                f,
                "refuses new exactly-once clients: it remembers {detail}; raise cluster.max_callers, or lower \
                 cluster.caller_timeout"
            ),
            Cause::ReplayUnchecked => {
                f.write_str("the replay is still being compared with the recorded history")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_cause_survives_its_counter_with_any_detail() {
        for (cause, ..) in CAUSES {
            for detail in [i64::MIN, 0, 1_408, i64::MAX] {
                let problem = Problem::of(cause.with(detail).value()).unwrap();
                assert_eq!(problem.cause(), Some(cause));
            }
        }
    }

    #[test]
    fn a_cause_of_a_later_release_is_still_a_problem() {
        let text = Problem::of(1_299).unwrap().to_string();
        assert_eq!(text, "problem 1299; see the member's log");
    }
}
