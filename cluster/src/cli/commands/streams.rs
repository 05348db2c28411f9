//! The `taranis streams` and `taranis backlog` commands, which show the positions of a driver's
//! streams and how far each consumer is behind.

use std::{cmp::Reverse, process::ExitCode, sync::OnceLock};

use clap::Args;
use taranis_runtime::config::{Bytes, Setting};
use taranis_transport::tools::streams::Stream;

use crate::{
    admin::output::Table,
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
            Table::of(streams)
                .column("stream_id", |it| it.stream_id)
                .column("session_id", |it| it.session_id)
                .column("direction", |it| it.direction.to_string())
                .column("registration_id", |it| it.registration_id)
                .column("position", |it| it.position)
                .column("room", Stream::room)
                .column("naks", |it| it.naks)
                .column("backlog", Stream::backlog)
                .column("held_by", |it| Some(it.slowest()?.party.to_string()))
                .column("channel", |it| it.channel.as_str())
                .build()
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
            Table::of(&all)
                .column("stream_id", |(stream, _)| stream.stream_id)
                .column("session_id", |(stream, _)| stream.session_id)
                .column("direction", |(stream, _)| stream.direction.to_string())
                .column("who", |(_, it)| it.party.to_string())
                .column("position", |(_, it)| it.position)
                .column("backlog", |(_, it)| it.backlog)
                .column("channel", |(stream, _)| stream.channel.as_str())
                .build()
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

fn size(text: &str) -> Result<i64, &'static str> {
    let size = <Bytes as Setting>::parse(text).and_then(|it| i64::try_from(it.0).ok());
    size.ok_or("expected a size, such as 0, 4096, 64k or 16MB")
}
