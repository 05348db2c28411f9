//! Idle strategies, which decide what a thread does after a duty cycle without work (spec 01 §2).
//!
//! The strategies are pure state machines: [`IdleStrategy::idle`] returns an action, and the
//! thread's loop performs it.

use std::{hint, mem, thread, time::Duration};

use crate::invoker::CycleStatus;

/// The action to take before the next duty cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pause {
    /// Continue immediately.
    None,
    /// One pause hint to the processor.
    Spin,
    /// Give up the rest of the time slice.
    Yield,
    /// Park for at most this many nanoseconds. An arriving datagram may end the park early.
    Park(u64),
}

/// How a thread idles. Names and defaults are Aeron's (spec 01 §2.1, §2.2).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IdleStrategy {
    /// Never pauses.
    NoOp,
    /// Issues only pause hints. This has the lowest latency, and occupies a whole core.
    BusySpin,
    /// Yields only.
    Yielding,
    /// Parks for a fixed time.
    Sleeping {
        /// The duration of each park, in nanoseconds.
        park_ns: u64,
    },
    /// Spins, then yields, then parks for increasing periods.
    Backoff(Backoff),
}

/// The parameters and the state of Aeron's backoff idle strategy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    /// The number of pause hints before the strategy starts to yield.
    pub max_spins: u64,
    /// The number of yields before the strategy starts to park.
    pub max_yields: u64,
    /// The duration of the first park, in nanoseconds.
    pub min_park_ns: u64,
    /// The maximum duration of a park, in nanoseconds.
    pub max_park_ns: u64,
    state: BackoffState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BackoffState {
    NotIdle,
    Spinning { spins: u64 },
    Yielding { yields: u64 },
    Parking { park_ns: u64 },
}

impl IdleStrategy {
    /// Aeron's default: `backoff` with 10 spins, 20 yields, parks from 1 µs to 1 ms.
    pub const BACKOFF: Self = Self::Backoff(Backoff::new(10, 20, 1_000, 1_000_000));

    /// Returns the strategy for an Aeron alias (`noop`, `spin`, `yield`, `sleep-ns`, `sleep-ms`,
    /// `backoff`), with Aeron's default parameters.
    pub fn from_alias(alias: &str) -> Option<Self> {
        match alias {
            "noop" => Some(Self::NoOp),
            "spin" => Some(Self::BusySpin),
            "yield" => Some(Self::Yielding),
            "sleep-ns" | "sleeping" => Some(Self::Sleeping { park_ns: 1_000 }),
            "sleep-ms" => Some(Self::Sleeping { park_ns: 1_000_000 }),
            "backoff" => Some(Self::BACKOFF),
            _ => None,
        }
    }

    /// Returns the action to take after a duty cycle with work count `work`. Any work resets the
    /// strategy.
    #[inline]
    pub fn idle(&mut self, work: usize) -> Pause {
        if work > 0 {
            if let Self::Backoff(backoff) = self {
                backoff.state = BackoffState::NotIdle;
            }
            return Pause::None;
        }
        match self {
            Self::NoOp => Pause::None,
            Self::BusySpin => Pause::Spin,
            Self::Yielding => Pause::Yield,
            Self::Sleeping { park_ns } => Pause::Park(*park_ns),
            Self::Backoff(backoff) => backoff.step(),
        }
    }

    /// Performs the action that [`Self::idle`] returns on the calling thread. This is for an
    /// application's own loop, and an agent must never call it.
    #[inline]
    pub fn pause(&mut self, work: usize) {
        match self.idle(work) {
            Pause::None => {}
            Pause::Spin => hint::spin_loop(),
            Pause::Yield => thread::yield_now(),
            Pause::Park(ns) => thread::park_timeout(Duration::from_nanos(ns)),
        }
    }
}

impl Backoff {
    /// Creates the strategy in its initial state.
    pub const fn new(max_spins: u64, max_yields: u64, min_park_ns: u64, max_park_ns: u64) -> Self {
        Self {
            max_spins,
            max_yields,
            min_park_ns,
            max_park_ns,
            state: BackoffState::NotIdle,
        }
    }

    fn step(&mut self) -> Pause {
        match self.state {
            BackoffState::NotIdle => {
                self.state = BackoffState::Spinning { spins: 1 };
                Pause::None
            }
            BackoffState::Spinning { spins } => {
                let spins = spins + 1;
                self.state = if spins > self.max_spins {
                    BackoffState::Yielding { yields: 0 }
                } else {
                    BackoffState::Spinning { spins }
                };
                Pause::Spin
            }
            BackoffState::Yielding { yields } if yields + 1 > self.max_yields => {
                self.state = BackoffState::Parking {
                    park_ns: self.min_park_ns,
                };
                Pause::None
            }
            BackoffState::Yielding { yields } => {
                self.state = BackoffState::Yielding { yields: yields + 1 };
                Pause::Yield
            }
            BackoffState::Parking { park_ns } => {
                let next = park_ns.saturating_mul(2).min(self.max_park_ns);
                self.state = BackoffState::Parking { park_ns: next };
                Pause::Park(park_ns)
            }
        }
    }
}

