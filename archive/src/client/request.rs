//! The requests of a control session. Each method returns the correlation id that identifies its
//! response (06 §8).

use super::{error::ArchiveError, session::Session, subscriptions::RecordingSubscription};
use crate::codecs::{
    SourceLocation,
    control::{
        BoundedReplayRequest, ExtendRecordingRequest2, KeepAliveRequest, ReplayRequest,
        ReplayTokenRequest, ReplicateRequest2, StartRecordingRequest2, StopAllReplaysRequest,
        StopRecordingByIdentityRequest, StopRecordingRequest, StopRecordingSubscriptionRequest,
        StopReplayRequest, StopReplicationRequest,
    },
    records::{
        AttachSegmentsRequest, DeleteDetachedSegmentsRequest, DetachSegmentsRequest,
        FindLastMatchingRecordingRequest, ListRecordingRequest, ListRecordingSubscriptionsRequest,
        ListRecordingsForUriRequest, ListRecordingsRequest, MaxRecordedPositionRequest,
        MigrateSegmentsRequest, PurgeRecordingRequest, PurgeSegmentsRequest,
        RecordingPositionRequest, StartPositionRequest, StopPositionRequest,
        TruncateRecordingRequest, UpdateChannelRequest,
    },
};

/// The parameters of a replay: a range of a recording, and the stream to publish it on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Replay<'a> {
    /// The id of the recording to replay.
    pub recording_id: i64,
    /// The start position, or −1 for the start of the recording.
    pub position: i64,
    /// The number of bytes, −1 to follow an active recording, or −2 to stop at its current end.
    pub length: i64,
    /// The channel on which the replay is published.
    pub channel: &'a str,
    /// The stream id on which the replay is published.
    pub stream_id: i32,
    /// The id of a counter whose value the replay must not pass.
    pub limit_counter_id: Option<i32>,
}

/// The parameters of a replication, which copies a recording from a source archive to this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Replication<'a> {
    /// The id of the recording in the source archive.
    pub src_recording_id: i64,
    /// The id of the destination recording in this archive, or −1 to create one.
    pub dst_recording_id: i64,
    /// The position at which to stop, or −1 for the end of the source recording.
    pub stop_position: i64,
    /// The control channel of the source archive.
    pub src_control_channel: &'a str,
    /// The control stream id of the source archive.
    pub src_control_stream_id: i32,
    /// The destination on which to join the live stream once the copy has caught up, or empty to
    /// only copy.
    pub live_destination: &'a str,
    /// The channel for the source archive's replay, or empty for this archive's default.
    pub replication_channel: &'a str,
}

/// The less common options of a replication (06 §8.3).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicationOptions<'a> {
    /// A tag for the channel, so that other subscriptions can share its socket.
    pub channel_tag_id: Option<i64>,
    /// A tag for the recording subscription.
    pub subscription_tag_id: Option<i64>,
    /// The maximum length of one file read in the source archive, or `None` for its default.
    pub file_io_max_length: Option<i32>,
    /// The session id of the replay, or `None` for that of the recording. It cannot be combined
    /// with a live destination.
    pub replication_session_id: Option<i32>,
    /// The credentials to present to the source archive, or empty for none.
    pub encoded_credentials: &'a [u8],
    /// The channel on which the source archive responds, or empty for this archive's default.
    pub src_response_channel: &'a str,
}

macro_rules! ask {
    ($self:ident, $what:literal, $message:ident { $($fields:tt)* }) => {{
        let correlation_id = $self.next_correlation_id();
        let control_session_id = $self.control_session_id;
        $self.offer($what, &$message { control_session_id, correlation_id, $($fields)* })?;
        Ok(correlation_id)
    }};
}

/// Each method offers its request a few times and returns the correlation id, without waiting for
/// the response.
///
/// # Errors
/// Every method can return [`ArchiveError::TooLong`], or [`ArchiveError::Send`] if the control
/// stream does not accept the request. The latter is temporary unless the archive has disconnected.
#[expect(clippy::missing_errors_doc, reason = "the impl block documents them")]
impl Session {
    /// Starts recording a stream. With `auto_stop`, that stops once no image is left. The
    /// response carries the subscription id.
    pub fn start_recording(
        &mut self,
        channel: &str,
        stream_id: i32,
        source_location: SourceLocation,
        auto_stop: bool,
    ) -> Result<i64, ArchiveError> {
        ask!(
            self,
            "start recording request",
            StartRecordingRequest2 {
                stream_id,
                source_location,
                auto_stop,
                channel
            }
        )
    }

