//! Draws latency against rate, and latency over time.

use super::{Measured, intervals::INTERVAL_NS, step::Verdict};
use crate::chart::Chart;

/// The most points per curve over time. A point of a longer run shows the highest of its intervals.
const POINTS: usize = 800;

/// Draws percentiles against the rate. Returns `None` if no response was measured.
pub(super) fn by_rate(results: &[Measured]) -> Option<String> {
    let mut results: Vec<_> = results.iter().collect();
    results.sort_by_key(|it| it.step.schedule().rate);
    let rate = |it: &Measured| it.step.schedule().rate as f64;
    let curve = |(label, quantile)| {
        let point = |it: &&Measured| {
            let all = &it.summary.all;
            (
                rate(it),
                (!all.histogram().is_empty()).then(|| all.at(quantile)),
            )
        };
        (label, results.iter().map(point).collect())
    };
    let quantiles = [
        ("p50", 0.5),
        ("p99", 0.99),
        ("p99.9", 0.999),
        ("p99.99", 0.9999),
    ];
    let missed = results
        .iter()
        .filter(|it| matches!(it.step.verdict(), Verdict::Missed { .. }));
    Chart::by_rate(
        quantiles.map(curve).into(),
        missed.map(|it| rate(it)).collect(),
    )
    .svg()
}

/// Draws the intervals of all rates one after the other. Returns `None` if no response was measured.
pub(super) fn over_time(results: &[Measured]) -> Option<String> {
    let seconds = |ns: u64| ns as f64 / 1e9;
    let (mut intervals, mut changes) = (Vec::new(), Vec::new());
    for it in results {
        let start_ns = intervals.len() as u64 * INTERVAL_NS;
        changes.extend(it.leader_changes.iter().map(|ns| seconds(start_ns + ns)));
        intervals.extend_from_slice(&it.summary.intervals);
    }
    let per_point = intervals.len().div_ceil(POINTS).max(1);
    let curve = |(column, label): (usize, _)| {
        let point = |(index, part): (usize, &[Option<[u64; 3]>])| {
            let middle_ns = (2 * index + 1) as u64 * per_point as u64 * INTERVAL_NS / 2;
            (
                seconds(middle_ns),
                part.iter().flatten().map(|it| it[column]).max(),
            )
        };
        (
            label,
            intervals.chunks(per_point).enumerate().map(point).collect(),
        )
    };
    let chart = Chart {
        title: "Latency over time",
        x_title: "seconds, without the warm-ups",
        x_label: |seconds| format!("{}", (seconds * 100.0).round() / 100.0),
        curves: ["p50", "p99", "max"]
            .into_iter()
            .enumerate()
            .map(curve)
            .collect(),
        marks: ("new leader", changes),
    };
    chart.svg()
}
