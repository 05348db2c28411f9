//! The figures that show how far a member or a backup has come.

use crate::{
    admin::output::bytes,
    archive_ops::snapshot::{MODULE_STREAM, SERVICE_STREAM},
    module::ModuleContext,
};

/// The stream ids by which a node's recordings are told apart. A copy keeps its source's stream id.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Streams {
    pub(super) log: i32,
    pub(super) snapshots: [i32; 2],
}

impl Streams {
    pub(crate) fn of(context: &ModuleContext) -> Self {
        let defaults = [SERVICE_STREAM, MODULE_STREAM];
        Self {
            log: context.log_stream_id,
            snapshots: defaults.map(|id| context.snapshot_stream_id.unwrap_or(id)),
        }
    }
}

impl Default for Streams {
    fn default() -> Self {
        Self::of(&ModuleContext::default())
    }
}

/// Describes a running admin command, of whose snapshot the leader has written this many bytes.
pub(crate) fn progress_of(command: &str, snapshot_bytes: Option<i64>) -> String {
    match snapshot_bytes.map(|count| bytes(count.unsigned_abs())) {
        Some(written) => format!("{command} is in progress: {written} of the snapshot written"),
        None => format!("{command} is in progress"),
    }
}

pub(crate) fn size(count: i64) -> String {
    match count {
        ..=0 => "0".to_owned(),
        count => bytes(count.unsigned_abs()),
    }
}

pub(crate) fn ago(ms: i64) -> String {
    match ms {
        ..1_000 => format!("{ms} ms ago"),
        1_000..120_000 => format!("{} s ago", ms / 1_000),
        120_000..7_200_000 => format!("{} min ago", ms / 60_000),
        _ => format!("{} h ago", ms / 3_600_000),
    }
}
