//! Codecs for client requests that query or maintain recordings (06 §2.1).
//!
//! Positions are in bytes, and -1 means "none".

use taranis_runtime::sbe;

use super::ARCHIVE;

sbe::messages! {
    schema ARCHIVE;

    /// Requests the descriptors of recordings from an id on.
    ListRecordingsRequest = 8, block 28 {
        control_session_id: i64,
        correlation_id: i64,
        from_recording_id: i64,
        record_count: i32,
    }

    /// Requests the descriptors of a stream's recordings whose channel contains `channel`.
    ListRecordingsForUriRequest<'a> = 9, block 32 {
        control_session_id: i64,
        correlation_id: i64,
        from_recording_id: i64,
        record_count: i32,
        stream_id: i32,
        ;
        channel: &'a str,
    }

    /// Requests the descriptor of one recording.
    ListRecordingRequest = 10, block 24 {
        control_session_id: i64,
        correlation_id: i64,
        recording_id: i64,
    }

    /// Requests the recorded position of an active recording.
    RecordingPositionRequest = 12, block 24 {
        control_session_id: i64,
        correlation_id: i64,
        recording_id: i64,
    }

    /// Truncates a stopped recording at a position.
    TruncateRecordingRequest = 13, block 32 {
        control_session_id: i64,
        correlation_id: i64,
        recording_id: i64,
        position: i64,
    }

    /// Requests the stop position of a recording.
    StopPositionRequest = 15, block 24 {
        control_session_id: i64,
        correlation_id: i64,
        recording_id: i64,
    }

    /// Requests the id of the newest recording that matches a session, stream and channel.
    FindLastMatchingRecordingRequest<'a> = 16, block 32 {
        control_session_id: i64,
        correlation_id: i64,
        min_recording_id: i64,
        session_id: i32,
        stream_id: i32,
        ;
        channel: &'a str,
    }

    /// Requests the descriptors of the recording subscriptions.
    ListRecordingSubscriptionsRequest<'a> = 17, block 32 {
        control_session_id: i64,
        correlation_id: i64,
        pseudo_index: i32,
        subscription_count: i32,
        apply_stream_id: bool,
        stream_id: i32,
        ;
        channel: &'a str,
    }

    /// Requests the start position of a recording.
    StartPositionRequest = 52, block 24 {
        control_session_id: i64,
        correlation_id: i64,
        recording_id: i64,
    }

    /// Moves the start of a recording forward, and keeps the segment files before it.
    DetachSegmentsRequest = 53, block 32 {
        control_session_id: i64,
        correlation_id: i64,
        recording_id: i64,
        new_start_position: i64,
    }

    /// Deletes the segment files before a recording's start.
    DeleteDetachedSegmentsRequest = 54, block 24 {
        control_session_id: i64,
        correlation_id: i64,
        recording_id: i64,
    }

    /// Moves the start of a recording and deletes the segment files before it.
    PurgeSegmentsRequest = 55, block 32 {
        control_session_id: i64,
        correlation_id: i64,
        recording_id: i64,
        new_start_position: i64,
    }

    /// Moves the start of a recording back to include detached segment files that still exist.
    AttachSegmentsRequest = 56, block 24 {
        control_session_id: i64,
        correlation_id: i64,
        recording_id: i64,
    }

    /// Moves a recording's segment files to the start or the end of another recording.
    MigrateSegmentsRequest = 57, block 32 {
        control_session_id: i64,
        correlation_id: i64,
        src_recording_id: i64,
        dst_recording_id: i64,
    }

    /// Requests the highest recorded position of a recording, whether it is active or stopped.
    MaxRecordedPositionRequest = 67, block 24 {
        control_session_id: i64,
        correlation_id: i64,
        recording_id: i64,
    }

    /// Deletes a stopped recording.
    PurgeRecordingRequest = 104, block 24 {
        control_session_id: i64,
        correlation_id: i64,
        recording_id: i64,
    }

    /// Changes the channel in a recording's descriptor.
    UpdateChannelRequest<'a> = 107, block 24 {
        control_session_id: i64,
        correlation_id: i64,
        recording_id: i64,
        ;
        channel: &'a str,
    }
}
