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
//! [`Compare::run`] first.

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

use clap::Args;
use outcome::Outcome;
use profile::Profile;
use session::Session;
use taranis_cluster::{
    node::NodeSettings,
    program::{CliOutput, number},
};
use taranis_runtime::{io::permissions::create_directories, signals::Signals};

use crate::{
    error::BenchError,
    part::site,
    picture,
    report::{prepare_file, write_file},
};

/// The name that selects all scenarios that have a target.
const TARGETS: &str = "targets";

/// Compare Taranis with Aeron's C and Java implementations, if installed, and the baseline.
#[derive(Debug, Args)]
#[command(after_help = "Example: taranis-bench compare udp-1344 ipc-32 --rounds 7")]
#[expect(clippy::struct_excessive_bools, reason = "flags")]
pub struct Compare {
    /// Scenarios to run. The default is all of them, and `targets` stands for those that have a
    /// target. `--list` prints their names.
    rows: Vec<String>,
    /// Number of measurements per system and scenario.
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = number::<usize>(1..=1_000))]
    rounds: usize,
    /// Run shorter measurements.
    #[arg(long)]
    quick: bool,
    /// The folder with Aeron's C driver and client, as built from bench/c-driver. The default is
    /// TARANIS_C_DRIVER, or else target/c-driver/bin.
    #[arg(long, value_name = "DIR")]
    c: Option<PathBuf>,
    /// An older `taranis` binary, whose drivers, archives and nodes are measured too.
    #[arg(long, value_name = "BINARY")]
    baseline: Option<PathBuf>,
    /// A setting for the drivers, archives and nodes of this build, as for `taranis node`.
    #[arg(long, value_name = "SECTION.KEY=VALUE")]
    set: Vec<String>,
    /// Seconds after which a warm-up or a measurement counts as failed. The run then goes on.
    #[arg(long, value_name = "S", default_value_t = 30, value_parser = number::<u64>(1..=3_600))]
    timeout: u64,
    /// Write every measurement as JSON.
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// Write SVG charts of the latency distributions into this folder.
    #[arg(long, value_name = "DIR")]
    svg: Option<PathBuf>,
    /// Profile the CPU usage of Taranis in each scenario. Requires `perf`.
    #[arg(long)]
    profile: bool,
    /// List the scenarios and exit.
    #[arg(long)]
    list: bool,
}

impl Compare {
    /// Runs the comparison and prints its results. A measurement that fails or times out does not
    /// end it.
    ///
    /// # Errors
    /// Returns [`BenchError`] if a flag is invalid, if a signal interrupts the comparison, or, at
    /// the end, if a measurement failed.
    pub fn run(&self, cli: CliOutput) -> Result<(), BenchError> {
        if self.list {
            return Ok(cli.print(&(row_names().join("\n") + "\n"))?);
        }
        // Install the signal handlers before creating anything that needs cleaning up.
        let signals = Signals::take_over().map_err(BenchError::system("signal handlers"))?;
        let json = self.json.as_deref().map(prepare_file).transpose()?;
        if let Some(folder) = &self.svg {
            create_directories(folder).map_err(BenchError::system(folder.display().to_string()))?;
        }
        let comparison =
            self.measure(signals, &mut |what| cli.note(&format!("comparing: {what}")))?;
        cli.print(&comparison.to_text())?;
        if let Some(folder) = &self.svg {
            comparison.draw(folder)?;
        }
        if let Some(file) = json {
            file.write(&table::json(&comparison.outcomes, &self.set))
                .map_err(BenchError::system("--json"))?;
        }
        match comparison.failures().len() {
            0 => Ok(()),
            count => Err(BenchError::Failed(format!(
                "{count} of the measurements failed"
            ))),
        }
    }

    fn measure(
        &self,
        signals: Signals,
        on_progress: &mut dyn FnMut(&str),
    ) -> Result<Comparison<'_>, BenchError> {
        let names = [row_names(), vec![TARGETS]].concat();
        if let Some(name) = self.rows.iter().find(|it| !names.contains(&it.as_str())) {
            let allowed = names.join(", ");
            return Err(BenchError::Settings(format!(
                "{name}: expected one of {allowed}"
            )));
        }
        NodeSettings::read(&[], |_| None, &site::parse_flags(&self.set)?)?;
        let machine = usage::machine();
        let (outcomes, profiles) = Session::new(self, signals, on_progress)?.run()?;
        Ok(Comparison {
            flags: self,
            outcomes,
            profiles,
            machine,
        })
    }

    /// Returns how long to wait for the end of a warm-up, and then for the result. A process has
    /// twice as long to start.
    fn timeout(&self) -> Duration {
        Duration::from_secs(self.timeout)
    }
}

/// Returns the names of all scenarios.
fn row_names() -> Vec<&'static str> {
    rows::all().map(|row| row.name).collect()
}

/// The results of a comparison.
struct Comparison<'a> {
    flags: &'a Compare,
    outcomes: Vec<Outcome>,
    profiles: Vec<Profile>,
    /// A description of the machine's cores and load.
    machine: String,
}

impl Comparison<'_> {
    /// Describes each measurement that failed or timed out, in one line.
    fn failures(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for Outcome { row, failures, .. } in &self.outcomes {
            let describe =
                |it: &outcome::Failure| format!("{}, {}: {}", row.name, it.label, it.why);
            lines.extend(failures.iter().map(describe));
        }
        lines
    }

    /// Formats the results as Markdown tables, followed by text charts of the latencies and by the
    /// verdicts on the targets.
    fn to_text(&self) -> String {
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
            target::table(&self.outcomes, &self.flags.set),
            failures.concat(),
            self.flags.rounds,
            self.machine
        )
    }

    /// Writes an SVG latency chart into `folder` for each scenario that measured latencies, and those
    /// of latency against rate.
    ///
    /// # Errors
    /// Returns [`BenchError::System`] with the path of a file that cannot be written.
    fn draw(&self, folder: &Path) -> Result<(), BenchError> {
        let of_row = |it: &Outcome| (it.row.name, picture::svg(it.row.title, it.curves()));
        let by_rate = [
            ("latency-by-rate", default_rows::AT_RATES),
            ("unsynced-latency-by-rate", latency_rows::AT_RATES),
        ];
        let by_rate =
            by_rate.map(|(name, rows)| (name, latency_rows::chart_by_rate(&self.outcomes, &rows)));
        for (name, svg) in self.outcomes.iter().map(of_row).chain(by_rate) {
            if let Some(svg) = svg {
                write_file(&folder.join(format!("{name}.svg")), &svg)?;
            }
        }
        Ok(())
    }
}
