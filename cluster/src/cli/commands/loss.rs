//! The `taranis loss` command, which prints a driver's loss report.

use std::process::ExitCode;

use clap::Args;
use taranis_runtime::mem::RegionMapper;
use taranis_transport::loss_report::{self, LOSS_REPORT_FILE, LossEntry};

use crate::{
    admin::output::Table,
    cli::commands::{
        CLI, json,
        stat::{DriverDirFlag, StreamFilter, driver_dir, has},
    },
    node::NodeError,
};

/// Show the loss report of a running or stopped driver: which streams arrived with gaps, how often,
/// how many bytes, and when.
#[derive(Debug, Args)]
#[command(after_help = "Example: taranis loss --dir /dev/shm/aeron-mine --stream 1001 --check")]
pub(crate) struct Loss {
    #[command(flatten)]
    place: DriverDirFlag,
    #[command(flatten)]
    filter: StreamFilter,
    /// Show only entries whose sender address and port contain this text.
    #[arg(long, value_name = "TEXT")]
    source: Option<String>,
    /// Print the entries as a JSON array.
    #[arg(long)]
    json: bool,
    /// Exit with status 1 if there are any entries.
    #[arg(long)]
    check: bool,
}

impl Loss {
    pub(crate) fn run(self) -> Result<ExitCode, NodeError> {
        let dir = driver_dir(self.place.dir.clone())?;
        let read = loss_report::read(&RegionMapper::of_files_to_read(), &dir);
        let mut entries = read.map_err(|cause| {
            NodeError::system(dir.join(LOSS_REPORT_FILE).display().to_string(), cause)
        })?;
        entries.retain(|entry| self.wants(entry));
        let text = if self.json {
            json::table(&table(&entries))
        } else {
            let lines: String = entries.iter().map(|entry| entry.line() + "\n").collect();
            format!(
                "{}\n{lines}{} loss entries\n",
                LossEntry::HEADING,
                entries.len()
            )
        };
        CLI.print(&text)?;
        Ok(ExitCode::from(u8::from(self.check && !entries.is_empty())))
    }

    fn wants(&self, entry: &LossEntry) -> bool {
        let ids = Some((entry.stream_id, entry.session_id));
        self.filter.wants(ids, &entry.channel) && has(&entry.source, self.source.as_deref())
    }
}

fn table(entries: &[LossEntry]) -> Table {
    Table::of(entries)
        .column("observation_count", |it| it.observation_count)
        .column("total_bytes_lost", |it| it.total_bytes_lost)
        .column("first_observation_ms", |it| it.first_observation_ms)
        .column("last_observation_ms", |it| it.last_observation_ms)
        .column("session_id", |it| it.session_id)
        .column("stream_id", |it| it.stream_id)
        .column("channel", |it| it.channel.as_str())
        .column("source", |it| it.source.as_str())
        .build()
}
