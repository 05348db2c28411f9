//! Detects that a member's log is not committed or not applied, and finds the likely cause. The same
//! measurements make a leader give way.
//!
//! An entry must be waiting while the commit position stands still, a service must have stopped,
//! the members that a commit needs must be silent, or an election must find no leader. An idle,
//! suspended or busy cluster meets none of these conditions.

pub(crate) mod failed_copies;
mod giving_way;
mod probes;
mod service_progress;
mod service_sampler;
mod waits;

use taranis_runtime::mem::counters::ReadableCounter;
use taranis_transport::{counters::type_id, frame::limits::DATA_HEADER_LENGTH};

use self::{giving_way::GivingWay, service_sampler::ServiceSampler, waits::Waits};
use super::log::lag::sender_reach;
use crate::{
    NOTICE,
    consensus::{
        codecs::ConsensusMessage,
        lateness::SentPosition,
        protocol::{Code, ExecutorInput, Following, To},
    },
    module::{
        component::{Component, Create, Due, needs},
        error::ModuleError,
        events::Event,
        monitoring::{
            alarm::{Alarm, STALL_NS},
            missing_voters::awaited_problem,
            problem::{Area, Cause, Problem},
        },
    },
};

/// A stall lasts at least this many heartbeat intervals, because an idle member is silent for one.
const STALL_INTERVALS: i64 = 5;

needs! {
    struct CommitWatchNeeds;
    mut: recording, faults, outbox;
    ref: aeron, context, own, members, services, checkpoints, leader_log, log, now, control, counters, election;
}

/// The component that reports a log that makes no progress.
#[derive(Debug)]
pub(crate) struct CommitWatch {
    alarm: Alarm,
    waits: Waits,
    services: ServiceSampler,
    giving_way: GivingWay,
    /// The id of a follower's log image, and the counter of the highest position that its driver
    /// has heard of. The sender's heartbeats advance it even if no data arrives.
    high_water_mark: Option<(i64, Option<ReadableCounter>)>,
    /// The time since which the member has been canvassing or voting without finding a leader.
    leaderless_ns: Option<i64>,
    /// When a leader may next say how far it has sent the log.
    sent_due_ns: i64,
}

