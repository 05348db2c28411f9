//! Validates a replay request, and works out the replay's range and channel (07 §7.1).

use taranis_transport::uri::{ChannelUri, keys};

use crate::{
    catalog::Recording,
    codecs::control::{BoundedReplayRequest, ReplayRequest},
    conductor::{recorders::Recorders, services::Services},
    context::is_snapshot,
    control::channel,
    error::{ErrorCode, Refusal},
    replayer::{Bound, ReplaySettings},
};

/// The replay length that means "follow an active recording".
const AND_FOLLOW: i64 = -1;
/// The replay length that means "stop at the current end".
const AND_STOP: i64 = -2;
/// How long a replay waits at a damaged sector while another component tries to repair it.
const REPAIR_TIMEOUT_NS: i64 = 5_000_000_000;
/// The maximum length of one file read of a replay.
const READ_MAX: usize = 256 * 1024;

/// The parameters of a replay request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReplayParams<'a> {
    pub(crate) recording_id: i64,
    position: i64,
    length: i64,
    pub(crate) channel: &'a str,
    stream_id: i32,
    file_io_max_length: i32,
    limit_counter_id: Option<i32>,
    /// For a replay over a response channel, the id of the image that the request arrived on.
    pub(crate) answers_image: Option<i64>,
}

impl<'a> ReplayParams<'a> {
    pub(crate) fn of(request: &ReplayRequest<'a>) -> Self {
        Self {
            recording_id: request.recording_id,
            position: request.position,
            length: request.length,
            channel: request.replay_channel,
            stream_id: request.replay_stream_id,
            file_io_max_length: request.file_io_max_length,
            limit_counter_id: None,
            answers_image: None,
        }
    }

    pub(crate) fn of_bounded(request: &BoundedReplayRequest<'a>) -> Self {
        Self {
            recording_id: request.recording_id,
            position: request.position,
            length: request.length,
            channel: request.replay_channel,
            stream_id: request.replay_stream_id,
            file_io_max_length: request.file_io_max_length,
            limit_counter_id: Some(request.limit_counter_id),
            answers_image: None,
        }
    }

    /// Returns the requested channel. For a response channel, it names the request's image.
    pub(crate) fn uri(&self) -> Result<ChannelUri, Refusal> {
        let uri = ChannelUri::parse(self.channel)?;
        Ok(match self.answers_image {
            Some(image_id) => channel::answering(uri, image_id)?,
            None => uri,
        })
    }

    /// Validates the request, and returns the settings of the replay. `is_being_cut` is whether the
    /// recording's stop position is about to move.
    pub(crate) fn settings(
        &self,
        uri: &ChannelUri,
        recording: &Recording,
        is_being_cut: bool,
        services: &Services,
        recorders: &Recorders,
    ) -> Result<ReplaySettings, Refusal> {
        let (id, context, settings) = (recording.id, &services.context, &services.settings);
        let bound = self.bound(services)?;
        // The limit is the bounding counter's value, or else the position of an active recording.
        let limit = match &bound {
            Some(bound) => Some(bound.position()),
            None => recorders.position(id),
        };
        let begin = begin_of(self, recording)?;
        let end = end_of(self, recording, begin, limit)?;
        let read_length = read_length(self, recording, context.file_io_max_length.0)?;
        if is_being_cut {
            let words = format!(
                "cannot start replay of recording {id} due to an outstanding delete operation"
            );
            return Err(Refusal::generic(words));
        }
        let channel = replay_channel(uri, recording, begin, settings.replay_linger_timeout.0)
            .map_err(|error| {
                Refusal::generic(format!("failed to process replayChannel - {error}"))
            })?;
        let now_ns = services.now.mono_ns;
        // A damaged snapshot is replaced by another recording, so its replay does not wait.
        let is_repaired = services.has_repairer && !is_snapshot(&recording.original_channel);
        Ok(ReplaySettings {
            directory: context.dir.clone(),
            signals_eos: channel.get(keys::EOS) != Some("false"),
            channel: channel.to_string(),
            stream_id: self.stream_id,
            position: begin,
            end,
            read_length,
            connect_deadline_ns: now_ns.saturating_add(settings.connect_timeout.0),
            bound,
            live: recorders.atomics(id).cloned(),
            checksum: context.replay_checksum,
            repair_timeout_ns: services
                .store
                .catalog()
                .has_sums(id)
                .then_some(if is_repaired { REPAIR_TIMEOUT_NS } else { 0 }),
            summed_to: summed_to(recording, recorders, services),
        })
    }

    fn bound(&self, services: &Services) -> Result<Option<Bound>, Refusal> {
        let Some(id) = self.limit_counter_id else {
            return Ok(None);
        };
        let counter = services.aeron.counters().readable(id);
        let bound = counter.and_then(Bound::new).ok_or_else(|| {
            let words = format!(
                "unable to create replay limit counter id= {id} because of: it is not allocated"
            );
            Refusal::generic(words)
        });
        bound.map(Some)
    }
}