    /// Extends a stopped recording. The response carries the subscription id.
    pub fn extend_recording(
        &mut self,
        recording_id: i64,
        channel: &str,
        stream_id: i32,
        source_location: SourceLocation,
        auto_stop: bool,
    ) -> Result<i64, ArchiveError> {
        ask!(
            self,
            "extend recording request",
            ExtendRecordingRequest2 {
                recording_id,
                stream_id,
                source_location,
                auto_stop,
                channel
            }
        )
    }

    /// Stops the recordings of a subscription, identified by the id from the start response.
    pub fn stop_recording(&mut self, subscription_id: i64) -> Result<i64, ArchiveError> {
        ask!(
            self,
            "stop recording request",
            StopRecordingSubscriptionRequest { subscription_id }
        )
    }

    /// Stops the recordings of a channel and stream id, regardless of which client started them.
    pub fn stop_recording_by_channel(
        &mut self,
        channel: &str,
        stream_id: i32,
    ) -> Result<i64, ArchiveError> {
        ask!(
            self,
            "stop recording request",
            StopRecordingRequest { stream_id, channel }
        )
    }

    /// Stops a recording by its id. The response carries 1 if a recording was stopped, or else 0.
    pub fn stop_recording_by_identity(&mut self, recording_id: i64) -> Result<i64, ArchiveError> {
        ask!(
            self,
            "stop recording request",
            StopRecordingByIdentityRequest { recording_id }
        )
    }

    /// Starts a replay. The response carries the replay session id, whose low 32 bits are the
    /// session id of the replay stream.
    pub fn replay(&mut self, replay: &Replay<'_>) -> Result<i64, ArchiveError> {
        self.replay_with_io_limit(replay, None)
    }

    /// Like [`Self::replay`], but limits each of the archive's file reads to `file_io_max_length`
    /// bytes.
    pub fn replay_with_io_limit(
        &mut self,
        replay: &Replay<'_>,
        file_io_max_length: Option<i32>,
    ) -> Result<i64, ArchiveError> {
        self.replay_with_token(replay, file_io_max_length, -1)
    }

    /// Requests a replay token, which the response carries. The token allows a replay of the
    /// recording to be requested on another publication, as [`ResponseRoute`](super::ResponseRoute)
    /// does.
    pub fn replay_token(&mut self, recording_id: i64) -> Result<i64, ArchiveError> {
        ask!(
            self,
            "replay token request",
            ReplayTokenRequest { recording_id }
        )
    }

    pub(super) fn replay_with_token(
        &mut self,
        replay: &Replay<'_>,
        file_io_max_length: Option<i32>,
        replay_token: i64,
    ) -> Result<i64, ArchiveError> {
        let Replay {
            recording_id,
            position,
            length,
            channel,
            stream_id,
            limit_counter_id,
        } = *replay;
        let file_io_max_length = file_io_max_length.unwrap_or(-1);
        match limit_counter_id {
            Some(limit_counter_id) => ask!(
                self,
                "bounded replay request",
                BoundedReplayRequest {
                    recording_id,
                    position,
                    length,
                    limit_counter_id,
                    replay_stream_id: stream_id,
                    file_io_max_length,
                    replay_token,
                    replay_channel: channel,
                }
            ),
            None => ask!(
                self,
                "replay request",
                ReplayRequest {
                    recording_id,
                    position,
                    length,
                    replay_stream_id: stream_id,
                    file_io_max_length,
                    replay_token,
                    replay_channel: channel,
                }
            ),
        }
    }

    /// Stops a replay.
    pub fn stop_replay(&mut self, replay_session_id: i64) -> Result<i64, ArchiveError> {
        ask!(
            self,
            "stop replay request",
            StopReplayRequest { replay_session_id }
        )
    }

    /// Stops all replays of a recording, or of all recordings if the id is −1.
    pub fn stop_all_replays(&mut self, recording_id: i64) -> Result<i64, ArchiveError> {
        ask!(
            self,
            "stop all replays request",
            StopAllReplaysRequest { recording_id }
        )
    }

