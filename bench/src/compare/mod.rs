//! Compares Taranis with Aeron's C and Java implementations, on the same machine, in the same run
//! and with the same settings.
//!
//! ```text
//!   Row: a scenario ─► Session ─► Launch ─► Contender: a client with a driver, archive or cluster
//!                      measured one at a time, in several rounds ─► Sample, Cost
//!   Outcome: all measurements of a row ─► tables, verdicts on its targets, JSON, chart
//! ```
//!
//! The clients of all implementations work alike: one thread sends, another receives or echoes, and
//! both yield when idle. Round trips are timed from each message's scheduled send time. Read
//! [`Comparison::run_with`] first.

mod contender;
mod default_rows;
mod encryption_rows;
mod gateway_rows;
mod latency_rows;
mod launch;
mod memory;
mod outcome;
mod production;
mod profile;
mod programs;
mod request_rows;
mod roster_rows;
mod rows;
mod sample;
mod scale_rows;
mod session;
mod system;
mod table;
mod target;
mod usage;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use outcome::Outcome;
use profile::Profile;
use session::Session;
use taranis_cluster::{node::NodeSettings, program::ResultFile};
use taranis_runtime::signals::Signals;

use crate::{error::BenchError, part::site, picture};

/// The name that selects all scenarios that have a target.
const TARGETS: &str = "targets";

/// The options of a comparison.
#[derive(Clone, Debug)]
pub struct Options {
    /// The `taranis-bench` executable, whose `part` subcommand runs the Taranis child processes.
    pub program: PathBuf,
    /// The names of the scenarios to run. If empty, all scenarios run. `targets` stands for those
    /// that have a target.
    pub rows: Vec<String>,
    /// The number of measurements per system and scenario.
    pub rounds: usize,
    /// Whether to shorten the measurements.
    pub is_quick: bool,
    /// The folder with Aeron's C driver and client; the default is `TARANIS_C_DRIVER`, or else
    /// `target/c-driver/bin`.
    pub c: Option<PathBuf>,
    /// The process's signal handler. A signal stops the comparison, which then cleans up.
    pub signals: Option<Signals>,
}

/// Further options of a comparison.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ExtraOptions {
    /// An older `taranis` executable. Its drivers, archives and nodes are measured beside those of
    /// this build.
    pub baseline: Option<PathBuf>,
    /// Settings of the form `section.key=value` for this build's drivers, archives and nodes.
    pub settings: Vec<String>,
    /// How long to wait for the end of a warm-up, and then for the result. A process has twice as
    /// long to start.
    pub timeout: Duration,
    /// Whether to profile Taranis with `perf`, in one extra measurement per scenario.
    pub profiles: bool,
}

impl Default for ExtraOptions {
    fn default() -> Self {
        Self {
            baseline: None,
            settings: Vec::new(),
            timeout: Duration::from_secs(30),
            profiles: false,
        }
    }
}

/// The results of a comparison.
#[derive(Clone, Debug)]
pub struct Comparison {
    outcomes: Vec<Outcome>,
    profiles: Vec<Profile>,
    rounds: usize,
    settings: Vec<String>,
    /// A description of the machine's cores and load.
    machine: String,
}

/// Returns the names of all scenarios.
pub fn row_names() -> Vec<&'static str> {
    rows::all().map(|row| row.name).collect()
}

impl Comparison {
    /// Runs the comparison and reports progress through `on_progress`.
    ///
    /// # Errors
    /// Returns [`BenchError`] if a scenario name is unknown or a measurement fails.
    pub fn run(options: &Options, on_progress: &mut dyn FnMut(&str)) -> Result<Self, BenchError> {
        Self::run_with(options, &ExtraOptions::default(), on_progress)?.checked()
    }

    /// Like [`Self::run`], but also profiles Taranis with `perf` in one extra measurement per
    /// scenario.
    ///
    /// # Errors
    /// Returns [`BenchError`] if a measurement fails or `perf` is missing.
    pub fn profile(
        options: &Options,
        on_progress: &mut dyn FnMut(&str),
    ) -> Result<Self, BenchError> {
        let extra = ExtraOptions {
            profiles: true,
            ..ExtraOptions::default()
        };
        Self::run_with(options, &extra, on_progress)?.checked()
    }

