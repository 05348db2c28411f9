//! Times what runs on the service's thread, for the log of slow events.

use taranis_runtime::invoker::{SlowEntry, SlowKind, SlowLog};

use super::state::ServiceState;

/// It does nothing in a simulation and in an offline replay.
#[derive(Debug, Default)]
pub(super) struct Stopwatch {
    pub(super) log: Option<SlowLog>,
    /// The time of the duty cycle.
    pub(super) now_ns: i64,
}

impl Stopwatch {
    #[inline]
    pub(super) fn start(&mut self) {
        if let Some(log) = &mut self.log {
            log.start();
        }
    }

    /// Notes what has run since the start or the last lap.
    #[inline]
    pub(super) fn lap(&mut self, describe: impl FnOnce() -> SlowEntry) {
        if let Some(log) = &mut self.log {
            let took_ns = log.lap();
            log.offer(took_ns, self.now_ns, describe);
        }
    }
}

/// Times `run` apart from the callback that follows it.
pub(super) fn timed<T>(
    kind: SlowKind,
    state: &mut ServiceState,
    run: impl FnOnce(&mut ServiceState) -> T,
) -> T {
    state.stopwatch().start();
    let (result, position) = (run(state), state.standing().log_position);
    state.stopwatch().lap(|| SlowEntry {
        kind,
        position,
        ..SlowEntry::default()
    });
    result
}
