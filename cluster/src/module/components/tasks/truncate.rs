//! The task that truncates the log recording (09 §11.6, §19.4 R).

use super::{Polled, Progress, TaskNeeds, join_services::LATE_NS};
use crate::{
    archive_ops::{
        deletion::{Deletion, Reason},
        link::Request,
    },
    consensus::protocol::{ExecutorInput, Outcome},
};

/// A task that truncates the log recording. It does so even at the current end, because a crash may
/// have interrupted an earlier truncation.
#[derive(Debug)]
pub(crate) struct TruncateLog {
    to: i64,
    began_ns: Option<i64>,
    request: Request,
}

impl TruncateLog {
    pub(crate) fn new(to: i64) -> Self {
        Self {
            to,
            began_ns: None,
            request: Request::default(),
        }
    }

    pub(super) fn poll(&mut self, needs: &mut TaskNeeds<'_>) -> Polled {
        let Some(recording_id) = needs.recording.id() else {
            return Ok(Progress::Done(Outcome::Done));
        };
        // Truncating stops all replays of the recording, so wait until the services have read them.
        // Taranis services are waited for only up to `LATE_NS`, because they can request the missed
        // part from the archive afterwards.
        let (counters, stream_id) = (needs.aeron.counters(), needs.context.replay_stream_id);
        let now_ns = needs.now.mono_ns;
        let began_ns = *self.began_ns.get_or_insert(now_ns);
        let are_late = now_ns >= began_ns.saturating_add(LATE_NS);
        let are_read = are_late && needs.services.read_from_archive()
            || needs
                .replays
                .are_read_to(needs.log.applied(), counters, stream_id, needs.services);
        if !are_read {
            return Ok(Progress::Pending);
        }
        let to = self.to;
        let truncation = Deletion::truncation(recording_id, to, Reason::Uncommitted);
        let polled = truncation.poll(needs.archive, &mut self.request);
        if matches!(&polled, Err(error) if error.is_misaligned()) {
            needs.outbox.submit(ExecutorInput::TruncationRefused);
        }
        if polled?.is_none() {
            return Ok(Progress::Pending);
        }
        needs.recording.stopped_at(to);
        needs.log.on_truncated(to);
        Ok(Progress::Done(Outcome::Done))
    }
}