    /// Runs the comparison with further options. A measurement that fails or times out does not end
    /// it: see [`Self::failures`].
    ///
    /// # Errors
    /// Returns [`BenchError`] if an option is invalid, or if a signal interrupts the comparison.
    pub fn run_with(
        options: &Options,
        extra: &ExtraOptions,
        on_progress: &mut dyn FnMut(&str),
    ) -> Result<Self, BenchError> {
        let names = [row_names(), vec![TARGETS]].concat();
        if let Some(name) = options.rows.iter().find(|it| !names.contains(&it.as_str())) {
            let allowed = names.join(", ");
            return Err(BenchError::Settings(format!(
                "{name}: expected one of {allowed}"
            )));
        }
        NodeSettings::read(&[], |_| None, &site::parse_flags(&extra.settings)?)?;
        let machine = usage::machine();
        let (outcomes, profiles) = Session::new(options, extra, on_progress)?.run()?;
        Ok(Self {
            outcomes,
            profiles,
            rounds: options.rounds,
            settings: extra.settings.clone(),
            machine,
        })
    }

    /// Describes each measurement that failed or timed out, in one line.
    pub fn failures(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for Outcome { row, failures, .. } in &self.outcomes {
            let describe =
                |it: &outcome::Failure| format!("{}, {}: {}", row.name, it.label, it.why);
            lines.extend(failures.iter().map(describe));
        }
        lines
    }

    fn checked(self) -> Result<Self, BenchError> {
        match &self.failures()[..] {
            [] => Ok(self),
            failures => Err(BenchError::Failed(failures.join("\n"))),
        }
    }

    /// Formats the results as Markdown tables, followed by text charts of the latencies and by the
    /// verdicts on the targets.
    pub fn to_text(&self) -> String {
        let draw = |outcome: &Outcome| picture::text(outcome.row.title, outcome.curves());
        let failures = self.failures().into_iter();
        let failures: Vec<_> = failures.map(|it| format!("\nFailed: {it}\n")).collect();
        format!(
            "\n{}\n{}{}{}{}{}\nMedians of {} measurements each, alternating, on {}. Bold figures are Taranis divided by that column.\n\
             Members sync only where the work says so, and an archive alone always does. Each driver has one thread. Clients yield when idle, unless they invoke drivers or members. System call counts exclude yields.\n",
            table::figures(&self.outcomes),
            table::costs(&self.outcomes),
            profile::table(&self.profiles),
            self.outcomes.iter().map(draw).collect::<String>(),
            target::table(&self.outcomes, &self.settings),
            failures.concat(),
            self.rounds,
            self.machine
        )
    }

    /// Formats the results as one line of JSON.
    pub fn to_json(&self) -> String {
        table::json(&self.outcomes, &self.settings)
    }

    /// Writes an SVG latency chart into `folder` for each scenario that measured latencies, and those
    /// of latency against rate.
    ///
    /// # Errors
    /// Returns [`BenchError::System`] with the path of a file that cannot be written.
    pub fn draw(&self, folder: &Path) -> Result<(), BenchError> {
        let of_row = |it: &Outcome| (it.row.name, picture::svg(it.row.title, it.curves()));
        let by_rate = [
            ("latency-by-rate", default_rows::AT_RATES),
            ("unsynced-latency-by-rate", latency_rows::AT_RATES),
        ];
        let by_rate =
            by_rate.map(|(name, rows)| (name, latency_rows::chart_by_rate(&self.outcomes, &rows)));
        for (name, svg) in self.outcomes.iter().map(of_row).chain(by_rate) {
            if let Some(svg) = svg {
                let path = folder.join(format!("{name}.svg"));
                let written = ResultFile::prepare(&path).and_then(|file| file.write(&svg));
                written.map_err(BenchError::system(path.display().to_string()))?;
            }
        }
        Ok(())
    }
}
