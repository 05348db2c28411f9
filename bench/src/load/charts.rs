//! Draws latency against rate, and latency over time.

use std::error::Error;

use plotters::prelude::*;
use taranis_cluster::command_line::grouped;

use super::{Measured, intervals::INTERVAL_NS, step::Verdict};
use crate::picture::{COLOURS, FONT, SIZE, chart_on, draw_legend, tick_label, ticks};

/// The most points per curve over time. A point of a longer run shows the highest of its intervals.
const POINTS: usize = 800;
/// The factor by which the horizontal axis is longer than the data, to leave room for the legend.
const WIDENING: f64 = 1.25;

/// A place on the horizontal axis, and its latency. A point without one interrupts its curve.
type Point = (f64, Option<u64>);

/// A chart with a linear horizontal axis, and latency on a logarithmic vertical one.
struct Chart {
    title: &'static str,
    x_title: &'static str,
    x_label: fn(&f64) -> String,
    /// The label of each curve, and its points.
    curves: Vec<(&'static str, Vec<Point>)>,
    /// The label of the vertical lines, and their places.
    marks: (&'static str, Vec<f64>),
}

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
    let chart = Chart {
        title: "Latency by rate",
        x_title: "messages per second",
        x_label: |rate| grouped(*rate as u64),
        curves: quantiles.map(curve).into(),
        marks: ("not sustained", missed.map(|it| rate(it)).collect()),
    };
    chart.svg()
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

impl Chart {
    fn svg(&self) -> Option<String> {
        let points = || self.curves.iter().flat_map(|(_, points)| points);
        let latencies = || points().filter_map(|(_, ns)| *ns);
        let (least, greatest) = (latencies().min()?.max(1), latencies().max()?);
        let right = points()
            .map(|(x, _)| x)
            .chain(&self.marks.1)
            .fold(0.0, |a, b| b.max(a));
        let (mut svg, ticks) = (
            String::new(),
            ticks(least as f64, greatest.max(least + 1) as f64),
        );
        // Drawing into a `String` cannot fail.
        self.draw(&mut svg, right * WIDENING, ticks).ok()?;
        Some(svg)
    }

    fn draw(&self, svg: &mut String, right: f64, ticks: Vec<f64>) -> Result<(), Box<dyn Error>> {
        let (least, greatest) = (ticks[0], ticks[ticks.len() - 1]);
        let area = SVGBackend::with_string(svg, SIZE).into_drawing_area();
        area.fill(&WHITE)?;
        let latencies = (least..greatest).log_scale().with_key_points(ticks);
        let mut chart = chart_on(&area, self.title).build_cartesian_2d(0.0..right, latencies)?;
        chart
            .configure_mesh()
            .label_style((FONT, 15))
            .x_max_light_lines(0)
            .x_desc(self.x_title)
            .y_desc("latency")
            .x_label_formatter(&self.x_label)
            .y_label_formatter(&|ns| tick_label(*ns))
            .draw()?;
        let legend =
            |style: ShapeStyle| move |(x, y)| PathElement::new([(x, y), (x + 20, y)], style);
        if let (label, places @ [_, ..]) = (self.marks.0, &self.marks.1[..]) {
            let style = BLACK.mix(0.25).stroke_width(6);
            let line = |x: &f64| PathElement::new([(*x, least), (*x, greatest)], style);
            chart
                .draw_series(places.iter().map(line))?
                .label(label)
                .legend(legend(style));
        }
        for ((label, points), colour) in self.curves.iter().zip(COLOURS) {
            let place = |(x, ns): &Point| Some((*x, ((*ns)? as f64).clamp(least, greatest)));
            let (parts, style) = (points.split(|(_, ns)| ns.is_none()), colour.stroke_width(2));
            let line = |part: &[_]| {
                PathElement::new(part.iter().filter_map(place).collect::<Vec<_>>(), style)
            };
            chart
                .draw_series(parts.map(line))?
                .label(*label)
                .legend(legend(style));
            let dots = points.iter().filter_map(place);
            chart.draw_series(dots.map(|at| Circle::new(at, 2, colour.filled())))?;
        }
        draw_legend(&mut chart, SeriesLabelPosition::UpperRight)?;
        Ok(area.present()?)
    }
}
