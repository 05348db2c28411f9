//! A line chart of latencies.

use std::error::Error;

use plotters::{element::DashedPathElement, prelude::*};
use taranis_cluster::admin::output::grouped;

use crate::picture::{COLOURS, FONT, SIZE, chart_on, draw_legend, tick_label, ticks};

/// The width of the area with the curves, and the average width of a character, in pixels.
const WIDTH: f64 = SIZE.0 as f64 - 120.0;
const CHARACTER: f64 = 7.5;
/// The width of the legend without its labels, in pixels.
const LEGEND: f64 = 64.0;
const MISSED: &str = "not sustained";

/// A place on the horizontal axis, and its latency. A point without one interrupts its curve.
pub(crate) type Point = (f64, Option<u64>);

/// A chart with a linear horizontal axis, and latency on a logarithmic vertical one.
pub(crate) struct Chart {
    pub(crate) title: &'static str,
    pub(crate) x_title: &'static str,
    pub(crate) x_label: fn(&f64) -> String,
    pub(crate) curves: Vec<Curve>,
    /// The label of the thick vertical lines, and their places.
    pub(crate) marks: (&'static str, Vec<f64>),
    /// The places at which thin vertical lines divide the chart, and the title of what follows each.
    pub(crate) sections: Vec<(f64, String)>,
    /// The points of rates that were not sustained, where that differs between the curves.
    pub(crate) crosses: Vec<Point>,
}

pub(crate) struct Curve {
    pub(crate) label: String,
    /// An index into `COLOURS`.
    pub(crate) colour: usize,
    pub(crate) stroke: Stroke,
    pub(crate) points: Vec<Point>,
}

#[derive(Clone, Copy)]
pub(crate) enum Stroke {
    Solid,
    Dashed,
    Dotted,
}

impl Stroke {
    /// Returns the lengths of a dash and of a gap in pixels, unless the line is solid.
    const fn pattern(self) -> Option<(i32, i32)> {
        match self {
            Self::Solid => None,
            Self::Dashed => Some((8, 4)),
            Self::Dotted => Some((2, 4)),
        }
    }
}

impl Curve {
    /// Returns solid curves in different colours.
    pub(crate) fn solid(curves: Vec<(&str, Vec<Point>)>) -> Vec<Self> {
        let curve = |(colour, (label, points)): (usize, (&str, _))| Self {
            label: label.to_owned(),
            colour,
            stroke: Stroke::Solid,
            points,
        };
        curves.into_iter().enumerate().map(curve).collect()
    }
}

impl Chart {
    /// Returns a chart of latency against rate, with the rates that were not sustained.
    pub(crate) fn by_rate(curves: Vec<(&str, Vec<Point>)>, missed: Vec<f64>) -> Self {
        Self {
            title: "Latency by rate",
            x_title: "messages per second",
            x_label: |rate| grouped(*rate as u64),
            curves: Curve::solid(curves),
            marks: (MISSED, missed),
            sections: Vec::new(),
            crosses: Vec::new(),
        }
    }

    /// Draws the chart. Returns `None` if no point has a latency.
    pub(crate) fn svg(&self) -> Option<String> {
        let points = || self.curves.iter().flat_map(|curve| &curve.points);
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
        // The horizontal axis is longer than the data, to leave room for the legend.
        let labels = self.curves.iter().map(|it| it.label.chars().count());
        let legend = LEGEND + CHARACTER * labels.fold(MISSED.len(), usize::max) as f64;
        let right = right * WIDTH / (WIDTH - legend);
        // Drawing into a `String` cannot fail.
        self.draw(&mut svg, right, ticks).ok()?;
        Some(svg)
    }

    /// Returns the line of each section's title. It is the first in which the title fits.
    fn title_lines(&self, right: f64) -> Vec<i32> {
        let mut ends = Vec::new();
        let line = |(x, title): &(f64, String)| {
            let free = ends.iter().position(|end| end <= x).unwrap_or(ends.len());
            ends.resize(ends.len().max(free + 1), 0.0);
            ends[free] = x + (title.len() + 1) as f64 * CHARACTER * right / WIDTH;
            free as i32
        };
        self.sections.iter().map(line).collect()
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
        for ((x, title), line) in self.sections.iter().zip(self.title_lines(right)) {
            let (area, top) = (chart.plotting_area(), (*x, greatest));
            area.draw(&PathElement::new([(*x, least), top], BLACK))?;
            let title = Text::new(title.clone(), (5, 5 + 16 * line), (FONT, 15));
            area.draw(&(EmptyElement::at(top) + title))?;
        }
        let place = |(x, ns): &Point| Some((*x, ((*ns)? as f64).clamp(least, greatest)));
        for curve in &self.curves {
            let (colour, points) = (COLOURS[curve.colour], &curve.points);
            let style = colour.stroke_width(2);
            let parts = points.split(|(_, ns)| ns.is_none());
            let parts = parts.map(|part| part.iter().filter_map(place).collect::<Vec<_>>());
            if let Some((dash, gap)) = curve.stroke.pattern() {
                chart
                    .draw_series(parts.map(|it| DashedPathElement::new(it, dash, gap, style)))?
                    .label(&curve.label)
                    .legend(move |(x, y)| {
                        DashedPathElement::new([(x, y), (x + 20, y)], dash, gap, style)
                    });
            } else {
                chart
                    .draw_series(parts.map(|it| PathElement::new(it, style)))?
                    .label(&curve.label)
                    .legend(legend(style));
            }
            let dots = points.iter().filter_map(place);
            chart.draw_series(dots.map(|at| Circle::new(at, 2, colour.filled())))?;
        }
        if !self.crosses.is_empty() {
            let crosses = self.crosses.iter().filter_map(place);
            chart
                .draw_series(crosses.map(|at| Cross::new(at, 5, BLACK)))?
                .label(MISSED)
                .legend(|(x, y)| Cross::new((x + 10, y), 5, BLACK));
        }
        draw_legend(&mut chart, SeriesLabelPosition::UpperRight)?;
        Ok(area.present()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_titles_of_narrow_sections_do_not_overlap() {
        let mut chart = Chart::by_rate(Vec::new(), Vec::new());
        let places = [0.0, 40.0, 60.0, 80.0, 400.0];
        chart.sections = places.map(|x| (x, "100,000/s".to_owned())).into();
        assert_eq!(chart.title_lines(WIDTH), [0, 1, 2, 0, 0]);
    }
}
