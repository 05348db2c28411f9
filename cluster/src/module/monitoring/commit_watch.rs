//! Detects that a member's log does not commit, and finds the likely cause.
//!
//! An entry must be waiting while the commit position stands still, the members that a commit
//! needs must be silent, or an election must find no leader. An idle, suspended or slow cluster
//! meets none of these conditions.

use taranis_runtime::mem::counters::ReadableCounter;
use taranis_transport::{counters::type_id, frame::limits::DATA_HEADER_LENGTH};

use super::{
    alarm::{Alarm, STALL_NS},
    problem::{Area, Cause, Problem},
};
use crate::{
    NOTICE,
    consensus::election::{Code, Following},
    module::{
        component::{Component, Create, Due, needs},
        error::ModuleError,
        leadership::held_log::blocking_service,
    },
};

/// A stall lasts at least this many heartbeat intervals, because an idle member is silent for one.
const STALL_INTERVALS: i64 = 5;

needs! {
    struct CommitWatchNeeds;
    mut: recording;
    ref: aeron, own, services, leader_log, log, now, control, counters, election;
}

/// The component that reports a log that does not commit.
#[derive(Debug)]
pub(crate) struct CommitWatch {
    alarm: Alarm,
    /// The commit position beyond which an entry waits, and when that was first seen.
    waiting: Option<(i64, i64)>,
    /// The id of a follower's log image, and the counter of the highest position that its driver
    /// has heard of. The sender's heartbeats advance it even if no data arrives.
    high_water_mark: Option<(i64, Option<ReadableCounter>)>,
    /// The time since which the member has been canvassing or voting without finding a leader.
    leaderless_ns: Option<i64>,
}

impl Create for CommitWatch {
    fn new(needs: &mut CommitWatchNeeds<'_>) -> Self {
        Self {
            alarm: Alarm::new(Area::Commits, needs.own.id),
            waiting: None,
            high_water_mark: None,
            leaderless_ns: None,
        }
    }
}

impl Component for CommitWatch {
    type Needs<'a> = CommitWatchNeeds<'a>;

    #[inline]
    fn due(&self, _: &CommitWatchNeeds<'_>) -> Due {
        Due::Periodic
    }

    fn poll(&mut self, needs: &mut CommitWatchNeeds<'_>) -> Result<usize, ModuleError> {
        let election = needs.election;
        let interval_ns = election.settings().leader_heartbeat_interval_ns;
        let limit_ns = STALL_NS.max(interval_ns.saturating_mul(STALL_INTERVALS));
        let since_ns = needs.now.mono_ns.saturating_sub(limit_ns);
        if let Some(problem) = self.of_election(since_ns, needs) {
            // `Notices` logs whom an election waits for, but not for how long.
            let is_new = self.alarm.publish(Some(problem), needs.counters);
            if is_new && problem.cause() == Some(Cause::StartupCanvass) {
                tracing::info!(target: NOTICE, "member {} {problem}", needs.own.id);
            }
            return Ok(0);
        }
        let problem = match election.following() {
            Some(following) => self.of_follower(following, since_ns, needs),
            None if election.leads() => self.of_leader(since_ns, needs),
            None => None,
        };
        self.alarm.show(problem, needs.counters, needs.now.mono_ns);
        Ok(0)
    }

    fn on_election(&mut self, _: i64, _: &mut CommitWatchNeeds<'_>) {
        (self.waiting, self.high_water_mark) = (None, None);
    }
}

impl CommitWatch {
    /// Returns the time since which an entry has been waiting beyond `commit`, if one `is_waiting`.
    fn waiting_since(&mut self, is_waiting: bool, commit: i64, now_ns: i64) -> Option<i64> {
        let known = self.waiting.filter(|(before, _)| *before == commit);
        self.waiting = is_waiting.then_some(known.unwrap_or((commit, now_ns)));
        self.waiting.map(|(_, since_ns)| since_ns)
    }

