//! A mock archive with one recording, controlled by the test. Like Aeron's archive, it tracks the
//! operations that were started, and it never ends one by itself.

use std::collections::VecDeque;

use taranis_archive::{
    client::{ArchiveContext, Connect, Session},
    codecs::{
        ControlRequest, ControlResponseCode, PROTOCOL_VERSION, catalog::RecordingDescriptor,
        response::ControlResponse,
    },
    error::ErrorCode,
};
use taranis_runtime::{clock::Now, sbe::Message};
use taranis_transport::{
    client::{Aeron, ExclusivePublication, ImageHandlers, Subscription},
    log::Action,
};

use crate::test_driver::{CYCLES_MAX, TestDriver};

const CONTROL: &str = "aeron:ipc?term-length=64k";
const SESSION: i64 = 77;
pub(super) const ARCHIVE_ID: i64 = 5;
/// The length of the recording's terms and of its segment files.
pub(super) const SEGMENT_LENGTH: i32 = 64 << 10;

pub(super) struct ScriptedArchive {
    requests: Subscription,
    answers: ExclusivePublication,
    /// Whether the archive has stopped reading requests.
    pub(super) is_stalled: bool,
    /// The start position of the recording.
    pub(super) start_position: i64,
    /// The correlation id of a request to purge segments that has not been answered.
    pub(super) purge: Option<i64>,
    /// The stop position of the recording.
    pub(super) stop_position: i64,
    /// The ids of the active replications.
    pub(super) replications: Vec<i64>,
    /// The correlation id and subscription id of each active recording.
    pub(super) recordings: Vec<(i64, i64)>,
    /// The correlation id and replay id of each active replay.
    pub(super) replays: Vec<(i64, i64)>,
    /// The positions at which the recording was truncated.
    pub(super) cuts: Vec<i64>,
    next_id: i64,
}

impl ScriptedArchive {
    /// Starts the archive, and returns it with a connected control session.
    pub(super) fn start(turns: &mut TestDriver, aeron: &Aeron) -> (Self, Session) {
        let handlers = ImageHandlers::default();
        let requests = aeron.async_add_subscription(CONTROL, 10, handlers).unwrap();
        let mut requests = turns.wait(requests);
        let context = ArchiveContext {
            control_channel: CONTROL.to_owned(),
            control_stream_id: 10,
            control_response_channel: CONTROL.to_owned(),
            control_response_stream_id: 20,
            ..ArchiveContext::default()
        };
        let mut connect = Connect::new(context, aeron, Now::read()).unwrap();
        let mut answers = None;
        for _ in 0..CYCLES_MAX {
            turns.turn();
            if let Some(session) = connect.poll(aeron, Now::read()).unwrap() {
                let archive = Self {
                    requests,
                    answers: answers.unwrap(),
                    is_stalled: false,
                    start_position: 0,
                    purge: None,
                    stop_position: 0,
                    replications: Vec::new(),
                    recordings: Vec::new(),
                    replays: Vec::new(),
                    cuts: Vec::new(),
                    next_id: 1_000,
                };
                return (archive, session);
            }
            let mut response = None;
            requests.controlled_poll(1, |message| {
                response = match ControlRequest::decode(message.payload).unwrap() {
                    ControlRequest::AuthConnectRequest(connect) => Some((
                        connect.correlation_id,
                        SESSION,
                        Some(connect.response_channel.to_owned()),
                    )),
                    ControlRequest::ArchiveIdRequest(id) => {
                        Some((id.correlation_id, ARCHIVE_ID, None))
                    }
                    other => panic!("{other:?}"),
                };
                Action::Continue
            });
            let Some((correlation_id, relevant_id, channel)) = response else {
                continue;
            };
            if let Some(channel) = channel {
                let publication = aeron.async_add_exclusive_publication(&channel, 20);
                answers = Some(turns.wait(publication.unwrap()));
                turns.turn();
            }
            let answers = answers.as_mut().unwrap();
            answer(answers, correlation_id, Ok(relevant_id));
        }
        panic!("the session is not there");
    }

    /// Handles pending requests, unless the archive is stalled.
    pub(super) fn turn(&mut self) {
        if self.is_stalled {
            return;
        }
        let mut received = VecDeque::new();
        self.requests.controlled_poll(10, |message| {
            received.push_back(message.payload.to_vec());
            Action::Continue
        });
        for request in received {
            self.take(&ControlRequest::decode(&request).unwrap());
        }
    }

    /// Extends the recording to `to` if any replication or recording is still active.
    pub(super) fn extend_active_recording(&mut self, to: i64) {
        if !self.replications.is_empty() || !self.recordings.is_empty() {
            self.stop_position = to;
        }
    }

