//! Samples where a message's time goes on the leader.
//!
//! A sample is the last log entry of a duty cycle. Each stage ends in the first duty cycle of the
//! consensus module that sees its position reached, and the next stage begins there.
//!
//! One sample in each millisecond counts in the histograms, also while earlier ones wait. A long stall would otherwise
//! count no more than one fast commit. Others are taken while none is on its way, so that no slow commit goes
//! unnoticed. Those end with their commit, because a duty cycle for their last stage would cost too much.

use std::collections::VecDeque;

use taranis_runtime::{
    clock::Now,
    invoker::{SlowEntry, SlowKind, SlowLog},
    mem::counters::ReadableCounter,
};

use super::statistics::CommitLatency;
use crate::{
    consensus::protocol::Common,
    module::{
        component::Resources, context::SERVICES_MAX, services::replays::subscribers,
        sessions::LastMessage,
    },
    timings::{Timings, stages::StageCounts},
};

/// The minimum interval between two samples that count in the histograms.
const SAMPLE_INTERVAL_NS: i64 = 1_000_000;
/// The maximum number of samples that are on their way.
const SAMPLES_MAX: usize = 1_024;
/// An earlier arrival is no timestamp of a driver, but a client's own reserved value.
const INGRESS_MAX_NS: i64 = 60_000_000_000;

#[derive(Debug)]
struct Sample {
    position: i64,
    session: i64,
    is_counted: bool,
    /// The time in the ingress, or 0 if that is unknown.
    ingress_ns: i64,
    /// When it was appended, recorded and committed.
    at_ns: [i64; 3],
    /// The member that has completed its quorum, or -1.
    follower: i32,
}

/// The samples that are on their way.
#[derive(Debug)]
pub(crate) struct Stages {
    latency: CommitLatency,
    /// Where the stages are shown. Without it, as in a simulation, each sample ends with its commit.
    shared: Option<(StageCounts, SlowLog)>,
    samples: VecDeque<Sample>,
    /// How many of those are recorded, and how many are committed.
    recorded: usize,
    committed: usize,
    /// The position of the last sample, or `None` if this member did not lead in the last duty cycle.
    sampled: Option<i64>,
    /// The end of the log in the last duty cycle.
    appended: i64,
    next_sample_ns: i64,
    /// The positions of the services in the leader's log.
    services: Vec<ReadableCounter>,
}

impl Stages {
    pub(crate) fn new() -> Self {
        Self {
            latency: CommitLatency::default(),
            shared: None,
            samples: VecDeque::with_capacity(SAMPLES_MAX),
            recorded: 0,
            committed: 0,
            sampled: None,
            appended: 0,
            next_sample_ns: i64::MIN,
            services: Vec::with_capacity(SERVICES_MAX),
        }
    }

    /// Shows the stages and the slow commits in `timings`, unless another member does.
    pub(crate) fn share(&mut self, timings: &Timings, cluster_id: i32, member_id: i32) {
        let counts = timings
            .stages()
            .and_then(|it| it.claim(cluster_id, member_id));
        self.shared = counts.and_then(|it| Some((it, timings.add_log(&["commits"])?)));
    }

    pub(super) const fn latency(&self) -> &CommitLatency {
        &self.latency
    }

    /// Returns whether the oldest sample has ended.
    #[inline]
    pub(crate) fn has_input(&self) -> bool {
        let has_applied = |position| {
            (self.services.iter()).all(|it| it.get_if_alive().is_none_or(|it| it >= position))
        };
        self.committed > 0
            && (self.samples.front()).is_some_and(|it| !it.is_counted || has_applied(it.position))
    }

    /// Takes and advances samples at the end of a duty cycle. `now` is the system's time.
    #[inline]
    pub(crate) fn on_duty_cycle(&mut self, all: &mut Resources, now: Now) {
        let Some(log) = all
            .leader_log
            .publisher_mut()
            .filter(|_| all.election.leads())
        else {
            return self.clear();
        };
        let (appended, last) = (log.position(), log.take_last());
        if !self.samples.is_empty() {
            let reached = [all.recording.recorded().position(), all.bound.position()];
            self.advance(reached, now.mono_ns, |position| {
                follower_of(all.election.common(), position)
            });
        }
        if self.sample(appended, last, now) && self.services.is_empty() && self.shared.is_some() {
            self.find_services(all);
        }
    }