    /// Lists one recording. The archive sends its descriptor, or a `RecordingUnknown` response.
    pub fn list_recording(&mut self, recording_id: i64) -> Result<i64, ArchiveError> {
        ask!(
            self,
            "list recording request",
            ListRecordingRequest { recording_id }
        )
    }

    /// Lists up to `record_count` recordings from an id on. The archive sends their descriptors,
    /// followed by a `RecordingUnknown` response if there are fewer.
    pub fn list_recordings(
        &mut self,
        from_recording_id: i64,
        record_count: i32,
    ) -> Result<i64, ArchiveError> {
        ask!(
            self,
            "list recordings request",
            ListRecordingsRequest {
                from_recording_id,
                record_count
            }
        )
    }

    /// Lists the recordings that have this stream id and whose channel contains `channel`.
    pub fn list_recordings_for_uri(
        &mut self,
        from_recording_id: i64,
        record_count: i32,
        channel: &str,
        stream_id: i32,
    ) -> Result<i64, ArchiveError> {
        ask!(
            self,
            "list recordings request",
            ListRecordingsForUriRequest {
                from_recording_id,
                record_count,
                stream_id,
                channel
            }
        )
    }

    /// Finds the newest matching recording. The response carries its id, or −1 if there is none.
    pub fn find_last_matching_recording(
        &mut self,
        min_recording_id: i64,
        channel: &str,
        stream_id: i32,
        session_id: i32,
    ) -> Result<i64, ArchiveError> {
        ask!(
            self,
            "find last matching recording request",
            FindLastMatchingRecordingRequest {
                min_recording_id,
                session_id,
                stream_id,
                channel
            }
        )
    }

    /// Requests the start position of a recording.
    pub fn start_position(&mut self, recording_id: i64) -> Result<i64, ArchiveError> {
        ask!(
            self,
            "start position request",
            StartPositionRequest { recording_id }
        )
    }

    /// Requests the stop position of a recording, which is −1 while the recording is active.
    pub fn stop_position(&mut self, recording_id: i64) -> Result<i64, ArchiveError> {
        ask!(
            self,
            "stop position request",
            StopPositionRequest { recording_id }
        )
    }

    /// Requests the recorded position of an active recording, which is −1 if it is not active.
    pub fn recording_position(&mut self, recording_id: i64) -> Result<i64, ArchiveError> {
        ask!(
            self,
            "recording position request",
            RecordingPositionRequest { recording_id }
        )
    }

    /// Requests the highest recorded position of a recording, whether it is active or stopped.
    pub fn max_recorded_position(&mut self, recording_id: i64) -> Result<i64, ArchiveError> {
        ask!(
            self,
            "max recorded position request",
            MaxRecordedPositionRequest { recording_id }
        )
    }

    /// Changes the channel in a recording's descriptor. The response carries 0.
    pub fn update_channel(
        &mut self,
        recording_id: i64,
        channel: &str,
    ) -> Result<i64, ArchiveError> {
        ask!(
            self,
            "update channel request",
            UpdateChannelRequest {
                recording_id,
                channel
            }
        )
    }

    /// Truncates a stopped recording. The response carries the number of files to be deleted.
    pub fn truncate_recording(
        &mut self,
        recording_id: i64,
        position: i64,
    ) -> Result<i64, ArchiveError> {
        ask!(
            self,
            "truncate recording request",
            TruncateRecordingRequest {
                recording_id,
                position
            }
        )
    }

    /// Deletes a recording and its files. The response carries the number of files to be deleted.
    pub fn purge_recording(&mut self, recording_id: i64) -> Result<i64, ArchiveError> {
        ask!(
            self,
            "purge recording request",
            PurgeRecordingRequest { recording_id }
        )
    }

    /// Moves the start of a recording forward to a segment boundary, and keeps the earlier files.
    /// The response carries 0.
    pub fn detach_segments(
        &mut self,
        recording_id: i64,
        new_start_position: i64,
    ) -> Result<i64, ArchiveError> {
        ask!(
            self,
            "detach segments request",
            DetachSegmentsRequest {
                recording_id,
                new_start_position
            }
        )
    }

    /// Reattaches the detached segments whose files still exist. The response carries their number.
    pub fn attach_segments(&mut self, recording_id: i64) -> Result<i64, ArchiveError> {
        ask!(
            self,
            "attach segments request",
            AttachSegmentsRequest { recording_id }
        )
    }

