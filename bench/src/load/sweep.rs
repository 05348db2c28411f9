//! Collects the results of several rates, and writes them as a table and as files.

use std::{fmt::Write as _, path::PathBuf};

use taranis_cluster::admin::output::{grouped, time};
use taranis_runtime::{
    io::permissions::create_directories,
    pin::{self, Core},
};

use super::{
    RateResult, Recorder, Schedule, charts, interval_log, intervals::Intervals, step::RateRun,
};
use crate::{
    affinity::on_cores,
    error::BenchError,
    hgrm,
    measured::LONGEST_NS,
    report::{prepare_file, write_file},
};

const CHARTS: [&str; 2] = ["latency-by-rate.svg", "latency-over-time.svg"];
/// The title and the width of each column before the verdict.
const COLUMNS: [(&str, usize); 10] = [
    ("rate", 11),
    ("answered", 13),
    ("per second", 11),
    ("p50", 9),
    ("p99", 9),
    ("p99.9", 9),
    ("p99.99", 9),
    ("max", 9),
    ("rejected", 10),
    ("lost", 9),
];

/// A measurement of several rates, one after the other.
///
/// Each rate has a thread that adds up its latencies and writes its log. That thread runs on the
/// cores of the sweep's creator, so create the sweep before you pin the measuring thread.
#[derive(Debug)]
#[non_exhaustive]
pub struct Sweep {
    folder: Option<PathBuf>,
    cores: Vec<Core>,
    /// The number of the next rate's first request.
    next_number: u64,
    results: Vec<RateResult>,
}

impl Default for Sweep {
    fn default() -> Self {
        Self::new()
    }
}

impl Sweep {
    /// Creates a sweep that writes no files.
    pub fn new() -> Self {
        Self {
            folder: None,
            cores: pin::present_cores(),
            next_number: 0,
            results: Vec::new(),
        }
    }

    /// Creates a sweep that writes the files of `taranis-bench load --out` into a folder.
    ///
    /// # Errors
    /// Fails if the folder cannot be created or written to.
    pub fn with_folder(folder: impl Into<PathBuf>) -> Result<Self, BenchError> {
        let folder = folder.into();
        create_directories(&folder).map_err(BenchError::system(folder.display().to_string()))?;
        prepare_file(&folder.join(CHARTS[0]))?;
        Ok(Self {
            folder: Some(folder),
            ..Self::new()
        })
    }

    /// Begins a rate. Its first request is due at once.
    ///
    /// # Errors
    /// Fails if the schedule is invalid or repeats a rate, or if its log cannot be created.
    pub fn begin(&self, schedule: Schedule) -> Result<Recorder, BenchError> {
        let rate = schedule.rate;
        if let Some(fault) = schedule.fault(self.results.iter().map(RateResult::rate)) {
            return Err(BenchError::Settings(format!("rate {rate}: {fault}")));
        }
        let log = (self.folder.as_ref()).map(|it| it.join(interval_log::name(rate)));
        let intervals = self.on_own_cores(|| Intervals::start(log, schedule.warmup_ns))??;
        let step = RateRun::new(schedule);
        Ok(Recorder::start(step, intervals, self.next_number))
    }

    /// Lets `start` start threads that do not inherit a later pinning of this one.
    pub(super) fn on_own_cores<T>(&self, start: impl FnOnce() -> T) -> Result<T, BenchError> {
        if pin::present_cores() == self.cores {
            return Ok(start());
        }
        on_cores(&self.cores, start)
    }

    /// Adds the result of a rate, and updates the files. A rate that has not ended is incomplete.
    ///
    /// # Errors
    /// Fails if a file cannot be written.
    pub fn finish(&mut self, recorder: Recorder) -> Result<&RateResult, BenchError> {
        self.next_number = recorder.next_number();
        self.results.push(recorder.finish()?);
        let result = &self.results[self.results.len() - 1];
        if let Some(folder) = &self.folder {
            let name = format!("rate-{}.hgrm", result.rate());
            let distribution = hgrm::text(result.latencies().histogram());
            write_file(&folder.join(name), &distribution)?;
            let charts = [charts::by_rate, charts::over_time].map(|draw| draw(&self.results));
            for (name, svg) in CHARTS.into_iter().zip(charts) {
                svg.map_or(Ok(()), |svg| write_file(&folder.join(name), &svg))?;
            }
        }
        Ok(result)
    }

    /// Returns the results so far.
    pub fn results(&self) -> &[RateResult] {
        &self.results
    }

    /// Returns a table with a row for each rate.
    pub fn table(&self) -> String {
        let mut text = String::new();
        let mut row = |cells: &[String], result: &str| {
            // Writing to a `String` cannot fail.
            for (cell, (_, width)) in cells.iter().zip(COLUMNS) {
                let _ = write!(text, "{cell:>width$} ");
            }
            let _ = writeln!(text, " {result}");
        };
        row(&COLUMNS.map(|(title, _)| title.to_owned()), "result");
        for it in &self.results {
            let at = |quantile| match it.latencies().histogram().len() {
                0 => "-".to_owned(),
                _ => latency(it.latencies().at(quantile)),
            };
            let cells = [
                &[it.rate(), it.answered(), it.step.achieved_rate()].map(grouped)[..],
                &[0.5, 0.99, 0.999, 0.9999, 1.0].map(at),
                &[it.rejected(), it.lost()].map(grouped),
            ];
            let changes = match it.leader_changes.len() {
                0 => String::new(),
                count => format!("; leader changes: {count}"),
            };
            row(&cells.concat(), &format!("{}{changes}", it.step.verdict()));
        }
        text
    }
}

/// Formats a latency. The histogram does not tell how far one is above its limit.
fn latency(ns: u64) -> String {
    match ns {
        LONGEST_NS.. => format!(">{}", time(LONGEST_NS)),
        _ => time(ns),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::measured::Trips;

    #[test]
    fn a_latency_beyond_the_histogram_is_shown_as_a_lower_bound() {
        for (seconds, expected) in [(59, "59.0 s"), (61, ">60.0 s"), (3_600, ">60.0 s")] {
            let mut trips = Trips::new();
            trips.record(seconds * 1_000_000_000);
            assert_eq!(latency(trips.max()), expected);
        }
    }
}
