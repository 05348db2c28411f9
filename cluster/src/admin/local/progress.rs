//! The figures that show how far a member or a backup has come.

use crate::{
    admin::output::bytes,
    archive_ops::snapshot::{MODULE_STREAM, SERVICE_STREAM},
    consensus::output::Gap,
    module::ModuleContext,
};

/// The counter values of a member that remote tools show.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct MemberCounters {
    pub(crate) role: i64,
    pub(crate) state: i64,
    pub(crate) election: i64,
    pub(crate) term: i64,
    pub(crate) commit_position: i64,
    pub(crate) lag: i64,
    pub(crate) service_lag: i64,
    /// The problem counters, in the order of `Area::ALL`.
    pub(crate) problems: [i64; 5],
    /// The service version that is in force, and the lowest and the highest that are supported.
    pub(crate) versions: [i64; 3],
    /// The version of the roster, or 0 if there is none.
    pub(crate) roster_version: i64,
    /// The position of the log recording that is being written.
    pub(crate) recorded_position: Option<i64>,
    /// The total length of the snapshot recordings that are being written.
    pub(crate) snapshot_bytes: Option<i64>,
    pub(crate) output_gap: Gap,
    /// The log position at which the services' state was last compared, or 0.
    pub(crate) compared_position: i64,
}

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
