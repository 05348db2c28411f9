//! Which messages of one rate are due, and what has become of them. All times count from the start
//! of the rate's warm-up.

use std::{fmt, ops::Range};

use taranis_cluster::command_line::{grouped, time};

const SECOND_NS: u128 = 1_000_000_000;
/// The time after the measurement's end by which its last response must arrive. It is this part of
/// the duration, but no less than `LEAST_GRACE_NS`.
const GRACE_DIVISOR: u64 = 50;
const LEAST_GRACE_NS: u64 = 100_000_000;

/// The times at which the messages of one rate are due.
#[derive(Clone, Copy, Debug)]
pub(super) struct Schedule {
    pub(super) rate: u64,
    pub(super) burst: u64,
    pub(super) warmup_ns: u64,
    pub(super) duration_ns: u64,
}

impl Schedule {
    fn due_ns(self, index: u64) -> u64 {
        (u128::from(index / self.burst * self.burst) * SECOND_NS / u128::from(self.rate)) as u64
    }

    /// Returns the indexes of the messages that are due during the measurement.
    pub(super) fn measured(self) -> Range<u64> {
        let due_before = |ns: u64| {
            let all = u128::from(ns) * u128::from(self.rate);
            all.div_ceil(SECOND_NS * u128::from(self.burst)) as u64 * self.burst
        };
        due_before(self.warmup_ns)..due_before(self.end_ns())
    }

    const fn end_ns(self) -> u64 {
        self.warmup_ns + self.duration_ns
    }

    fn deadline_ns(self) -> u64 {
        self.end_ns() + (self.duration_ns / GRACE_DIVISOR).max(LEAST_GRACE_NS)
    }
}

/// The progress of one rate. A cluster answers in order, so a message is lost once a later one has
/// been answered.
#[derive(Debug)]
pub(super) struct Step {
    schedule: Schedule,
    measured: Range<u64>,
    sent: u64,
    /// The time at which the next message is due.
    next_due_ns: u64,
    /// The index after the last message that was answered.
    resolved: u64,
    answered: u64,
    /// The number of responses that have arrived during the measurement.
    responses: u64,
    last_response_ns: u64,
    last_send_ns: u64,
    has_ended: bool,
}

/// Whether the cluster has kept up with a rate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Sustained,
    /// The measurement was interrupted.
    Incomplete,
    Missed {
        unsent: u64,
        lost: u64,
        late_ns: u64,
    },
}

impl Step {
    pub(super) fn new(schedule: Schedule) -> Self {
        Self {
            schedule,
            measured: schedule.measured(),
            sent: 0,
            next_due_ns: 0,
            resolved: 0,
            answered: 0,
            responses: 0,
            last_response_ns: 0,
            last_send_ns: 0,
            has_ended: false,
        }
    }

    pub(super) const fn schedule(&self) -> Schedule {
        self.schedule
    }

    /// Returns whether the next message must be sent now.
    pub(super) fn is_due(&self, now_ns: u64) -> bool {
        self.next_due_ns <= now_ns && self.is_sending(now_ns)
    }

    fn is_sending(&self, now_ns: u64) -> bool {
        self.sent < self.measured.end && now_ns <= self.schedule.deadline_ns()
    }

    pub(super) fn on_sent(&mut self, now_ns: u64) {
        self.sent += 1;
        (self.next_due_ns, self.last_send_ns) = (self.schedule.due_ns(self.sent), now_ns);
    }

    /// Takes the response to a message, and passes the latency of each measured message that it
    /// resolves to `record`. That includes the lost ones before it, or a failover would not show.
    pub(super) fn on_response(&mut self, index: u64, now_ns: u64, mut record: impl FnMut(u64)) {
        if !(self.resolved..self.sent).contains(&index) {
            return;
        }
        for resolved in self.resolved.max(self.measured.start)..=index {
            record(now_ns - self.schedule.due_ns(resolved));
        }
        (self.resolved, self.last_response_ns) = (index + 1, now_ns);
        self.answered += u64::from(index >= self.measured.start);
        self.responses +=
            u64::from((self.schedule.warmup_ns..self.schedule.end_ns()).contains(&now_ns));
    }