    /// Deletes the files of detached segments. The response carries their number.
    pub fn delete_detached_segments(&mut self, recording_id: i64) -> Result<i64, ArchiveError> {
        ask!(
            self,
            "delete detached segments request",
            DeleteDetachedSegmentsRequest { recording_id }
        )
    }

    /// Detaches segments and deletes their files. The response carries the number of files.
    pub fn purge_segments(
        &mut self,
        recording_id: i64,
        new_start_position: i64,
    ) -> Result<i64, ArchiveError> {
        ask!(
            self,
            "purge segments request",
            PurgeSegmentsRequest {
                recording_id,
                new_start_position
            }
        )
    }

    /// Moves all segments of a stopped recording to the start or the end of another. The two must
    /// adjoin at a segment boundary. The response carries the number of segments moved.
    pub fn migrate_segments(
        &mut self,
        src_recording_id: i64,
        dst_recording_id: i64,
    ) -> Result<i64, ArchiveError> {
        ask!(
            self,
            "migrate segments request",
            MigrateSegmentsRequest {
                src_recording_id,
                dst_recording_id
            }
        )
    }

    /// Replicates a recording from another archive. The response carries the replication id, which
    /// is the correlation id of the replication's errors and of its signals up to `ReplicateEnd`.
    pub fn replicate(&mut self, replication: &Replication<'_>) -> Result<i64, ArchiveError> {
        self.replicate_with(replication, &ReplicationOptions::default())
    }

    /// Replicates a recording from another archive, with options such as tags and credentials. The
    /// response carries the replication id.
    pub fn replicate_with(
        &mut self,
        replication: &Replication<'_>,
        options: &ReplicationOptions<'_>,
    ) -> Result<i64, ArchiveError> {
        if !options.encoded_credentials.is_empty() {
            self.check_may_carry_credentials()?;
        }
        ask!(
            self,
            "replicate request",
            ReplicateRequest2 {
                src_recording_id: replication.src_recording_id,
                dst_recording_id: replication.dst_recording_id,
                stop_position: replication.stop_position,
                channel_tag_id: options.channel_tag_id.unwrap_or(-1),
                subscription_tag_id: options.subscription_tag_id.unwrap_or(-1),
                src_control_stream_id: replication.src_control_stream_id,
                file_io_max_length: options.file_io_max_length.unwrap_or(-1),
                replication_session_id: options.replication_session_id.unwrap_or(-1),
                src_control_channel: replication.src_control_channel,
                live_destination: replication.live_destination,
                replication_channel: replication.replication_channel,
                encoded_credentials: options.encoded_credentials,
                src_response_channel: options.src_response_channel,
            }
        )
    }

    /// Stops a replication.
    pub fn stop_replication(&mut self, replication_id: i64) -> Result<i64, ArchiveError> {
        ask!(
            self,
            "stop replication request",
            StopReplicationRequest { replication_id }
        )
    }

    /// Sends a keep-alive. The archive does not respond.
    pub fn keep_alive(&mut self) -> Result<i64, ArchiveError> {
        ask!(self, "keep-alive request", KeepAliveRequest {})
    }

    /// Lists the recording subscriptions whose channel contains `channel`, optionally only those
    /// with the given stream id. The archive skips its first `pseudo_index` subscriptions.
    ///
    /// Polling collects the results for [`Self::take_recording_subscriptions`]. The archive
    /// responds with `SubscriptionUnknown` if there are fewer than `subscription_count`.
    ///
    /// # Errors
    /// Fails if the request is too long, or if the control stream does not accept it.
    pub fn list_recording_subscriptions(
        &mut self,
        pseudo_index: i32,
        subscription_count: i32,
        channel: &str,
        stream_id: Option<i32>,
    ) -> Result<i64, ArchiveError> {
        let request = ListRecordingSubscriptionsRequest {
            control_session_id: self.control_session_id,
            correlation_id: self.next_correlation_id(),
            pseudo_index,
            subscription_count,
            apply_stream_id: stream_id.is_some(),
            stream_id: stream_id.unwrap_or(0),
            channel,
        };
        self.offer("list recording subscriptions request", &request)?;
        self.listed = (request.correlation_id, Vec::new());
        Ok(request.correlation_id)
    }

    /// Takes the results received so far for the last listing of recording subscriptions.
    pub fn take_recording_subscriptions(&mut self) -> Vec<RecordingSubscription> {
        std::mem::take(&mut self.listed.1)
    }
}
