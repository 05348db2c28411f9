//! The `taranis stat` command, which prints a driver's counters, and the flags that other
//! inspection commands share with it.

use std::{
    fs, io,
    path::{Path, PathBuf},
    process::ExitCode,
    thread,
    time::Duration,
};

use clap::Args;
use taranis_runtime::{clock::Now, mem::RegionMapper};
use taranis_transport::{
    cnc::CNC_FILE,
    loss_report::LOSS_REPORT_FILE,
    tools::{
        sample::{Life, Reading, Sample},
        stat::{self, StatError},
    },
};

use crate::{
    admin::{
        local::OperatorError,
        output::{Table, deliver},
    },
    cli::commands::{
        CLI,
        installed::{self, Installed},
        json,
        member_files::quoted,
    },
    node::{NodeError, metrics_of},
};

const INTERVAL: Duration = Duration::from_secs(1);
/// The escape sequence that clears the screen and moves the cursor to the top left.
const CLEAR: &str = "\x1b[2J\x1b[H";

/// Show the id, value and label of a driver's counters.
#[derive(Debug, Args)]
#[command(after_help = "Example: taranis stat --dir /dev/shm/aeron-mine --watch")]
pub(crate) struct Stat {
    #[command(flatten)]
    look: ReportFlags,
    /// Show only counters with these type ids. The driver's system counters have type 0.
    #[arg(long = "type", value_name = "ID", value_delimiter = ',')]
    types: Vec<i32>,
    /// Show only counters whose label contains this text, ignoring case.
    #[arg(long, value_name = "TEXT")]
    label: Option<String>,
    /// Print the output in the Prometheus text format.
    #[arg(long, conflicts_with_all = ["json", "watch"])]
    prometheus: bool,
}

impl Stat {
    pub(crate) fn run(self) -> Result<ExitCode, NodeError> {
        self.look.show(&|stat, mut sample| {
            sample.counters.retain(|counter| self.wants(counter));
            if self.prometheus {
                metrics_of(sample).into_text()
            } else if self.look.json {
                json::table(&table(&sample.counters))
            } else {
                stat.report_of(&sample)
            }
        })
    }

    fn wants(&self, counter: &Reading) -> bool {
        let ids = counter.stream().map(|key| (key.stream_id, key.session_id));
        (self.types.is_empty() || self.types.contains(&counter.type_id))
            && has(&counter.label, self.label.as_deref())
            && self.look.filter.wants(ids, counter.channel())
    }
}

fn table(counters: &[Reading]) -> Table {
    Table::of(counters)
        .column("id", |it| it.id)
        .column("type_id", |it| it.type_id)
        .column("value", |it| it.value)
        .column("registration_id", |it| it.registration_id)
        .column("owner_id", |it| it.owner_id)
        .column("reference_id", |it| it.reference_id)
        .column("label", |it| it.label.as_str())
        .build()
}

/// The flag that selects the driver to inspect.
#[derive(Debug, Args)]
pub(crate) struct DriverDirFlag {
    /// The driver's directory. Default: AERON_DIR, or else /dev/shm/aeron-$USER, or else that of the
    /// installed member or backup.
    #[arg(long = "aeron-dir", visible_alias = "dir", value_name = "DIR")]
    pub(crate) dir: Option<PathBuf>,
}

impl DriverDirFlag {
    pub(crate) fn open(&self) -> Result<stat::Stat, NodeError> {
        let dir = driver_dir(self.dir.clone())?;
        Ok(stat::Stat::open(&RegionMapper::of_files_to_read(), &dir)?)
    }
}

/// The flags shared by the commands that report on a driver's counters.
#[derive(Debug, Args)]
pub(crate) struct ReportFlags {
    #[command(flatten)]
    place: DriverDirFlag,
    /// Refresh the output every second.
    #[arg(long)]
    watch: bool,
    /// Print the output as JSON.
    #[arg(long, conflicts_with = "watch")]
    pub(crate) json: bool,
    #[command(flatten)]
    pub(crate) filter: StreamFilter,
}

/// The flags that filter the output by stream.
#[derive(Debug, Args)]
pub(crate) struct StreamFilter {
    /// Show only this stream id.
    #[arg(long, value_name = "ID", allow_negative_numbers = true)]
    stream: Option<i32>,
    /// Show only this session id.
    #[arg(long, value_name = "ID", allow_negative_numbers = true)]
    session: Option<i32>,
    /// Show only streams whose channel contains this text.
    #[arg(long, value_name = "TEXT")]
    channel: Option<String>,
}

