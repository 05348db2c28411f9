//! Draws latency distributions, as block characters for a terminal and as percentile curves in SVG.

use std::{error::Error, fmt::Write as _, iter};

use hdrhistogram::Histogram;
use plotters::{coord::Shift, prelude::*};
use taranis_cluster::admin::output::time;

/// The number of logarithmic buckets between the lowest and highest latency in a text chart.
const STEPS: usize = 60;
/// The minimum number of samples for which a distribution is drawn.
pub(crate) const LEAST: u64 = 50;
const BLOCKS: [char; 9] = [' ', '▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
const LABEL: usize = 26;

/// The width and height of the SVG chart.
pub(crate) const SIZE: (u32, u32) = (900, 480);
pub(crate) const FONT: &str = "sans-serif";
pub(crate) const COLOURS: [RGBColor; 8] = [
    RGBColor(0xc0, 0x39, 0x2b),
    RGBColor(0x2c, 0x3e, 0x50),
    RGBColor(0x29, 0x80, 0xb9),
    RGBColor(0x16, 0xa0, 0x85),
    RGBColor(0x8e, 0x44, 0xad),
    RGBColor(0xe6, 0x7e, 0x22),
    RGBColor(0x7f, 0x8c, 0x8d),
    RGBColor(0xb7, 0x95, 0x0b),
];
/// The ticks of the percentile axis. At `n`, one in `n` samples is slower than the curve.
const ONE_IN: [f64; 6] = [1.0, 2.0, 10.0, 100.0, 1e3, 1e4];
/// The highest percentile that is drawn, as a number of nines (99.99 %).
const NINES: f64 = 4.0;
const POINTS: u32 = 120;
/// The maximum number of ticks on the latency axis, unless it needs more for its powers of ten.
const TICKS_MAX: usize = 12;

/// A labelled latency histogram.
pub(crate) type Curve<'a> = (&'a str, Histogram<u64>);

fn distributions(mut curves: Vec<Curve<'_>>) -> Vec<Curve<'_>> {
    curves.retain(|(_, times)| times.len() >= LEAST);
    curves
}

/// Returns the lowest minimum and the highest 99.99th percentile of the histograms.
fn range(times: &[Curve<'_>]) -> Option<(f64, f64)> {
    let least = times.iter().map(|(_, times)| times.min()).min()?.max(1);
    let greatest = times
        .iter()
        .map(|(_, times)| times.value_at_quantile(0.9999))
        .max()?;
    Some((least as f64, greatest.max(least + 1) as f64))
}

/// Draws each latency histogram as one line of block characters.
pub(crate) fn text(title: &str, curves: Vec<Curve<'_>>) -> String {
    let mut text = String::new();
    let times = distributions(curves);
    let Some((least, greatest)) = range(&times) else {
        return text;
    };
    let edge = |step: usize| least * (greatest / least).powf(step as f64 / STEPS as f64);
    // Writing to a `String` cannot fail.
    let _ = writeln!(
        text,
        "\n{title}, from {} to {}\n",
        time(least as u64),
        time(greatest as u64)
    );
    for (label, times) in &times {
        let counts: Vec<_> = (0..STEPS)
            .map(|step| {
                times.count_between(
                    edge(step) as u64 + u64::from(step > 0),
                    edge(step + 1) as u64,
                )
            })
            .collect();
        let most = counts.iter().copied().max().unwrap_or(0).max(1) as f64;
        let blocks: String = counts
            .iter()
            .map(|count| BLOCKS[(*count as f64 / most * 8.0).ceil() as usize])
            .collect();
        let _ = writeln!(text, "    {label:LABEL$}|{blocks}|");
    }
    text
}

/// Draws each histogram as a curve of latency by percentile. Both axes are logarithmic, with the
/// percentile axis stretched towards 100 %.
pub(crate) fn svg(title: &str, curves: Vec<Curve<'_>>) -> Option<String> {
    let times = distributions(curves);
    let (least, greatest) = range(&times)?;
    let mut svg = String::new();
    // Drawing into a `String` cannot fail.
    draw(&mut svg, title, &times, ticks(least, greatest)).ok()?;
    Some(svg)
}

fn draw(
    svg: &mut String,
    title: &str,
    times: &[Curve<'_>],
    ticks: Vec<f64>,
) -> Result<(), Box<dyn Error>> {
    let (least, greatest) = (ticks[0], ticks[ticks.len() - 1]);
    let percentiles = (1.0..10_f64.powf(NINES)).log_scale();
    let area = SVGBackend::with_string(svg, SIZE).into_drawing_area();
    area.fill(&WHITE)?;
    let mut chart = chart_on(&area, title).build_cartesian_2d(
        percentiles.with_key_points(ONE_IN.to_vec()),
        (least..greatest).log_scale().with_key_points(ticks),
    )?;
    chart
        .configure_mesh()
        .label_style((FONT, 15))
        .x_desc("percentile")
        .y_desc("latency")
        .x_label_formatter(&|one_in| format!("{} %", (1e4 - 1e4 / one_in).round() / 100.0))
        .y_label_formatter(&|ns| tick_label(*ns))
        .draw()?;
    for ((label, times), colour) in times.iter().zip(COLOURS.iter().cycle()) {
        let points = (0..=POINTS).map(|point| {
            let one_in = 10_f64.powf(f64::from(point) / f64::from(POINTS) * NINES);
            let ns = times.value_at_quantile(1.0 - one_in.recip()) as f64;
            (one_in, ns.clamp(least, greatest))
        });
        let style = colour.stroke_width(2);
        chart
            .draw_series(LineSeries::new(points, style))?
            .label(*label)
            .legend(move |(x, y)| PathElement::new([(x, y), (x + 20, y)], style));
    }
    draw_legend(&mut chart, SeriesLabelPosition::UpperLeft)?;
    Ok(area.present()?)
}

/// Begins a chart with a title, and with room for the labels of its axes.
pub(crate) fn chart_on<'a, 'b, 'c>(
    area: &'a DrawingArea<SVGBackend<'c>, Shift>,
    title: &str,
) -> ChartBuilder<'a, 'b, SVGBackend<'c>> {
    let mut builder = ChartBuilder::on(area);
    builder
        .caption(title, (FONT, 20))
        .margin(12)
        .margin_right(36)
        .x_label_area_size(48)
        .y_label_area_size(72);
    builder
}

pub(crate) fn draw_legend<'a, 'b: 'a>(
    chart: &mut ChartContext<'a, SVGBackend<'b>, impl CoordTranslate>,
    position: SeriesLabelPosition,
) -> Result<(), Box<dyn Error>> {
    Ok(chart
        .configure_series_labels()
        .position(position)
        .label_font((FONT, 15))
        .background_style(WHITE.mix(0.85))
        .draw()?)
}

