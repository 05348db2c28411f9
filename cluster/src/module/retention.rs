//! Log and snapshot retention. A node keeps its latest snapshots, and the log from the oldest of
//! them onwards (09 §19.4 S).
//!
//! A node starts from its newest snapshot, or from the previous one if the newest cannot be read.
//! The oldest retained snapshot must be on disk before anything is deleted. Without fsync, it is
//! assumed to be on disk after a delay.
//!
//! A leader delays a purge for members that are behind ([`super::purge_hold`]), and every member
//! delays it for replays that are reading that part of the log. A member that still needs purged
//! data installs a snapshot.

use std::mem;

use taranis_archive::{client::Session, error::ErrorCode};
use taranis_runtime::{clock::Now, retry_backoff::RetryBackoff};

use super::{
    alarm::{Alarm, STALL_NS},
    archive_link::{ArchiveLink, Request},
    component::{Component, Due, needs},
    context::ModuleContext,
    counters::ModuleCounters,
    election_state::Election,
    error::ModuleError,
    events::{Event, Outbox},
    files::ModuleFiles,
    node::Node,
    order_outcome::OrderOutcome,
    peers::Peers,
    problem::{Area, Cause},
    purge_hold::{Follower, PurgeHolds, Verdict},
    purging::{Purging, is},
    snapshot_ages::SnapshotAges,
};
use crate::{election::Input, recording_log::RecordingLog};

/// The backoff between attempts to purge a part of the log that is being read.
const BACKOFF: RetryBackoff = RetryBackoff::forgiving(1_000_000_000, 60_000_000_000);

/// The state of one round of purging, which starts after a valid snapshot.
#[derive(Debug)]
pub(crate) struct Retention {
    step: Step,
    /// The step that replaces `step` as soon as the outcome of the purge in flight is known.
    next: Option<Step>,
    backoff: RetryBackoff,
    /// The last known start position of the log.
    log_start: i64,
    ages: SnapshotAges,
}

/// The result of a purge that has advanced the start of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Purged {
    pub(crate) log_start: i64,
    /// The number of segment files deleted.
    pub(crate) files: i64,
}

#[derive(Debug)]
enum Step {
    Rest,
    /// This node no longer needs the data before this position.
    Due(i64),
    /// The snapshots before this position are being deleted. Their entries stay until the
    /// recordings are gone, so that a restart after a crash finds them again.
    Snapshots(i64, Purging),
    /// The log's descriptor is being fetched, to find its start and the segment boundary to purge
    /// to.
    Look(i64, Request),
    Log(i64, Request),
    /// The archive has answered a purge with an error. It may have moved the start of the log
    /// before it failed, so it is asked where the log starts.
    Verify(i64, Request),
}

impl Step {
    /// Whether the archive may have moved the start of the log without this node's knowledge.
    const fn is_purge_in_flight(&self) -> bool {
        matches!(self, Self::Log(_, Request::Sent(_)) | Self::Verify(..))
    }
}

impl Retention {
    pub(crate) const fn new() -> Self {
        Self {
            step: Step::Rest,
            next: None,
            backoff: BACKOFF,
            log_start: 0,
            ages: SnapshotAges::new(),
        }
    }

    /// Whether the round is waiting for the archive.
    pub(crate) const fn is_busy(&self) -> bool {
        !matches!(self.step, Step::Rest | Step::Due(_))
    }

    /// Returns the position before which the next request would delete something, unless a request
    /// is in flight.
    const fn due(&self) -> Option<i64> {
        match self.step {
            Step::Due(position) | Step::Log(position, Request::Unsent) => Some(position),
            Step::Rest
            | Step::Snapshots(..)
            | Step::Look(..)
            | Step::Log(..)
            | Step::Verify(..) => None,
        }
    }

    /// Schedules the deletion of everything before the oldest snapshot to keep. That is the
    /// `kept`-th newest one, or the next older one that is assumed to be on disk because it is
    /// `purge_delay` old. If `kept` is 0, nothing is deleted.
    pub(crate) fn begin(
        &mut self,
        log: &RecordingLog,
        (kept, services): (usize, usize),
        (context, now): (&ModuleContext, Now),
    ) {
        let Some(last) = kept.checked_sub(1) else {
            return;
        };
        let snapshots = log.snapshots(services);
        self.ages.update(&snapshots, now.mono_ns);
        let mut kept = snapshots.iter().skip(last);
        if let Some(oldest) = kept.find(|set| self.ages.is_settled(set, context, now)) {
            self.switch_to(Step::Due(oldest.at.log_position));
        }
    }

    /// Cancels any deletion that has not been requested from the archive yet.
    pub(super) fn cancel(&mut self) {
        self.switch_to(Step::Rest);
    }

    /// Ends the present round. A purge in flight is followed to its end first: the archive carries
    /// it out in any case, and the node has to learn where its log starts afterwards.
    fn switch_to(&mut self, step: Step) {
        if self.step.is_purge_in_flight() {
            self.next = Some(step);
        } else {
            self.step = step;
        }
    }

