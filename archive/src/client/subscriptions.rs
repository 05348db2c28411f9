//! The result of listing the subscriptions that an archive records from (07 §6).

use crate::codecs::response::RecordingSubscriptionDescriptor;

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
