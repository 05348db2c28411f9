//! The histograms of the stages of a commit. They have the buckets of an HDR histogram with two significant digits, in
//! words that one thread writes and any process reads.
//!
//! The memory has the ids of the cluster and of the member plus one, each stage's sum in nanoseconds, and the counts.

use hdrhistogram::Histogram;
use taranis_runtime::mem::Region;

/// The names of the stages, in the order of a message's way.
pub const STAGES: [&str; 4] = ["ingress", "record", "quorum", "apply"];
/// Longer times count as this one, which is over two minutes.
const LONGEST_NS: u64 = (1 << 37) - 1;
/// The buckets of each power of two. The first two such ranges have the same width.
const HALF: usize = 128;
const BUCKETS: usize = index_of(LONGEST_NS) + 1;
const SUMS_AT: usize = 16;
const COUNTS_AT: usize = SUMS_AT + 8 * STAGES.len();

const fn index_of(ns: u64) -> usize {
    let shift = (ns | 255).ilog2() - 7;
    shift as usize * HALF + (ns >> shift) as usize
}

const fn lowest_of(index: usize) -> u64 {
    let shift = (index / HALF).saturating_sub(1);
    ((index - shift * HALF) as u64) << shift
}

/// The shared memory of all stages.
#[derive(Debug)]
pub(crate) struct StageCounts(pub(super) Region);

impl StageCounts {
    pub(super) const LENGTH: usize = COUNTS_AT + 8 * STAGES.len() * BUCKETS;

    fn load(&self, at: usize) -> i64 {
        self.0.word64(at).map_or(0, |it| it.load_relaxed())
    }

    fn add(&self, at: usize, value: i64) {
        if let Ok(word) = self.0.word64(at) {
            word.store_relaxed(word.load_relaxed().wrapping_add(value));
        }
    }

    /// Takes the histograms for a member. Returns `None` if another one in this process has them.
    pub(crate) fn claim(self, cluster_id: i32, member_id: i32) -> Option<Self> {
        let is_first = self
            .0
            .word64(8)
            .ok()?
            .compare_and_set(0, i64::from(member_id) + 1);
        is_first.then(|| self.add(0, cluster_id.into()))?;
        Some(self)
    }

    /// Returns the ids of that member's cluster and its own.
    pub(crate) fn owner(&self) -> Option<[i64; 2]> {
        Some([self.load(0), self.load(8).wrapping_sub(1)]).filter(|it| it[1] >= 0)
    }

    pub(crate) fn record(&self, stage: usize, ns: i64) {
        let index = index_of(ns.max(0).unsigned_abs().min(LONGEST_NS));
        self.add(COUNTS_AT + 8 * (stage * BUCKETS + index), 1);
        self.add(SUMS_AT + 8 * stage, ns.max(0));
    }

    pub(crate) fn sum_ns(&self, stage: usize) -> i64 {
        self.load(SUMS_AT + 8 * stage)
    }

    /// Returns the buckets of all stages that have samples, each with its number and its count.
    pub(crate) fn buckets(&self) -> impl Iterator<Item = (u16, u64)> {
        let all = (0..STAGES.len() * BUCKETS).map(|at| (at as u16, self.load(COUNTS_AT + 8 * at)));
        all.filter(|it| it.1 > 0)
            .map(|(at, count)| (at, count.unsigned_abs()))
    }
}

/// The times that sampled messages have spent in each of the [`STAGES`], in nanoseconds.
#[derive(Clone, Debug)]
pub struct StageTimes(pub [Histogram<u64>; STAGES.len()]);

impl Default for StageTimes {
    fn default() -> Self {
        let empty = |_| Histogram::new_with_max(LONGEST_NS, 2).expect("these bounds are valid");
        Self(STAGES.map(empty))
    }
}

impl StageTimes {
    pub(crate) fn of(buckets: impl IntoIterator<Item = (u16, u64)>) -> Self {
        let mut times = Self::default();
        for (at, count) in buckets {
            if let Some(stage) = times.0.get_mut(usize::from(at) / BUCKETS) {
                // No sum of such counts overflows.
                stage.saturating_record_n(lowest_of(usize::from(at) % BUCKETS), count.min(1 << 48));
            }
        }
        times
    }

    /// Adds what a member has sampled between two readings. If its counts have fallen, it has restarted, and
    /// everything is new.
    pub fn add_between(&mut self, earlier: Option<&Self>, later: &Self) {
        for (at, (own, later)) in self.0.iter_mut().zip(&later.0).enumerate() {
            let mut added = later.clone();
            if earlier.is_some_and(|it| added.subtract(&it.0[at]).is_err()) {
                added = later.clone();
            }
            own.add(added).expect("all stages have the same bounds");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_buckets_are_those_of_the_library() {
        let (counts, mut expected) = (
            StageCounts(Region::heap(StageCounts::LENGTH)),
            StageTimes::default(),
        );
        let mut rng = taranis_runtime::cycle::Rng::with_seed(1);
        for _ in 0..20_000 {
            let (stage, ns) = (rng.usize(..4), rng.i64(0..) >> rng.u32(20..63));
            counts.record(stage, ns);
            expected.0[stage]
                .record(ns.unsigned_abs().min(LONGEST_NS))
                .unwrap();
        }
        assert_eq!(StageTimes::of(counts.buckets()).0, expected.0);
    }

    #[test]
    fn a_restarted_member_counts_from_zero() {
        let (few, many) = (StageTimes::of([(1, 5)]), StageTimes::of([(1, 7), (3, 1)]));
        for (earlier, later, count) in [(&few, &many, 3), (&many, &few, 5)] {
            let mut added = StageTimes::default();
            added.add_between(Some(earlier), later);
            assert_eq!(added.0[0].len(), count);
        }
    }
}
