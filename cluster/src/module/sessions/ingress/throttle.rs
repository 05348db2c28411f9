//! Back pressure by the services' measured rate (09 §19.4 L 5).
//!
//! An appended message cannot be taken back, and a flood can fill the log's window before its first message
//! has any age. So the leader appends only as far ahead of its services as they have shown that they apply
//! in one period.

/// The backlog in bytes that is always admitted. It is about ten short messages.
const WINDOW_MIN: i64 = 2 << 10;
/// The largest window that follows from the speed of a few messages. Beyond it, the window doubles with
/// each round trip in which the services keep up.
const ESTIMATE_MAX: i64 = 256 << 10;
/// How often in a period the services are sampled while no message waits.
const SAMPLES_PER_PERIOD: i64 = 64;

/// How far a leader's log has come.
#[derive(Clone, Copy, Debug)]
pub(super) struct Progress {
    pub(super) appended: i64,
    pub(super) committed: i64,
    pub(super) now_ns: i64,
}

/// The clients' messages that a leader may append.
#[derive(Clone, Copy, Debug)]
pub(in crate::module::sessions) struct Allowance {
    /// The last log position at which a message may begin.
    limit: i64,
    applied: i64,
}

impl Allowance {
    pub(in crate::module::sessions) const UNLIMITED: Self = Self {
        limit: i64::MAX,
        applied: 0,
    };

    /// Returns whether a message may be appended at `position`, if the previous one of its session has ended
    /// at `previous`. A session may always have one message in the log, so no flood keeps it waiting.
    #[inline]
    pub(in crate::module::sessions) const fn admits(self, position: i64, previous: i64) -> bool {
        position <= self.limit || previous <= self.applied
    }
}

/// A log position, and when it was seen.
#[derive(Clone, Copy, Debug)]
struct Sample {
    position: i64,
    ns: i64,
}

/// Measures how many bytes of the log the services apply in one period.
#[derive(Debug)]
struct Meter {
    period_ns: i64,
    /// The services' position at the start of this period.
    start: Sample,
    /// The bytes that they have applied in the last period.
    last_period: i64,
    /// The last sample of the commit position. Services that have not reached it by the next are behind.
    commit: Sample,
    /// The end of the log at some time. All work on what follows it was done since.
    probe: Sample,
    /// The best rate since the services were last behind. A pause in the traffic does not lower it.
    window: i64,
    is_behind: bool,
    stands_still: bool,
}

impl Meter {
    const fn new(period_ns: i64, applied: i64, log: Progress) -> Self {
        Self {
            period_ns,
            start: log.sample(applied),
            last_period: 0,
            commit: log.sample(log.committed),
            probe: log.sample(log.appended),
            window: WINDOW_MIN,
            is_behind: false,
            stands_still: false,
        }
    }

    const fn next_sample_ns(&self) -> i64 {
        self.commit.ns + self.period_ns / SAMPLES_PER_PERIOD
    }

    fn measure(&mut self, applied: i64, log: Progress) {
        if log.now_ns - self.start.ns > self.period_ns {
            self.stands_still = applied == self.start.position && applied < log.committed;
            self.last_period = self.per_period(self.start, applied, log.now_ns);
            self.start = log.sample(applied);
        }
        if log.now_ns >= self.next_sample_ns() {
            self.is_behind = applied < self.commit.position;
            self.commit = log.sample(log.committed);
            if self.is_behind {
                self.window = WINDOW_MIN;
            }
        }
        // A few cheap entries, such as the opening of a session, say nothing about the messages.
        if applied - self.probe.position >= WINDOW_MIN {
            let estimate = self.per_period(self.probe, applied, log.now_ns);
            self.window = self.window.max(estimate.min(ESTIMATE_MAX));
            self.probe = log.sample(log.appended);
        } else if applied == log.appended {
            self.probe = log.sample(log.appended);
        }
        let this_period = applied - self.start.position;
        self.window = self.window.max(self.last_period).max(this_period);
    }

    /// Scales the bytes that were applied since a sample to one period.
    fn per_period(&self, since: Sample, applied: i64, now_ns: i64) -> i64 {
        let bytes = i128::from(applied - since.position);
        let scaled = bytes * i128::from(self.period_ns) / i128::from((now_ns - since.ns).max(1));
        i64::try_from(scaled).unwrap_or(i64::MAX)
    }
}

