//! `taranis loss`

use std::{path::PathBuf, process::ExitCode};

use clap::Args;
use serde_json::{Value, json};
use taranis_cluster::node::NodeError;
use taranis_runtime::mem::Names;
use taranis_transport::loss_report::{self, LOSS_REPORT_FILE, LossEntry};

use crate::stat::driver_dir;

/// Show which streams came to a driver with gaps, also to one that has ended: how often, how many bytes, and when.
#[derive(Debug, Args)]
#[command(after_help = "Example: taranis loss --dir /dev/shm/aeron-mine --stream 1001 --check")]
pub(crate) struct Loss {
    /// The driver's directory; that of AERON_DIR, or /dev/shm/aeron-$USER, unless given.
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Only the losses of this stream.
    #[arg(long, value_name = "ID", allow_negative_numbers = true)]
    stream: Option<i32>,
    /// Only those of this session.
    #[arg(long, value_name = "ID", allow_negative_numbers = true)]
    session: Option<i32>,
    /// Only those whose channel contains this.
    #[arg(long, value_name = "TEXT")]
    channel: Option<String>,
    /// Only those whose sender's address and port contain this.
    #[arg(long, value_name = "TEXT")]
    source: Option<String>,
    /// Print them as a JSON array.
    #[arg(long)]
    json: bool,
    /// End with status 1 if there are any.
    #[arg(long)]
    check: bool,
}

impl Loss {
    pub(crate) fn run(self) -> Result<ExitCode, NodeError> {
        let dir = driver_dir(self.dir.clone())?;
        let read = loss_report::read(&Names::of_files_to_read(), &dir);
        let mut entries = read.map_err(|cause| NodeError::System {
            what: dir.join(LOSS_REPORT_FILE).display().to_string(),
            cause,
        })?;
        entries.retain(|entry| self.wants(entry));
        let text = if self.json {
            format!("{}\n", entries.iter().map(object).collect::<Value>())
        } else {
            let lines: String = entries.iter().map(|entry| entry.line() + "\n").collect();
            format!(
                "{}\n{lines}{} loss entries\n",
                LossEntry::HEADING,
                entries.len()
            )
        };
        crate::VOICE.say(&text)?;
        Ok(ExitCode::from(u8::from(self.check && !entries.is_empty())))
    }

    fn wants(&self, entry: &LossEntry) -> bool {
        let has = |text: &str, part: &Option<String>| {
            part.as_ref().is_none_or(|part| text.contains(part))
        };
        self.stream.is_none_or(|id| id == entry.stream_id)
            && self.session.is_none_or(|id| id == entry.session_id)
            && has(&entry.channel, &self.channel)
            && has(&entry.source, &self.source)
    }
}

fn object(entry: &LossEntry) -> Value {
    json!({
        "observation_count": entry.observation_count,
        "total_bytes_lost": entry.total_bytes_lost,
        "first_observation_ms": entry.first_observation_ms,
        "last_observation_ms": entry.last_observation_ms,
        "session_id": entry.session_id,
        "stream_id": entry.stream_id,
        "channel": entry.channel,
        "source": entry.source,
    })
}