    /// Returns the problem of a member that has known no leader since `since_ns`, or that was
    /// stalled already when it lost its leader.
    fn of_election(&mut self, since_ns: i64, needs: &CommitWatchNeeds<'_>) -> Option<Problem> {
        let (election, now_ns) = (needs.election, needs.now.mono_ns);
        let (common, is_raised) = (election.common(), self.alarm.is_raised());
        let is_leaderless = match election.state().code() {
            // A starting member stays in this state while its services load their snapshots.
            Code::Init => is_raised || self.leaderless_ns.is_some(),
            Code::Canvass | Code::Nominate | Code::CandidateBallot | Code::FollowerBallot => true,
            _ => false,
        };
        if !is_leaderless || !common.is_member() {
            self.leaderless_ns = None;
            return None;
        }
        if *self.leaderless_ns.get_or_insert(now_ns) > since_ns && !is_raised {
            return None;
        }
        let timeout_ns = election.settings().startup_canvass_timeout_ns;
        let lacks_a_minority = election.hears_quorum_since(since_ns)
            && election.voters_heard_since(since_ns) < common.voter_count();
        let is_starting = common.is_in_first_canvass() && now_ns - common.since_ns < timeout_ns;
        Some(if is_starting && lacks_a_minority {
            Cause::StartupCanvass.with(timeout_ns / 1_000_000_000)
        } else {
            Cause::NoLeader.into()
        })
    }

    /// Returns a leader's problem, if it has lasted since `since_ns`.
    fn of_leader(&mut self, since_ns: i64, needs: &mut CommitWatchNeeds<'_>) -> Option<Problem> {
        let election = needs.election;
        let (common, commit) = (election.common(), election.common().commit());
        let log = needs.leader_log.publication()?;
        let is_full = needs.control.is_active() && log.available_window()? <= 0;
        let (is_pending, is_connected) = (log.position() > commit, log.is_connected());
        let mtu = (log.max_payload_length() + DATA_HEADER_LENGTH) as i64;
        let waiting_ns = self.waiting_since(is_pending || is_full, commit, needs.now.mono_ns);

        if !election.hears_quorum_since(since_ns) && common.since_ns <= since_ns {
            return Some(Cause::MajoritySilent.into());
        }
        waiting_ns.filter(|ns| *ns <= since_ns)?;
        Some(if !is_connected {
            Cause::FollowersNotRecording.with(mtu)
        } else if !is_pending {
            match blocking_service(needs.leader_log, commit, || {
                needs.services.slowest(needs.log)
            }) {
                Some((_, service_id, _)) => Cause::ServiceNotReading.with(service_id),
                None => Cause::LogFull.into(),
            }
        } else if needs.recording.recorded().position() <= commit {
            Cause::ArchiveNotRecording.into()
        } else {
            Cause::FollowersNotRecording.with(mtu)
        })
    }

    /// Returns a follower's problem, if it has lasted since `since_ns`.
    fn of_follower(
        &mut self,
        following: &Following,
        since_ns: i64,
        needs: &mut CommitWatchNeeds<'_>,
    ) -> Option<Problem> {
        let leader = needs.election.leader();
        let commit = needs.election.common().notified;
        let recorded = needs.recording.recorded().position();
        let end = recorded.max(self.high_water_mark(needs).unwrap_or(0));
        let waiting_ns = self.waiting_since(end > commit, commit, needs.now.mono_ns);
        if following.heard_ns <= since_ns {
            return Some(Cause::LeaderSilent.with(leader));
        }
        waiting_ns.filter(|ns| *ns <= since_ns)?;
        if recorded > commit {
            return Some(Cause::LeaderNotCommitting.with(leader));
        }
        let image = &needs.log.reading()?.image;
        let mtu = image.info().mtu_length();
        Some(match image.block(recorded, usize::try_from(mtu).ok()?) {
            Some(_) => Cause::ArchiveNotRecording.into(),
            None => Cause::LogNotArriving.with(mtu),
        })
    }

    fn high_water_mark(&mut self, needs: &CommitWatchNeeds<'_>) -> Option<i64> {
        let image = needs.log.reading()?.image.info().correlation_id();
        self.high_water_mark.take_if(|(known, _)| *known != image);
        let (_, counter) = self.high_water_mark.get_or_insert_with(|| {
            let counters = needs.aeron.counters();
            let id = counters.find(type_id::RECEIVER_HWM, image);
            (image, id.and_then(|id| counters.readable(id)))
        });
        let counter = counter.as_ref()?;
        Some(counter.get()).filter(|_| counter.is_alive())
    }
}