    /// Does one duty cycle's work. `recording_id` is the log's recording. A deletion that the
    /// archive rejects is retried after the next snapshot.
    pub(crate) fn poll(
        &mut self,
        archive: &mut ArchiveLink,
        (log, recording_id): (&mut RecordingLog, Option<i64>),
        now_ns: i64,
    ) -> Result<Option<Purged>, ModuleError> {
        let polled = self.advance(archive, (log, recording_id), now_ns);
        if polled.is_err() {
            self.step = Step::Rest;
        }
        if let Some(next) = self.next.take() {
            self.switch_to(next);
        }
        polled
    }

    fn advance(
        &mut self,
        archive: &mut ArchiveLink,
        (log, recording_id): (&mut RecordingLog, Option<i64>),
        now_ns: i64,
    ) -> Result<Option<Purged>, ModuleError> {
        // If an operator started this log from a snapshot, that snapshot is at position 0. Keep it
        // while the log still starts at 0, because the start of the log is useless without it.
        let from = i64::from(self.log_start == 0);
        match &mut self.step {
            Step::Rest => {}
            Step::Due(position) => {
                let old = log.recordings_within(&(from..*position));
                self.step = Step::Snapshots(*position, Purging::new(old));
            }
            Step::Snapshots(position, purging) => {
                if purging.poll(archive, now_ns)? {
                    let position = *position;
                    if !log.recordings_within(&(from..position)).is_empty() {
                        log.forget_within(&(from..position));
                    }
                    self.step = Step::Look(position, Request::default());
                }
            }
            Step::Look(position, request) => {
                let Some(id) = recording_id else {
                    self.step = Step::Rest;
                    return Ok(None);
                };
                if let Some(log) = archive.describe(request, id)? {
                    self.log_start = log.map_or(0, |log| log.start_position);
                    let base = log.and_then(|log| {
                        let base = log.segment_base(*position)?;
                        (base > log.start_position).then_some(base)
                    });
                    self.step = base.map_or(Step::Rest, |base| Step::Log(base, Request::default()));
                }
            }
            Step::Log(..) if !self.backoff.is_due(now_ns) => {}
            Step::Log(base, request) => {
                let (log_start, id) = (*base, recording_id.unwrap_or(-1));
                let purge = |session: &mut Session| session.purge_segments(id, log_start);
                match archive.ask(request, purge) {
                    Ok(None) => {}
                    Ok(Some(files)) => {
                        self.step = Step::Rest;
                        self.log_start = log_start;
                        return Ok(Some(Purged { log_start, files }));
                    }
                    // Usually a member that is behind, a backup or a service is reading the log.
                    Err(error) if is(&error, ErrorCode::Generic) => {
                        self.step = Step::Verify(log_start, Request::default());
                        self.backoff.failed(now_ns);
                        tracing::debug!("{error}");
                    }
                    Err(error) => return Err(error),
                }
            }
            Step::Verify(base, request) => {
                let Some(log) = archive.describe(request, recording_id.unwrap_or(-1))? else {
                    return Ok(None);
                };
                let log_start = log.map_or(0, |log| log.start_position);
                if log_start >= *base {
                    self.step = Step::Rest;
                    self.log_start = log_start;
                    return Ok(Some(Purged {
                        log_start,
                        files: 0,
                    }));
                }
                self.step = Step::Log(*base, Request::default());
            }
        }
        Ok(None)
    }
}

needs! {
    struct LogRetentionNeeds;
    node: &'a mut Node,
    files: &'a mut ModuleFiles,
    outbox: &'a mut Outbox,
    peers: &'a Peers,
    counters: &'a ModuleCounters,
    election: &'a Election,
}

/// The component that purges a member's log and old snapshots.
#[derive(Debug)]
pub(super) struct LogRetention {
    retention: Retention,
    holds: PurgeHolds,
    /// A member that, at the last poll, still needed what is due to be deleted.
    held_for: Option<i32>,
    /// The time since which a round has been in progress, or since its last purge.
    since_ns: Option<i64>,
    /// What has failed since the last round that succeeded.
    failure: Option<Cause>,
    alarm: Alarm,
}

impl Component for LogRetention {
    type Needs<'a> = LogRetentionNeeds<'a>;

    fn new(_: &mut LogRetentionNeeds<'_>) -> Self {
        Self {
            retention: Retention::new(),
            holds: PurgeHolds::default(),
            held_for: None,
            since_ns: None,
            failure: None,
            alarm: Alarm::new(Area::Purges),
        }
    }

