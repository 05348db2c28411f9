//! Purges a member's log and old snapshots, and reports what prevents that (09 §19.4 S).
//!
//! A leader delays a purge for members that are behind ([`super::purge_hold`]). A member that still
//! needs purged data installs a snapshot.

use std::task::Poll;

use super::purge_hold::{Follower, PurgeHolds, Verdict};
use crate::{
    archive_ops::{
        link::Request,
        retention::{Purged, Retention},
    },
    consensus::protocol::ExecutorInput,
    module::{
        commands::outcome::CommandOutcome,
        component::{Component, Create, Due, needs},
        error::ModuleError,
        events::Event,
        monitoring::{
            alarm::{Alarm, STALL_NS},
            problem::{Area, Cause},
        },
    },
};

/// The interval at which a leader checks whether another client of its archive has purged the log.
const LOOKUP_INTERVAL_NS: i64 = 1_000_000_000;

needs! {
    struct LogRetentionNeeds;
    mut: archive, recording_log, faults, outbox;
    ref: context, own, members, recording, log, now, peers, counters, election;
}

/// The component that purges a member's log and old snapshots.
#[derive(Debug)]
pub(crate) struct LogRetention {
    retention: Retention,
    holds: PurgeHolds,
    /// A member that, at the last poll, still needed what is due to be deleted.
    held_for: Option<i32>,
    /// The time since which a round has been in progress, or since its last purge.
    since_ns: Option<i64>,
    /// What has failed since the last round that succeeded.
    failure: Option<Cause>,
    alarm: Alarm,
    /// The end of the first range of the log that no member can supply.
    damage_end: Option<i64>,
    /// The request for the start of the log, and when the next one may be sent.
    lookup: Option<Request>,
    lookup_ns: i64,
}

impl Create for LogRetention {
    fn new(needs: &mut LogRetentionNeeds<'_>) -> Self {
        Self {
            retention: Retention::new(),
            holds: PurgeHolds::default(),
            held_for: None,
            since_ns: None,
            failure: None,
            alarm: Alarm::new(Area::Purges, needs.own.id),
            damage_end: None,
            lookup: None,
            lookup_ns: needs.now.mono_ns,
        }
    }
}

impl Component for LogRetention {
    type Needs<'a> = LogRetentionNeeds<'a>;

    #[inline]
    fn due(&self, needs: &LogRetentionNeeds<'_>) -> Due {
        let is_idle = self.retention.is_idle();
        let is_quiet = is_idle && self.failure.is_none() && !self.alarm.is_raised();
        match self.retention.retry_ns() {
            _ if self.lookup.is_some() => Due::Busy,
            _ if is_quiet && needs.election.state().leading().is_none() => Due::Idle,
            _ if is_idle || self.held_for.is_some() => Due::Periodic,
            // The backoff grows to a minute, and the alarm must not wait for that.
            Some(retry_ns) => {
                let since_ns = self.since_ns.filter(|_| !self.alarm.is_raised());
                let alarm_ns = since_ns.map_or(i64::MAX, |ns| ns + STALL_NS);
                Due::By(retry_ns.min(alarm_ns))
            }
            None => Due::Busy,
        }
    }

    fn poll(&mut self, needs: &mut LogRetentionNeeds<'_>) -> Result<usize, ModuleError> {
        // No member can copy a part of the log that cannot be read, so none waits for it.
        let cures_damage = match (self.retention.target(), self.damage_end) {
            (Some(target), Some(damage_end)) => target >= damage_end,
            (None, _) | (_, None) => false,
        };
        let awaited = self.awaited_member(needs).filter(|_| !cures_damage);
        self.hold_for(awaited);
        let work = match self.held_for {
            Some(_) => 0,
            None => self.purge(needs),
        };
        self.report(needs);
        Ok(work + self.look_up_start(needs))
    }

    /// Only a leader delays purges. The round itself goes on, because the archive may already be
    /// purging.
    fn on_election(&mut self, _: i64, _: &mut LogRetentionNeeds<'_>) {
        self.holds.clear();
        self.hold_for(None);
    }

    fn on_event(
        &mut self,
        event: &Event<'_>,
        needs: &mut LogRetentionNeeds<'_>,
    ) -> Result<(), ModuleError> {
        match *event {
            Event::SnapshotStored => {
                self.failure.take_if(|it| *it == Cause::SnapshotFailed);
                self.begin(needs);
            }
            // A member that catches up leaves snapshots out.
            Event::SnapshotEnded {
                outcome: CommandOutcome::Failed,
                ..
            } if needs.context.snapshots_kept > 0 && needs.election.is_closed() => {
                self.failure = Some(Cause::SnapshotFailed)
            }
            // The node may have been restarted with a lower retention.
            Event::Elected { .. } => self.begin(needs),
            // A pending purge may rely on that snapshot, so cancel the purge and plan it again.
            Event::SnapshotLost => {
                self.retention.cancel();
                self.begin(needs);
            }
            Event::Unreadable(ref ranges) => self.damage_end = ranges.first().map(|it| it.end),
            Event::SnapshotRequested { member, newest } if needs.election.leads() => {
                self.holds.on_snapshot_request(member, newest);
            }
            _ => {}
        }
        Ok(())
    }
}

