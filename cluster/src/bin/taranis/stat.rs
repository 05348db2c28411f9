//! The `taranis stat` command, which prints a driver's counters, and the flags that other
//! inspection commands share with it.

use std::{io, path::PathBuf, process::ExitCode, time::Duration};

use clap::Args;
use taranis_cluster::{
    node::{Flag, NodeError, NodeSettings, StatView},
    operator::{Cell, Table},
};
use taranis_runtime::{clock::Now, config::system_environment, mem::RegionMapper};
use taranis_transport::tools::{
    prometheus,
    sample::{Life, Reading, Sample},
    stat,
};

const INTERVAL: Duration = Duration::from_secs(1);

/// Show the counters of a driver: id, value, label.
#[derive(Debug, Args)]
#[command(after_help = "Example: taranis stat --dir /dev/shm/aeron-mine --watch")]
pub(crate) struct Stat {
    #[command(flatten)]
    look: Look,
    /// Only counters of these types; the driver's own have 0.
    #[arg(long = "type", value_name = "ID", value_delimiter = ',')]
    types: Vec<i32>,
    /// Only counters with this in their label, in capitals or not.
    #[arg(long, value_name = "TEXT")]
    label: Option<String>,
    /// In Prometheus' text format.
    #[arg(long, conflicts_with_all = ["json", "watch"])]
    prometheus: bool,
}

impl Stat {
    pub(crate) fn run(self) -> Result<ExitCode, NodeError> {
        self.look.show(&|stat, mut sample| {
            sample.counters.retain(|counter| self.wants(counter));
            if self.prometheus {
                prometheus::text(&sample)
            } else if self.look.json {
                crate::json::table(&table(sample.counters))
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

fn table(counters: Vec<Reading>) -> Table {
    let mut table = Table::new(&[
        "id",
        "type_id",
        "value",
        "registration_id",
        "owner_id",
        "reference_id",
        "label",
    ]);
    for it in counters {
        let numbers = [
            it.id.into(),
            it.type_id.into(),
            it.value,
            it.registration_id,
            it.owner_id,
            it.reference_id,
        ];
        let numbers = numbers.into_iter().map(Cell::Number);
        table.add(numbers.chain([Cell::Text(it.label)]).collect());
    }
    table
}

/// A driver that is looked at.
#[derive(Debug, Args)]
pub(crate) struct Place {
    /// The driver's directory; that of AERON_DIR, or /dev/shm/aeron-$USER, unless given.
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: Option<PathBuf>,
}

impl Place {
    pub(crate) fn open(&self) -> Result<stat::Stat, NodeError> {
        let dir = driver_dir(self.dir.clone())?;
        Ok(stat::Stat::open(&RegionMapper::of_files_to_read(), &dir)?)
    }
}

/// Flags of the commands that print what counters say.
#[derive(Debug, Args)]
pub(crate) struct Look {
    #[command(flatten)]
    place: Place,
    /// Show them again every second.
    #[arg(long)]
    watch: bool,
    /// As JSON.
    #[arg(long, conflicts_with = "watch")]
    pub(crate) json: bool,
    #[command(flatten)]
    pub(crate) filter: StreamFilter,
}

/// Flags that choose streams.
#[derive(Debug, Args)]
pub(crate) struct StreamFilter {
    /// Only of this stream.
    #[arg(long, value_name = "ID", allow_negative_numbers = true)]
    stream: Option<i32>,
    /// Only of this session.
    #[arg(long, value_name = "ID", allow_negative_numbers = true)]
    session: Option<i32>,
    /// Only of streams with this in their channel.
    #[arg(long, value_name = "TEXT")]
    channel: Option<String>,
}

impl StreamFilter {
    /// Whether the filters let that stream and session through, or what is of none.
    pub(crate) fn wants(&self, ids: Option<(i32, i32)>, channel: &str) -> bool {
        let (stream, session) = ids.unzip();
        (self.stream.is_none() || self.stream == stream)
            && (self.session.is_none() || self.session == session)
            && has(channel, self.channel.as_deref())
    }
}

impl Look {
    /// Prints a report. What a dead driver has left is shown too, but is no success.
    pub(crate) fn show(
        &self,
        report: &dyn Fn(&stat::Stat, Sample) -> String,
    ) -> Result<ExitCode, NodeError> {
        if self.watch {
            StatView::Every(INTERVAL).show(&mut io::stdout(), &|| {
                let stat = self.place.open()?;
                let sample = stat.sample(Now::read());
                let end = obituary(sample.life).unwrap_or_default();
                Ok(report(&stat, sample) + &end)
            })?;
            return Ok(ExitCode::SUCCESS);
        }
        let stat = self.place.open()?;
        let sample = sure_sample(&stat);
        let life = sample.life;
        crate::CLI.say(&report(&stat, sample))?;
        Ok(status_of(life))
    }
}

/// A sample that does not take a driver which was killed a moment ago for alive.
pub(crate) fn sure_sample(stat: &stat::Stat) -> Sample {
    let life = stat.await_life();
    let mut sample = stat.sample(Now::read());
    sample.life = life;
    sample
}

/// The exit status after a look at a driver; says why where it is not 0.
pub(crate) fn status_of(life: Life) -> ExitCode {
    let Some(text) = obituary(life) else {
        return ExitCode::SUCCESS;
    };
    crate::CLI.complain(&text);
    ExitCode::FAILURE
}

fn obituary(life: Life) -> Option<String> {
    (life != Life::Alive).then(|| format!("the driver is {life}: this is what it has left\n"))
}

/// Whether a text has what is looked for, if anything is, in capitals or not.
pub(crate) fn has(text: &str, part: Option<&str>) -> bool {
    part.is_none_or(|part| text.to_lowercase().contains(&part.to_lowercase()))
}

/// Lines without what would steer a terminal: any client writes labels, and causes errors.
pub(crate) fn printable(lines: &str) -> String {
    lines.replace(|it: char| it.is_control() && !"\n\t".contains(it), " ")
}

/// Where to look for a driver.
pub(crate) fn driver_dir(given: Option<PathBuf>) -> Result<PathBuf, NodeError> {
    match given {
        Some(dir) => Ok(dir),
        None => Ok(NodeSettings::load(&[], system_environment, &[] as &[Flag])?.aeron_dir()),
    }
}
