//! Lists the subscriptions that an archive records from (07 §6).

use super::{error::ArchiveError, session::Session};
use crate::codecs::{
    records::ListRecordingSubscriptionsRequest, response::RecordingSubscriptionDescriptor,
};

/// A subscription that an archive records from.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecordingSubscription {
    /// What its recordings are stopped by.
    pub subscription_id: i64,
    /// Its stream.
    pub stream_id: i32,
    /// Its channel as the archive subscribed to it: stripped, and a spy's for a local UDP stream.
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
    /// Lists recording subscriptions whose channel contains `channel`, of one stream or of all, passing over the archive's first
    /// `pseudo_index`. Polls gather them for [`Self::take_recording_subscriptions`]; "subscription unknown" is answered when there are fewer.
    ///
    /// # Errors
    /// As any request.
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

    /// Takes what has come of the last such listing.
    pub fn take_recording_subscriptions(&mut self) -> Vec<RecordingSubscription> {
        std::mem::take(&mut self.listed.1)
    }
}
