//! Draws latency distributions, as block characters for a terminal and as percentile curves in SVG.

use std::fmt::Write as _;

use hdrhistogram::Histogram;
use taranis_cluster::command_line::time;

/// The number of logarithmic buckets between the lowest and highest latency in a text chart.
const STEPS: usize = 60;
/// The minimum number of samples for which a distribution is drawn.
const LEAST: u64 = 50;
const BLOCKS: [char; 9] = [' ', '▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
const LABEL: usize = 26;

/// The width of the SVG chart. The next two constants are its height and margin.
const WIDTH: f64 = 900.0;
const HEIGHT: f64 = 420.0;
const MARGIN: f64 = 60.0;
const COLOURS: [&str; 7] = [
    "#c0392b", "#2c3e50", "#2980b9", "#16a085", "#8e44ad", "#d35400", "#7f8c8d",
];
/// The highest percentile that is drawn, as a number of nines (99.99 %).
const NINES: f64 = 4.0;
const POINTS: u32 = 120;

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
    let x = |nines: f64| MARGIN + nines / NINES * (WIDTH - 2.0 * MARGIN);
    let y = |ns: f64| {
        HEIGHT - MARGIN - (ns / least).ln() / (greatest / least).ln() * (HEIGHT - 2.0 * MARGIN)
    };
    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {WIDTH} {HEIGHT}\" font-family=\"sans-serif\" font-size=\"12\">\n\
         <rect width=\"100%\" height=\"100%\" fill=\"white\"/>\n<text x=\"{MARGIN}\" y=\"24\" font-size=\"16\">{title}</text>\n"
    );
    for (nines, name) in [
        (0.0, "0 %"),
        (1.0, "90 %"),
        (2.0, "99 %"),
        (3.0, "99.9 %"),
        (4.0, "99.99 %"),
    ] {
        let (at, bottom) = (x(nines), HEIGHT - MARGIN);
        let _ = writeln!(
            svg,
            "<path d=\"M{at:.0} {MARGIN}V{bottom}\" stroke=\"#ddd\"/><text x=\"{at:.0}\" y=\"{:.0}\">{name}</text>",
            bottom + 18.0
        );
    }
    for step in 0..=4 {
        let ns = least * (greatest / least).powf(f64::from(step) / 4.0);
        let _ = writeln!(
            svg,
            "<text x=\"4\" y=\"{:.0}\">{}</text>",
            y(ns),
            time(ns as u64)
        );
    }
    for (at, (label, times)) in times.iter().enumerate() {
        let colour = COLOURS[at % COLOURS.len()];
        let points: Vec<_> = (0..=POINTS)
            .map(|point| {
                let nines = f64::from(point) / f64::from(POINTS) * NINES;
                let ns = times.value_at_quantile(1.0 - 0.1_f64.powf(nines)) as f64;
                format!("{:.1},{:.1}", x(nines), y(ns.clamp(least, greatest)))
            })
            .collect();
        let _ = writeln!(
            svg,
            "<polyline fill=\"none\" stroke=\"{colour}\" stroke-width=\"2\" points=\"{}\"/>\
             <text x=\"{:.0}\" y=\"{}\" fill=\"{colour}\">{label}</text>",
            points.join(" "),
            MARGIN + 10.0,
            MARGIN + 16.0 * (at as f64 + 1.0),
        );
    }
    svg.push_str("</svg>\n");
    Some(svg)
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
    fn each_contender_has_its_line_and_its_curve() {
        let curves = vec![("taranis", many(&[5, 9])), ("C driver", many(&[40]))];
        let svg = svg("Round trip", curves.clone()).unwrap();
        assert_eq!(svg.matches("<polyline").count(), 2);
        assert!(!svg.contains("NaN") && !svg.contains("inf"), "{svg}");
        let text = text("Round trip", curves);
        assert_eq!(text.matches('█').count(), 3, "{text}");
        let line = text.lines().last().unwrap();
        assert!(line.contains("C driver") && line.ends_with("█|"), "{text}");
    }
}