    /// Passes to `record` how long each measured message without a response has been due, whether or
    /// not it was sent. Otherwise a cluster that has died would show only its good latencies.
    pub(super) fn record_unanswered(&self, now_ns: u64, mut record: impl FnMut(u64)) {
        for index in self.resolved.max(self.measured.start)..self.measured.end {
            record(now_ns.saturating_sub(self.schedule.due_ns(index)));
        }
    }

    /// Returns the number of measured messages that were answered.
    pub(super) const fn answered(&self) -> u64 {
        self.answered
    }

    /// Returns the responses per second during the measurement, also to messages of the warm-up.
    pub(super) fn achieved_rate(&self) -> u64 {
        let end_ns = if self.has_ended {
            u64::MAX
        } else {
            self.last_response_ns
        };
        let elapsed_ns = end_ns
            .saturating_sub(self.schedule.warmup_ns)
            .clamp(1, self.schedule.duration_ns);
        (u128::from(self.responses) * SECOND_NS / u128::from(elapsed_ns)) as u64
    }

    /// Ends the step if nothing is left to send, and all responses have arrived or none has for
    /// `timeout_ns`. Returns whether it has ended.
    pub(super) fn try_end(&mut self, now_ns: u64, timeout_ns: u64) -> bool {
        let is_silent = now_ns >= self.last_response_ns.max(self.last_send_ns) + timeout_ns;
        self.has_ended = !self.is_sending(now_ns) && (self.resolved == self.sent || is_silent);
        self.has_ended
    }