    /// Sends an error for a request that was already acknowledged.
    pub(super) fn refuse_late(&mut self, correlation_id: i64, why: &'static str) {
        let refusal = Err((ErrorCode::Generic, why));
        answer(&mut self.answers, correlation_id, refusal);
    }

    /// Answers the request to purge segments.
    pub(super) fn finish_purge(&mut self, result: Result<i64, (ErrorCode, &str)>) {
        answer(&mut self.answers, self.purge.take().unwrap(), result);
    }

    fn describe(&mut self, correlation_id: i64) {
        let descriptor = RecordingDescriptor {
            control_session_id: SESSION,
            correlation_id,
            recording_id: 0,
            start_timestamp: 0,
            stop_timestamp: 0,
            start_position: self.start_position,
            stop_position: self.stop_position,
            initial_term_id: 0,
            segment_file_length: SEGMENT_LENGTH,
            term_buffer_length: SEGMENT_LENGTH,
            mtu_length: 1_408,
            session_id: 0,
            stream_id: 100,
            stripped_channel: CONTROL,
            original_channel: CONTROL,
            source_identity: "",
        };
        self.answers.offer(&descriptor.to_vec()).unwrap();
    }

    fn take(&mut self, request: &ControlRequest<'_>) {
        self.next_id += 1;
        let id = self.next_id;
        let (correlation_id, result) = match request {
            ControlRequest::ReplicateRequest2(one) => {
                self.replications.push(id);
                (one.correlation_id, Ok(id))
            }
            ControlRequest::StopReplicationRequest(one) => {
                let found = remove(&mut self.replications, |id| *id == one.replication_id);
                let unknown = (ErrorCode::UnknownReplication, "unknown replication");
                (one.correlation_id, found.map(|_| 0).ok_or(unknown))
            }
            ControlRequest::ExtendRecordingRequest2(one) => {
                self.recordings.push((one.correlation_id, id));
                (one.correlation_id, Ok(id))
            }
            ControlRequest::StopRecordingSubscriptionRequest(one) => {
                let found = remove(&mut self.recordings, |(_, id)| *id == one.subscription_id);
                let unknown = (ErrorCode::UnknownSubscription, "unknown subscription");
                (one.correlation_id, found.map(|_| 0).ok_or(unknown))
            }
            ControlRequest::ReplayRequest(one) => {
                self.replays.push((one.correlation_id, id));
                (one.correlation_id, Ok(id))
            }
            ControlRequest::StopReplayRequest(one) => {
                remove(&mut self.replays, |(_, id)| *id == one.replay_session_id);
                (one.correlation_id, Ok(0))
            }
            // Truncation stops all replays, whether or not they have been read.
            ControlRequest::TruncateRecordingRequest(one) => {
                self.replays.clear();
                self.cuts.push(one.position);
                (one.correlation_id, Ok(0))
            }
            // This mock never has a recording in progress to stop. As in a real archive, the
            // request does not affect a recording that is still waiting for its image.
            ControlRequest::StopRecordingByIdentityRequest(one) => (one.correlation_id, Ok(0)),
            ControlRequest::StopPositionRequest(one) => {
                (one.correlation_id, Ok(self.stop_position))
            }
            ControlRequest::ListRecordingRequest(one) => return self.describe(one.correlation_id),
            ControlRequest::PurgeRecordingRequest(one) => (one.correlation_id, Ok(0)),
            // Like a real archive, move the start position at once, but answer later: here, when
            // the test calls `finish_purge`.
            ControlRequest::PurgeSegmentsRequest(one)
                if one.new_start_position > self.start_position =>
            {
                self.start_position = one.new_start_position;
                self.purge = Some(one.correlation_id);
                return;
            }
            ControlRequest::PurgeSegmentsRequest(one) => (
                one.correlation_id,
                Err((ErrorCode::Generic, "invalid detach")),
            ),
            other => panic!("{other:?}"),
        };
        answer(&mut self.answers, correlation_id, result);
    }
}

fn remove<T>(list: &mut Vec<T>, is_it: impl Fn(&T) -> bool) -> Option<T> {
    let at = list.iter().position(is_it)?;
    Some(list.remove(at))
}

fn answer(
    answers: &mut ExclusivePublication,
    correlation_id: i64,
    result: Result<i64, (ErrorCode, &str)>,
) {
    let (code, relevant_id, error_message) = match result {
        Ok(id) => (ControlResponseCode::Ok, id, ""),
        Err((code, why)) => (ControlResponseCode::Error, code.relevant_id(), why),
    };
    let response = ControlResponse {
        control_session_id: SESSION,
        correlation_id,
        relevant_id,
        code,
        version: PROTOCOL_VERSION,
        error_message,
    };
    answers.offer(&response.to_vec()).unwrap();
}