impl Progress {
    const fn sample(self, position: i64) -> Sample {
        Sample {
            position,
            ns: self.now_ns,
        }
    }
}

/// Decides how much more of its clients' messages a leader takes.
#[derive(Debug)]
pub(super) struct Throttle {
    period_ns: i64,
    /// Whether other services go on while one stands still, until the log is full.
    has_several_services: bool,
    meter: Option<Meter>,
    /// The commit position, and since when later data has waited for it to move.
    stalled: Sample,
    /// The time until which the clients count as faster than the services.
    overloaded_until_ns: i64,
    allowance: Allowance,
}

impl Throttle {
    pub(super) const fn new(period_ns: i64, service_count: usize) -> Self {
        Self {
            period_ns,
            has_several_services: service_count > 1,
            meter: None,
            stalled: Sample {
                position: -1,
                ns: 0,
            },
            overloaded_until_ns: i64::MIN,
            allowance: Allowance::UNLIMITED,
        }
    }

    /// Returns what may be appended now. `services` finds the position of the slowest service.
    #[inline]
    pub(super) fn allowance(
        &mut self,
        log: Progress,
        services: impl FnOnce() -> Option<i64>,
    ) -> Allowance {
        let is_recent = |meter: &Meter| log.now_ns < meter.next_sample_ns();
        if log.appended > self.allowance.limit || !self.meter.as_ref().is_some_and(is_recent) {
            self.allowance = services().map_or(Allowance::UNLIMITED, |it| self.renew(it, log));
        }
        self.allowance
    }

    /// Forgets the measurements, because the log of the next term may end earlier.
    pub(super) const fn reset(&mut self) {
        self.meter = None;
    }

