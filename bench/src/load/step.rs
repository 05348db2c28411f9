//! Which messages of one rate are due, and what has become of them. All times count from the start
//! of the rate's warm-up.

use std::{collections::VecDeque, fmt, mem, ops::Range};

use taranis_cluster::admin::output::{grouped, time};

use super::schedule::{SECOND_NS, Schedule};

pub(super) const SUSTAINED: &str = "sustained";
/// How far a reply may overtake others without an allocation.
const OVERTAKING: usize = 1 << 16;
/// How long a former leader may be silent before its replies are given up. After a leadership transfer,
/// they can arrive later than the news of its successor.
const FORMER_LEADER_NS: u64 = 250_000_000;

/// The progress of one rate. Each method with a `record` passes it the latency of every measured
/// message that it settles.
#[derive(Debug)]
pub(super) struct RateRun {
    schedule: Schedule,
    measured: Range<u64>,
    sent: u64,
    /// The time at which the next message is due.
    next_due_ns: u64,
    /// The index of the first message that has no outcome.
    oldest: u64,
    /// Whether each message from `oldest` on has an outcome, up to the last one that has.
    settled: VecDeque<bool>,
    /// The number of measured messages with each outcome.
    counts: [u64; 3],
    /// The number of replies that have arrived during the measurement.
    responses: u64,
    /// The number of messages of the warm-up with each outcome that have got it after the warm-up.
    late_counts: [u64; 3],
    last_response_ns: u64,
    last_send_ns: u64,
    /// For each failover, the number of messages that were sent before it, and its time.
    failovers: Vec<(u64, u64)>,
    has_ended: bool,
}

/// What has become of a message that was sent.
#[derive(Clone, Copy, Debug)]
pub(super) enum Outcome {
    Answered,
    Rejected,
    Lost,
}

/// Whether the cluster has kept up with a rate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Sustained,
    /// The measurement was interrupted.
    Incomplete,
    /// The service has rejected every message, so the rate says nothing about its work.
    AllRejected,
    Missed {
        unsent: u64,
        lost: u64,
        late_ns: u64,
    },
}

/// Why a rate has measured no work of the service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NoResponse {
    OnlyRejections,
    NoReply,
}

