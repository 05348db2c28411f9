//! The `taranis streams` and `taranis backlog` commands, which show the positions of a driver's
//! streams and how far each consumer is behind.

use std::{cmp::Reverse, process::ExitCode, sync::OnceLock};

use clap::Args;
use taranis_runtime::config::{Bytes, Setting};
use taranis_transport::tools::streams::Stream;

use crate::{
    admin::output::{Cell, Table},
    cli::commands::{json, stat::ReportFlags},
    node::NodeError,
};

/// Show a driver's streams, with the position and the slowest consumer of each.
#[derive(Debug, Args)]
#[command(after_help = "Example: taranis streams --dir /dev/shm/aeron-mine --stream 1001")]
pub(crate) struct Streams {
    #[command(flatten)]
    look: ReportFlags,
}

/// Show the backlog of each subscriber, sender and receiver in bytes, largest first.
#[derive(Debug, Args)]
#[command(after_help = "Example: taranis backlog --dir /dev/shm/aeron-mine --over 1m")]
pub(crate) struct Backlog {
    #[command(flatten)]
    look: ReportFlags,
    /// Show only backlogs larger than this, and exit with status 1 if there are any.
    #[arg(long, value_name = "SIZE", value_parser = size)]
    over: Option<i64>,
}

impl Streams {
    pub(crate) fn run(self) -> Result<ExitCode, NodeError> {
        show(&self.look, &|streams| {
            let mut table = Table::new(&[
                "stream_id",
                "session_id",
                "direction",
                "registration_id",
                "position",
                "room",
                "naks",
                "backlog",
                "held_by",
                "channel",
            ]);
            for stream in streams {
                let numbers = [
                    Some(stream.registration_id),
                    Some(stream.position),
                    stream.room(),
                    stream.naks,
                    Some(stream.backlog()),
                ];
                let numbers = numbers.map(|it| it.map_or(Cell::Nothing, Cell::Number));
                let held_by = stream
                    .slowest()
                    .map_or(Cell::Nothing, |it| Cell::Text(it.party.to_string()));
                table.add(row(stream, numbers.into_iter().chain([held_by])));
            }
            table
        })
    }
}

impl Backlog {
    pub(crate) fn run(self) -> Result<ExitCode, NodeError> {
        let is_over = OnceLock::new();
        let status = show(&self.look, &|streams| {
            let all = streams
                .iter()
                .flat_map(|stream| stream.consumers.iter().map(move |it| (stream, it)));
            let mut all: Vec<_> = all.filter(|(_, it)| Some(it.backlog) > self.over).collect();
            all.sort_by_key(|(_, it)| Reverse(it.backlog));
            is_over.get_or_init(|| self.over.is_some() && !all.is_empty());
            let mut table = Table::new(&[
                "stream_id",
                "session_id",
                "direction",
                "who",
                "position",
                "backlog",
                "channel",
            ]);
            for (stream, it) in all {
                let who = Cell::Text(it.party.to_string());
                table.add(row(
                    stream,
                    [who, Cell::Number(it.position), Cell::Number(it.backlog)],
                ));
            }
            table
        })?;
        Ok(if is_over.get() == Some(&true) {
            ExitCode::FAILURE
        } else {
            status
        })
    }
}

fn show(look: &ReportFlags, table: &dyn Fn(&[Stream]) -> Table) -> Result<ExitCode, NodeError> {
    look.show(&|_, sample| {
        let mut streams = Stream::all_of(&sample);
        streams.retain(|it| {
            look.filter
                .wants(Some((it.stream_id, it.session_id)), &it.channel)
        });
        let table = table(&streams);
        if look.json {
            json::table(&table)
        } else {
            table.to_text()
        }
    })
}

/// Builds a row from the stream's ids and direction, followed by `cells` and the channel.
fn row(stream: &Stream, cells: impl IntoIterator<Item = Cell>) -> Vec<Cell> {
    let mut row = vec![
        Cell::Number(stream.stream_id.into()),
        Cell::Number(stream.session_id.into()),
        Cell::Text(stream.direction.to_string()),
    ];
    row.extend(cells);
    row.push(Cell::Text(stream.channel.clone()));
    row
}

fn size(text: &str) -> Result<i64, &'static str> {
    let size = <Bytes as Setting>::parse(text).and_then(|it| i64::try_from(it.0).ok());
    size.ok_or("expected a size, such as 0, 4096, 64k or 16MB")
}
