//! Compares Taranis with Aeron's C and Java implementations, on the same machine, in the same run
//! and with the same settings.
//!
//! ```text
//!   Row: a scenario ─► Contender: a benchmark client with a driver, an archive or a cluster
//!                      measured one at a time, in several rounds ─► Sample, Cost
//!   Outcome: all measurements of a row ─► table, JSON, chart
//! ```
//!
//! The clients of all implementations work alike: one thread sends, another receives or echoes, and
//! both yield when idle. Round trips are timed from each message's scheduled send time. Read
//! [`Comparison::run`] first.

mod clusters;
mod contender;
mod memory;
mod outcome;
mod pairs;
mod profile;
mod rows;
mod sample;
mod table;
mod usage;

use std::{
    cell::Cell,
    env,
    path::{Path, PathBuf},
};

use clusters::{Cluster, IMPLEMENTATIONS};
use contender::{Contender, Programs, START};
use outcome::{Column, Cost, Outcome};
use pairs::Contenders;
use profile::Profile;
use rows::{Metric, ROWS, Row, Stage};
use sample::Sample;
use taranis_cluster::command_line::ResultFile;
use taranis_runtime::{pin, signals::Signals};

use crate::{
    error::BenchError,
    picture,
    rig::{self, ScratchDir},
};

/// The default durations of a measurement's warm-up and steady phase.
const DEFAULT_DURATIONS: &str = "warmup_ms=250 steady_ms=500";
const QUICK: &str = "warmup_ms=50 steady_ms=100";
/// The command that warms up a new cluster, so that JIT compilation and page faults are not
/// measured.
const WARM_UP: &str = "throughput size=32 warmup_ms=0 steady_ms=1000";

const FIRST_STREAM: i32 = 1_001;

type SampleWithCost = (Sample, Cost);

/// The options of a comparison.
#[derive(Clone, Debug)]
pub struct Options {
    /// The `taranis-bench` executable, whose `part` subcommand runs the Taranis child processes.
    pub program: PathBuf,
    /// The names of the scenarios to run. If empty, all scenarios run.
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

/// The results of a comparison.
#[derive(Clone, Debug)]
pub struct Comparison {
    outcomes: Vec<Outcome>,
    profiles: Vec<Profile>,
    rounds: usize,
    /// A description of the machine's cores and load.
    machine: String,
}

/// Returns the names of all scenarios.
pub fn row_names() -> Vec<&'static str> {
    ROWS.iter().map(|row| row.name).collect()
}

impl Comparison {
    /// Runs the comparison and reports progress through `on_progress`.
    ///
    /// # Errors
    /// Returns [`BenchError`] if a scenario name is unknown or a measurement fails.
    pub fn run(options: &Options, on_progress: &mut dyn FnMut(&str)) -> Result<Self, BenchError> {
        Self::measure(options, on_progress, None)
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
        Self::measure(options, on_progress, Some(Vec::new()))
    }

    fn measure(
        options: &Options,
        on_progress: &mut dyn FnMut(&str),
        profiles: Option<Vec<Profile>>,
    ) -> Result<Self, BenchError> {
        let names = row_names();
        if let Some(name) = options
            .rows
            .iter()
            .find(|name| !names.contains(&name.as_str()))
        {
            let allowed = names.join(", ");
            return Err(BenchError::Settings(format!(
                "{name}: expected one of {allowed}"
            )));
        }
        let machine = usage::machine();
        let mut session = Session {
            programs: Programs::new(&options.program, options.c.as_deref()),
            options,
            on_progress,
            profiles,
            next_stream: Cell::new(FIRST_STREAM),
        };
        let mut outcomes = session.side_by_side(Stage::Drivers, Contenders::drivers)?;
        outcomes.extend(session.side_by_side(Stage::Archives, Contenders::archives)?);
        for sync_level in [0, 2] {
            outcomes.extend(session.clusters(sync_level)?);
        }
        Ok(Self {
            outcomes,
            profiles: session.profiles.unwrap_or_default(),
            rounds: options.rounds,
            machine,
        })
    }

