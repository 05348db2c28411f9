//! The `taranis archive dump` command. It streams its output, because a recording may be larger
//! than memory.

use std::{
    io::{self, Write},
    num::NonZeroU64,
    ops::ControlFlow,
};

use serde_json::json;
use taranis_archive::{
    codecs::RecordingState,
    tool::{ArchiveTool, RecordedFrame},
};
use taranis_runtime::{io::OsDisk, mem::FileRegions};

use super::{CommandResult, Recordings, report, stream};
use crate::cli::commands::json;

const BYTES_PER_LINE: usize = 16;

pub(super) fn dump(of: &Recordings, limit: Option<NonZeroU64>) -> CommandResult {
    let mut disk = OsDisk;
    let tool = ArchiveTool::open(&mut disk, &FileRegions, &of.place.dir)?;
    let mut entries = tool.entries(of.id)?;
    entries.retain(|(state, _)| of.id.is_some() || *state == RecordingState::Valid);
    stream(|out| {
        let mut written = Ok(());
        for entry in &entries {
            let id = entry.1.recording_id;
            if !of.place.json {
                let title = report::recording(entry);
                written = written.and_then(|()| out.write_all(title.as_bytes()));
            }
            if written.is_err() {
                break;
            }
            let mut left = limit.map_or(u64::MAX, NonZeroU64::get);
            tool.dump(id, |frame| {
                written = if of.place.json {
                    as_json(out, id, frame)
                } else {
                    as_text(out, frame)
                };
                left -= 1;
                if left == 0 || written.is_err() {
                    return ControlFlow::Break(());
                }
                ControlFlow::Continue(())
            })?;
        }
        Ok(written)
    })
}

fn as_json(out: &mut dyn Write, id: i64, frame: RecordedFrame<'_>) -> io::Result<()> {
    let line = json!({
        "recording_id": id,
        "position": frame.position,
        "flags": frame.flags,
        "payload": hex::encode(frame.payload),
    });
    out.write_all(json::line(&line).as_bytes())
}

fn as_text(out: &mut dyn Write, frame: RecordedFrame<'_>) -> io::Result<()> {
    let (position, length, flags) = (frame.position, frame.payload.len(), frame.flags);
    writeln!(
        out,
        "frame at {position}: {length} bytes, flags {flags:#04x}"
    )?;
    for (line, bytes) in frame.payload.chunks(BYTES_PER_LINE).enumerate() {
        let shown = |byte: &u8| match byte {
            b' '..=b'~' => char::from(*byte),
            _ => '.',
        };
        let text: String = bytes.iter().map(shown).collect();
        let offset = line * BYTES_PER_LINE;
        let digits: Vec<_> = bytes.chunks(1).map(hex::encode).collect();
        writeln!(out, "  {offset:04x}  {:<48} |{text}|", digits.join(" "))?;
    }
    Ok(())
}
