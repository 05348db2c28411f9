//! Reads the histograms of `tuning.stage_histograms`, from a driver's counters for `taranis top`, and
//! from the text of `/metrics` for `taranis-bench load`.

use std::collections::BTreeMap;

use taranis_transport::tools::sample::Sample;

use super::cluster::{COUNT_MAX, STAGE_METRIC, is_statistic};
use crate::{
    admin::output::time,
    module::monitoring::{
        stages::{STAGE_BOUNDS_NS, STAGES, VALUES_PER_STAGE},
        statistics::{Key, STAGE_VALUE},
    },
};

const BUCKETS: usize = STAGE_BOUNDS_NS.len();

/// One stage on one member. Stages sort in the order in which a message passes them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StageId {
    /// The id of the member's cluster.
    pub cluster_id: i32,
    index: usize,
    /// The id of the member.
    pub member_id: i32,
}

impl StageId {
    /// Returns the name of the stage.
    pub const fn name(self) -> &'static str {
        STAGES[self.index]
    }
}

/// The times that sampled messages have spent in one stage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StageTimes {
    counts: [u64; BUCKETS],
    sum_ns: u64,
}

impl StageTimes {
    /// Returns the stages of every consensus module on a driver.
    pub fn of_counters(sample: &Sample) -> BTreeMap<StageId, Self> {
        let mut all = BTreeMap::<StageId, Self>::new();
        for counter in sample.of_type(STAGE_VALUE).filter(|it| is_statistic(it)) {
            let Some(key) = Key::decode(&counter.key) else {
                continue;
            };
            let at = usize::try_from(key.parameter).unwrap_or(usize::MAX);
            if at < STAGES.len() * VALUES_PER_STAGE {
                let times = all.entry(StageId {
                    cluster_id: key.cluster_id,
                    index: at / VALUES_PER_STAGE,
                    member_id: key.member_id,
                });
                let times = times.or_default();
                match times.counts.get_mut(at % VALUES_PER_STAGE) {
                    Some(count) => *count = counter.value.clamp(0, COUNT_MAX).unsigned_abs(),
                    None => times.sum_ns = counter.value.max(0).unsigned_abs(),
                }
            }
        }
        all
    }

    /// Returns the stages in the text of `/metrics`. Other lines are ignored.
    pub fn of_metrics(text: &str) -> BTreeMap<StageId, Self> {
        let mut all = BTreeMap::<StageId, Self>::new();
        for (id, series, value) in text.lines().filter_map(parse_line) {
            let times = all.entry(id).or_default();
            match series {
                Series::Sum => times.sum_ns = nanoseconds(value).max(0).unsigned_abs(),
                // The buckets of Prometheus are cumulative, and in ascending order.
                Series::Bucket(at) => {
                    let below: u64 = times.counts[..at].iter().sum();
                    times.counts[at] = (value as u64).saturating_sub(below);
                }
            }
        }
        all
    }

    /// Returns what has been added since an earlier reading. If the counts have fallen, the member
    /// has restarted, and everything is new.
    #[must_use]
    pub fn since(mut self, earlier: &Self) -> Self {
        if (self.counts.iter().zip(earlier.counts)).all(|(now, before)| *now >= before) {
            (self.counts.iter_mut().zip(earlier.counts)).for_each(|(now, before)| *now -= before);
            self.sum_ns = self.sum_ns.saturating_sub(earlier.sum_ns);
        }
        self
    }

    /// Adds the samples of another member.
    pub fn add(&mut self, other: &Self) {
        for (count, more) in self.counts.iter_mut().zip(other.counts) {
            *count = count.saturating_add(more);
        }
        self.sum_ns = self.sum_ns.saturating_add(other.sum_ns);
    }

    /// Returns the number of samples.
    pub fn samples(&self) -> u64 {
        self.counts.into_iter().fold(0, u64::saturating_add)
    }

    /// Returns the exact mean, unless there are no samples.
    pub fn mean_ns(&self) -> Option<u64> {
        self.sum_ns.checked_div(self.samples())
    }

