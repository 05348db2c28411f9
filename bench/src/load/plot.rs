//! The `plot` command, which draws the results of several runs of `load` in one chart.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use clap::{
    Args,
    builder::{PathBufValueParser, TypedValueParser as _},
};
use taranis_cluster::{admin::output::grouped, program::number};

use super::{
    interval_log::{self, LoggedRate},
    schedule::RATES,
};
use crate::{
    chart::{Chart, Curve, Stroke},
    error::BenchError,
    picture,
    report::write_file,
};

/// The limits of the legend.
const RUNS_MAX: usize = 6;
const LABEL_MAX: usize = 32;
const PERCENTILES: [(&str, f64, Stroke); 3] = [
    ("p50", 0.5, Stroke::Solid),
    ("p99", 0.99, Stroke::Dashed),
    ("p99.9", 0.999, Stroke::Dotted),
];

/// Draw the results of several runs of `load` in one chart.
///
/// The chart shows each run's p50, p99 and p99.9 against the rate. With --rate, or if there is only
/// one rate, it shows all percentiles at that rate.
#[derive(Debug, Args)]
#[command(
    after_help = "Example: taranis-bench plot Taranis=results/taranis Aeron=results/java --out both.svg"
)]
pub struct Plot {
    /// The folders that `load --out` has written. The default label is the folder's name, or as much of its
    /// path as tells it from the others.
    #[arg(value_name = "[LABEL=]DIR", required = true)]
    runs: Vec<String>,
    /// Draw latency against the percentile, at this rate.
    #[arg(long, value_name = "R", value_parser = number::<u64>(RATES))]
    rate: Option<u64>,
    /// The SVG file to write.
    #[arg(long, value_name = "FILE", value_parser = PathBufValueParser::new().try_map(svg_path))]
    out: PathBuf,
}

/// The rates of one folder that have any latencies.
struct Run {
    label: String,
    rates: BTreeMap<u64, LoggedRate>,
}

impl Plot {
    /// Reads the runs, and writes the chart.
    ///
    /// # Errors
    /// Fails if a folder has no results or a damaged one, or if the chart cannot be written.
    pub fn run(&self) -> Result<(), BenchError> {
        let svg = self.read().and_then(|runs| {
            let mut rates = runs.iter().flat_map(|it| it.rates.keys().copied());
            let only = rates.next().filter(|first| rates.all(|it| it == *first));
            match self.rate.or(only) {
                Some(rate) => by_percentile(&runs, rate),
                None => Ok(by_rate(&runs)),
            }
        });
        let svg = svg.map_err(BenchError::Settings)?;
        write_file(&self.out, &svg.expect("every run has latencies"))
    }

    fn read(&self) -> Result<Vec<Run>, String> {
        if self.runs.len() > RUNS_MAX {
            let count = self.runs.len();
            return Err(format!(
                "{count} runs are given; expected at most {RUNS_MAX}"
            ));
        }
        let mut runs = Vec::<Run>::new();
        let given: Vec<_> = self.runs.iter().map(|it| label_and_folder(it)).collect();
        for (at, argument) in self.runs.iter().enumerate() {
            // XML allows no control characters, even if they are escaped.
            let label = label_of(&given, at).replace(char::is_control, " ");
            let rates = read_folder(given[at].1)?;
            if runs.iter().any(|it| it.label == label) {
                return Err(format!(
                    "{argument}: an earlier run has the label `{label}` too; expected LABEL=DIR, with \
                     a different label for each"
                ));
            }
            if !(1..=LABEL_MAX).contains(&label.chars().count()) {
                return Err(format!(
                    "{argument}: its label is `{label}`; expected LABEL=DIR, with a label of 1 to \
                     {LABEL_MAX} characters"
                ));
            }
            runs.push(Run { label, rates });
        }
        Ok(runs)
    }
}

fn svg_path(path: PathBuf) -> Result<PathBuf, &'static str> {
    match path.extension() {
        Some(other) if !other.eq_ignore_ascii_case("svg") => {
            Err("expected a name that ends in .svg, because the chart is in that format")
        }
        _ => Ok(path),
    }
}

