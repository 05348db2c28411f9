//! Asks the archive to start or extend the log recording, and waits for its position counter
//! (09 §13.2, §13.4).

use taranis_archive::codecs::SourceLocation;

use super::TaskNeeds;
use crate::module::error::ModuleError;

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
    pub(super) fn new(needs: &mut TaskNeeds<'_>, channel: String, source: SourceLocation) -> Self {
        needs.recording.abandon();
        Self {
            channel,
            source,
            until_ns: needs.now.mono_ns.saturating_add(TIMEOUT_NS),
        }
    }

    /// Returns the recording id once the recording's position counter exists.
    pub(super) fn poll(&self, needs: &mut TaskNeeds<'_>) -> Result<Option<i64>, ModuleError> {
        let stream_id = needs.context.log_stream_id;
        let is_granted = needs.may_record()
            && needs
                .recording
                .start(needs.archive, &self.channel, stream_id, self.source)?;
        let counters = needs.aeron.counters();
        if is_granted && let Some(id) = needs.recording.attach_started(needs.archive, counters) {
            return Ok(Some(id));
        }
        if needs.now.mono_ns > self.until_ns {
            let waited_ms = TIMEOUT_NS / 1_000_000;
            return Err(ModuleError::NotRecording { waited_ms });
        }
        Ok(None)
    }
}
