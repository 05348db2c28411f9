//! Measures how long the member has waited for its services, so that a long wait is reported
//! (09 §10.1).

use taranis_runtime::mem::counters::CountersReader;

use super::replays::subscribers;
use crate::{
    archive_ops::snapshot::{REPLAY_STREAM, SERVICE_STREAM},
    module::context::ModuleContext,
};

/// The longest wait before late services are reported, and the interval between further reports.
const TIMEOUT_NS: i64 = 10_000_000_000;
/// The first report comes after this many leader heartbeat timeouts, if that is sooner than
/// `TIMEOUT_NS`. The report thus precedes the error with which a node stops for a stuck service in
/// Aeron's container, which takes at least three such timeouts.
const TIMEOUTS: i64 = 2;

/// A step that the services must complete before their node continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ServiceStep {
    Start,
    Join,
    /// Reach the log position of a snapshot.
    Reach,
    Snapshot,
    End,
}

impl ServiceStep {
    pub(crate) const fn text(self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::Join => "join the log",
            Self::Reach => "reach the snapshot",
            Self::Snapshot => "write the snapshot",
            Self::End => "reach the end",
        }
    }
}

/// Tracks the step that the member is waiting for. The waiting task must call `on_wait` in every
/// duty cycle. A wait thus ends by itself if an election abandons the task.
#[derive(Debug, Default)]
pub(crate) struct ServiceWait {
    /// The step and log position passed to `on_wait` since the last check.
    current: Option<(ServiceStep, i64)>,
    since: Option<WaitTimer>,
}

#[derive(Clone, Copy, Debug)]
struct WaitTimer {
    place: (ServiceStep, i64),
    began_ns: i64,
    next_ns: i64,
    /// The measure of progress when the last report was due.
    progress: i64,
}

/// Returns how long services may keep a node waiting before they are reported.
pub(super) fn stall_timeout_ns(context: &ModuleContext) -> i64 {
    let timeouts_ns = context.leader_heartbeat_timeout.0.saturating_mul(TIMEOUTS);
    timeouts_ns.min(TIMEOUT_NS)
}

/// Returns a number that changes while the services load or write a snapshot in this step.
pub(crate) fn progress_of(
    step: ServiceStep,
    counters: &CountersReader,
    context: &ModuleContext,
) -> i64 {
    // A service in another process may not have the configured stream id.
    let streams = match step {
        ServiceStep::Start => [Some(REPLAY_STREAM), Some(context.replay_stream_id)],
        ServiceStep::Snapshot => [Some(SERVICE_STREAM), context.snapshot_stream_id],
        ServiceStep::Join | ServiceStep::Reach | ServiceStep::End => return 0,
    };
    let readers = subscribers(counters).filter(|((_, id), _)| streams.contains(&Some(*id)));
    readers.fold(0, |sum, (_, it)| sum.saturating_add(it.value()))
}

impl ServiceWait {
    /// Notes that some services have not completed `step` at `log_position`.
    pub(super) const fn on_wait(&mut self, step: ServiceStep, log_position: i64) {
        self.current = Some((step, log_position));
    }

    /// Returns the step, its log position and the milliseconds waited, if a report is due and the step has made
    /// no progress since the last one was.
    pub(crate) fn check(
        &mut self,
        now_ns: i64,
        stall_timeout_ns: i64,
        progress: impl FnOnce(ServiceStep) -> i64,
    ) -> Option<(ServiceStep, i64, i64)> {
        let Some(place) = self.current.take() else {
            self.since = None;
            return None;
        };
        let since = match &mut self.since {
            Some(since) if since.place == place => since,
            since => since.insert(WaitTimer {
                place,
                began_ns: now_ns,
                next_ns: now_ns.saturating_add(stall_timeout_ns),
                progress: 0,
            }),
        };
        if now_ns < since.next_ns {
            return None;
        }
        since.next_ns = now_ns.saturating_add(TIMEOUT_NS);
        let waited_ms = now_ns.saturating_sub(since.began_ns) / 1_000_000;
        let (step, log_position) = place;
        let before = std::mem::replace(&mut since.progress, progress(step));
        (since.progress == before).then_some((step, log_position, waited_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND_NS: i64 = 1_000_000_000;

    /// A service that fails to start or dies must not leave the module waiting silently.
    #[test]
    fn a_long_wait_for_a_service_is_reported_repeatedly_until_it_ends() {
        let mut awaited = ServiceWait::default();
        let mut warnings = Vec::new();
        for second in 0..40 {
            // An election interrupts the wait for a moment.
            if second != 25 {
                awaited.on_wait(ServiceStep::Join, 96);
            }
            let check = awaited.check(second * SECOND_NS, 2 * SECOND_NS, |_| 0);
            warnings.extend(check.map(|(.., waited_ms)| (second, waited_ms)));
        }
        assert_eq!(
            warnings,
            [
                (2, 2_000),
                (12, 12_000),
                (22, 22_000),
                (28, 2_000),
                (38, 12_000)
            ]
        );
    }

    #[test]
    fn progress_counts_only_since_the_last_report() {
        let mut awaited = ServiceWait::default();
        let reports = [(0, 0), (10, 0), (20, 64), (30, 64), (40, 128)].map(|(second, bytes)| {
            awaited.on_wait(ServiceStep::Start, 96);
            awaited
                .check(second * SECOND_NS, SECOND_NS, |_| bytes)
                .is_some()
        });
        assert_eq!(reports, [false, true, false, true, false]);
    }

    #[test]
    fn the_wait_restarts_at_each_new_log_position() {
        let mut awaited = ServiceWait::default();
        for log_position in 0..40 {
            awaited.on_wait(ServiceStep::Reach, log_position);
            let check = awaited.check(log_position * SECOND_NS, 2 * SECOND_NS, |_| 0);
            assert_eq!(check, None);
        }
    }

    #[test]
    fn the_delay_before_a_service_is_reported_follows_a_short_heartbeat_timeout() {
        let mut context = ModuleContext::default();
        assert_eq!(stall_timeout_ns(&context), TIMEOUT_NS);
        context.leader_heartbeat_timeout.0 = SECOND_NS;
        assert_eq!(stall_timeout_ns(&context), 2 * SECOND_NS);
    }
}
