//! Descriptions of the damaged or uncertain parts of a recording, for its repair from another copy.

use std::ops::Range;

use super::{Recording, recover::run_tag};
use crate::{checksum::Checksum, context::output_alias};

/// A damaged range of a recording.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// The recording id.
    pub recording_id: i64,
    /// The positions. They are whole sectors, except at the recording's start and end.
    pub range: Range<i64>,
    /// A value that changes when the recording is extended.
    pub run: i64,
    /// A hash of what two copies must have in common for one to take bytes from the other.
    pub format: i32,
    /// Whether the recording is a clustered service's output stream.
    pub is_output: bool,
}

/// What the archive's recovery knows about the end of a recording.
#[derive(Clone, Debug)]
pub struct RecoveredEnd {
    /// The recording id.
    pub recording_id: i64,
    /// A position before which no power failure has torn the recording.
    pub certain_end: i64,
    /// Whether the archive has had to assume a power failure that may have torn later data.
    pub may_be_torn: bool,
    /// Whether the recording may have been longer.
    pub is_uncertain: bool,
    /// The tail whose checksums were computed from the data, and therefore cannot show damage.
    pub unverified: Option<Damage>,
}

/// Describes a range of a recording whose replays expect Aeron's `checksum` in the frames.
pub(crate) fn describe_range(
    recording: &Recording,
    range: Range<i64>,
    checksum: Option<Checksum>,
) -> Damage {
    Damage {
        recording_id: recording.id,
        range,
        run: run_tag(recording),
        format: format_of(recording, checksum),
        is_output: output_alias(&recording.original_channel).is_some(),
    }
}

/// Hashes what the frames of two copies must have in common. Their session id fields may differ,
/// unless a replay expects Aeron's `checksum` there. The alias tells output streams apart.
pub(crate) fn format_of(recording: &Recording, checksum: Option<Checksum>) -> i32 {
    let (shape, checksum) = (
        recording.geometry.shape(),
        checksum.map_or(-1, |it| it as i32),
    );
    let format = [
        shape.initial_term_id(),
        shape.term_length(),
        recording.stream_id,
        checksum,
    ];
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(format.map(i32::to_le_bytes).as_flattened());
    let alias = output_alias(&recording.original_channel);
    hasher.update(alias.unwrap_or_default().as_bytes());
    hasher.finalize().cast_signed()
}