impl StreamFilter {
    /// Returns whether an item passes the filters. `ids` holds its stream id and session id, or is
    /// `None` if it belongs to no stream.
    pub(crate) fn wants(&self, ids: Option<(i32, i32)>, channel: &str) -> bool {
        let (stream, session) = ids.unzip();
        (self.stream.is_none() || self.stream == stream)
            && (self.session.is_none() || self.session == session)
            && has(channel, self.channel.as_deref())
    }
}

impl ReportFlags {
    /// Prints a report. The counters of a dead driver are printed too, but without `--watch` the
    /// exit status is then 1.
    pub(crate) fn show(
        &self,
        report: &dyn Fn(&stat::Stat, Sample) -> String,
    ) -> Result<ExitCode, NodeError> {
        if self.watch {
            return self.watch(report);
        }
        let stat = self.place.open()?;
        let sample = confirmed_sample(&stat);
        let life = sample.life;
        CLI.print(&report(&stat, sample))?;
        Ok(status_of(life))
    }

    /// Clears the screen and prints the report, until a signal stops the process or the output is closed.
    fn watch(&self, report: &dyn Fn(&stat::Stat, Sample) -> String) -> Result<ExitCode, NodeError> {
        loop {
            let stat = self.place.open()?;
            let sample = stat.sample(Now::read());
            let end = dead_driver_message(sample.life).unwrap_or_default();
            let screen = format!("{CLEAR}{}{end}", report(&stat, sample));
            // The CnC file must not stay mapped, because its driver may exit.
            drop(stat);
            if !deliver(&mut io::stdout(), screen.as_bytes())? {
                return Ok(ExitCode::SUCCESS);
            }
            thread::park_timeout(INTERVAL);
        }
    }
}

/// Samples the counters after waiting to see whether the driver is alive, so that a driver that has
/// just been killed is not reported as alive.
pub(crate) fn confirmed_sample(stat: &stat::Stat) -> Sample {
    let life = stat.await_life();
    let mut sample = stat.sample(Now::read());
    sample.life = life;
    sample
}

/// Returns the exit status for a driver's liveness. If the driver is not alive, this also prints an
/// error.
pub(crate) fn status_of(life: Life) -> ExitCode {
    let Some(text) = dead_driver_message(life) else {
        return ExitCode::SUCCESS;
    };
    CLI.print_error(&text);
    ExitCode::FAILURE
}

fn dead_driver_message(life: Life) -> Option<String> {
    (life != Life::Alive)
        .then(|| format!("the driver is {life}: these are its last recorded values\n"))
}

/// Returns whether `text` contains `part`, ignoring case. Returns true if `part` is `None`.
pub(crate) fn has(text: &str, part: Option<&str>) -> bool {
    part.is_none_or(|part| text.to_lowercase().contains(&part.to_lowercase()))
}

/// Returns the given driver directory, or else the default one or that of an installed node.
pub(crate) fn driver_dir(given: Option<PathBuf>) -> Result<PathBuf, NodeError> {
    given.map_or_else(
        || installed::driver_dir(&[Installed::Member, Installed::Backup]),
        Ok,
    )
}

/// Returns a hint for each driver's directory beside the default one, if `error` says that the default one
/// has no driver. A member that runs as a service has its own directory.
pub(crate) fn other_drivers(error: &NodeError) -> Vec<String> {
    let missing = match error {
        NodeError::Stat(cause) => match cause.downcast_ref() {
            Some(StatError::NoDriver { path, .. }) => path.parent(),
            _ => None,
        },
        NodeError::Operator(OperatorError::NoDriver { aeron_dir }) => Some(&**aeron_dir),
        NodeError::System { what, .. } if what.ends_with(LOSS_REPORT_FILE) => {
            Path::new(what).parent()
        }
        _ => None,
    };
    let missing =
        missing.filter(|it| installed::default_driver_dir().is_ok_and(|default| default == *it));
    let entries = missing.and_then(|it| fs::read_dir(it.parent()?).ok());
    let has_driver = |dir: &PathBuf| {
        let name = dir.file_name().and_then(|it| it.to_str());
        // Another user's directory may be closed to this one.
        name.is_some_and(|it| it.starts_with("aeron-"))
            && Some(&**dir) != missing
            && dir.is_dir()
            && dir.join(CNC_FILE).try_exists().unwrap_or(true)
    };
    let dirs = entries.into_iter().flatten().flatten().map(|it| it.path());
    let hint = |dir: PathBuf| format!("try: --aeron-dir {}", quoted(&dir));
    let mut hints: Vec<_> = dirs.filter(has_driver).map(hint).collect();
    hints.sort();
    hints
}
