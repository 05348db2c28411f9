//! Sampled histograms of where a message's time goes on the leader (`tuning.stage_histograms`).
//!
//! A sample is the last log entry of a duty cycle. Each stage ends in the first duty cycle of the
//! consensus module that sees its position reached, and the next stage begins there.

use std::collections::VecDeque;

use taranis_runtime::{clock::Now, mem::counters::ReadableCounter};

use super::statistics::{SAMPLE_INTERVAL_NS, SAMPLES_MAX};
use crate::module::{component::Resources, services::replays::subscribers};

/// The names of the stages, in the order of a message's way.
pub(crate) const STAGES: [&str; 4] = ["ingress", "record", "quorum", "apply"];
/// The upper bounds of the buckets, in nanoseconds.
pub(crate) const STAGE_BOUNDS_NS: [i64; 16] = [
    1_000,
    2_500,
    5_000,
    10_000,
    25_000,
    50_000,
    100_000,
    250_000,
    500_000,
    1_000_000,
    2_500_000,
    10_000_000,
    25_000_000,
    100_000_000,
    1_000_000_000,
    i64::MAX,
];
/// The number of values of a stage: the count of each bucket, and then the sum in nanoseconds.
pub(crate) const VALUES_PER_STAGE: usize = STAGE_BOUNDS_NS.len() + 1;

/// The histograms, and the samples that are on their way.
#[derive(Debug)]
pub(crate) struct Stages {
    values: [[i64; VALUES_PER_STAGE]; STAGES.len()],
    /// For each stage after the ingress, the positions that wait in it, and since when.
    waiting: [VecDeque<(i64, i64)>; STAGES.len() - 1],
    /// The end of the log in the last duty cycle, or `None` if this member did not lead.
    appended: Option<i64>,
    next_sample_ns: i64,
    /// The positions of the services in the leader's log.
    services: Vec<ReadableCounter>,
}

impl Stages {
    pub(crate) fn new() -> Self {
        Self {
            values: Default::default(),
            waiting: std::array::from_fn(|_| VecDeque::with_capacity(SAMPLES_MAX)),
            appended: None,
            next_sample_ns: i64::MIN,
            services: Vec::new(),
        }
    }

    /// Returns one value of all stages, which are numbered in sequence.
    pub(crate) fn value(&self, index: usize) -> i64 {
        self.values.as_flattened().get(index).copied().unwrap_or(0)
    }

    /// Returns whether the services have applied a sample.
    pub(crate) fn has_input(&self) -> bool {
        let [.., applying] = &self.waiting;
        applying
            .front()
            .is_some_and(|(position, _)| *position <= self.applied())
    }

    fn applied(&self) -> i64 {
        let positions = self
            .services
            .iter()
            .map(|it| it.get_if_alive().unwrap_or(i64::MIN));
        positions.min().unwrap_or(i64::MIN)
    }

    /// Takes and advances samples at the end of a duty cycle, and returns the number of those that
    /// are complete. `now` is the system's time.
    pub(crate) fn on_duty_cycle(&mut self, all: &mut Resources, now: Now) -> usize {
        let Some(log) = all
            .leader_log
            .publisher_mut()
            .filter(|_| all.election.leads())
        else {
            self.waiting.iter_mut().for_each(VecDeque::clear);
            self.services.clear();
            self.appended = None;
            return 0;
        };
        let (appended, arrived_ns) = (log.position(), log.take_arrival());
        let has_grown = self
            .appended
            .replace(appended)
            .is_some_and(|it| it < appended);
        if has_grown && now.mono_ns >= self.next_sample_ns {
            if self.services.is_empty() {
                self.find_services(all);
            }
            self.begin(appended, arrived_ns, now);
        }
        let recorded = all.recording.recorded().position();
        self.advance(
            [recorded, all.bound.position(), self.applied()],
            now.mono_ns,
        )
    }

    #[cold]
    fn find_services(&mut self, all: &Resources) {
        let counters = all.aeron.counters();
        let log = all
            .leader_log
            .publication()
            .map(|it| (it.session_id(), it.stream_id()));
        let is_service = |id| all.services.acks().clients().any(|it| it == Some(id));
        let found = subscribers(counters)
            .filter(|(stream, it)| Some(*stream) == log && is_service(it.owner_id()));
        self.services
            .extend(found.filter_map(|(_, it)| counters.readable(it.id())));
    }

    /// Takes a sample. `arrived_ns` is the driver's timestamp of its message, or 0 if there is none.
    fn begin(&mut self, position: i64, arrived_ns: i64, now: Now) {
        if self.waiting.iter().map(VecDeque::len).sum::<usize>() == SAMPLES_MAX {
            return;
        }
        self.next_sample_ns = now.mono_ns.saturating_add(SAMPLE_INTERVAL_NS);
        self.waiting[0].push_back((position, now.mono_ns));
        if arrived_ns > 0 {
            record(&mut self.values[0], now.epoch_ns.saturating_sub(arrived_ns));
        }
    }

    /// Ends each stage for the samples up to its position, and returns how many have left the last.
    fn advance(&mut self, reached: [i64; STAGES.len() - 1], now_ns: i64) -> usize {
        let (mut complete, [_, after_ingress @ ..]) = (0, &mut self.values);
        let mut queues = self.waiting.iter_mut().peekable();
        for (reached, values) in reached.into_iter().zip(after_ingress) {
            let Some(queue) = queues.next() else { break };
            while let Some(&(position, since_ns)) = queue.front()
                && position <= reached
            {
                queue.pop_front();
                record(values, now_ns - since_ns);
                match queues.peek_mut() {
                    Some(next) => next.push_back((position, now_ns)),
                    None => complete += 1,
                }
            }
        }
        complete
    }
}

fn record(values: &mut [i64; VALUES_PER_STAGE], time_ns: i64) {
    let [counts @ .., sum_ns] = values;
    let bucket = STAGE_BOUNDS_NS.partition_point(|bound_ns| *bound_ns < time_ns);
    if let Some(count) = counts.get_mut(bucket) {
        *count += 1;
    }
    *sum_ns = sum_ns.saturating_add(time_ns.max(0));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sums(stages: &Stages) -> [i64; 4] {
        stages.values.map(|[.., sum_ns]| sum_ns)
    }

    fn at(mono_ns: i64) -> Now {
        let epoch_ns = 1_000_000 + mono_ns;
        Now { mono_ns, epoch_ns }
    }

    #[test]
    fn each_stage_begins_where_the_one_before_has_ended() {
        let mut stages = Stages::new();
        stages.begin(96, at(70).epoch_ns, at(100));
        assert_eq!(stages.advance([0, 0, 0], 150), 0);
        assert_eq!(stages.advance([96, 0, 0], 300), 0);
        assert_eq!(stages.advance([96, 96, 0], 4_300), 0);
        assert_eq!(stages.advance([96, 96, 96], 4_350), 1);
        assert_eq!(sums(&stages), [30, 200, 4_000, 50]);
        assert_eq!(stages.values[2][..4], [0, 0, 1, 0]);
    }

    #[test]
    fn a_message_without_a_timestamp_has_no_ingress_and_a_stall_keeps_a_bounded_number() {
        let mut stages = Stages::new();
        for position in 0..2 * SAMPLES_MAX as i64 {
            stages.begin(position, 0, at(0));
        }
        assert_eq!(stages.advance([i64::MAX; 3], 1), SAMPLES_MAX);
        assert_eq!(sums(&stages), [0, SAMPLES_MAX as i64, 0, 0]);
        assert_eq!(stages.values[0], [0; VALUES_PER_STAGE]);
    }
}
