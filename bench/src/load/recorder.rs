//! Measures one rate in real time, and holds its result.

use std::{fmt, time::Duration};

use super::{
    intervals::{Intervals, Summary},
    schedule::nanoseconds,
    step::{Outcome, RateRun, Verdict},
};
use crate::{error::BenchError, measured::Trips, stopwatch::Stopwatch};

/// Says when the requests of one rate are due, and records their latencies. No method blocks.
///
/// Requests are numbered from 0 across all rates of a [`Sweep`](super::Sweep), so a late response to an
/// earlier rate is ignored, as a repeated one is. Responses may arrive in any order.
#[non_exhaustive]
pub struct Recorder {
    step: RateRun,
    intervals: Intervals,
    clock: Stopwatch,
    /// The latest reading of the clock.
    now_ns: u64,
    /// The number of this rate's first request.
    first: u64,
    leader_changes: Vec<u64>,
}

impl Recorder {
    pub(super) fn start(step: RateRun, intervals: Intervals, first: u64) -> Self {
        Self {
            step,
            intervals,
            clock: Stopwatch::new(),
            now_ns: 0,
            first,
            leader_changes: Vec::new(),
        }
    }

    fn read_clock(&mut self) -> u64 {
        self.now_ns = self.clock.ns();
        self.intervals.advance(self.now_ns);
        self.now_ns
    }

    /// Returns the number of the next request, if it is due. It stays due until [`Self::on_sent`].
    pub fn due(&mut self) -> Option<u64> {
        let now_ns = self.read_clock();
        self.step.is_due(now_ns).then(|| self.next_number())
    }

    pub(super) const fn next_number(&self) -> u64 {
        self.first + self.step.sent()
    }

    /// Notes that the request which was due has been sent.
    pub fn on_sent(&mut self) {
        self.step.on_sent(self.now_ns);
    }

    /// Records the latency of a request whose response has just arrived.
    pub fn on_response(&mut self, number: u64) {
        self.on_reply(number, Outcome::Answered);
    }

    /// Like [`Self::on_response`], but counts the request as rejected instead of answered.
    pub fn on_rejection(&mut self, number: u64) {
        self.on_reply(number, Outcome::Rejected);
    }

    fn on_reply(&mut self, number: u64, outcome: Outcome) {
        if let Some(index) = number.checked_sub(self.first) {
            let now_ns = self.read_clock();
            let record = |ns| self.intervals.record(ns);
            self.step.on_reply(index, outcome, now_ns, record);
        }
    }

    /// Counts the requests before `number` that have no reply as lost, and ends their latencies.
    /// If your service answers in order, call this before you record each reply.
    pub fn on_lost_before(&mut self, number: u64) {
        let index = number.saturating_sub(self.first);
        if self.step.awaits_before(index) {
            let now_ns = self.read_clock();
            let record = |ns| self.intervals.record(ns);
            self.step.on_lost_before(index, now_ns, record);
        }
    }

    /// Notes a change of leader, for the table and the chart over time. The chart shows one during the
    /// warm-up at the start of the rate.
    pub fn on_new_leader(&mut self) {
        let warmup_ns = self.step.schedule().warmup_ns;
        let since_ns = self.read_clock().saturating_sub(warmup_ns);
        self.leader_changes.push(since_ns);
    }

    /// Notes that a new leader will answer none of the requests so far.
    pub(super) fn on_failover(&mut self) {
        let now_ns = self.read_clock();
        self.step.on_failover(now_ns);
    }

    /// Ends the rate if nothing is left to send, and all replies have arrived or none has for
    /// `timeout`. The missing ones are then lost. Returns whether the rate has ended.
    pub fn try_end(&mut self, timeout: Duration) -> bool {
        let now_ns = self.read_clock();
        let record = |ns| self.intervals.record(ns);
        self.step.try_end(now_ns, nanoseconds(timeout), record)
    }

    /// Returns whether the result would have any latencies.
    pub(super) const fn has_latencies(&self) -> bool {
        self.intervals.has_latencies()
    }

    pub(super) fn finish(self) -> Result<RateResult, BenchError> {
        Ok(RateResult {
            summary: self.intervals.finish(&self.step.verdict().to_string())?,
            step: self.step,
            leader_changes: self.leader_changes,
        })
    }
}

impl fmt::Debug for Recorder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("Recorder");
        fields.field("step", &self.step).finish_non_exhaustive()
    }
}

/// The result for one rate. It leaves out the requests of the warm-up.
#[derive(Debug)]
#[non_exhaustive]
pub struct RateResult {
    pub(super) step: RateRun,
    pub(super) summary: Summary,
    /// The times of the leader changes, from the start of the measurement.
    pub(super) leader_changes: Vec<u64>,
}

impl RateResult {
    /// Returns the scheduled requests per second.
    pub const fn rate(&self) -> u64 {
        self.step.schedule().rate
    }

    /// Returns the latencies. Those of lost and unsent requests end when they were given up, because
    /// a service that has died would otherwise show only its good latencies.
    pub const fn latencies(&self) -> &Trips {
        &self.summary.all
    }

    /// Returns the number of requests that had a response.
    pub const fn answered(&self) -> u64 {
        self.step.count(Outcome::Answered)
    }

    /// Returns the number of requests that were rejected.
    pub const fn rejected(&self) -> u64 {
        self.step.count(Outcome::Rejected)
    }

    /// Returns the number of requests that were sent, but had no reply.
    pub const fn lost(&self) -> u64 {
        self.step.count(Outcome::Lost)
    }

    /// Returns whether every request was sent and had a reply, and the last reply came no later than
    /// 2% of the duration, or 100 ms, after the end. It is false if all replies were rejections.
    pub fn is_sustained(&self) -> bool {
        self.step.verdict() == Verdict::Sustained
    }
}
