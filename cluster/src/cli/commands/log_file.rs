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
        let mut rows = Table::new(&[
            "position",
            "term_id",
            "term_offset",
            "length",
            "type",
            "reserved_value",
            "payload",
        ]);
        for frame in frames.iter().take(self.frames) {
            rows.add(self.row(frame));
        }
        let table = describe(&log, rows);
        show(&table, self.json)?;
        if let Some(next) = frames.get(self.frames) {
            CLI.note(&format!(
                "more frames follow; continue with --from {}",
                next.position
            ));
        }
        Ok(ExitCode::SUCCESS)
    }

    fn row(&self, frame: &LoggedFrame) -> Vec<Cell> {
        let LoggedFrame {
            header, payload, ..
        } = frame;
        let kind = match header.flags & DataHeader::FLAGS_UNFRAGMENTED {
            _ if !frame.is_committed => "claimed",
            _ if header.is_padding => "padding",
            DataHeader::FLAGS_UNFRAGMENTED => "message",
            DataHeader::FLAG_BEGIN => "begin",
            DataHeader::FLAG_END => "end",
            _ => "middle",
        };
        let payload = if self.ascii {
            payload.escape_ascii().to_string()
        } else {
            hex::encode(payload)
        };
        let mut row = vec![Cell::Number(frame.position)];
        row.extend(
            [header.term_id, header.term_offset, header.frame_length]
                .map(|it| Cell::Number(it.into())),
        );
        row.extend([
            Cell::Text(kind.to_owned()),
            Cell::Number(header.reserved_value),
            Cell::Text(payload),
        ]);
        row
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
    let mut row = vec![Cell::Text(kind.to_owned())];
    row.extend(
        [
            its.stream_id,
            its.session_id,
            its.initial_term_id,
            its.term_length,
            its.mtu,
        ]
        .map(|it| Cell::Number(it.into())),
    );
    row.extend([log.producer_position(), end].map(|it| it.map_or(Cell::Nothing, Cell::Number)));
    // The driver maintains the connected flag only for publications.
    let connected = if its.kind == Kind::Image {
        Cell::Nothing
    } else {
        Cell::Is(status.is_connected())
    };
    row.extend([
        connected,
        Cell::Is(status.is_publication_revoked()),
        Cell::Rows(frames),
    ]);
    let mut table = Table::new(&[
        "kind",
        "stream_id",
        "session_id",
        "initial_term_id",
        "term_length",
        "mtu",
        "position",
        "end_of_stream",
        "connected",
        "revoked",
        "frames",
    ]);
    table.add(row);
    table
}
