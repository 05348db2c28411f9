//! The validated description of a recording, as stored in its catalog entry (06 §2.4).

use taranis_transport::{
    log::{Shape, frame::FRAME_ALIGNMENT},
    uri::{ChannelUri, keys},
};

use crate::{
    codecs::catalog::RecordingDescriptor,
    context::output_alias,
    segment::{Geometry, SegmentFiles, SegmentName},
};

/// The description of a recording. Positions are in bytes, and timestamps in epoch milliseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recording {
    /// The recording id. Ids increase and are never reused.
    pub id: i64,
    /// The id of the control session that last extended the recording. If none did, it is 0, or a
    /// hash for a cluster member's snapshot (07 §9.1).
    pub control_session_id: i64,
    /// The correlation id of the request that last extended the recording. If none did, it is 0, or
    /// the complement of that hash.
    pub correlation_id: i64,
    /// The time at which the recording started.
    pub start_timestamp_ms: i64,
    /// The position of the first byte.
    pub start_position: i64,
    /// The stop position and time. It is `None` while the recording is active, or if it was active
    /// when the archive crashed.
    pub stop: Option<Stop>,
    /// The term and segment file dimensions.
    pub geometry: Geometry,
    /// The MTU of the stream.
    pub mtu_length: i32,
    /// The session id of the most recently recorded publication.
    pub session_id: i32,
    /// The stream id of the publication.
    pub stream_id: i32,
    /// The channel, reduced to the parameters that identify it.
    pub stripped_channel: String,
    /// The channel as given in the request.
    pub original_channel: String,
    /// The source identity of the image, such as the publisher's address.
    pub source_identity: String,
}

/// The position and time at which a recording stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stop {
    /// The position after the last recorded byte.
    pub position: i64,
    /// The stop time in epoch milliseconds.
    pub timestamp_ms: i64,
}

/// Damage to a recording's original channel.
pub(super) enum ChannelDamage {
    /// This part of the stripped channel can replace it.
    Restorable(String),
    /// Both channels are damaged, or either of them could be.
    Unrestorable,
}

/// Aeron's null value for positions and timestamps.
pub(super) const NULL: i64 = -1;

/// The channel parameter that names the cluster member to which a snapshot belongs.
const OWNER_PARAMETER: &str = "taranis-owner";

impl Recording {
    /// Validates a descriptor and converts it to a recording.
    ///
    /// # Errors
    /// A message that names the invalid value and the rule that it violates.
    pub(crate) fn of(descriptor: &RecordingDescriptor<'_>) -> Result<Self, String> {
        let shape = Shape::new(descriptor.term_buffer_length, descriptor.initial_term_id)
            .map_err(|problem| problem.to_string())?;
        let geometry = Geometry::new(shape, descriptor.segment_file_length)
            .map_err(|problem| problem.to_string())?;
        let start = descriptor.start_position;
        if start < 0 || !shape.is_frame_position(start) {
            return Err(format!(
                "startPosition={start}: must be a non-negative multiple of {FRAME_ALIGNMENT}"
            ));
        }
        let stop = match descriptor.stop_position {
            NULL => None,
            position => Some(Stop {
                position,
                timestamp_ms: descriptor.stop_timestamp,
            }),
        };
        if let Some(Stop { position, .. }) = stop
            && (position < start || !shape.is_frame_position(position))
        {
            return Err(format!(
                "stopPosition={position}: must be {NULL}, or a multiple of {FRAME_ALIGNMENT} that is at least startPosition={start}"
            ));
        }
        Ok(Self {
            id: descriptor.recording_id,
            control_session_id: descriptor.control_session_id,
            correlation_id: descriptor.correlation_id,
            start_timestamp_ms: descriptor.start_timestamp,
            start_position: start,
            stop,
            geometry,
            mtu_length: descriptor.mtu_length,
            session_id: descriptor.session_id,
            stream_id: descriptor.stream_id,
            stripped_channel: descriptor.stripped_channel.to_owned(),
            original_channel: descriptor.original_channel.to_owned(),
            source_identity: descriptor.source_identity.to_owned(),
        })
    }

