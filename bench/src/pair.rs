//! Runs the two threads of a measurement. It pins them, gives them the same idle strategy, and
//! stops them together.

use std::{
    hint, panic,
    sync::mpsc::{self, Receiver, RecvTimeoutError, Sender},
    thread,
    time::Duration,
};

use taranis_runtime::{
    halt::Halt,
    idle::{IdleStrategy, Pause},
    pin::{self, Core},
};

use crate::{
    error::{BenchError, STALL_TIMEOUT, check_stall},
    stopwatch::Stopwatch,
};

/// The number of duty cycles between checks for a stall or a stop request.
const CYCLES_PER_CHECK: u32 = 256;
/// The interval between calls to `Pair::watch`, long enough not to disturb the measurement.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The message type of a channel that carries nothing and disconnects when both threads have
/// exited.
#[derive(Debug, PartialEq, Eq)]
enum Alive {}

/// The cores, idle strategy and clock for the two threads of each measurement in a run.
#[derive(Clone, Copy)]
pub(crate) struct Pair<'a> {
    pub(crate) cores: Option<[Core; 2]>,
    pub(crate) idle: IdleStrategy,
    pub(crate) clock: Stopwatch,
    /// A health check that the parent thread calls periodically. An error stops the measurement.
    pub(crate) watch: &'a dyn Fn() -> Result<(), BenchError>,
}

impl Pair<'_> {
    /// Runs the sending side (`near`) and the receiving or echoing side (`far`) on separate
    /// threads, and waits for both. If either one or the health check fails, both threads are
    /// stopped.
    pub(crate) fn run<N: Send, F: Send>(
        &self,
        near: impl FnOnce(&mut Waiter) -> Result<N, BenchError> + Send,
        far: impl FnOnce(&mut Waiter) -> Result<F, BenchError> + Send,
    ) -> Result<(N, F), BenchError> {
        let stop_signal = Halt::new();
        let (alive, ends) = mpsc::channel();
        let (near, far, watched) = thread::scope(|scope| {
            let [near_core, far_core] = match self.cores {
                Some(cores) => cores.map(Some),
                None => [None; 2],
            };
            let near_waiter = self.waiter("near", &stop_signal, alive.clone());
            let far_waiter = self.waiter("far", &stop_signal, alive);
            let start = |name: &str| thread::Builder::new().name(format!("bench-{name}"));
            let far = start("far").spawn_scoped(scope, move || work(far_core, far_waiter, far));
            let near =
                start("near").spawn_scoped(scope, move || work(near_core, near_waiter, near));
            let refused = BenchError::system("thread");
            let (near, far) = match (near, far) {
                (Ok(near), Ok(far)) => (near, far),
                (Err(cause), _) | (_, Err(cause)) => {
                    // Stop the thread that did start, if any.
                    stop_signal.request("bench", "a thread did not start");
                    return Err(refused(cause));
                }
            };
            let watched = self.watch_until(&ends, &stop_signal);
            Ok((near.join(), far.join(), watched))
        })?;
        watched?;
        let panicked = |payload| -> ! { panic::resume_unwind(payload) };
        match (
            near.unwrap_or_else(|payload| panicked(payload)),
            far.unwrap_or_else(|payload| panicked(payload)),
        ) {
            (Ok(near), Ok(far)) => Ok((near, far)),
            // Report the root cause, not the error of a thread that was merely stopped.
            (Err(BenchError::GivenUp), Err(cause)) | (Err(cause), _) | (_, Err(cause)) => {
                Err(cause)
            }
        }
    }

    /// Runs the health check until both threads have exited, and stops them if it fails.
    fn watch_until(&self, ends: &Receiver<Alive>, stop_signal: &Halt) -> Result<(), BenchError> {
        let mut watched = Ok(());
        while ends.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            if watched.is_ok() {
                watched = (self.watch)();
            }
            if watched.is_err() {
                stop_signal.request("bench", "the health check failed");
            }
        }
        watched
    }

    fn waiter(&self, side: &'static str, stop_signal: &Halt, alive: Sender<Alive>) -> Waiter {
        Waiter {
            side,
            idle: self.idle,
            clock: self.clock,
            stop_signal: stop_signal.clone(),
            _alive: alive,
            cycles: 0,
            still_since_ns: None,
        }
    }
}

fn work<T>(
    core: Option<Core>,
    mut waiter: Waiter,
    work: impl FnOnce(&mut Waiter) -> Result<T, BenchError>,
) -> Result<T, BenchError> {
    let pinned = core.map_or(Ok(()), pin::pin_current_thread);
    let done = pinned
        .map_err(BenchError::from)
        .and_then(|()| work(&mut waiter));
    if done.is_err() {
        waiter.stop_signal.request(waiter.side, "failed");
    }
    done
}

/// A measuring thread's idle strategy, which also detects stalls and stop requests.
pub(crate) struct Waiter {
    side: &'static str,
    idle: IdleStrategy,
    pub(crate) clock: Stopwatch,
    /// The stop signal that both threads share.
    stop_signal: Halt,
    _alive: Sender<Alive>,
    cycles: u32,
    still_since_ns: Option<u64>,
}

impl Waiter {
    /// Records progress without ending a duty cycle.
    #[inline]
    pub(crate) fn record_progress(&mut self) {
        self.still_since_ns = None;
        // A work count above 0 resets the idle strategy's backoff.
        self.idle.idle(1);
    }

    /// Applies the idle strategy after a duty cycle with the given work count.
    ///
    /// # Errors
    /// Fails if a stop was requested or there has been no progress for too long.
    #[inline]
    pub(crate) fn idle(&mut self, work: usize) -> Result<(), BenchError> {
        if work > 0 {
            self.still_since_ns = None;
        }
        self.cycles += 1;
        if self.cycles >= CYCLES_PER_CHECK {
            self.cycles = 0;
            self.check_progress()?;
        }
        match self.idle.idle(work) {
            Pause::None => {}
            Pause::Spin => hint::spin_loop(),
            Pause::Yield => thread::yield_now(),
            Pause::Park(ns) => thread::park_timeout(Duration::from_nanos(ns)),
        }
        Ok(())
    }

    #[cold]
    fn check_progress(&mut self) -> Result<(), BenchError> {
        if self.stop_signal.is_requested() {
            return Err(BenchError::GivenUp);
        }
        let now = self.clock.ns();
        let since = *self.still_since_ns.get_or_insert(now);
        check_stall(self.side, now - since, STALL_TIMEOUT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair(watch: &dyn Fn() -> Result<(), BenchError>) -> Pair<'_> {
        Pair {
            cores: None,
            idle: IdleStrategy::Yielding,
            clock: Stopwatch::new(),
            watch,
        }
    }

    fn for_ever(waiter: &mut Waiter) -> Result<(), BenchError> {
        loop {
            waiter.idle(0)?;
        }
    }

    #[test]
    fn a_failure_of_one_side_stops_the_other_and_is_the_reported_error() {
        let failing = |_: &mut Waiter| Err::<(), _>(BenchError::Settings("no".to_owned()));
        for result in [
            pair(&|| Ok(())).run(for_ever, failing),
            pair(&|| Ok(())).run(failing, for_ever),
        ] {
            assert_eq!(result.unwrap_err().to_string(), "no");
        }
    }

    #[test]
    fn an_error_from_the_watch_callback_stops_both_sides_and_is_reported() {
        let watch = || Err(BenchError::Interrupted("SIGINT"));
        let ended = pair(&watch).run(for_ever, for_ever).unwrap_err();
        assert_eq!(ended.to_string(), "interrupted by SIGINT");
    }
}