    /// Formats the results as Markdown tables, followed by text charts of the latencies.
    pub fn to_text(&self) -> String {
        let draw = |outcome: &Outcome| picture::text(outcome.title, outcome.curves());
        format!(
            "\n{}\n{}{}{}\nMedians of {} measurements each, alternating, on {}. Bold figures are Taranis divided by that column.\n\
             Each driver has one thread. Each client has two pinned threads that yield when idle. System call counts exclude yields.\n",
            table::figures(&self.outcomes),
            table::costs(&self.outcomes),
            profile::table(&self.profiles),
            self.outcomes.iter().map(draw).collect::<String>(),
            self.rounds,
            self.machine
        )
    }

    /// Formats the results as one line of JSON.
    pub fn to_json(&self) -> String {
        table::json(&self.outcomes)
    }

    /// Writes an SVG latency chart into `folder` for each scenario that measured latencies.
    ///
    /// # Errors
    /// Returns [`BenchError::System`] with the path of a file that cannot be written.
    pub fn draw(&self, folder: &Path) -> Result<(), BenchError> {
        for outcome in &self.outcomes {
            if let Some(svg) = picture::svg(outcome.title, outcome.curves()) {
                let path = folder.join(format!("{}.svg", outcome.name));
                let written = ResultFile::prepare(&path).and_then(|file| file.write(&svg));
                written.map_err(BenchError::system(path.display().to_string()))?;
            }
        }
        Ok(())
    }
}

struct Session<'a> {
    programs: Programs,
    options: &'a Options,
    on_progress: &'a mut dyn FnMut(&str),
    /// The CPU profiles taken so far, or `None` if profiling is off.
    profiles: Option<Vec<Profile>>,
    /// The next unused stream id. Each measurement uses new streams, so that messages left over
    /// from the previous one cannot affect it.
    next_stream: Cell<i32>,
}