    /// Drops the samples of a leadership term, whose entries may be replaced.
    #[inline]
    fn clear(&mut self) {
        self.samples.clear();
        self.services.clear();
        (self.recorded, self.committed, self.sampled) = (0, 0, None);
    }

    /// Samples the end of the log if that is due, and returns whether the sample counts in the histograms.
    #[inline]
    fn sample(&mut self, appended: i64, last: LastMessage, now: Now) -> bool {
        let has_grown = std::mem::replace(&mut self.appended, appended) < appended;
        let is_counted = has_grown && now.mono_ns >= self.next_sample_ns;
        let is_due = appended > *self.sampled.get_or_insert(appended)
            && (is_counted || self.committed == self.samples.len() && self.shared.is_some());
        if is_due {
            self.begin(appended, last, is_counted, now);
        }
        is_due && is_counted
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

    #[inline]
    fn begin(&mut self, position: i64, last: LastMessage, is_counted: bool, now: Now) {
        if self.samples.len() == SAMPLES_MAX {
            // A service that is behind must not end the sampling of commits.
            let Some(newest) = self.committed.checked_sub(1) else {
                return;
            };
            self.samples.remove(newest);
            (self.recorded, self.committed) = (self.recorded - 1, newest);
        }
        if is_counted {
            self.next_sample_ns = now.mono_ns.saturating_add(SAMPLE_INTERVAL_NS);
        }
        let ingress_ns = now.epoch_ns.saturating_sub(last.arrived_ns);
        self.sampled = Some(position);
        self.samples.push_back(Sample {
            position,
            session: last.session_id,
            is_counted,
            ingress_ns: if (0..INGRESS_MAX_NS).contains(&ingress_ns) {
                ingress_ns
            } else {
                0
            },
            at_ns: [now.mono_ns; 3],
            follower: -1,
        });
    }

    #[inline]
    fn advance(
        &mut self,
        [recorded, committed]: [i64; 2],
        now_ns: i64,
        follower_of: impl Fn(i64) -> i32,
    ) {
        while let Some(it) = self
            .samples
            .get_mut(self.recorded)
            .filter(|it| it.position <= recorded)
        {
            it.at_ns[1] = now_ns;
            self.recorded += 1;
        }
        while self.committed < self.recorded
            && let Some(it) = self
                .samples
                .get_mut(self.committed)
                .filter(|it| it.position <= committed)
        {
            it.at_ns[2] = now_ns;
            if it.is_counted {
                self.latency.record(now_ns - it.at_ns[0]);
            }
            if now_ns > it.at_ns[1] {
                it.follower = follower_of(it.position);
            }
            self.committed += 1;
        }
        while self.has_input()
            && let Some(sample) = self.samples.pop_front()
        {
            (self.recorded, self.committed) = (self.recorded - 1, self.committed - 1);
            self.end(&sample, now_ns);
        }
    }

    #[inline]
    fn end(&mut self, it: &Sample, now_ns: i64) {
        let Some((counts, slow)) = &mut self.shared else {
            return;
        };
        let [appended_ns, recorded_ns, committed_ns] = it.at_ns;
        let ended_ns = if it.is_counted { now_ns } else { committed_ns };
        let stages_ns = [
            it.ingress_ns,
            recorded_ns - appended_ns,
            committed_ns - recorded_ns,
            ended_ns - committed_ns,
        ];
        if it.is_counted {
            let known = stages_ns
                .into_iter()
                .enumerate()
                .skip((it.ingress_ns == 0).into());
            known.for_each(|(stage, ns)| counts.record(stage, ns));
        }
        slow.offer(it.ingress_ns + ended_ns - appended_ns, appended_ns, || {
            SlowEntry {
                kind: SlowKind::Commit,
                who: it.follower.into(),
                position: it.position,
                session: it.session,
                stages_ns,
                ..SlowEntry::default()
            }
        });
    }
}

/// Returns the member that has last reported `position`, or -1.
fn follower_of(common: &Common, position: i64) -> i32 {
    let has_it = |id| {
        common.other_ids().any(|it| it == id)
            && common
                .evidence_of(id)
                .is_some_and(|it| it.position >= position)
    };
    let reached = common.members.iter().filter(|it| has_it(it.id));
    reached.max_by_key(|it| it.heard_ns).map_or(-1, |it| it.id)
}

#[cfg(test)]
mod tests {
    use taranis_runtime::{mem::Region, testing::allocations};

    use super::*;

    const MS: i64 = 1_000_000;

