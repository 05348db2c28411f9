//! Asks the archive to start or extend the log recording, and waits for its position counter
//! (09 §13.2, §13.4).

use taranis_archive::codecs::SourceLocation;

use crate::{
    archive_ops::orders::{Kind, Order},
    module::{error::ModuleError, node::Node},
};

/// How long the archive may take to start recording. This is Aeron's archive message timeout.
const TIMEOUT_NS: i64 = 10_000_000_000;

/// A request to start or extend the log recording. It has a timeout, because a waiting leader keeps
/// sending heartbeats and would never be replaced.
#[derive(Debug)]
pub(super) struct Record {
    channel: String,
    source: SourceLocation,
    until_ns: i64,
}

impl Record {
    pub(super) fn new(node: &mut Node, channel: String, source: SourceLocation) -> Self {
        node.recording.order = Order::new(Kind::Recording);
        Self {
            channel,
            source,
            until_ns: node.now.mono_ns.saturating_add(TIMEOUT_NS),
        }
    }

    /// Returns the recording id once the recording's position counter exists.
    pub(super) fn poll(&self, node: &mut Node) -> Result<Option<i64>, ModuleError> {
        let (channel, source) = (self.channel.as_str(), self.source);
        let stream_id = node.context.log_stream_id;
        let recording_id = node.recording.id();
        let order = &mut node.recording.order;
        let granted = node.archive.start(order, |session| match recording_id {
            Some(id) => session.extend_recording(id, (channel, stream_id), source, true),
            None => session.start_recording(channel, stream_id, source, true),
        })?;
        let session_id = node.log.session_id;
        if granted.is_some()
            && let Some(id) = node.recording.attach(node.aeron.counters(), session_id)
        {
            return Ok(Some(id));
        }
        if node.now.mono_ns > self.until_ns {
            let waited_ms = TIMEOUT_NS / 1_000_000;
            return Err(ModuleError::NotRecording { waited_ms });
        }
        Ok(None)
    }
}
