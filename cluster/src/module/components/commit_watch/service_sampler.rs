//! Samples how far a member's services have come, and publishes their lag.

use super::{CommitWatchNeeds, service_progress::ServiceProgress, waits::Waits};
use crate::{
    archive_ops::snapshot::REPLAY_STREAM,
    consensus::protocol::Code,
    module::services::{
        awaited::{ServiceStep, progress_of},
        replays::positions,
    },
};

/// The least time between two scans of all counters. An election would otherwise scan in each duty cycle.
const SCAN_INTERVAL_NS: i64 = 5_000_000;
/// Services whose work has waited for this long are looked at closely.
const SCAN_FROM_NS: i64 = 500_000_000;
/// How much longer a service may stand still where it does work that no counter shows.
const UNSEEN_WORK_NS: i64 = 60_000_000_000;

/// Feeds [`ServiceProgress`] from the services' counters.
#[derive(Debug)]
pub(super) struct ServiceSampler {
    progress: ServiceProgress,
    /// The positions at which services stop in their replay, to hash their whole state.
    digest_positions: Vec<i64>,
    /// Whether a scan has ever found the services. A driver of Aeron's may not name the owners of counters.
    has_found: bool,
    next_scan_ns: i64,
}

/// Returns the position of the slowest service, or -1 while one reads no log. A service that fetches a
/// missed range holds a later position of the live log meanwhile, so this scans all of its counters.
fn scan(needs: &CommitWatchNeeds<'_>) -> i64 {
    let context = needs.context;
    let streams = [
        context.log_stream_id,
        context.replay_stream_id,
        REPLAY_STREAM,
    ];
    let position_of = |client_id: Option<i64>| {
        let its = positions(needs.aeron.counters()).filter(|((_, stream_id), of, _)| {
            Some(*of) == client_id && streams.contains(stream_id)
        });
        its.map(|(.., position)| position).min().unwrap_or(-1)
    };
    let all = needs.services.acks().clients().map(position_of);
    all.min().unwrap_or(i64::MAX)
}

impl ServiceSampler {
    pub(super) fn new(needs: &CommitWatchNeeds<'_>) -> Self {
        let ids = (0..).take(needs.context.service_count);
        let digests = ids.filter_map(|id| needs.checkpoints.newest_of_whole_state(id));
        let mut sampler = Self {
            progress: ServiceProgress::default(),
            digest_positions: digests.map(|it| it.position).collect(),
            has_found: false,
            next_scan_ns: i64::MIN,
        };
        sampler.on_election(needs);
        sampler
    }

    pub(super) fn on_election(&mut self, needs: &CommitWatchNeeds<'_>) {
        self.progress.restart();
        needs.counters.set_service_lag(1);
    }

    pub(super) fn measure(&mut self, waits: &Waits, needs: &CommitWatchNeeds<'_>) {
        let (is_closed, now_ns) = (needs.election.is_closed(), needs.now.mono_ns);
        let needs_scan = is_closed && !self.progress.has_caught_up()
            || waits.applying.age_ns(now_ns) >= SCAN_FROM_NS;
        if needs_scan && now_ns < self.next_scan_ns {
            return;
        }
        let scanned = needs_scan.then(|| {
            self.next_scan_ns = now_ns + SCAN_INTERVAL_NS;
            scan(needs)
        });
        self.has_found |= scanned.is_some_and(|position| position >= 0);
        let scanned = scanned.filter(|_| self.has_found);
        let snapshots =
            || progress_of(ServiceStep::Snapshot, needs.aeron.counters(), needs.context);
        let other_work = scanned.map(|it| it.wrapping_add(snapshots()));
        self.progress.on_work(waits.slowest.1, other_work, now_ns);
        if !is_closed {
            return;
        }
        let committed = needs
            .counters
            .commit()
            .max(needs.election.common().notified);
        let known = || needs.services.furthest_behind(true).map(|it| it.1);
        let applied = scanned.or_else(known).unwrap_or(committed);
        if waits.is_snapshot_the_cause {
            self.progress.excuse(now_ns);
        }
        // A service that has yet to join may read a log whose end a later leader has replaced.
        if self.progress.has_caught_up() || needs.services.acks().unjoined().next().is_none() {
            self.progress.update(applied, committed, now_ns);
        }
        let lag = committed.saturating_sub(applied.max(0)).max(1);
        let is_behind = !self.progress.has_caught_up();
        needs
            .counters
            .set_service_lag(if is_behind { lag } else { 0 });
    }

    /// Returns whether the slowest service, which has work, has done none since `since_ns`.
    pub(super) fn is_stalled(
        &self,
        since_ns: i64,
        waits: &Waits,
        needs: &CommitWatchNeeds<'_>,
    ) -> bool {
        let grace_ns = match needs.election.state().code() {
            Code::Closed if !self.digest_positions.contains(&waits.slowest.1) => 0,
            Code::Closed | Code::LeaderReplay | Code::FollowerReplay | Code::FollowerCatchup => {
                UNSEEN_WORK_NS
            }
            _ => return false,
        };
        let since_ns = since_ns.saturating_sub(grace_ns);
        !self.progress.has_moved_since(since_ns)
            && (grace_ns == 0 || waits.applying.has_waited_since(since_ns))
    }
}