impl LogRetention {
    /// Starts a round of purging.
    fn begin(&mut self, needs: &LogRetentionNeeds<'_>) {
        let context = needs.context;
        let age = context.minimum_age(*needs.now, needs.log.latest_time());
        self.retention.begin(
            needs.recording_log,
            context.snapshots_kept,
            context.service_count,
            age,
        );
        self.held_for = None;
    }

    /// Notes the member for which the round waits. The archive is not blamed for the time of a hold.
    const fn hold_for(&mut self, member: Option<i32>) {
        if self.held_for.is_some() && member.is_none() {
            self.since_ns = None;
        }
        self.held_for = member;
    }

    /// Advances the round, and returns the work count.
    fn purge(&mut self, needs: &mut LogRetentionNeeds<'_>) -> usize {
        let retention = &mut self.retention;
        let before = retention.stage();
        let was_busy = retention.is_busy();
        match retention.poll(
            needs.archive,
            needs.recording_log,
            needs.recording.id(),
            needs.now.mono_ns,
        ) {
            Ok(None) if was_busy && retention.is_idle() => self.failure = None,
            Ok(None) => {}
            Ok(Some(Purged { log_start, files })) => {
                let member = needs.context.member_id;
                tracing::info!(member, log_position = log_start, files, "purged its log");
                self.holds.on_purge();
                (self.since_ns, self.failure) = (None, None);
            }
            Err(error) => {
                needs.faults.report(error);
                self.failure = Some(Cause::PurgeFailed);
            }
        }
        // Tell the election where the log now starts according to the archive.
        if retention.log_start() > needs.election.common().log_start {
            needs
                .outbox
                .submit(ExecutorInput::Purged(retention.log_start()));
        }
        usize::from(retention.stage() != before)
    }

    /// Asks the archive where the log starts while a member lacks a part from before the newest
    /// snapshot, because an application may have purged that part. Returns the work count.
    fn look_up_start(&mut self, needs: &mut LogRetentionNeeds<'_>) -> usize {
        let (election, now_ns) = (needs.election, needs.now.mono_ns);
        let is_leading = election.state().leading().is_some();
        if self.lookup.is_none() && is_leading && now_ns >= self.lookup_ns {
            self.lookup_ns = now_ns + LOOKUP_INTERVAL_NS;
            let snapshot = needs.recording_log.snapshot().map(|it| it.log_position);
            let is_behind = |id| {
                let reported = election.common().evidence_of(id);
                let position = reported.map_or(0, |it| it.rank().position);
                election.is_heard(id, now_ns) && snapshot.is_some_and(|at| position < at)
            };
            let mut others = needs.members.others();
            self.lookup = others.any(|it| is_behind(it.id)).then(Request::default);
        }
        let Some(request) = &mut self.lookup else {
            return 0;
        };
        let id = needs.recording.id().unwrap_or(-1);
        match needs.archive.describe(request, id) {
            Ok(Poll::Pending) => return 0,
            Ok(Poll::Ready(Some(log))) if log.start_position > election.common().log_start => {
                needs
                    .outbox
                    .submit(ExecutorInput::Purged(log.start_position));
            }
            Ok(Poll::Ready(_)) => {}
            Err(error) => needs.faults.report(error),
        }
        self.lookup = None;
        1
    }

    /// Publishes why nothing is purged, if a round has failed or does not end.
    fn report(&mut self, needs: &LogRetentionNeeds<'_>) {
        let now_ns = needs.now.mono_ns;
        let is_in_progress = !self.retention.is_idle();
        self.since_ns = is_in_progress.then_some(self.since_ns.unwrap_or(now_ns));
        let is_stalled = self.since_ns.is_some_and(|ns| now_ns - ns >= STALL_NS);
        let problem = match self.held_for {
            _ if !is_stalled => self.failure.map(Into::into),
            Some(member) => Some(Cause::MemberBehind.with(member)),
            None => Some(Cause::ArchiveBusy.into()),
        };
        self.alarm.show(problem, needs.counters, now_ns);
    }

    /// Returns a member that still needs what is due to be deleted. Only a leader knows that.
    fn awaited_member(&mut self, needs: &LogRetentionNeeds<'_>) -> Option<i32> {
        let election = needs.election;
        let position = self.retention.due().filter(|_| election.leads())?;
        let (member, now_ns) = (needs.own.id, needs.now.mono_ns);
        let timeout_ns = needs.context.purge_wait_timeout.0;
        let mut awaited = None;
        for behind in needs.members.others().map(|other| other.id) {
            let follower = Follower {
                id: behind,
                // A member sends nothing while it loads a snapshot or waits for its catch-up, but
                // its driver keeps the connection alive.
                is_alive: election.is_heard(behind, now_ns) || needs.peers.is_connected(behind),
                reported: election.common().evidence_of(behind).map(|it| it.rank()),
            };
            let verdict = self.holds.holds(follower, position, now_ns, timeout_ns);
            if matches!(verdict, Verdict::Begins | Verdict::Continues) {
                awaited.get_or_insert(behind);
            }
            match verdict {
                Verdict::Begins => {
                    tracing::info!(member, behind, "keeps its log for a member that is behind");
                }
                Verdict::Expires => tracing::warn!(
                    member,
                    behind,
                    "purges although a member is behind, because cluster.purge_wait_timeout has passed"
                ),
                Verdict::Free | Verdict::Continues => {}
            }
        }
        awaited
    }
}