    fn stages() -> (Stages, Timings) {
        let timings = Timings::default();
        timings.set(Region::heap(Timings::LENGTH));
        let mut stages = Stages::new();
        stages.share(&timings, 0, 0);
        (stages, timings)
    }

    /// Returns the stages of a leader whose log is empty.
    fn leading() -> Stages {
        let mut stages = Stages::new();
        update(&mut stages, 0, 0, 0);
        stages
    }

    fn update(stages: &mut Stages, appended: i64, committed: i64, now_ns: i64) {
        stages.advance([committed; 2], now_ns, |_| -1);
        stages.sample(appended, LastMessage::default(), at(now_ns));
    }

    fn at(mono_ns: i64) -> Now {
        let epoch_ns = 2 * INGRESS_MAX_NS + mono_ns;
        Now { mono_ns, epoch_ns }
    }

    #[test]
    fn a_commits_latency_lasts_from_its_append_to_the_commit_of_its_last_byte() {
        let mut stages = leading();
        update(&mut stages, 96, 0, 5 * MS);
        // This append is too soon after the first to be sampled.
        update(&mut stages, 192, 95, 5 * MS + 50_000);
        update(&mut stages, 192, 96, 5 * MS + 100_000);
        update(&mut stages, 192, 192, 9 * MS);
        assert_eq!(stages.latency.filled(), [(100_000, 1)]);
        assert_eq!(stages.latency.sum_ns(), 100_000);
    }

    #[test]
    fn a_stall_counts_once_for_each_millisecond() {
        let mut stages = leading();
        let capacity = stages.samples.capacity();
        for ms in 1..=2_000 {
            update(&mut stages, ms * 96, 0, ms * MS);
        }
        assert_eq!(stages.samples.capacity(), capacity);
        update(&mut stages, 2_000 * 96, 2_000 * 96, 2_000 * MS);
        assert_eq!(
            stages.latency.filled(),
            [(1_000 * MS, 25), (10_000 * MS, 999)]
        );
    }

    #[test]
    fn samples_of_an_earlier_term_are_dropped() {
        let mut stages = leading();
        update(&mut stages, 960, 0, 0);
        stages.clear();
        update(&mut stages, 96, 0, 59_000 * MS);
        update(&mut stages, 1_920, 0, 60_000 * MS);
        update(&mut stages, 1_920, 1_920, 60_001 * MS);
        assert_eq!(stages.latency.filled(), [(MS, 1)]);
    }

    #[test]
    fn commits_are_sampled_while_all_other_samples_wait_for_a_service() {
        let mut stages = leading();
        for _ in 0..SAMPLES_MAX {
            stages.begin(96, LastMessage::default(), false, at(0));
        }
        (stages.recorded, stages.committed) = (SAMPLES_MAX, SAMPLES_MAX);
        stages.sample(192, LastMessage::default(), at(0));
        update(&mut stages, 192, 192, MS);
        assert_eq!(stages.latency.filled(), [(MS, 1)]);
    }

    #[test]
    fn each_stage_begins_where_the_one_before_has_ended() {
        let (mut stages, timings) = stages();
        let last = LastMessage {
            session_id: 7,
            arrived_ns: at(70).epoch_ns,
        };
        stages.begin(96, last, true, at(100));
        for (reached, now_ns) in [([0, 0], 150), ([96, 0], 300), ([96, 96], 40_300)] {
            stages.advance(reached, now_ns, |_| 2);
        }
        assert_eq!(
            [0, 1, 2, 3].map(|it| timings.stages().unwrap().sum_ns(it)),
            [30, 200, 40_000, 0]
        );
        let found = timings.findings().remove(0);
        assert_eq!((found.entry.position, found.entry.session), (96, 7));
        assert!(found.cause.starts_with("follower 2"), "{found:?}");
    }

    #[test]
    fn a_message_without_a_timestamp_has_no_ingress_and_a_stall_allocates_nothing() {
        let (mut stages, timings) = stages();
        let count = allocations(|| {
            for position in 0..2 * SAMPLES_MAX as i64 {
                stages.begin(position, LastMessage::default(), true, at(0));
            }
            stages.advance([i64::MAX; 2], 1_000_000, |_| -1);
        });
        let times = crate::timings::stages::StageTimes::of(timings.stages().unwrap().buckets());
        let all = SAMPLES_MAX as u64;
        assert_eq!(
            (count.here, times.0.map(|it| it.len())),
            (0, [0, all, all, all])
        );
    }
}