    fn due(&self, _: &LogRetentionNeeds<'_>) -> Due {
        match self.retention.step {
            Step::Rest if self.failure.is_none() && !self.alarm.is_raised() => Due::Idle,
            Step::Rest => Due::Periodic,
            _ if self.held_for.is_some() => Due::Periodic,
            // The backoff grows to a minute, and the alarm must not wait for that.
            Step::Log(_, Request::Unsent) => {
                let since_ns = self.since_ns.filter(|_| !self.alarm.is_raised());
                let alarm_ns = since_ns.map_or(i64::MAX, |ns| ns + STALL_NS);
                Due::By(self.retention.backoff.again_ns().min(alarm_ns))
            }
            _ => Due::Busy,
        }
    }

    fn poll(&mut self, needs: &mut LogRetentionNeeds<'_>) -> Result<usize, ModuleError> {
        self.held_for = self.awaited_member(needs);
        let work = match self.held_for {
            Some(_) => 0,
            None => self.purge(needs),
        };
        self.report(needs);
        Ok(work)
    }

    /// Only a leader delays purges. The round itself goes on, because the archive may already be
    /// purging.
    fn on_election(&mut self, _: i64, _: &mut LogRetentionNeeds<'_>) {
        self.holds.clear();
        self.held_for = None;
    }

    fn on_event(
        &mut self,
        event: &Event,
        needs: &mut LogRetentionNeeds<'_>,
    ) -> Result<(), ModuleError> {
        match *event {
            Event::SnapshotStored => {
                self.failure.take_if(|it| *it == Cause::SnapshotFailed);
                self.begin(needs);
            }
            Event::SnapshotEnded {
                outcome: OrderOutcome::Failed,
                ..
            } if needs.node.context.snapshots_kept > 0 => {
                self.failure = Some(Cause::SnapshotFailed)
            }
            // The node may have been restarted with a lower retention.
            Event::Elected { .. } => self.begin(needs),
            // A pending purge may rely on that snapshot, so cancel the purge and plan it again.
            Event::SnapshotLost => {
                self.retention.cancel();
                self.begin(needs);
            }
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
        let context = &needs.node.context;
        let kept = (context.snapshots_kept, context.service_count);
        (self.retention).begin(&needs.files.log, kept, (context, needs.node.now));
        self.held_for = None;
    }

    /// Advances the round, and returns the work count.
    fn purge(&mut self, needs: &mut LogRetentionNeeds<'_>) -> usize {
        let (node, retention) = (&mut *needs.node, &mut self.retention);
        let before = mem::discriminant(&retention.step);
        let was_busy = retention.is_busy();
        let log = (&mut needs.files.log, node.recording.id());
        match retention.poll(&mut node.archive, log, node.now.mono_ns) {
            Ok(None) if was_busy && matches!(retention.step, Step::Rest) => self.failure = None,
            Ok(None) => {}
            Ok(Some(Purged { log_start, files })) => {
                let member = node.context.member_id;
                tracing::info!(member, log_position = log_start, files, "purged its log");
                self.holds.on_purge();
                (self.since_ns, self.failure) = (None, None);
            }
            Err(error) => {
                node.report(error);
                self.failure = Some(Cause::PurgeFailed);
            }
        }
        // Tell the election where the log now starts according to the archive. This also covers a
        // purge by an operator.
        if retention.log_start > needs.election.common().log_start {
            needs.outbox.submit(Input::Purged(retention.log_start));
        }
        usize::from(mem::discriminant(&retention.step) != before)
    }

    /// Publishes why nothing is purged, if a round has failed or does not end.
    fn report(&mut self, needs: &LogRetentionNeeds<'_>) {
        let now_ns = needs.node.now.mono_ns;
        let is_in_progress = !matches!(self.retention.step, Step::Rest);
        self.since_ns = is_in_progress.then_some(self.since_ns.unwrap_or(now_ns));
        let is_stalled = self.since_ns.is_some_and(|ns| now_ns - ns >= STALL_NS);
        let problem = match self.held_for {
            _ if !is_stalled => self.failure.map(Into::into),
            Some(member) => Some(Cause::MemberBehind.with(member)),
            None => Some(Cause::ArchiveBusy.into()),
        };
        self.alarm.show(problem, needs.counters, needs.node);
    }

    /// Returns a member that still needs what is due to be deleted. Only a leader knows that.
    fn awaited_member(&mut self, needs: &LogRetentionNeeds<'_>) -> Option<i32> {
        let (node, election) = (&*needs.node, needs.election);
        let position = self.retention.due().filter(|_| election.leads())?;
        let (member, now_ns) = (node.own.id, node.now.mono_ns);
        let times = (now_ns, node.context.purge_patience.0);
        let mut awaited = None;
        for behind in node.members.others(member).map(|other| other.id) {
            let follower = Follower {
                id: behind,
                // A member sends nothing while it loads a snapshot or waits for its catch-up, but
                // its driver keeps the connection alive.
                is_alive: election.is_heard(behind, now_ns) || needs.peers.is_connected(behind),
                reported: election.common().evidence_of(behind).map(|it| it.rank()),
            };
            let verdict = self.holds.holds(follower, position, times);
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