fn label_and_folder(argument: &str) -> (Option<&str>, &Path) {
    let whole = Path::new(argument);
    match argument.split_once('=').filter(|_| !whole.is_dir()) {
        Some((label, folder)) => (Some(label), Path::new(folder)),
        None => (None, whole),
    }
}

/// Returns the given label of a run, or else the shortest end of its path that no other run has.
fn label_of(given: &[(Option<&str>, &Path)], at: usize) -> String {
    let label = |index: usize, depth: usize| {
        let (label, folder) = given[index];
        let skipped = folder.iter().count().saturating_sub(depth);
        let end = || PathBuf::from_iter(folder.iter().skip(skipped));
        label.map_or_else(|| end().display().to_string(), str::to_owned)
    };
    let is_distinct = |depth: &usize| {
        (0..given.len()).all(|other| other == at || label(other, *depth) != label(at, *depth))
    };
    let depth = (1..=given[at].1.iter().count() + 1).find(is_distinct);
    label(at, depth.unwrap_or(1))
}

fn read_folder(folder: &Path) -> Result<BTreeMap<u64, LoggedRate>, String> {
    let no_results = |why: &dyn ToString| {
        let (folder, why) = (folder.display(), why.to_string());
        format!("{folder}: {why}; expected a folder that `load --out` has written")
    };
    let mut rates = BTreeMap::new();
    for entry in fs::read_dir(folder).map_err(|error| no_results(&error))? {
        let entry = entry.map_err(|error| no_results(&error))?;
        if let Some(rate) = entry.file_name().to_str().and_then(interval_log::rate_of) {
            let file = fs::read(entry.path()).map_err(|error| error.to_string());
            let logged = file.and_then(|file| interval_log::parse(&file));
            let logged = logged.map_err(|why| format!("{}: {why}", entry.path().display()))?;
            rates.insert(rate, logged);
        }
    }
    rates.retain(|_, it| !it.latencies.histogram().is_empty());
    if rates.is_empty() {
        return Err(no_results(&"it has no rate-N.hlog with latencies"));
    }
    Ok(rates)
}

fn by_rate(runs: &[Run]) -> Option<String> {
    let mut chart = Chart::by_rate(Vec::new(), Vec::new());
    for (colour, run) in runs.iter().enumerate() {
        for (name, quantile, stroke) in PERCENTILES {
            let point =
                |(rate, it): (&u64, &LoggedRate)| (*rate as f64, Some(it.latencies.at(quantile)));
            let missed = run.rates.iter().filter(|(_, it)| it.is_missed);
            chart.crosses.extend(missed.map(point));
            chart.curves.push(Curve {
                label: format!("{} {name}", run.label),
                colour,
                stroke,
                points: run.rates.iter().map(point).collect(),
            });
        }
    }
    chart.svg()
}

fn by_percentile(runs: &[Run], rate: u64) -> Result<Option<String>, String> {
    let (mut labels, mut histograms) = (Vec::new(), Vec::new());
    for Run { label, rates } in runs {
        let logged = rates.get(&rate).ok_or_else(|| {
            let known: Vec<_> = rates.keys().map(u64::to_string).collect();
            let known = known.join(", ");
            format!("--rate {rate}: `{label}` lacks it; expected one of {known}")
        })?;
        let (histogram, least) = (logged.latencies.histogram(), picture::LEAST);
        if histogram.len() < least {
            let count = histogram.len();
            return Err(format!(
                "`{label}` has {count} latencies at the rate {rate}; expected at least {least}"
            ));
        }
        let note = logged.is_missed.then_some(" (not sustained)");
        labels.push(format!("{label}{}", note.unwrap_or_default()));
        histograms.push(histogram.clone());
    }
    let title = format!("Latency at {} messages per second", grouped(rate));
    let curves = labels.iter().map(String::as_str).zip(histograms);
    Ok(picture::svg(&title, curves.collect()))
}