    /// Returns the upper bound of the bucket with a quantile (0 to 1), unless there are no samples.
    pub fn bound_ns(&self, quantile: f64) -> Option<i64> {
        let rank = (quantile * self.samples() as f64).ceil() as u64;
        let (rank, mut seen) = (rank.min(self.samples()).max(1), 0_u64);
        let at = self.counts.iter().position(|count| {
            seen = seen.saturating_add(*count);
            seen >= rank
        })?;
        Some(STAGE_BOUNDS_NS[at])
    }

    /// Formats a result of [`Self::bound_ns`].
    pub fn bound_text(bound_ns: i64) -> String {
        match bound_ns {
            i64::MAX => format!(">{}", time(STAGE_BOUNDS_NS[BUCKETS - 2].unsigned_abs())),
            ns => format!("<{}", time(ns.unsigned_abs())),
        }
    }
}

enum Series {
    Sum,
    Bucket(usize),
}

/// Parses a line such as `NAME_bucket{le="0.001",cluster_id="0",member_id="1",stage="apply"} 7`.
fn parse_line(line: &str) -> Option<(StageId, Series, f64)> {
    let (suffix, rest) = line.strip_prefix(STAGE_METRIC)?.split_once('{')?;
    let (labels, value) = rest.split_once("} ")?;
    let label = |name: &str| {
        let mut pairs = labels.split(',').filter_map(|it| it.split_once('='));
        pairs.find_map(|(key, text)| (key == name).then(|| text.trim_matches('"')))
    };
    let id = StageId {
        cluster_id: label("cluster_id")?.parse().ok()?,
        index: STAGES.iter().position(|it| Some(*it) == label("stage"))?,
        member_id: label("member_id")?.parse().ok()?,
    };
    let series = match suffix {
        "_sum" => Series::Sum,
        "_bucket" => {
            let bound_ns = nanoseconds(label("le")?.parse().ok()?);
            Series::Bucket(STAGE_BOUNDS_NS.binary_search(&bound_ns).ok()?)
        }
        _ => return None,
    };
    let value: f64 = value.trim().parse().ok()?;
    Some((id, series, value.min(COUNT_MAX as f64)))
}

/// Converts seconds. Infinity becomes `i64::MAX`, which is the bound of the last bucket.
fn nanoseconds(seconds: f64) -> i64 {
    (seconds * 1e9).round() as i64
}

#[cfg(test)]
mod tests {
    use super::*;

    fn times(buckets: &[(usize, u64)], sum_ns: u64) -> StageTimes {
        let mut counts = [0; BUCKETS];
        buckets.iter().for_each(|(at, count)| counts[*at] = *count);
        StageTimes { counts, sum_ns }
    }

    #[test]
    fn a_percentile_is_the_bound_of_its_bucket() {
        let times = times(&[(2, 50), (4, 49), (BUCKETS - 1, 1)], 700);
        let texts = [0.0, 0.5, 0.51, 0.99, 1.0]
            .map(|quantile| StageTimes::bound_text(times.bound_ns(quantile).unwrap()));
        let expected = ["<5.00 us", "<5.00 us", "<25.0 us", "<25.0 us", ">1.00 s"];
        assert_eq!(texts, expected);
        assert_eq!(times.mean_ns(), Some(7));
        let empty = StageTimes::default();
        assert_eq!((empty.bound_ns(0.5), empty.mean_ns()), (None, None));
    }

    #[test]
    fn a_restarted_member_counts_from_zero() {
        let (earlier, later) = (times(&[(1, 5)], 50), times(&[(1, 7), (3, 1)], 90));
        assert_eq!(later.since(&earlier), times(&[(1, 2), (3, 1)], 40));
        assert_eq!(earlier.since(&later), earlier);
    }

    #[test]
    fn absurd_metrics_cause_no_overflow() {
        let labels = r#"cluster_id="0",member_id="0",stage="apply""#;
        let line = |(le, value)| format!("{STAGE_METRIC}_bucket{{le=\"{le}\",{labels}}} {value}\n");
        let pairs = [("1.0", "1e300"), ("0.001", "1e300"), ("+Inf", "-4")];
        let read = StageTimes::of_metrics(&pairs.map(line).concat());
        let times = read.values().next().unwrap();
        assert_eq!(times.bound_ns(1.0), Some(1_000_000_000));
    }
}