impl Session<'_> {
    fn rows(&self, stage: Stage) -> Vec<&'static Row> {
        let asked = &self.options.rows;
        let is_asked = |row: &&Row| asked.is_empty() || asked.iter().any(|name| name == row.name);
        ROWS.iter()
            .filter(|row| row.stage == stage)
            .filter(is_asked)
            .collect()
    }

    /// Runs the scenarios of `stage`, which selects the driver or the archive scenarios. All
    /// implementations run at once and are measured alternately.
    fn side_by_side(
        &mut self,
        stage: Stage,
        start: fn(&Programs) -> Result<Contenders, BenchError>,
    ) -> Result<Vec<Outcome>, BenchError> {
        let rows = self.rows(stage);
        if rows.is_empty() {
            return Ok(Vec::new());
        }
        if stage == Stage::Drivers && !self.programs.has_c() {
            (self.on_progress)(
                "skipping Aeron's C driver: it is not in target/c-driver/bin, and neither --c nor TARANIS_C_DRIVER names its folder",
            );
        }
        let mut contenders = start(&self.programs)?;
        let mut outcomes = Vec::new();
        for row in rows {
            (self.on_progress)(row.title);
            let mut outcome = Outcome::new(row);
            for round in 0..=self.options.rounds {
                for contender in &mut contenders.all {
                    let Some(command) = self.command(row, contender.column) else {
                        continue;
                    };
                    rig::check(self.options.signals.as_ref())?;
                    let entry = outcome.entry(contender);
                    memory::touch(&env::temp_dir(), stage).map_err(BenchError::system("memory"))?;
                    if round < self.options.rounds {
                        entry
                            .samples
                            .push(contender.measure(&command, &mut |_| {})?);
                    } else {
                        // Counting system calls slows the processes down, so it is done in an extra
                        // measurement.
                        entry.system_calls = contender.system_calls(&command, &contenders.place)?;
                        self.profile(row, contender, &contenders.place)?;
                    }
                }
            }
            outcomes.push(outcome);
        }
        Ok(outcomes)
    }

    /// Runs the cluster scenarios for one file sync level. Each round starts new clusters.
    fn clusters(&mut self, sync_level: u32) -> Result<Vec<Outcome>, BenchError> {
        let rows = self.rows(Stage::Cluster(sync_level));
        let mut outcomes: Vec<_> = rows.iter().map(|row| Outcome::new(row)).collect();
        if rows.is_empty() {
            return Ok(outcomes);
        }
        let disk = ScratchDir::on_disk()?;
        let mut floor = Contender {
            column: Column::Machine,
            label: "bare machine",
            servers: Vec::new(),
            client: self
                .programs
                .own("client", &[&disk.join("floor").display().to_string()])?,
        };
        floor.client.ready(START)?;
        let mut implementations = IMPLEMENTATIONS.to_vec();
        for round in 0..self.options.rounds {
            for make in implementations.clone() {
                (self.on_progress)(&format!(
                    "{}, file sync level {sync_level}, round {}",
                    make.1,
                    round + 1
                ));
                let Some(mut cluster) = Cluster::start(make, sync_level, &self.programs)? else {
                    implementations.retain(|(column, _)| *column != make.0);
                    continue;
                };
                cluster.contender.measure(WARM_UP, &mut |_| {})?;
                for (row, outcome) in rows.iter().zip(&mut outcomes) {
                    rig::check(self.options.signals.as_ref())?;
                    let command = self.command(row, make.0).unwrap_or_default();
                    let is_last = round + 1 == self.options.rounds && row.metric == Metric::Result;
                    // Only throughput scenarios need much memory. The disk activity from
                    // pre-faulting would disturb the other scenarios.
                    if command.starts_with("throughput") {
                        memory::touch(&env::temp_dir(), row.stage)
                            .map_err(BenchError::system("memory"))?;
                    }
                    let measured = match row.metric {
                        Metric::Outage => cluster.measure_outage(&command)?,
                        _ => cluster.contender.measure(&command, &mut |_| {})?,
                    };
                    let entry = outcome.entry(&cluster.contender);
                    entry.samples.push(match row.metric {
                        Metric::Cpu => measured.0.of_shares(measured.1),
                        _ => measured,
                    });
                    if is_last {
                        entry.system_calls =
                            cluster.contender.system_calls(&command, &cluster.place)?;
                    }
                    if round == 0 && row.metric != Metric::Outage {
                        self.profile(row, &mut cluster.contender, &cluster.place)?;
                    }
                }
            }
            for (row, outcome) in rows.iter().zip(&mut outcomes) {
                if let Some(command) = self.command(row, Column::Machine) {
                    let measured = floor.measure(&command, &mut |_| {})?;
                    outcome.entry(&floor).samples.push(measured);
                }
            }
        }
        Ok(outcomes)
    }

    fn profile(
        &mut self,
        row: &Row,
        contender: &mut Contender,
        place: &ScratchDir,
    ) -> Result<(), BenchError> {
        if contender.column == Column::Taranis
            && let Some(command) = self.command(row, Column::Taranis)
            && let Some(profiles) = &mut self.profiles
        {
            profiles.push(Profile::take(row.title, contender, &command, place)?);
        }
        Ok(())
    }

    /// Returns the client command for a scenario, with its duration, cores and stream id. Returns
    /// `None` if the scenario does not apply to `column`: Taranis, C, Java or the bare machine.
    fn command(&self, row: &Row, column: Column) -> Option<String> {
        let command = match column {
            Column::Machine => row.floor?,
            Column::Taranis => row.command,
            Column::C | Column::Java => row.has_peers.then_some(row.command)?,
        };
        let (program, rest) = command.split_once(' ').unwrap_or((command, ""));
        let cores = match pin::present_cores()[..] {
            [near, far, ..] => format!("cores={},{}", near.0, far.0),
            _ => String::new(),
        };
        // The command that is built below may repeat a key. The last value wins, so a scenario
        // overrides the default durations, and `QUICK` overrides both.
        let stream = self.next_stream.replace(self.next_stream.get() + 2);
        let quick = if self.options.is_quick { QUICK } else { "" };
        Some(
            format!("{program} {DEFAULT_DURATIONS} {rest} {cores} {quick} stream={stream}")
                .split_whitespace()
                .collect::<Vec<_>>()
                .join(" "),
        )
    }
}