/// Returns round values that span the range from `least` to `greatest`: the multiples 1, 2 and 5 of
/// the powers of ten, or only those powers if the range is wide.
pub(crate) fn ticks(least: f64, greatest: f64) -> Vec<f64> {
    let spanning = |multiples: &[f64]| {
        let powers = iter::successors(Some(1.0), |power| Some(power * 10.0)).take(13);
        let round = powers.flat_map(|power| multiples.iter().map(move |it| it * power));
        let round: Vec<f64> = round.collect();
        let first = round.iter().rposition(|it| *it <= least).unwrap_or(0);
        let last = round.iter().position(|it| *it >= greatest);
        round[first..=last.unwrap_or(round.len() - 1)].to_vec()
    };
    let fine = spanning(&[1.0, 2.0, 5.0]);
    if fine.len() <= TICKS_MAX {
        return fine;
    }
    spanning(&[1.0])
}

pub(crate) fn tick_label(ns: f64) -> String {
    let mut units = [(1e9, "s"), (1e6, "ms"), (1e3, "µs")].into_iter();
    let (unit, name) = units.find(|(unit, _)| ns >= *unit).unwrap_or((1.0, "ns"));
    format!("{} {name}", ns / unit)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::measured::Trips;

    fn many(us: &[u64]) -> Histogram<u64> {
        let mut trips = Trips::new();
        us.iter().for_each(|us| trips.record_many(us * 1_000, 100));
        trips.histogram().clone()
    }

    #[test]
    fn ticks_are_round_and_span_the_range() {
        let labels = |least, greatest| {
            let labels = ticks(least, greatest).into_iter().map(tick_label);
            labels.collect::<Vec<_>>().join(", ")
        };
        assert_eq!(labels(310e3, 1_290e3), "200 µs, 500 µs, 1 ms, 2 ms");
        assert_eq!(labels(500.0, 501.0), "500 ns, 1 µs");
        let wide = "10 ns, 100 ns, 1 µs, 10 µs, 100 µs, 1 ms, 10 ms";
        assert_eq!(labels(25.0, 3e6), wide);
    }

    #[test]
    fn text_in_a_chart_is_escaped() {
        let svg = svg("a <b>", vec![("c & d", many(&[5]))]).unwrap();
        assert!(svg.contains("a &lt;b&gt;") && svg.contains("c &amp; d"));
    }

    #[test]
    fn each_contender_has_its_line_and_its_curve() {
        let curves = vec![("taranis", many(&[5, 9])), ("C driver", many(&[40]))];
        let svg = svg("Round trip", curves.clone()).unwrap();
        let is_curve = |line: &&str| line.matches(',').count() > POINTS as usize;
        assert_eq!(svg.lines().filter(is_curve).count(), 2);
        assert!(!svg.contains("NaN") && !svg.contains("inf"), "{svg}");
        let text = text("Round trip", curves);
        assert_eq!(text.matches('█').count(), 3, "{text}");
        let line = text.lines().last().unwrap();
        assert!(line.contains("C driver") && line.ends_with("█|"), "{text}");
    }
}
