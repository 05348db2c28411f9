//! Codecs for the messages that the archive sends on the control response stream and the recording
//! events stream (06 §2.2, §2.5).

use taranis_runtime::sbe;

use super::catalog::RecordingDescriptor;
use super::{ARCHIVE, ControlResponseCode, RecordingSignal};

sbe::messages! {
    schema ARCHIVE;

    /// The response to a request. The meaning of `relevant_id` depends on the code and on the
    /// request (06 §5.5).
    ControlResponse<'a> = 1, block 32 {
        control_session_id: i64,
        correlation_id: i64,
        relevant_id: i64,
        code: ControlResponseCode,
        version: i32 = since 4 or 0,
        ;
        error_message: &'a str,
    }

    /// Describes a recording subscription.
    RecordingSubscriptionDescriptor<'a> = 23, block 28 {
        control_session_id: i64,
        correlation_id: i64,
        subscription_id: i64,
        stream_id: i32,
        ;
        stripped_channel: &'a str,
    }

    /// Reports a change to a recording.
    RecordingSignalEvent = 24, block 44 {
        control_session_id: i64,
        correlation_id: i64,
        recording_id: i64,
        subscription_id: i64,
        position: i64,
        signal: RecordingSignal,
    }

    /// An authentication challenge to a connecting client. Ignore `version`, which Aeron leaves
    /// unset.
    Challenge<'a> = 59, block 20 {
        control_session_id: i64,
        correlation_id: i64,
        version: i32,
        ;
        encoded_challenge: &'a [u8],
    }

    /// Checks that the client is still reading its response stream. Clients ignore it.
    Ping = 106, block 8 {
        control_session_id: i64,
    }

    /// A recording has started or was extended. For an extension, `start_position` is where the
    /// extension begins.
    RecordingStarted<'a> = 101, block 24 {
        recording_id: i64,
        start_position: i64,
        session_id: i32,
        stream_id: i32,
        ;
        channel: &'a str,
        source_identity: &'a str,
    }

    /// An active recording has advanced to `position`.
    RecordingProgress = 102, block 24 {
        recording_id: i64,
        start_position: i64,
        position: i64,
    }

    /// A recording has stopped.
    RecordingStopped = 103, block 24 {
        recording_id: i64,
        start_position: i64,
        stop_position: i64,
    }
}

sbe::dispatch! {
    schema ARCHIVE;
    /// A message from the archive to a client on the control response stream (06 §2.2).
    pub enum ControlReply<'a> {
        ControlResponse<'a>,
        RecordingDescriptor<'a>,
        RecordingSubscriptionDescriptor<'a>,
        RecordingSignalEvent,
        Challenge<'a>,
        Ping,
    }
}

sbe::dispatch! {
    schema ARCHIVE;
    /// A message that the archive publishes on the recording events stream (06 §2.5).
    pub enum RecordingEvent<'a> {
        RecordingStarted<'a>,
        RecordingProgress,
        RecordingStopped,
    }
}