    pub(super) fn verdict(&self) -> Verdict {
        let sent = self.sent.saturating_sub(self.measured.start);
        let (unsent, lost) = (
            self.measured.end - self.measured.start - sent,
            sent - self.answered,
        );
        let is_late = self.last_response_ns > self.schedule.deadline_ns();
        if !self.has_ended {
            Verdict::Incomplete
        } else if unsent > 0 || lost > 0 || is_late {
            let late_ns = if is_late {
                self.last_response_ns - self.schedule.end_ns()
            } else {
                0
            };
            Verdict::Missed {
                unsent,
                lost,
                late_ns,
            }
        } else {
            Verdict::Sustained
        }
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Sustained => f.write_str("sustained"),
            Self::Incomplete => f.write_str("incomplete"),
            Self::Missed {
                unsent,
                lost,
                late_ns,
            } => {
                let reasons = [
                    (unsent > 0).then(|| format!("{} not sent", grouped(unsent))),
                    (lost > 0).then(|| format!("{} lost", grouped(lost))),
                    (late_ns > 0).then(|| format!("{} behind at the end", time(late_ns))),
                ];
                let reasons: Vec<_> = reasons.into_iter().flatten().collect();
                write!(f, "not sustained: {}", reasons.join(", "))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    const MS: u64 = 1_000_000;
    const SCHEDULE: Schedule = Schedule {
        rate: 100,
        burst: 1,
        warmup_ns: 100 * MS,
        duration_ns: 1_000 * MS,
    };

    /// Runs a step in virtual time. `accepts` says whether an offer succeeds in a millisecond, and
    /// `delay_ms` how long a message takes, unless it is lost. Returns the latencies in milliseconds.
    fn run(
        schedule: Schedule,
        accepts: impl Fn(u64) -> bool,
        delay_ms: impl Fn(u64) -> Option<u64>,
    ) -> (String, Vec<u64>) {
        let (mut step, mut latencies) = (Step::new(schedule), Vec::new());
        let mut in_flight = VecDeque::new();
        for ms in 0.. {
            while step.is_due(ms * MS) && accepts(ms) {
                in_flight.extend(delay_ms(step.sent).map(|delay| (ms + delay, step.sent)));
                step.on_sent(ms * MS);
            }
            while let Some(&(_, index)) = in_flight.front().filter(|(at, _)| *at <= ms) {
                in_flight.pop_front();
                step.on_response(index, ms * MS, |ns| latencies.push(ns / MS));
            }
            assert_eq!(step.verdict(), Verdict::Incomplete);
            if step.try_end(ms * MS, 5_000 * MS) {
                step.record_unanswered(ms * MS, |ns| latencies.push(ns / MS));
                break;
            }
        }
        (step.verdict().to_string(), latencies)
    }

    #[test]
    fn the_warm_up_is_not_measured() {
        let delay_ms = |index| Some(if index < 10 { 9 } else { 2 });
        let (verdict, latencies) = run(SCHEDULE, |_| true, delay_ms);
        assert_eq!((verdict.as_str(), latencies), ("sustained", vec![2; 100]));
    }

    #[test]
    fn a_stall_counts_for_every_message_that_was_due_during_it() {
        let (verdict, latencies) = run(SCHEDULE, |ms| !(500..540).contains(&ms), |_| Some(1));
        assert_eq!(verdict, "sustained");
        assert_eq!(latencies[39..45], [1, 41, 31, 21, 11, 1]);
    }

    #[test]
    fn the_messages_of_a_burst_are_due_together() {
        let schedule = Schedule {
            burst: 30,
            ..SCHEDULE
        };
        assert_eq!(schedule.measured(), 30..120);
        assert_eq!(
            [29, 30, 59, 60].map(|it| schedule.due_ns(it) / MS),
            [0, 300, 300, 600]
        );
    }

    #[test]
    fn a_rate_is_missed_if_messages_are_not_sent_or_lost_or_late() {
        let unsent = run(SCHEDULE, |ms| ms < 600, |_| Some(1)).0;
        assert_eq!(unsent, "not sustained: 50 not sent");
        let lost = run(SCHEDULE, |_| true, |index| (index % 50 != 9).then_some(1)).0;
        assert_eq!(lost, "not sustained: 2 lost");
        let late = run(SCHEDULE, |_| true, |index| Some(index * 10)).0;
        assert_eq!(late, "not sustained: 1.08 s behind at the end");
    }

    #[test]
    fn the_messages_after_the_last_response_count_until_the_step_ends() {
        let sent = run(SCHEDULE, |_| true, |index| (index < 60).then_some(1)).1;
        assert_eq!(
            (sent.len(), sent[49], sent[50], sent[99]),
            (100, 1, 5_490, 5_000)
        );
        let unsent = run(SCHEDULE, |ms| ms < 600, |_| Some(1)).1;
        assert_eq!((unsent.len(), unsent[49], unsent[50]), (100, 1, 601));
    }

    #[test]
    fn a_repeated_or_unknown_response_is_ignored() {
        let mut step = Step::new(Schedule {
            warmup_ns: 0,
            ..SCHEDULE
        });
        step.on_sent(0);
        let mut latencies = Vec::new();
        for index in [1, 0, 0] {
            step.on_response(index, 7, |ns| latencies.push(ns));
        }
        assert_eq!((latencies, step.answered()), (vec![7], 1));
    }

    #[test]
    fn a_lost_message_counts_until_a_later_one_is_answered() {
        let delay_ms = |index| (!(50..53).contains(&index)).then_some(1);
        let (verdict, latencies) = run(SCHEDULE, |_| true, delay_ms);
        assert_eq!(verdict, "not sustained: 3 lost");
        assert_eq!(latencies[39..44], [1, 31, 21, 11, 1]);
    }

    #[test]
    fn the_achieved_rate_counts_the_responses_during_the_measurement() {
        let mut step = Step::new(SCHEDULE);
        for index in 0..60 {
            step.on_sent(index * 20 * MS);
            step.on_response(index, index * 20 * MS, |_| {});
            if index == 55 {
                assert_eq!(step.achieved_rate(), 50, "before the end");
            }
        }
        assert!(step.try_end(2_000 * MS, MS));
        assert_eq!(step.achieved_rate(), 50);
    }
}
