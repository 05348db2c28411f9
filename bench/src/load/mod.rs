//! The `load` command, which measures a running cluster whose service echoes messages.
//!
//! ```text
//!   step: what is due ──► sender ──► cluster ──► sender ──► intervals ──► .hlog, .hgrm
//!                                                  └──► step: what is lost ──► table, charts
//! ```

mod charts;
mod intervals;
mod sender;
mod step;

use std::{fmt::Write as _, fs, path::PathBuf};

use clap::Args;
use taranis_cluster::{
    __private::SessionFlags,
    command_line::{CliOutput, ResultFile, grouped, number, time},
};
use taranis_runtime::config::Nanos;

use self::{
    intervals::{Intervals, Summary},
    sender::Sender,
    step::{Schedule, Step},
};
use crate::{
    error::BenchError,
    hgrm,
    pauses::{PauseWatch, Pauses},
    settings::{IDLE_NAMES, MESSAGE_MIN, idle_strategy},
};

/// The longest warm-up or measurement: one week.
const LONGEST_NS: i64 = 7 * 86_400_000_000_000;
const CHARTS: [&str; 2] = ["latency-by-rate.svg", "latency-over-time.svg"];

/// Measure the latency of a running Taranis or Aeron cluster at fixed rates.
///
/// The cluster's service must return each message, as that of `taranis node --echo` does. All
/// messages stay in its log. Latency is measured from the time at which a message is due, so it
/// includes any wait for back pressure or for a new leader.
#[derive(Debug, Args)]
#[command(
    after_help = "Example: taranis-bench load --endpoints 0=a:9002,1=b:9002,2=c:9002 --rate 10000,100000 --out results"
)]
pub struct Load {
    /// Messages per second. Several rates are measured one after the other.
    #[arg(long, value_name = "R,…", value_delimiter = ',', default_value = "10000", value_parser = number::<u64>(1..=100_000_000))]
    rate: Vec<u64>,
    /// The number of messages that are due at once.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = number::<u64>(1..=1_000_000))]
    burst: u64,
    /// Message length in bytes.
    #[arg(long, value_name = "B", default_value_t = 288, value_parser = number::<usize>(MESSAGE_MIN as u64..=16 << 20))]
    size: usize,
    /// How long each rate is offered before it is measured.
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = duration)]
    warmup: u64,
    /// How long each rate is measured.
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = duration)]
    duration: u64,
    /// Write each rate's distribution (.hgrm) and interval log (.hlog), and two charts, into this folder.
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Idle strategy of the measuring thread.
    #[arg(long, value_name = "STRATEGY", default_value = IDLE_NAMES[0], value_parser = IDLE_NAMES)]
    idle: String,
    #[command(flatten)]
    session: SessionFlags,
}

/// The result for one rate.
struct Measured {
    step: Step,
    summary: Summary,
    /// The times of the first responses of new leaders, from the start of the measurement.
    leader_changes: Vec<u64>,
    pauses: Option<Pauses>,
}

/// Says how much of the tail is due to this machine.
fn pauses(results: &[Measured]) -> String {
    let line = |it: &Measured| {
        Some(format!(
            "  at {}/s: {}\n",
            grouped(it.step.schedule().rate),
            it.pauses?
        ))
    };
    match results.iter().map(line).collect::<Option<String>>() {
        Some(lines) => format!("Pauses of this whole machine, of over 5 ms:\n{lines}"),
        None => {
            "This machine's own pauses were not measured, which needs CAP_SYS_NICE.\n".to_owned()
        }
    }
}

fn duration(text: &str) -> Result<u64, &'static str> {
    let has_unit = text == "0" || text.trim_end().ends_with(char::is_alphabetic);
    let Nanos(ns) = text.parse().unwrap_or(Nanos(-1));
    if has_unit && (0..=LONGEST_NS).contains(&ns) {
        return Ok(ns.unsigned_abs());
    }
    Err("expected a duration of up to a week with its unit, such as 500ms or 10s")
}

impl Load {
    /// Measures each rate, and reports the results. It also reports them after a failure or a signal.
    ///
    /// # Errors
    /// Fails for invalid flags, if the session ends, or if the service does not echo.
    pub fn run(&self, cli: CliOutput) -> Result<(), BenchError> {
        let (schedules, idle) = (self.schedules()?, idle_strategy(&self.idle)?);
        let mut plan = self.session.plan(false)?;
        let timeout = plan.context.request_timeout;
        plan.context.new_leader_timeout = Some(timeout);
        if let Some(folder) = &self.out {
            fs::create_dir_all(folder).map_err(BenchError::system(folder.display().to_string()))?;
            self.prepare(CHARTS[0])?;
        }
        let (mut results, mut ended) = (Vec::new(), Ok(()));
        plan.with_session(false, |requester, connection| {
            let mut sender = Sender::new(
                requester.session(),
                connection,
                self.size,
                idle,
                timeout,
                cli,
            );
            ended = sender.probe().and_then(|()| {
                let mut schedules = schedules.into_iter();
                schedules.try_for_each(|it| self.measure(it, &mut sender, &mut results))
            });
            Ok(())
        })?;
        if !results.is_empty() {
            cli.print(&self.table(&results))?;
            cli.print_info(&pauses(&results));
            self.write_files(&results)?;
        }
        ended
    }