impl RateRun {
    pub(super) fn new(schedule: Schedule) -> Self {
        Self {
            schedule,
            measured: schedule.measured(),
            sent: 0,
            next_due_ns: 0,
            oldest: 0,
            settled: VecDeque::with_capacity(OVERTAKING),
            counts: [0; 3],
            responses: 0,
            late_counts: [0; 3],
            last_response_ns: 0,
            last_send_ns: 0,
            failovers: Vec::new(),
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

    pub(super) const fn sent(&self) -> u64 {
        self.sent
    }

    pub(super) fn on_sent(&mut self, now_ns: u64) {
        if self.is_due(now_ns) {
            self.sent += 1;
            (self.next_due_ns, self.last_send_ns) = (self.schedule.due_ns(self.sent), now_ns);
        }
    }

    /// Takes the reply to a message, unless that is unknown or has an outcome already.
    pub(super) fn on_reply(
        &mut self,
        index: u64,
        outcome: Outcome,
        now_ns: u64,
        mut record: impl FnMut(u64),
    ) {
        if self.settle(index, outcome, now_ns, &mut record) {
            let measurement = self.schedule.warmup_ns..self.schedule.end_ns();
            self.responses += u64::from(measurement.contains(&now_ns));
            self.last_response_ns = now_ns;
        }
    }

    /// Returns whether a message before `index` awaits its reply.
    pub(super) fn awaits_before(&self, index: u64) -> bool {
        self.oldest < index.min(self.sent)
    }

    /// Notes a new leader that will answer none of the messages so far.
    pub(super) fn on_failover(&mut self, now_ns: u64) {
        self.failovers.push((self.sent, now_ns));
    }

    /// Returns the time of the first failover after a message was sent.
    fn failover_after(&self, index: u64) -> Option<u64> {
        let failover = self.failovers.iter().find(|(sent, _)| index < *sent);
        failover.map(|(_, at_ns)| *at_ns)
    }

    /// Gives up the messages before `index`. They have a latency too, or a failover would not show. It
    /// ends with the failover that has lost them, or else now.
    pub(super) fn on_lost_before(&mut self, index: u64, now_ns: u64, mut record: impl FnMut(u64)) {
        while self.awaits_before(index) {
            let lost_ns = self.failover_after(self.oldest).unwrap_or(now_ns);
            self.settle(self.oldest, Outcome::Lost, lost_ns, &mut record);
        }
    }

    /// Gives a message its outcome, and returns whether it was awaiting one.
    fn settle(
        &mut self,
        index: u64,
        outcome: Outcome,
        now_ns: u64,
        record: &mut impl FnMut(u64),
    ) -> bool {
        if !(self.oldest..self.sent).contains(&index) {
            return false;
        }
        let at = (index - self.oldest) as usize;
        self.settled.resize(self.settled.len().max(at + 1), false);
        if mem::replace(&mut self.settled[at], true) {
            return false;
        }
        while self.settled.front() == Some(&true) {
            self.settled.pop_front();
            self.oldest += 1;
        }
        if index >= self.measured.start {
            self.counts[outcome as usize] += 1;
            record(now_ns.saturating_sub(self.schedule.due_ns(index)));
        } else if now_ns >= self.schedule.warmup_ns {
            self.late_counts[outcome as usize] += 1;
        }
        true
    }

    /// Returns the number of measured messages with an outcome.
    pub(super) const fn count(&self, outcome: Outcome) -> u64 {
        self.counts[outcome as usize]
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

    /// Ends the step if nothing is left to send, and all replies have arrived or none has for
    /// `timeout_ns`. The wait is shorter if only a former leader can still reply. Returns whether it has
    /// ended.
    ///
    /// Each message without a reply then counts for as long as it has been due, whether or not it was
    /// sent. Otherwise a cluster that has died would show only its good latencies.
    pub(super) fn try_end(
        &mut self,
        now_ns: u64,
        timeout_ns: u64,
        mut record: impl FnMut(u64),
    ) -> bool {
        if self.has_ended || self.is_sending(now_ns) {
            return self.has_ended;
        }
        let mut end_ns = now_ns;
        if self.oldest < self.sent {
            let failover_ns = self.failover_after(self.sent - 1);
            let (since_ns, wait_ns) = match failover_ns {
                Some(at_ns) => (at_ns, timeout_ns.min(FORMER_LEADER_NS)),
                None => (self.last_send_ns, timeout_ns),
            };
            if now_ns.saturating_sub(since_ns.max(self.last_response_ns)) < wait_ns {
                return false;
            }
            end_ns = failover_ns.map_or(now_ns, |it| it.max(self.schedule.deadline_ns()));
        }
        self.has_ended = true;
        self.on_lost_before(self.sent, now_ns, &mut record);
        for index in self.unsent() {
            record(end_ns.saturating_sub(self.schedule.due_ns(index)));
        }
        true
    }

    fn unsent(&self) -> Range<u64> {
        self.sent.max(self.measured.start)..self.measured.end
    }

    /// Says why the measurement has no response, if it has none. An overloaded cluster may spend all of
    /// it on the messages of the warm-up, so those count if no other was sent.
    pub(super) fn no_response(&self) -> Option<NoResponse> {
        let counts = match self.sent > self.measured.start {
            true => self.counts,
            false => self.late_counts,
        };
        match [Outcome::Answered, Outcome::Rejected].map(|it| counts[it as usize]) {
            [0, 0] => Some(NoResponse::NoReply),
            [0, _] => Some(NoResponse::OnlyRejections),
            _ => None,
        }
    }

    pub(super) fn verdict(&self) -> Verdict {
        let unsent = self.measured.end - self.unsent().start;
        let lost = self.count(Outcome::Lost);
        let is_late = self.last_response_ns > self.schedule.deadline_ns();
        if !self.has_ended {
            Verdict::Incomplete
        } else if self.no_response() == Some(NoResponse::OnlyRejections) && lost == 0 {
            Verdict::AllRejected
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
            Self::Sustained => f.write_str(SUSTAINED),
            Self::Incomplete => f.write_str("incomplete"),
            Self::AllRejected => f.write_str("not sustained: all were rejected"),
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
        let (mut step, mut latencies) = (RateRun::new(schedule), Vec::new());
        let mut in_flight = VecDeque::new();
        for ms in 0.. {
            while step.is_due(ms * MS) && accepts(ms) {
                in_flight.extend(delay_ms(step.sent).map(|delay| (ms + delay, step.sent)));
                step.on_sent(ms * MS);
            }
            while let Some(&(_, index)) = in_flight.front().filter(|(at, _)| *at <= ms) {
                in_flight.pop_front();
                let mut record = |ns| latencies.push(ns / MS);
                step.on_lost_before(index, ms * MS, &mut record);
                step.on_reply(index, Outcome::Answered, ms * MS, record);
            }
            assert_eq!(step.verdict(), Verdict::Incomplete);
            if step.try_end(ms * MS, 5_000 * MS, |ns| latencies.push(ns / MS)) {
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
        let mut step = RateRun::new(Schedule {
            warmup_ns: 0,
            ..SCHEDULE
        });
        step.on_sent(0);
        let mut latencies = Vec::new();
        for index in [1, 0, 0] {
            step.on_reply(index, Outcome::Answered, 7, |ns| latencies.push(ns));
        }
        assert_eq!((latencies, step.count(Outcome::Answered)), (vec![7], 1));
    }

    #[test]
    fn replies_in_any_order_count_once_and_rejections_are_not_lost() {
        use Outcome::{Answered, Lost, Rejected};
        let mut step = RateRun::new(Schedule {
            warmup_ns: 0,
            duration_ns: 50 * MS,
            ..SCHEDULE
        });
        // Only five are scheduled.
        (0..7).for_each(|_| step.on_sent(40 * MS));
        let mut latencies = Vec::new();
        let mut record = |ns| latencies.push(ns / MS);
        for (index, outcome) in [(3, Answered), (3, Rejected), (0, Rejected), (2, Answered)] {
            step.on_reply(index, outcome, 50 * MS, &mut record);
        }
        step.on_lost_before(4, 60 * MS, &mut record);
        step.on_reply(1, Answered, 61 * MS, &mut record);
        assert!(!step.try_end(62 * MS, u64::MAX, &mut record));
        step.on_reply(4, Rejected, 70 * MS, &mut record);
        assert!((0..2).all(|_| step.try_end(70 * MS, u64::MAX, &mut record)));
        assert_eq!(latencies, [20, 50, 30, 50, 30]);
        assert_eq!(
            [Answered, Rejected, Lost].map(|it| step.count(it)),
            [2, 2, 1]
        );
        assert_eq!(step.verdict().to_string(), "not sustained: 1 lost");
    }

    #[test]
    fn a_lost_message_counts_until_a_later_one_is_answered() {
        let delay_ms = |index| (!(50..53).contains(&index)).then_some(1);
        let (verdict, latencies) = run(SCHEDULE, |_| true, delay_ms);
        assert_eq!(verdict, "not sustained: 3 lost");
        assert_eq!(latencies[39..44], [1, 31, 21, 11, 1]);
    }

    /// Returns a step whose leader has answered 100 messages, and has died with five more.
    fn before_a_late_failover() -> RateRun {
        let mut step = RateRun::new(SCHEDULE);
        for index in 0..105 {
            step.on_sent(index * 10 * MS);
            if index < 100 {
                step.on_reply(index, Outcome::Answered, index * 10 * MS, |_| {});
            }
        }
        step
    }

    #[test]
    fn after_a_failover_at_the_end_no_latency_includes_the_timeout() {
        let (mut step, mut latencies) = (before_a_late_failover(), Vec::new());
        let mut record = |ns| latencies.push(ns / MS);
        assert!(!step.try_end(1_299 * MS, 8_000 * MS, &mut record));
        step.on_failover(1_300 * MS);
        assert!(!step.try_end(1_310 * MS, 8_000 * MS, &mut record));
        // The former leader's reply still counts.
        step.on_reply(100, Outcome::Answered, 1_320 * MS, &mut record);
        assert!(step.try_end(1_320 * MS + FORMER_LEADER_NS, 8_000 * MS, &mut record));
        assert_eq!(
            latencies,
            [320, 290, 280, 270, 260, 250, 240, 230, 220, 210]
        );
        let verdict = step.verdict().to_string();
        assert!(
            verdict.starts_with("not sustained: 5 not sent, 4 lost"),
            "{verdict}"
        );
    }

    #[test]
    fn a_lost_message_counts_until_its_own_failover_and_a_later_one_has_the_whole_timeout() {
        let (mut step, mut latencies) = (before_a_late_failover(), Vec::new());
        let mut record = |ns| latencies.push(ns / MS);
        for at_ms in [1_100, 1_150] {
            step.on_failover(at_ms * MS);
            step.on_sent(at_ms * MS);
        }
        assert!(!step.try_end(5_000 * MS, 8_000 * MS, &mut record));
        step.on_lost_before(106, 5_000 * MS, &mut record);
        assert_eq!(latencies, [100, 90, 80, 70, 60, 100]);
    }

    #[test]
    fn a_rate_of_nothing_but_rejections_is_not_sustained() {
        let mut step = RateRun::new(SCHEDULE);
        for index in 0..110 {
            step.on_sent(index * 10 * MS);
            step.on_reply(index, Outcome::Rejected, index * 10 * MS, |_| {});
        }
        assert!(step.try_end(1_100 * MS, MS, |_| {}));
        assert_eq!(
            step.verdict().to_string(),
            "not sustained: all were rejected"
        );
    }

    #[test]
    fn a_rate_has_a_response_only_if_one_arrives_after_the_warm_up() {
        use NoResponse::{NoReply, OnlyRejections};
        use Outcome::{Answered, Lost, Rejected};
        // A message is sent every `interval_ms`, and has its reply a little after the next one is due.
        let run = |interval_ms: u64, outcome: fn(u64) -> Outcome| {
            let mut step = RateRun::new(SCHEDULE);
            for (index, ms) in (0..).zip((0..1_100).step_by(interval_ms as usize)) {
                step.on_sent(ms * MS);
                step.on_reply(index, outcome(index), (ms + 11) * MS, |_| {});
            }
            assert!(step.try_end(9_000 * MS, MS, |_| {}));
            step.no_response()
        };
        // The warm-up has ten messages.
        assert_eq!(run(10, |it| if it == 60 { Answered } else { Lost }), None);
        let stops_accepting = run(10, |it| if it < 10 { Answered } else { Rejected });
        assert_eq!(stops_accepting, Some(OnlyRejections));
        let with_a_loss = run(10, |it| if it == 60 { Lost } else { Rejected });
        assert_eq!(with_a_loss, Some(OnlyRejections));
        let hangs = run(10, |it| if it < 10 { Answered } else { Lost });
        assert_eq!(hangs, Some(NoReply));
        // Under this much back pressure, only messages of the warm-up are sent.
        assert_eq!(run(200, |_| Answered), None);
        assert_eq!(run(200, |_| Rejected), Some(OnlyRejections));
        assert_eq!(run(2_000, |_| Answered), Some(NoReply));
    }

    #[test]
    fn the_achieved_rate_counts_the_responses_during_the_measurement() {
        let mut step = RateRun::new(SCHEDULE);
        for index in 0..60 {
            step.on_sent(index * 20 * MS);
            step.on_reply(index, Outcome::Answered, index * 20 * MS, |_| {});
            if index == 55 {
                assert_eq!(step.achieved_rate(), 50, "before the end");
            }
        }
        assert!(step.try_end(2_000 * MS, MS, |_| {}));
        assert_eq!(step.achieved_rate(), 50);
    }
}
