//! Lists the subscriptions that an archive records from (07 §6).

use super::{error::ArchiveError, session::Session};
use crate::codecs::{
    records::ListRecordingSubscriptionsRequest, response::RecordingSubscriptionDescriptor,
};

/// A subscription that an archive records from.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecordingSubscription {
    /// The subscription id, which `stop_recording` takes.
    pub subscription_id: i64,
    /// The stream id.
    pub stream_id: i32,
    /// The channel that the archive subscribed to. It has only the parameters that identify it, and
    /// is a spy channel for a local UDP stream.
    pub channel: String,
}

impl RecordingSubscription {
    pub(super) fn of(one: &RecordingSubscriptionDescriptor<'_>) -> Self {
        Self {
            subscription_id: one.subscription_id,
            stream_id: one.stream_id,
            channel: one.stripped_channel.to_owned(),
        }
    }
}

impl Session {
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
        (pseudo_index, subscription_count): (i32, i32),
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
