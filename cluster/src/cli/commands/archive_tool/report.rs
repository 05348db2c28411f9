//! The output of the archive subcommands, as text and as JSON.

use crate::cli::commands::json;
use serde_json::{Value, json};
use taranis_archive::{
    codecs::{RecordingState, catalog::RecordingDescriptor},
    tool::{ArchiveTool, CleanupSummary, Finding, LoggedError},
};
use taranis_runtime::mem::error_log::is_error;

pub(super) type Entry<'a> = (RecordingState, RecordingDescriptor<'a>);

/// A subcommand's output, both as text and as JSON.
pub(super) struct Report {
    pub(super) text: String,
    pub(super) json: Value,
    /// Whether the command exits with status 1.
    pub(super) is_bad: bool,
}

impl Report {
    fn of(text: String, json: Value) -> Self {
        Self {
            text,
            json,
            is_bad: false,
        }
    }

    fn of_each(lines: impl Iterator<Item = (String, Value)>, is_bad: bool) -> Self {
        let (text, all): (String, Vec<Value>) = lines.unzip();
        Self {
            text,
            json: all.into(),
            is_bad,
        }
    }
}

pub(super) fn number(number: impl Into<Value>) -> Report {
    let json = number.into();
    Report::of(format!("{json}\n"), json)
}

pub(super) fn errors(errors: &[LoggedError], are_bad: bool, now_ms: i64) -> Report {
    let each = errors.iter().map(|error| {
        let LoggedError {
            count,
            first_ms,
            last_ms,
            text,
        } = error;
        let ago = now_ms.saturating_sub(*last_ms) / 1000;
        (
            format!("{count} observations, the last {ago} s ago: {text}\n"),
            json!({ "count": count, "first_ms": first_ms, "last_ms": last_ms, "text": text }),
        )
    });
    let has_error = errors.iter().any(|error| is_error(&error.text));
    let mut report = Report::of_each(each, are_bad && has_error);
    report.text += &format!("{} distinct errors observed.\n", errors.len());
    report
}

/// The advice for damage that sector checksums have located.
const REPAIRABLE: &str = "The recording stays valid, so keep its files. A running cluster member \
    repairs them after `taranis cluster scrub`; otherwise restore each .rec file from a copy, \
    together with its .sum file";
const CUTTABLE: &str = "--cut-torn-tail cuts it off for good, so copy the directory first";

pub(super) fn findings(findings: &[(i64, Finding)], tool: &ArchiveTool<'_>) -> Report {
    let each = findings.iter().map(|(id, finding)| {
        let (kind, words) = match finding {
            Finding::Sound => ("sound", "OK".to_owned()),
            Finding::Stopped(at) => ("stopped", format!("OK: it was cut off, and stops at {at}")),
            Finding::Skipped(why) => ("skipped", format!("skipping: {why}")),
            Finding::Torn(what) => ("torn", format!("ERR: {what}; {CUTTABLE}")),
            Finding::Damaged(what) if tool.catalog().state(*id) == Some(RecordingState::Valid) => {
                ("damaged", format!("ERR: {what}. {REPAIRABLE}"))
            }
            Finding::Damaged(what) => ("damaged", format!("ERR: {what}")),
        };
        (
            format!("(recordingId={id}) {words}\n"),
            json!({ "recording_id": id, "finding": kind, "text": words }),
        )
    });
    let is_bad = findings
        .iter()
        .any(|(_, one)| matches!(one, Finding::Torn(_) | Finding::Damaged(_)));
    Report::of_each(each, is_bad)
}

pub(super) fn checksummed(ids: &[i64]) -> Report {
    let each = ids
        .iter()
        .map(|id| (format!("(recordingId={id}) has its checksums\n"), json!(id)));
    Report::of_each(each, false)
}

pub(super) fn marked(id: i64, state: RecordingState, is_changed: bool) -> Report {
    let state = name(state);
    let how = if is_changed {
        "changed state to"
    } else {
        "was already"
    };
    Report::of(
        format!("(recordingId={id}) {how} {state}\n"),
        json!({ "recording_id": id, "state": state, "changed": is_changed }),
    )
}

pub(super) fn tidied(tidied: &CleanupSummary, is_dry_run: bool) -> Report {
    let CleanupSummary {
        entries,
        files,
        bytes,
        ..
    } = tidied;
    let verb = if is_dry_run {
        "would delete"
    } else {
        "deleted"
    };
    let mut text: String = files
        .iter()
        .flat_map(|name| [name.as_str(), "\n"])
        .collect();
    text += &format!(
        "{verb} {} records and {} files, {bytes} bytes\n",
        entries.len(),
        files.len()
    );
    Report::of(
        text,
        json!({ "recording_ids": entries, "files": files, "bytes": bytes, "dry_run": is_dry_run }),
    )
}

pub(super) fn migrated(is_old: bool, is_dry_run: bool) -> Report {
    let text = match (is_old, is_dry_run) {
        (false, _) => "already of format 3\n",
        (true, true) => "would convert format 2 to 3\n",
        (true, false) => "converted format 2 to 3\n",
    };
    Report::of(
        text.to_owned(),
        json!({ "changed": is_old, "dry_run": is_dry_run }),
    )
}

pub(super) fn entry((state, one): &Entry<'_>) -> Value {
    json!({
        "recording_id": one.recording_id,
        "state": name(*state),
        "start_timestamp_ms": one.start_timestamp,
        "stop_timestamp_ms": one.stop_timestamp,
        "start_position": one.start_position,
        "stop_position": one.stop_position,
        "initial_term_id": one.initial_term_id,
        "segment_file_length": one.segment_file_length,
        "term_buffer_length": one.term_buffer_length,
        "mtu_length": one.mtu_length,
        "session_id": one.session_id,
        "stream_id": one.stream_id,
        "stripped_channel": one.stripped_channel,
        "original_channel": one.original_channel,
        "source_identity": one.source_identity,
    })
}

pub(super) fn recording(one: &Entry<'_>) -> String {
    block(&format!("recording {}", one.1.recording_id), &entry(one))
}

pub(super) fn block(title: &str, object: &Value) -> String {
    let mut text = format!("{title}\n");
    let fields = object.as_object().into_iter().flatten();
    text.extend(fields.map(|(key, value)| format!("  {key:<22} {}\n", json::text(value))));
    text
}

pub(super) fn name(state: RecordingState) -> &'static str {
    match state {
        RecordingState::Valid => "VALID",
        RecordingState::Invalid => "INVALID",
        RecordingState::Deleted => "DELETED",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_check_of_an_error_log_ignores_warnings() {
        for (text, is_bad) in [
            ("WARN - replication 7 failed", false),
            (
                "io.aeron.archive.client.ArchiveEvent: WARN - unknown session",
                false,
            ),
            ("replay failed: WARN - a client chose this text", true),
        ] {
            let error = LoggedError {
                count: 1,
                first_ms: 0,
                last_ms: 0,
                text: text.to_owned(),
            };
            assert_eq!(errors(&[error], true, 0).is_bad, is_bad, "{text}");
        }
    }
}
