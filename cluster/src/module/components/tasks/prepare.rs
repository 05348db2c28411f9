//! The task that prepares for a new election. It waits until nothing records the log any more, and
//! finds the log's end position (09 §12.1).

use taranis_runtime::retry_backoff::RetryBackoff;
use taranis_transport::counters::type_id;

use super::{Polled, Progress, TaskNeeds};
use crate::{archive_ops::link::Request, consensus::protocol::Outcome, module::log::Leaving};

/// How long to wait for the sockets of the previous log subscription to close.
const SOCKETS_NS: i64 = 1_000_000_000;
/// The backoff between stop position queries. It starts short, because the election is waiting and
/// usually only one write is outstanding.
const BACKOFF: RetryBackoff = RetryBackoff::forgiving(100_000, 100_000_000);

/// A task that closes the log's streams, and waits until their recording and sockets are gone.
#[derive(Debug)]
pub(crate) struct Prepare {
    step: Step,
    /// The backoff between stop position queries while the archive finishes writing.
    backoff: RetryBackoff,
    /// The channel status counter id of the closed log subscription, and the deadline for its
    /// sockets to close.
    sockets: Option<(i32, i64)>,
    leaving: Leaving,
}

#[derive(Debug)]
enum Step {
    /// Waiting until all archive requests that could write are cancelled, including unanswered
    /// ones. They could otherwise write beyond the stop position that this task looks up.
    Orders,
    Stop(Request),
    StopPosition(Request),
    Counter,
    Sockets,
}

impl Prepare {
    pub(crate) fn new(needs: &mut TaskNeeds<'_>) -> Self {
        let until_ns = needs.now.mono_ns.saturating_add(SOCKETS_NS);
        let sockets = needs
            .log
            .subscription()
            .map(|subscription| (subscription.channel_status_id(), until_ns));
        let leaving = needs.log.leave(needs.faults);
        if let Some(reading) = needs.log.replace_reading(None) {
            needs.replays.leave(reading);
        }
        needs.leader_log.close();
        needs.recording.abandon();
        Self {
            step: Step::Orders,
            backoff: BACKOFF,
            sockets,
            leaving,
        }
    }

    pub(super) fn poll(&mut self, needs: &mut TaskNeeds<'_>) -> Polled {
        let has_left = self.leaving.poll();
        if matches!(self.step, Step::Orders) {
            if !needs.archive.may_write() {
                self.step = Step::Stop(Request::default());
            }
            return Ok(Progress::Pending);
        }
        let Some(recording_id) = needs.recording.id() else {
            return Ok(self.await_sockets(has_left, needs));
        };
        match &mut self.step {
            Step::Orders => {}
            Step::Stop(request) => {
                let ask = needs.archive.ask(request, |session| {
                    session.stop_recording_by_identity(recording_id)
                });
                if ask?.is_some() {
                    self.step = Step::StopPosition(Request::default());
                }
            }
            Step::StopPosition(_) if !self.backoff.is_due(needs.now.mono_ns) => {}
            Step::StopPosition(request) => {
                let ask = needs
                    .archive
                    .ask(request, |session| session.stop_position(recording_id));
                match ask? {
                    // The recording has not stopped yet.
                    Some(-1) => {
                        *request = Request::default();
                        self.backoff.failed(needs.now.mono_ns);
                    }
                    Some(position) => {
                        needs.recording.stopped_at(position);
                        self.step = Step::Counter;
                    }
                    None => {}
                }
            }
            Step::Counter => {
                if !needs.recording.has_counter(needs.aeron.counters()) {
                    self.step = Step::Sockets;
                }
            }
            Step::Sockets => return Ok(self.await_sockets(has_left, needs)),
        }
        Ok(Progress::Pending)
    }

    /// Waits for the old sockets to close, because the next log subscription binds the same
    /// address.
    fn await_sockets(&self, has_left: bool, needs: &TaskNeeds<'_>) -> Progress {
        let is_bound = self.sockets.is_some_and(|(status_id, until_ns)| {
            needs.now.mono_ns < until_ns
                && needs.aeron.counters().iter().any(|counter| {
                    counter.type_id() == type_id::LOCAL_SOCKET_ADDRESS
                        && counter.key().first_chunk() == Some(&status_id.to_le_bytes())
                })
        });
        if !has_left || is_bound {
            Progress::Pending
        } else {
            Progress::Done(Outcome::Done)
        }
    }
}