    /// Returns the descriptor as stored in the catalog. In a message to a client, its control
    /// session id and correlation id are replaced with those of the client's request.
    pub fn descriptor(&self) -> RecordingDescriptor<'_> {
        RecordingDescriptor {
            control_session_id: self.control_session_id,
            correlation_id: self.correlation_id,
            recording_id: self.id,
            start_timestamp: self.start_timestamp_ms,
            stop_timestamp: self.stop.map_or(NULL, |stop| stop.timestamp_ms),
            start_position: self.start_position,
            stop_position: self.stop.map_or(NULL, |stop| stop.position),
            initial_term_id: self.geometry.shape().initial_term_id(),
            segment_file_length: self.geometry.segment_length(),
            term_buffer_length: self.geometry.shape().term_length(),
            mtu_length: self.mtu_length,
            session_id: self.session_id,
            stream_id: self.stream_id,
            stripped_channel: &self.stripped_channel,
            original_channel: &self.original_channel,
            source_identity: &self.source_identity,
        }
    }

    /// Returns an empty copy of another archive's recording. Its stop position and time equal the
    /// source's start position and time (07 §8.2).
    #[must_use]
    pub fn empty_copy(self) -> Self {
        let stop = Stop {
            position: self.start_position,
            timestamp_ms: self.start_timestamp_ms,
        };
        // No log in this archive makes the copy again.
        let source_identity = match self.is_repeatable() {
            true => "replication".to_owned(),
            false => self.source_identity,
        };
        Self {
            control_session_id: 0,
            correlation_id: 0,
            stop: Some(stop),
            source_identity,
            ..self
        }
    }

    /// Returns whether this is output that a node records from its own service or its own copying. The node asks for a
    /// sync of all that it relies on, and can make the rest again (09 §19.4 Z 2).
    pub(crate) fn is_repeatable(&self) -> bool {
        self.source_identity == "aeron:ipc" && output_alias(&self.original_channel).is_some()
    }

    /// Returns whether the recording has this stream id and its original channel contains
    /// `fragment` (07 §6). An empty fragment matches every channel. The mark of a snapshot's owner is
    /// compared with its stored hash instead, because the channel may be damaged (07 §9.1).
    pub fn is_of(&self, stream_id: i32, fragment: &[u8]) -> bool {
        if self.stream_id != stream_id {
            return false;
        }
        if self.has_owner_hash() && is_owner(fragment) {
            return self.control_session_id == self.hash_of(fragment);
        }
        // Channels mostly differ at the end of a name, and a search that is prepared for each costs far more.
        let is_it = |part: &[u8]| part.last() == fragment.last() && part == fragment;
        let channel = self.original_channel.as_bytes();
        fragment.is_empty() || channel.windows(fragment.len()).any(is_it)
    }

    /// Stores the hash of the owner that the original channel names, or removes an earlier one. It
    /// takes the place of the ids of an extension, so an extended recording gets none.
    pub(super) fn with_owner_hash(mut self) -> Self {
        if self.has_owner_hash() || (self.control_session_id, self.correlation_id) == (0, 0) {
            let uri = ChannelUri::parse(&self.original_channel).ok();
            let owner = uri.as_ref().and_then(|it| it.get(OWNER_PARAMETER));
            let hash = owner.map(|it| self.hash_of(it.as_bytes()));
            (self.control_session_id, self.correlation_id) = hash.map_or((0, 0), |it| (it, !it));
        }
        self
    }

    const fn has_owner_hash(&self) -> bool {
        self.control_session_id == !self.correlation_id
    }

    /// The hash includes the start time, because Aeron keeps both ids when it replaces a descriptor.
    fn hash_of(&self, owner: &[u8]) -> i64 {
        let bytes = [owner, &self.start_timestamp_ms.to_le_bytes()].concat();
        (i64::from(crc32fast::hash(&bytes)) << 32) | i64::from(crc32c::crc32c(&bytes))
    }

    /// Checks the original channel against the stripped one, which holds a copy of its alias.
    pub(super) fn channel_damage(&self) -> Option<ChannelDamage> {
        let (original, stripped) = (&self.original_channel, &self.stripped_channel);
        // A lost write can have zeroed the end of the stripped channel too.
        let intact = match stripped.split_once('\0') {
            Some((start, _)) => start
                .rsplit_once('|')
                .filter(|it| cluster_alias(it.0).is_some())
                .map_or(start, |it| it.0),
            None => stripped,
        };
        match (cluster_alias(intact), cluster_alias(original)) {
            // The zeros may have shortened another alias, which the original channel still has.
            (Some(_), None) if intact != stripped && is_well_formed(original) => {
                Some(ChannelDamage::Unrestorable)
            }
            (Some(_), None) => Some(ChannelDamage::Restorable(intact.to_owned())),
            (Some(copy), Some(alias)) if copy != alias => Some(ChannelDamage::Unrestorable),
            (None, None) if stripped.contains('\0') || original.contains('\0') => {
                Some(ChannelDamage::Unrestorable)
            }
            _ => None,
        }
    }

    /// Returns the stream position of the first byte of the segment file that contains `position`.
    pub fn segment_base(&self, position: i64) -> i64 {
        self.geometry.base(self.start_position, position)
    }

    /// Returns the base position of the last segment file. A segment begins with a term, so a file
    /// that is named otherwise holds none of the recording's frames.
    pub(super) fn last_base_among(&self, files: &SegmentFiles) -> Option<i64> {
        let term_length = i64::from(self.geometry.shape().term_length());
        let mut bases = files.of(self.id).map(|(base, _)| base);
        bases.rfind(|base| base % term_length == 0)
    }

    /// Returns the name of the segment file that contains `position`.
    pub(crate) fn segment_of(&self, position: i64) -> SegmentName {
        SegmentName {
            recording_id: self.id,
            base: self.segment_base(position),
        }
    }

    /// Returns the segments that cover `from` to `to`, as [`Geometry::bases`] selects them.
    pub(crate) fn segments(&self, from: i64, to: i64) -> impl Iterator<Item = SegmentName> {
        let (recording_id, start) = (self.id, self.start_position);
        let bases = self.geometry.bases(start, from, to);
        bases.map(move |base| SegmentName { recording_id, base })
    }

    /// Returns the segments that hold the recording's data up to `stop`.
    pub(crate) fn segments_with_data(&self, stop: i64) -> impl Iterator<Item = SegmentName> {
        let start = self.start_position;
        self.segments(start, stop).filter(move |_| start < stop)
    }
}