/// Decides when, and for how long, an idle thread parks if other threads can wake it.
///
/// New work normally wakes the thread. A park needs a timeout only for agents' timers and for work
/// that comes without a wake-up, namely messages that other processes write to shared memory. While
/// such messages keep arriving, parks start short and grow, as with Aeron's backoff strategy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct WaitPolicy {
    next: NextStep,
    /// The minimum duration of the next park. It doubles with each park and is reset by work.
    grown_ns: u64,
    /// Whether the last park ended without a wake-up or a due timer.
    ran_out: bool,
    /// Counts down the maximum-length parks since work last arrived without a wake-up. While it is
    /// nonzero, the first park after any work lasts only `SHORT_NS`.
    polling_parks_left: u32,
    /// Whether the last park was woken soon after it began, which suggests that more work is
    /// coming.
    woken_quickly: bool,
    /// The number of idle duty cycles that remain before the next park.
    tries: u32,
}

/// The thread's next step: another duty cycle or a park.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum NextStep {
    /// There was work, or work is expected soon.
    #[default]
    Cycle,
    Wait,
}

/// The reason why a park ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WakeReason {
    /// Another thread or a client woke the thread.
    Signal,
    /// An agent's deadline was reached.
    Due,
    /// The park timed out, or a datagram or completion arrived.
    Timeout,
}

/// The duration of the first park while work arrives without wake-ups.
const SHORT_NS: u64 = 8_000;
/// A thread that is woken within this time of parking runs `TRIES` idle duty cycles before it parks
/// again, because those cycles cost less than a park and a wake-up.
const QUICK_WAKE_NS: i64 = 50_000;
const TRIES: u32 = 20;
/// The number of full-length parks after which work without a wake-up is no longer expected.
const POLLING_PARKS: u32 = 100;

impl WaitPolicy {
    /// Returns whether the thread should park next.
    pub(crate) fn may_wait(&self) -> bool {
        self.next == NextStep::Wait
    }

    /// Returns the duration of the next park, given the initial and the maximum duration.
    pub(crate) fn next_wait(&self, first_ns: u64, longest_ns: u64) -> u64 {
        let first_ns = match self.polling_parks_left {
            0 => first_ns,
            _ => SHORT_NS,
        };
        self.grown_ns.max(first_ns).min(longest_ns)
    }

    /// Records the result of a duty cycle. Returns whether the cycle found work after a park that
    /// ended without a wake-up or a due timer.
    pub(crate) fn note(&mut self, cycled: CycleStatus) -> bool {
        let ran_out = mem::take(&mut self.ran_out);
        let has_worked = cycled != CycleStatus::Worked(0);
        if has_worked {
            self.next = NextStep::Cycle;
            self.grown_ns = 0;
            self.tries = if self.woken_quickly { TRIES } else { 0 };
        } else if self.tries > 0 {
            self.tries -= 1;
        } else {
            self.next = NextStep::Wait;
        }
        has_worked && ran_out
    }

    /// Notes that no more work is likely. Unless wake-ups are frequent, the next duty cycle is the
    /// final check before a park.
    pub(crate) fn expect_no_more(&mut self) {
        if self.tries == 0 {
            self.next = NextStep::Wait;
        }
    }

    /// Returns whether the thread is retrying after an idle duty cycle, and so should yield its
    /// core.
    pub(crate) fn is_trying(&self) -> bool {
        self.next == NextStep::Cycle && (1..TRIES).contains(&self.tries)
    }

    /// Records that a park with a timeout of `ns` ended after `took_ns`.
    pub(crate) fn waited(&mut self, ns: u64, woken: WakeReason, took_ns: i64) {
        self.woken_quickly = woken == WakeReason::Signal && took_ns < QUICK_WAKE_NS;
        if self.grown_ns > ns {
            // The park was cut to the maximum duration, so count it towards the end of polling.
            self.polling_parks_left = self.polling_parks_left.saturating_sub(1);
        }
        self.grown_ns = ns.saturating_mul(2);
        self.ran_out = woken == WakeReason::Timeout;
        if woken == WakeReason::Signal {
            self.next = NextStep::Cycle;
        }
    }

