//! A line chart of latencies.

use std::error::Error;

use plotters::prelude::*;
use taranis_cluster::command_line::grouped;

use crate::picture::{COLOURS, FONT, SIZE, chart_on, draw_legend, tick_label, ticks};

/// The factor by which the horizontal axis is longer than the data, to leave room for the legend.
const WIDENING: f64 = 1.25;

/// A place on the horizontal axis, and its latency. A point without one interrupts its curve.
pub(crate) type Point = (f64, Option<u64>);

/// A chart with a linear horizontal axis, and latency on a logarithmic vertical one.
pub(crate) struct Chart {
    pub(crate) title: &'static str,
    pub(crate) x_title: &'static str,
    pub(crate) x_label: fn(&f64) -> String,
    /// The label of each curve, and its points.
    pub(crate) curves: Vec<(&'static str, Vec<Point>)>,
    /// The label of the vertical lines, and their places.
    pub(crate) marks: (&'static str, Vec<f64>),
}

impl Chart {
    /// Returns a chart of latency against rate, with the rates that were not sustained.
    pub(crate) fn by_rate(curves: Vec<(&'static str, Vec<Point>)>, missed: Vec<f64>) -> Self {
        Self {
            title: "Latency by rate",
            x_title: "messages per second",
            x_label: |rate| grouped(*rate as u64),
            curves,
            marks: ("not sustained", missed),
        }
    }

    /// Draws the chart. Returns `None` if no point has a latency.
    pub(crate) fn svg(&self) -> Option<String> {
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