    #[inline(never)]
    fn renew(&mut self, applied: i64, log: Progress) -> Allowance {
        let period_ns = self.period_ns;
        let meter = (self.meter).get_or_insert_with(|| Meter::new(period_ns, applied, log));
        meter.measure(applied, log);
        let limit = applied.saturating_add(meter.window);

        if log.committed != self.stalled.position || log.committed == log.appended {
            self.stalled = log.sample(log.committed);
        }
        let awaits_quorum =
            applied >= log.committed && log.now_ns - self.stalled.ns > period_ns / 4;
        // That wait does not show that the services are slow. If they were before it, they would never catch up.
        let was_overloaded = log.now_ns < self.overloaded_until_ns;
        let is_excused = awaits_quorum && !was_overloaded;
        if is_excused || meter.stands_still && self.has_several_services {
            return Allowance::UNLIMITED;
        }
        if log.appended > limit && (meter.is_behind || was_overloaded && applied < log.appended) {
            self.overloaded_until_ns = log.now_ns + period_ns;
        }
        Allowance { limit, applied }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    const US: i64 = 1_000;
    const MS: i64 = 1_000 * US;
    const STEP_NS: i64 = 100 * US;
    const LENGTH: i64 = 192;
    /// The most messages that one poll of the ingress takes.
    const POLL_MAX: i64 = 2_000;

    /// A leader with one flooding client. A commit takes two steps.
    struct Leader {
        throttle: Throttle,
        log: Progress,
        replicating: VecDeque<i64>,
        has_quorum: bool,
        applied: i64,
        /// The time that the service has spent on its next message.
        spent_ns: i64,
    }

    impl Leader {
        fn new(services: usize) -> Self {
            Self {
                throttle: Throttle::new(500 * MS, services),
                log: Progress {
                    appended: 0,
                    committed: 0,
                    now_ns: 0,
                },
                replicating: VecDeque::from([0, 0]),
                has_quorum: true,
                applied: 0,
                spent_ns: 0,
            }
        }

        /// Offers this many messages in each step to a service that takes `cost_ns` for each. Returns the
        /// longest backlog and the number that it has applied, both in messages.
        fn run(&mut self, ns: i64, offered: i64, cost_ns: i64) -> (i64, i64) {
            let (mut longest, before) = (0, self.applied);
            for _ in 0..ns / STEP_NS {
                self.log.now_ns += STEP_NS;
                let services = || Some(self.applied);
                let (allowance, log) = (self.throttle.allowance(self.log, services), &mut self.log);
                for _ in 0..offered {
                    if !allowance.admits(log.appended, log.appended) {
                        break;
                    }
                    log.appended += LENGTH;
                }
                self.replicating.push_back(log.appended);
                let replicated = self.replicating.pop_front().filter(|_| self.has_quorum);
                log.committed = replicated.unwrap_or(log.committed);

                let waiting = (log.committed - self.applied) / LENGTH;
                self.spent_ns += STEP_NS;
                let count = waiting.min(self.spent_ns / cost_ns);
                self.spent_ns = (self.spent_ns - count * cost_ns) * i64::from(count < waiting);
                self.applied += count * LENGTH;
                longest = longest.max((log.appended - self.applied) / LENGTH);
            }
            (longest, (self.applied - before) / LENGTH)
        }
    }

    #[test]
    fn a_slow_service_stays_busy_and_about_one_period_behind() {
        for services in [1, 2] {
            for cost_ns in [100 * US, MS, 4 * MS, 20 * MS] {
                for offered in [2, POLL_MAX] {
                    let (longest, applied) =
                        Leader::new(services).run(10_000 * MS, offered, cost_ns);
                    assert!(longest * cost_ns < 550 * MS, "{longest} of {cost_ns} ns");
                    assert!(applied * cost_ns > 9_900 * MS, "{applied} of {cost_ns} ns");
                }
            }
        }
    }

    #[test]
    fn a_fast_service_is_held_back_only_in_the_first_round_trip_of_a_term() {
        let mut leader = Leader::new(1);
        let (_, applied) = leader.run(100 * MS, 100, 10);
        assert!(applied >= 100 * (1_000 - 6), "{applied}");
        leader.run(60_000 * MS, 0, 10);
        let before = leader.log.appended;
        leader.run(STEP_NS, POLL_MAX, 10);
        assert_eq!(leader.log.appended - before, POLL_MAX * LENGTH);
    }

    #[test]
    fn a_service_that_turns_slow_is_noticed_within_two_samples() {
        let mut leader = Leader::new(1);
        leader.run(100 * MS, 100, 10);
        leader.run(2_000 * MS, 0, 10);
        let (longest, _) = leader.run(2_000 * MS, 1, 4 * MS);
        assert!(longest * STEP_NS <= 17 * MS, "{longest}");
    }

    #[test]
    fn a_lost_quorum_lifts_the_limit_unless_the_service_was_overloaded() {
        for (offered, is_overloaded) in [(0, false), (POLL_MAX, true)] {
            let mut leader = Leader::new(1);
            leader.run(2_000 * MS, offered, 4 * MS);
            leader.has_quorum = false;
            let (longest, _) = leader.run(2_000 * MS, 10, 4 * MS);
            assert_eq!(longest * 4 * MS < 550 * MS, is_overloaded, "{longest}");
        }
    }

    #[test]
    fn a_flood_is_held_back_whether_it_begins_before_a_pause_of_the_service_or_during_it() {
        for offered in [0, POLL_MAX] {
            let mut leader = Leader::new(1);
            leader.run(2_000 * MS, offered, 4 * MS);
            leader.run(50 * MS, offered, i64::MAX);
            let (longest, _) = leader.run(2_000 * MS, POLL_MAX, i64::MAX);
            assert!(longest * 4 * MS < 550 * MS, "{longest}");
        }
    }

    #[test]
    fn a_short_pause_of_the_service_holds_back_no_steady_traffic() {
        let mut leader = Leader::new(1);
        leader.run(2_000 * MS, 10, 10);
        let before = leader.log.appended;
        leader.run(100 * MS, 10, i64::MAX);
        assert_eq!(leader.log.appended - before, 10 * 1_000 * LENGTH);
    }

    #[test]
    fn a_service_that_stands_still_holds_back_no_other_service() {
        let longest = |services| Leader::new(services).run(2_000 * MS, 100, i64::MAX).0;
        assert!(longest(1) * LENGTH < 2 * WINDOW_MIN);
        assert!(longest(2) * LENGTH > 100 << 20);
    }

    #[test]
    fn a_session_without_unapplied_messages_is_admitted_beyond_the_limit() {
        let allowance = Allowance {
            limit: 2_000,
            applied: 1_000,
        };
        assert!(allowance.admits(2_000, 1_900) && allowance.admits(3_000, 1_000));
        assert!(!allowance.admits(2_032, 1_032));
    }
}
