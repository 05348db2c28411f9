//! The task that prepares for a new election. It waits until nothing records the log any more, and
//! finds the log's end position (09 §12.1).

use taranis_runtime::retry_backoff::RetryBackoff;
use taranis_transport::{
    client::{Pending, Subscription},
    counters::type_id,
};

use super::{Polled, Progress};
use crate::{
    archive_ops::{
        link::Request,
        orders::{Kind, Order},
    },
    consensus::election::Outcome,
    module::node::Node,
};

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
    /// The pending removals of the old log subscription's destinations.
    leaving: Vec<Pending<()>>,
    subscription: Option<Subscription>,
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
    pub(crate) fn new(node: &mut Node) -> Self {
        let until_ns = node.now.mono_ns.saturating_add(SOCKETS_NS);
        let sockets = node
            .log
            .subscription
            .as_ref()
            .map(|subscription| (subscription.channel_status_id(), until_ns));
        for destination in std::mem::take(&mut node.log.destinations) {
            if let Err(error) = node.log.remove_destination(&destination) {
                node.report(error);
            }
        }
        let leaving = std::mem::take(&mut node.log.changes);
        let subscription = node.log.subscription.take();
        if let Some(reading) = node.log.reading.take() {
            node.replays.leave(reading);
        }
        node.log.close();
        node.recording.order = Order::new(Kind::Recording);
        Self {
            step: Step::Orders,
            backoff: BACKOFF,
            sockets,
            leaving,
            subscription,
        }
    }

    /// Closes the subscription once its destinations are removed. They are removed explicitly
    /// because the archive and the services may keep the old log's endpoint open for longer, and
    /// the next log needs the same addresses.
    fn leave_destinations(&mut self) {
        self.leaving
            .retain_mut(|change| matches!(change.poll(), Ok(None)));
        if self.leaving.is_empty() {
            self.subscription = None;
        }
    }

    pub(super) fn poll(&mut self, node: &mut Node) -> Polled {
        self.leave_destinations();
        if matches!(self.step, Step::Orders) {
            if !node.archive.may_write() {
                self.step = Step::Stop(Request::default());
            }
            return Ok(Progress::Pending);
        }
        let Some(recording_id) = node.recording.id() else {
            return Ok(self.await_sockets(node));
        };
        match &mut self.step {
            Step::Orders => {}
            Step::Stop(request) => {
                let ask = node.archive.ask(request, |session| {
                    session.stop_recording_by_identity(recording_id)
                });
                if ask?.is_some() {
                    self.step = Step::StopPosition(Request::default());
                }
            }
            Step::StopPosition(_) if !self.backoff.is_due(node.now.mono_ns) => {}
            Step::StopPosition(request) => {
                let ask = node
                    .archive
                    .ask(request, |session| session.stop_position(recording_id));
                match ask? {
                    // The recording has not stopped yet.
                    Some(-1) => {
                        *request = Request::default();
                        self.backoff.failed(node.now.mono_ns);
                    }
                    Some(position) => {
                        node.recording.stopped_at(position);
                        self.step = Step::Counter;
                    }
                    None => {}
                }
            }
            Step::Counter => {
                if !node.recording.has_counter(node.aeron.counters()) {
                    self.step = Step::Sockets;
                }
            }
            Step::Sockets => return Ok(self.await_sockets(node)),
        }
        Ok(Progress::Pending)
    }

    /// Waits for the old sockets to close, because the next log subscription binds the same
    /// address.
    fn await_sockets(&self, node: &Node) -> Progress {
        let is_leaving = self.subscription.is_some();
        let is_bound = self.sockets.is_some_and(|(status_id, until_ns)| {
            node.now.mono_ns < until_ns
                && node.aeron.counters().iter().any(|counter| {
                    counter.type_id() == type_id::LOCAL_SOCKET_ADDRESS
                        && counter.key().first_chunk() == Some(&status_id.to_le_bytes())
                })
        });
        if is_leaving || is_bound {
            Progress::Pending
        } else {
            Progress::Done(Outcome::Done)
        }
    }
}