    /// Records that work arrived without a wake-up, so that parks start short for a while.
    pub(crate) fn start_polling(&mut self) {
        self.polling_parks_left = POLLING_PARKS;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONGEST_NS: u64 = 20_000;

    /// Simulates a park that times out, and returns its duration.
    fn wait(wait_policy: &mut WaitPolicy) -> u64 {
        wait_policy.note(CycleStatus::Worked(0));
        assert!(wait_policy.may_wait());
        let ns = wait_policy.next_wait(LONGEST_NS, LONGEST_NS);
        wait_policy.waited(ns, WakeReason::Timeout, ns.cast_signed());
        ns
    }

    #[test]
    fn a_thread_parks_long_until_it_finds_work_that_came_without_a_wake_up() {
        let mut wait_policy = WaitPolicy::default();
        assert!(!wait_policy.note(CycleStatus::Worked(3)));
        assert!(!wait_policy.may_wait(), "there may be more");
        assert_eq!([(); 2].map(|()| wait(&mut wait_policy)), [LONGEST_NS; 2]);
        assert!(wait_policy.note(CycleStatus::Worked(1)), "no wake-up");
        wait_policy.start_polling();
        let waits = [(); 4].map(|()| wait(&mut wait_policy));
        assert_eq!(waits, [SHORT_NS, 2 * SHORT_NS, LONGEST_NS, LONGEST_NS]);
        for _ in 0..POLLING_PARKS {
            wait(&mut wait_policy);
        }
        wait_policy.note(CycleStatus::Worked(1));
        assert_eq!(wait(&mut wait_policy), LONGEST_NS);
    }

    #[test]
    fn a_signalled_thread_polls_for_work_before_it_waits_again() {
        let mut wait_policy = WaitPolicy::default();
        for (woken, may_wait) in [
            (WakeReason::Signal, false),
            (WakeReason::Due, true),
            (WakeReason::Timeout, true),
        ] {
            wait_policy.note(CycleStatus::Worked(0));
            wait_policy.waited(LONGEST_NS, woken, QUICK_WAKE_NS);
            assert_eq!(wait_policy.may_wait(), may_wait, "{woken:?}");
        }
        wait_policy.waited(LONGEST_NS, WakeReason::Due, QUICK_WAKE_NS);
        assert!(
            !wait_policy.note(CycleStatus::Worked(1)),
            "an agent's deadline was due"
        );
    }

    #[test]
    fn a_thread_that_was_woken_soon_polls_a_few_more_times_before_the_next_wait() {
        let mut wait_policy = WaitPolicy::default();
        for (took_ns, tries) in [(QUICK_WAKE_NS - 1, TRIES), (QUICK_WAKE_NS, 0)] {
            wait_policy.waited(LONGEST_NS, WakeReason::Signal, took_ns);
            wait_policy.note(CycleStatus::Worked(1));
            for _ in 0..tries {
                wait_policy.note(CycleStatus::Worked(0));
                assert!(!wait_policy.may_wait());
            }
            wait_policy.note(CycleStatus::Worked(0));
            assert!(wait_policy.may_wait());
        }
    }

    #[test]
    fn a_thread_that_expects_no_more_work_waits_at_once_unless_it_was_woken_soon() {
        for (took_ns, may_wait) in [(QUICK_WAKE_NS - 1, false), (QUICK_WAKE_NS, true)] {
            let mut wait_policy = WaitPolicy::default();
            wait_policy.waited(LONGEST_NS, WakeReason::Signal, took_ns);
            wait_policy.note(CycleStatus::Worked(1));
            wait_policy.expect_no_more();
            assert_eq!(wait_policy.may_wait(), may_wait);
        }
    }

    /// 01 §2.2: the default sequence is 1 cycle without a pause, 10 spins, 20 yields, 1 cycle
    /// without a pause, and then parks of 1, 2, 4 … 512 µs, 1 ms, 1 ms.
    #[test]
    fn backoff_goes_through_aerons_sequence_and_work_resets_it() {
        let mut strategy = IdleStrategy::BACKOFF;
        for _ in 0..2 {
            let mut expected = vec![Pause::None];
            expected.extend([Pause::Spin; 10]);
            expected.extend([Pause::Yield; 20]);
            expected.push(Pause::None);
            expected.extend((0..10).map(|power| Pause::Park(1_000 << power)));
            expected.extend([Pause::Park(1_000_000); 2]);
            let seen: Vec<_> = expected.iter().map(|_| strategy.idle(0)).collect();
            assert_eq!(seen, expected);
            assert_eq!(strategy.idle(3), Pause::None);
        }
    }

    #[test]
    fn every_alias_is_known_and_nothing_else() {
        assert!(
            ["noop", "spin", "yield", "sleep-ns", "sleep-ms", "backoff"]
                .iter()
                .all(|alias| IdleStrategy::from_alias(alias).is_some())
        );
        assert_eq!(IdleStrategy::from_alias("Backoff"), None);
    }
}
