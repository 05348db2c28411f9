//! Draws latency against rate, and latency over time.

use taranis_cluster::admin::output::grouped;

use super::{RateResult, intervals::INTERVAL_NS, step::Verdict};
use crate::chart::{Chart, Curve};

/// The most points per curve over time. A point of a longer run shows the highest of its intervals.
const POINTS: usize = 800;

/// Draws percentiles against the rate. Returns `None` if no response was measured.
pub(super) fn by_rate(results: &[RateResult]) -> Option<String> {
    let mut results: Vec<_> = results.iter().collect();
    results.sort_by_key(|it| it.rate());
    let rate = |it: &RateResult| it.rate() as f64;
    let curve = |(label, quantile)| {
        let point = |it: &&RateResult| {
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
    let missed = results.iter().filter(|it| {
        matches!(
            it.step.verdict(),
            Verdict::Missed { .. } | Verdict::AllRejected
        )
    });
    Chart::by_rate(
        quantiles.map(curve).into(),
        missed.map(|it| rate(it)).collect(),
    )
    .svg()
}

/// Draws the intervals of all rates one after the other. Returns `None` if no response was measured.
pub(super) fn over_time(results: &[RateResult]) -> Option<String> {
    let seconds = |intervals: f64| intervals * INTERVAL_NS as f64 / 1e9;
    let all: usize = results.iter().map(|it| it.summary.intervals.len()).sum();
    let per_point = all.div_ceil(POINTS).max(1);
    let mut chart = Chart {
        title: "Latency over time",
        x_title: "seconds, without the warm-ups",
        x_label: |seconds| format!("{}", (seconds * 100.0).round() / 100.0),
        curves: Curve::solid(["p50", "p99", "max"].map(|it| (it, Vec::new())).into()),
        marks: ("new leader", Vec::new()),
        sections: Vec::new(),
        crosses: Vec::new(),
    };
    let mut start = 0.0;
    for it in results {
        let title = format!("{}/s", grouped(it.rate()));
        chart.sections.push((start, title));
        let changes = it.leader_changes.iter().map(|ns| start + *ns as f64 / 1e9);
        chart.marks.1.extend(changes);
        for (column, curve) in chart.curves.iter_mut().enumerate() {
            // No line joins two rates.
            curve.points.push((start, None));
            for (index, part) in it.summary.intervals.chunks(per_point).enumerate() {
                let middle = seconds((index * per_point) as f64 + part.len() as f64 / 2.0);
                let highest = part.iter().flatten().map(|it| it[column]).max();
                curve.points.push((start + middle, highest));
            }
        }
        start += seconds(it.summary.intervals.len() as f64);
    }
    chart.svg()
}
