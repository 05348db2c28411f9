//! The `taranis log` command, which prints the metadata and frames of a log buffer file.

use std::{path::PathBuf, process::ExitCode};

use crate::{
    admin::output::{Cell, Table},
    cli::commands::{CLI, show},
    node::NodeError,
    program::number,
};
use clap::Args;
use taranis_transport::{
    frame::DataHeader,
    log::Kind,
    tools::log_file::{LogFile, LoggedFrame},
};

/// Show the stream details and the frames in the log buffer of a publication or an image.
#[derive(Debug, Args)]
#[command(after_help = "Example: taranis log /dev/shm/aeron-mine/publications/3.logbuffer --ascii")]
pub(crate) struct Log {
    /// A file in publications/ or images/ of a driver's directory. It is named after the
    /// registration_id that `taranis streams` shows.
    file: PathBuf,
    /// Start at this position.
    #[arg(long, value_name = "POSITION", default_value_t = 0)]
    from: i64,
    /// Show at most this many frames.
    #[arg(long, value_name = "COUNT", default_value_t = 100, value_parser = number::<usize>(0..=1_000_000))]
    frames: usize,
    /// Show at most this many bytes of each payload.
    #[arg(long, value_name = "COUNT", default_value_t = 32, value_parser = number::<usize>(0..=65_536))]
    bytes: usize,
    /// Show payloads as text instead of hexadecimal.
    #[arg(long)]
    ascii: bool,
    /// Print the output as JSON.
    #[arg(long)]
    json: bool,
}

impl Log {
    pub(crate) fn run(self) -> Result<ExitCode, NodeError> {
        let failed = |cause| NodeError::system(self.file.display().to_string(), cause);
        let log = LogFile::open(&self.file).map_err(failed)?;
        let frames = log
            .frames(self.from, self.frames + 1, self.bytes)
            .map_err(failed)?;
        let shown = &frames[..frames.len().min(self.frames)];
        let table = describe(&log, self.table(shown));
        show(&table, self.json)?;
        if let Some(next) = frames.get(self.frames) {
            CLI.note(&format!(
                "more frames follow; continue with --from {}",
                next.position
            ));
        }
        Ok(ExitCode::SUCCESS)
    }

    fn table(&self, frames: &[LoggedFrame]) -> Table {
        let payload = |frame: &LoggedFrame| match self.ascii {
            true => frame.payload.escape_ascii().to_string(),
            false => hex::encode(&frame.payload),
        };
        Table::of(frames)
            .column("position", |it| it.position)
            .column("term_id", |it| it.header.term_id)
            .column("term_offset", |it| it.header.term_offset)
            .column("length", |it| it.header.frame_length)
            .column("type", type_of)
            .column("reserved_value", |it| it.header.reserved_value)
            .column("payload", payload)
            .build()
    }
}

fn type_of(frame: &LoggedFrame) -> &'static str {
    match frame.header.flags & DataHeader::FLAGS_UNFRAGMENTED {
        _ if !frame.is_committed => "claimed",
        _ if frame.header.is_padding => "padding",
        DataHeader::FLAGS_UNFRAGMENTED => "message",
        DataHeader::FLAG_BEGIN => "begin",
        DataHeader::FLAG_END => "end",
        _ => "middle",
    }
}

fn describe(log: &LogFile, frames: Table) -> Table {
    let (its, status) = (log.constants(), log.status());
    let kind = match its.kind {
        Kind::Concurrent => "concurrent",
        Kind::Exclusive => "exclusive",
        Kind::Image => "image",
    };
    let end = Some(status.end_of_stream_position()).filter(|end| *end != i64::MAX);
    // The driver maintains the connected flag only for publications.
    let connected = (its.kind != Kind::Image).then(|| status.is_connected());
    Table::of_row([
        ("kind", kind.into()),
        ("stream_id", its.stream_id.into()),
        ("session_id", its.session_id.into()),
        ("initial_term_id", its.initial_term_id.into()),
        ("term_length", its.term_length.into()),
        ("mtu", its.mtu.into()),
        ("position", log.producer_position().into()),
        ("end_of_stream", end.into()),
        ("connected", connected.into()),
        ("revoked", status.is_publication_revoked().into()),
        ("frames", Cell::Rows(frames)),
    ])
}