fn begin_of(ask: &ReplayParams<'_>, recording: &Recording) -> Result<i64, Refusal> {
    let (id, position) = (ask.recording_id, ask.position);
    if position == -1 {
        return Ok(recording.start_position);
    }
    let invalid = |words: String| Err(Refusal::new(ErrorCode::InvalidPosition, words));
    if position % 32 != 0 {
        let words = format!(
            "requested replay start position={position} is not a multiple of FRAME_ALIGNMENT (32) for recording {id}"
        );
        return Err(Refusal::generic(words));
    }
    if position < recording.start_position {
        let start = recording.start_position;
        return invalid(format!(
            "requested replay start position={position} is less than recording start position={start} for recording {id}"
        ));
    }
    match recording.stop {
        Some(stop) if position >= stop.position => invalid(format!(
            "requested replay start position={position} must be less than the limit position={} for recording {id}",
            stop.position
        )),
        Some(_) | None => Ok(position),
    }
}

/// Returns the position before which every segment of a recording has had a checksum file.
fn summed_to(recording: &Recording, recorders: &Recorders, services: &Services) -> i64 {
    let live = recorders.atomics(recording.id).and_then(|it| it.sums());
    let stop = recording.stop.map(|it| it.position);
    let end = live.map(|it| it.stored()).or(stop);
    let is_summed = |end: &i64| {
        *end > recording.start_position && services.store.catalog().needs_sums(recording.id)
    };
    end.filter(is_summed).unwrap_or(i64::MIN)
}

/// Returns the end position of the replay, or `i64::MAX` if the replay follows an active recording
/// or a limit counter without end.
fn end_of(
    ask: &ReplayParams<'_>,
    recording: &Recording,
    begin: i64,
    limit: Option<i64>,
) -> Result<i64, Refusal> {
    let id = ask.recording_id;
    if let Some(limit) = limit.filter(|limit| begin > *limit) {
        let words = format!(
            "requested replay start position={begin} must be less than the limit position={limit} for recording {id}"
        );
        return Err(Refusal::new(ErrorCode::InvalidPosition, words));
    }
    let known = limit
        .or_else(|| recording.stop.map(|stop| stop.position))
        .unwrap_or(begin);
    let longest = if limit.is_some() { i64::MAX } else { known };
    match ask.length {
        AND_STOP if known == begin => {
            let words = format!(
                "when replaying and stopping the replay length must be non-zero, recordingId={id}"
            );
            Err(Refusal::new(ErrorCode::EmptyRecording, words))
        }
        AND_STOP => Ok(known),
        AND_FOLLOW => Ok(longest),
        length if length < 0 => {
            let words = format!(
                "replay length must be positive: replayLength={length}, length={length}, stopPosition={known}, replayPosition={begin} for recording {id}"
            );
            Err(Refusal::generic(words))
        }
        length => Ok(begin.saturating_add(length).min(longest)),
    }
}

fn read_length(
    ask: &ReplayParams<'_>,
    recording: &Recording,
    configured: u64,
) -> Result<usize, Refusal> {
    let mtu = recording.mtu_length;
    if ask.file_io_max_length > 0 && ask.file_io_max_length < mtu {
        let words = format!(
            "fileIoMaxLength={} < mtuLength={mtu}",
            ask.file_io_max_length
        );
        return Err(Refusal::generic(words));
    }
    let configured = usize::try_from(configured)
        .unwrap_or(READ_MAX)
        .min(READ_MAX);
    let requested = usize::try_from(ask.file_io_max_length)
        .ok()
        .filter(|length| *length > 0);
    Ok(requested
        .unwrap_or(configured)
        .min(configured)
        .max(usize::try_from(mtu).unwrap_or(0)))
}

/// Builds the replay channel from the requested one, with the recording's term length, MTU and
/// initial position (07 §7.2).
fn replay_channel(
    requested: &ChannelUri,
    recording: &Recording,
    begin: i64,
    linger_ns: i64,
) -> Result<ChannelUri, taranis_transport::uri::UriError> {
    let mut channel = channel::stripped(requested)?;
    let shape = recording.geometry.shape();
    let term_length = shape.term_length();
    channel.set_initial_position(begin, shape.initial_term_id(), term_length)?;
    channel.put(keys::MTU, &recording.mtu_length.to_string())?;
    // Only a local client's request still has `ats` and `peers`.
    for key in [keys::EOS, keys::SPARSE, keys::ATS, keys::PEERS] {
        if let Some(value) = requested.get(key) {
            channel.put(key, value)?;
        }
    }
    let linger = linger_ns.to_string();
    channel.put(keys::LINGER, requested.get(keys::LINGER).unwrap_or(&linger))?;
    Ok(channel)
}
