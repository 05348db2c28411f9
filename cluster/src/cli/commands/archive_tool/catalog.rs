//! The commands `taranis archive list` and `describe`. They stream their output, because the text of a large
//! catalog would need many times the memory of the catalog itself.

use std::io::{self, Write};

use serde_json::{Value, json};
use taranis_archive::{codecs::RecordingState, tool::ArchiveTool};
use taranis_runtime::{io::OsDisk, mem::FileRegions};

use super::{
    ArchiveDirFlags, CommandResult, Recordings,
    report::{self, Entry, block},
    stream,
};
use crate::{admin::output::Cell, cli::commands::json};

const HEADS: [&str; 7] = [
    "id", "state", "start", "stop", "stream", "session", "channel",
];

pub(super) fn list(place: &ArchiveDirFlags, all: bool) -> CommandResult {
    let mut disk = OsDisk;
    let tool = ArchiveTool::open(&mut disk, &FileRegions, &place.dir)?;
    let mut entries = tool.entries(None)?;
    entries.retain(|(state, _)| all || *state == RecordingState::Valid);
    stream(|out| {
        if !place.json {
            return Ok(table(out, &entries));
        }
        Ok(json_array(out, &entries).and_then(|()| writeln!(out)))
    })
}

pub(super) fn describe(of: &Recordings, now_ms: i64) -> CommandResult {
    let mut disk = OsDisk;
    let tool = ArchiveTool::open(&mut disk, &FileRegions, &of.place.dir)?;
    let entries = tool.entries(of.id)?;
    let catalog = json!({
        "capacity": tool.catalog().capacity(),
        "next_recording_id": tool.catalog().next_recording_id(),
    });
    let archive = archive(&tool, now_ms);
    let write = |out: &mut dyn Write| {
        if of.place.json {
            let [archive, catalog] = [&archive, &catalog].map(json::text);
            write!(
                out,
                r#"{{"archive": {archive}, "catalog": {catalog}, "recordings": "#
            )?;
            json_array(out, &entries)?;
            return writeln!(out, "}}");
        }
        write!(
            out,
            "{}{}",
            block("archive", &archive),
            block("catalog", &catalog)
        )?;
        (entries.iter()).try_for_each(|it| out.write_all(report::recording(it).as_bytes()))
    };
    stream(|out| Ok(write(out)))
}

fn archive(tool: &ArchiveTool<'_>, now_ms: i64) -> Value {
    // A copied archive directory may have no mark file, so show that error instead of failing.
    match tool.mark() {
        Ok(mark) => json!({
            "archive_id": mark.archive_id,
            "pid": mark.pid,
            "active": mark.is_active(now_ms),
            "start_timestamp_ms": mark.start_ms,
            "activity_timestamp_ms": mark.activity_ms,
            "control_channel": mark.control_channel,
            "control_stream_id": mark.control_stream_id,
            "aeron_directory": mark.aeron_directory,
        }),
        Err(error) => json!({ "error": error.to_string() }),
    }
}

fn json_array(out: &mut dyn Write, entries: &[Entry<'_>]) -> io::Result<()> {
    write!(out, "[")?;
    for (index, entry) in entries.iter().enumerate() {
        let comma = if index == 0 { "" } else { ", " };
        write!(out, "{comma}{}", json::text(&report::entry(entry)))?;
    }
    write!(out, "]")
}

/// Writes aligned columns. A first pass finds their widths. Only the last one can hold more than ASCII.
fn table(out: &mut dyn Write, entries: &[Entry<'_>]) -> io::Result<()> {
    let rows = || {
        [HEADS.map(str::to_owned)]
            .into_iter()
            .chain(entries.iter().map(cells))
    };
    let mut widths = [0; HEADS.len() - 1];
    for row in rows() {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = cell.len().max(*width);
        }
    }
    for [aligned @ .., channel] in rows() {
        let aligned = aligned.iter().zip(widths);
        let line: String = aligned
            .map(|(cell, width)| format!("{cell:<width$}  "))
            .collect();
        writeln!(out, "{}", (line + &channel).trim_end())?;
    }
    Ok(())
}

fn cells((state, one): &Entry<'_>) -> [String; HEADS.len()] {
    [
        one.recording_id.to_string(),
        report::name(*state).to_owned(),
        one.start_position.to_string(),
        one.stop_position.to_string(),
        one.stream_id.to_string(),
        one.session_id.to_string(),
        Cell::Text(one.original_channel.to_owned()).to_text(),
    ]
}