    fn schedules(&self) -> Result<Vec<Schedule>, BenchError> {
        let schedule = |(index, &rate): (usize, &u64)| {
            let schedule = Schedule {
                rate,
                burst: self.burst,
                warmup_ns: self.warmup,
                duration_ns: self.duration,
            };
            let fault = if self.rate[..index].contains(&rate) {
                "it is given twice; expected different rates"
            } else if schedule.measured().is_empty() {
                "no message is due during the measurement; expected a longer --duration or a smaller --burst"
            } else {
                return Ok(schedule);
            };
            Err(BenchError::Settings(format!("--rate {rate}: {fault}")))
        };
        self.rate.iter().enumerate().map(schedule).collect()
    }

    fn measure(
        &self,
        schedule: Schedule,
        sender: &mut Sender<'_>,
        results: &mut Vec<Measured>,
    ) -> Result<(), BenchError> {
        let name = format!("rate-{}.hlog", schedule.rate);
        let log = self.out.as_ref().map(|folder| folder.join(name));
        let mut intervals = Intervals::start(log, schedule.warmup_ns)?;
        let (mut step, mut leader_changes) = (Step::new(schedule), Vec::new());
        let watch = PauseWatch::start(schedule.warmup_ns);
        let sent = sender.run(&mut step, &mut intervals, &mut leader_changes);
        let pauses = watch.finish();
        let summary = intervals.finish()?;
        if sent.is_ok() || !summary.all.histogram().is_empty() {
            results.push(Measured {
                step,
                summary,
                leader_changes,
                pauses,
            });
        }
        sent
    }

    fn table(&self, results: &[Measured]) -> String {
        let mut text = format!(
            "Messages of {} bytes in bursts of {}, timed from their scheduled time to their echo:\n\n",
            grouped(self.size as u64),
            grouped(self.burst)
        );
        let mut row = |cells: [&str; 8], result: &str| {
            // Writing to a `String` cannot fail.
            for (cell, width) in cells.iter().zip([11, 13, 11, 9, 9, 9, 9, 9]) {
                let _ = write!(text, "{cell:>width$} ");
            }
            let _ = writeln!(text, " {result}");
        };
        let titles = [
            "rate",
            "answered",
            "per second",
            "p50",
            "p99",
            "p99.9",
            "p99.99",
            "max",
        ];
        row(titles, "result");
        for it in results {
            let all = &it.summary.all;
            let at = |quantile| match all.histogram().len() {
                0 => "-".to_owned(),
                _ => time(all.at(quantile)),
            };
            let (rate, answered) = (it.step.schedule().rate, it.step.answered());
            let [p50, p99, p999, p9999, max] = [0.5, 0.99, 0.999, 0.9999, 1.0].map(at);
            let changes = match it.leader_changes.len() {
                0 => String::new(),
                count => format!("; leader changes: {count}"),
            };
            row(
                [
                    &grouped(rate),
                    &grouped(answered),
                    &grouped(it.step.achieved_rate()),
                    &p50,
                    &p99,
                    &p999,
                    &p9999,
                    &max,
                ],
                &format!("{}{changes}", it.step.verdict()),
            );
        }
        text
    }

    fn write_files(&self, results: &[Measured]) -> Result<(), BenchError> {
        let distribution = |it: &Measured| {
            let name = format!("rate-{}.hgrm", it.step.schedule().rate);
            (name, Some(hgrm::text(it.summary.all.histogram())))
        };
        let charts = [charts::by_rate(results), charts::over_time(results)];
        let charts = CHARTS.map(str::to_owned).into_iter().zip(charts);
        for (name, text) in results.iter().map(distribution).chain(charts) {
            if let (Some(text), Some(file)) = (text, self.prepare(&name)?) {
                file.write(&text).map_err(BenchError::system(name))?;
            }
        }
        Ok(())
    }

    /// Checks that a file in the folder of `--out` can be written, if that flag is given.
    fn prepare(&self, name: &str) -> Result<Option<ResultFile>, BenchError> {
        let prepare = |path: PathBuf| {
            ResultFile::prepare(&path).map_err(BenchError::system(path.display().to_string()))
        };
        let path = self.out.as_ref().map(|folder| folder.join(name));
        path.map(prepare).transpose()
    }
}