/// Returns whether a text has the form of a value of [`OWNER_PARAMETER`].
fn is_owner(text: &[u8]) -> bool {
    text.starts_with(b"cluster") && text.ends_with(b".snapshot")
}

fn is_well_formed(channel: &str) -> bool {
    !channel.contains('\0') && ChannelUri::parse(channel).is_ok()
}

/// Returns a channel's alias if it is exactly that of a snapshot or of an output stream.
fn cluster_alias(channel: &str) -> Option<String> {
    let uri = ChannelUri::parse(channel).ok()?;
    let alias = uri.get(keys::ALIAS)?;
    let ids = || {
        let ids = alias.strip_prefix("cluster-")?.strip_suffix("-output")?;
        let (cluster, service) = ids.split_once("-service-")?;
        cluster.parse::<i32>().ok().zip(service.parse::<i32>().ok())
    };
    (alias == "snapshot" || ids().is_some()).then(|| alias.to_owned())
}

#[cfg(test)]
impl Recording {
    /// Returns a recording with these positions, and terms and segments of 64 KiB.
    pub(super) fn spanning(start_position: i64, stop: Option<i64>) -> Self {
        Self {
            id: 0,
            control_session_id: 0,
            correlation_id: 0,
            start_timestamp_ms: 0,
            start_position,
            stop: stop.map(|position| Stop {
                position,
                timestamp_ms: 0,
            }),
            geometry: Geometry::new(Shape::new(65_536, 0).unwrap(), 65_536).unwrap(),
            mtu_length: 1_408,
            session_id: 1,
            stream_id: 2,
            stripped_channel: "aeron:ipc".to_owned(),
            original_channel: "aeron:ipc".to_owned(),
            source_identity: "aeron:ipc".to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_is_repeatable_unless_it_is_a_replica() {
        let other = Recording::spanning(0, None);
        let output = Recording {
            original_channel: "aeron:ipc?alias=cluster-0-output".to_owned(),
            ..other.clone()
        };
        let all = [other, output.clone(), output.empty_copy()];
        assert_eq!(all.map(|it| it.is_repeatable()), [false, true, false]);
    }
}
