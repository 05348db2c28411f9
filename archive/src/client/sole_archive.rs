//! The check that only one archive reads a local client's requests.
//!
//! Every archive on a driver that has the same local control stream reads every request, and the
//! client takes the first response.

use taranis_runtime::mem::counters::CountersReader;
use taranis_transport::{
    client::ExclusivePublication,
    counters::{StreamKey, type_id},
};

const IPC: &str = "aeron:ipc";

/// The check for one connection, which logs a violation once.
#[derive(Debug, Default)]
pub(super) struct SoleArchive {
    has_warned: bool,
}

impl SoleArchive {
    /// Returns whether `requests` is an IPC publication with several subscribers.
    pub(super) fn is_violated(
        &mut self,
        counters: &CountersReader,
        requests: &ExclusivePublication,
    ) -> bool {
        let (session_id, stream_id) = (requests.session_id(), requests.stream_id());
        let mut readers = counters.iter().filter(|counter| {
            counter.type_id() == type_id::SUBSCRIBER_POSITION
                && StreamKey::decode(&counter.key()).is_some_and(|key| {
                    (key.session_id, key.stream_id) == (session_id, stream_id)
                        && key.channel.starts_with(IPC.as_bytes())
                })
        });
        let is_violated = requests.channel().starts_with(IPC) && readers.nth(1).is_some();
        if is_violated && !std::mem::replace(&mut self.has_warned, true) {
            tracing::warn!(
                "waiting until only one archive reads stream {stream_id} of {IPC}; give each \
                 archive on this driver its own archive.local_control_stream_id"
            );
        }
        is_violated
    }
}