impl Create for CommitWatch {
    fn new(needs: &mut CommitWatchNeeds<'_>) -> Self {
        Self {
            alarm: Alarm::new(Area::Commits, needs.own.id),
            waits: Waits::new(needs.election.settings()),
            services: ServiceSampler::new(needs),
            giving_way: GivingWay::default(),
            high_water_mark: None,
            leaderless_ns: None,
            sent_due_ns: i64::MIN,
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
        let heard_of = election
            .following()
            .and_then(|_| self.high_water_mark(needs));
        self.waits.measure(heard_of.unwrap_or(0), needs);
        self.services.measure(&self.waits, needs);
        self.giving_way.poll(&self.waits, needs);
        self.announce_sent_position(needs);
        let interval_ns = election.settings().leader_heartbeat_interval_ns;
        let limit_ns = STALL_NS.max(interval_ns.saturating_mul(STALL_INTERVALS));
        let since_ns = needs.now.mono_ns.saturating_sub(limit_ns);
        if let Some(problem) = self.of_election(since_ns, needs) {
            if problem.cause() == Some(Cause::DataMissing) {
                (self.alarm).show(Some(problem), needs.counters, needs.now.mono_ns);
            }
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
        let problem = problem.or_else(|| self.of_services(since_ns, needs));
        let roster = needs.members.roster().filter(|_| election.leads());
        let awaited = roster
            .and_then(awaited_problem)
            .filter(|_| problem.is_none());
        if awaited.is_some() && election.common().since_ns > since_ns {
            // Every new cluster waits for a moment, which is not worth a warning.
            self.alarm.publish(awaited, needs.counters);
            return Ok(0);
        }
        (self.alarm).show(problem.or(awaited), needs.counters, needs.now.mono_ns);
        Ok(0)
    }

    fn on_election(&mut self, _: i64, needs: &mut CommitWatchNeeds<'_>) {
        self.high_water_mark = None;
        self.services.on_election(needs);
        self.waits.on_election();
        self.giving_way.on_election();
    }

    fn on_event(
        &mut self,
        event: &Event<'_>,
        needs: &mut CommitWatchNeeds<'_>,
    ) -> Result<(), ModuleError> {
        let Event::Message(message) = *event else {
            return Ok(());
        };
        match message {
            ConsensusMessage::Lateness(word) => needs.outbox.submit(ExecutorInput::Lateness(word)),
            ConsensusMessage::Probe(probe) => self.giving_way.probes.on_probe(probe, needs),
            ConsensusMessage::CopyFailure(word) => {
                self.giving_way
                    .failed_copies
                    .on_report(word, needs.election);
            }
            ConsensusMessage::Resignation(word) => {
                self.giving_way.on_resignation(needs.now.mono_ns);
                needs.outbox.submit(ExecutorInput::Resigned(word));
            }
            _ => {}
        }
        Ok(())
    }
}

impl CommitWatch {
    /// Tells the followers how far the log is sent, if the commit position stands still so far behind
    /// that the data after it is not retransmitted.
    fn announce_sent_position(&mut self, needs: &mut CommitWatchNeeds<'_>) -> Option<()> {
        let (election, now_ns) = (needs.election, needs.now.mono_ns);
        let interval_ns = election.settings().leader_heartbeat_interval_ns;
        self.waits.committing.waiting_since(now_ns - interval_ns)?;
        let is_due = now_ns >= self.sent_due_ns && election.leads();
        let log = needs.leader_log.publication().filter(|_| is_due)?;
        self.sent_due_ns = now_ns + interval_ns;
        let counters = needs.aeron.counters();
        let word = SentPosition {
            leadership_term_id: election.state().leading()?.term,
            log_position: counters
                .get(counters.find(type_id::SENDER_POSITION, log.registration_id())?)?
                .value(),
        };
        let reach = sender_reach(log.shape().term_length().into());
        (word.log_position - election.common().commit() > reach)
            .then(|| needs.outbox.send(To::All, &word))
    }

    /// Returns the problem of a service that has work, and has done none since `since_ns`.
    fn of_services(&self, since_ns: i64, needs: &CommitWatchNeeds<'_>) -> Option<Problem> {
        let waits = &self.waits;
        let is_stalled = waits.applying.has_waited_since(since_ns)
            && !waits.is_snapshot_the_cause
            && self.services.is_stalled(since_ns, waits, needs);
        is_stalled.then(|| Cause::ServiceNotReading.with(waits.slowest.0))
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
        if common.lacks_data() {
            return Some(Cause::DataMissing.into());
        }
        let timeout_ns = election.settings().startup_canvass_timeout_ns;
        let lacks_a_minority = election.hears_quorum_since(since_ns)
            && election.voters_heard_since(since_ns) < common.voter_count();
        let is_starting = common.is_in_first_canvass() && now_ns - common.since_ns < timeout_ns;
        // A member that may have lost data waits for all others, also after that timeout (09 §19.4 D).
        Some(
            if is_starting && lacks_a_minority && !common.is_impaired() {
                Cause::StartupCanvass.with(timeout_ns / 1_000_000_000)
            } else {
                Cause::NoLeader.into()
            },
        )
    }

    /// Returns a leader's problem, if it has lasted since `since_ns`.
    fn of_leader(&self, since_ns: i64, needs: &mut CommitWatchNeeds<'_>) -> Option<Problem> {
        let election = needs.election;
        let (common, commit) = (election.common(), election.common().commit());
        let log = needs.leader_log.publication()?;
        let (is_pending, is_connected) = (log.position() > commit, log.is_connected());
        let mtu = (log.max_payload_length() + DATA_HEADER_LENGTH) as i64;

        if !election.hears_quorum_since(since_ns) && common.since_ns <= since_ns {
            return Some(Cause::MajoritySilent.into());
        }
        self.waits.committing.waiting_since(since_ns)?;
        Some(if !is_connected {
            Cause::FollowersNotRecording.with(mtu)
        } else if !is_pending {
            // The log also fills up behind a service that takes a snapshot.
            match self.waits.slowest {
                (service_id, at) if at < commit => {
                    let is_stalled = self.services.is_stalled(since_ns, &self.waits, needs);
                    is_stalled.then(|| Cause::ServiceNotReading.with(service_id))?
                }
                _ => Cause::LogFull.into(),
            }
        } else if needs.recording.recorded().position() <= commit {
            Cause::ArchiveNotRecording.into()
        } else {
            Cause::FollowersNotRecording.with(mtu)
        })
    }

    /// Returns a follower's problem, if it has lasted since `since_ns`.
    fn of_follower(
        &self,
        following: &Following,
        since_ns: i64,
        needs: &mut CommitWatchNeeds<'_>,
    ) -> Option<Problem> {
        let leader = needs.election.leader();
        let commit = needs.election.common().notified;
        let recorded = needs.recording.recorded().position();
        if following.heard_ns <= since_ns {
            return Some(Cause::LeaderSilent.with(leader));
        }
        self.waits.committing.waiting_since(since_ns)?;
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
