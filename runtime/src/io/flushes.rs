//! The fsync worker, an agent that makes the calls that wait for a disk, so that a slow disk delays
//! only the agents that need the result.
//!
//! An fsync, a synchronous write or a read of uncached data can take seconds. A backend passes
//! these calls to the [`FsyncWorker`]. Later operations on the same file go there too, which
//! preserves their order. The worker also closes files. Without this worker, the backend makes the
//! calls inline.

use std::{
    collections::VecDeque,
    os::fd::{AsRawFd, RawFd},
    rc::Rc,
    thread::{self, ThreadId},
};

use crossbeam_channel::{Receiver, Sender, never, unbounded};

use super::{
    backend::IoWork, blocking::BlockingOpCounter, completions::Outcome, file_call::FileCall,
    files::FileAction, ticket::Ticket,
};
use crate::{
    agent::{Agent, AgentProfile, Fault, WorkStatus},
    cycle::Cycle,
    scheduler::Probe,
    wakers::{WakeTarget, Waker},
};

/// An agent that makes the file calls that wait for a disk, one per duty cycle and in request
/// order.
#[derive(Debug)]
pub struct FsyncWorker {
    requests: Receiver<Request>,
    wake_target: WakeTarget,
    logged: bool,
}

/// A pending file call. It is performed on drop if necessary, so no call is lost when the worker or
/// a thread stops.
#[derive(Debug)]
pub(crate) struct Request {
    /// The call, or `None` once it has been performed.
    call: Option<FileCall>,
    file: RawFd,
    from: ThreadId,
    /// `None` if nobody waits for the call.
    reply: Option<(Ticket, Sender<Reply>)>,
}

#[derive(Debug)]
struct Reply {
    ticket: Ticket,
    file: RawFd,
    outcome: Outcome,
}

impl FsyncWorker {
    fn turn(&mut self) -> WorkStatus {
        let Ok(mut request) = self.requests.try_recv() else {
            return WorkStatus::Worked(0);
        };
        if request.reply.is_some() && request.from == thread::current().id() {
            log_inline_once(&mut self.logged);
        }
        request.perform();
        WorkStatus::Worked(1)
    }
}

impl BlockingOpCounter {
    /// Adds a worker for the calls that wait for a disk: fsyncs, synchronous writes and uncached
    /// reads.
    #[must_use]
    pub fn with_flushes(mut self) -> (FsyncWorker, Self) {
        // The agents' outstanding operations bound the queue. A bounded channel would keep its
        // requests alive after the receiver is dropped.
        let (sender, requests) = unbounded();
        let worker = FsyncWorker {
            requests,
            wake_target: WakeTarget::default(),
            logged: false,
        };
        self.flushes = Some((sender, worker.wake_target.clone()));
        (worker, self)
    }
}

impl Agent for FsyncWorker {
    fn name(&self) -> &str {
        "flushes"
    }

    fn on_start(&mut self, cycle: &mut Cycle<'_>) -> Result<(), Fault> {
        self.wake_target.take(cycle.waker_registry);
        Ok(())
    }

    fn has_work(&mut self, _probe: Probe) -> bool {
        !self.requests.is_empty()
    }

    fn do_work(&mut self, _cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        Ok(self.turn())
    }

    fn close_work(&mut self, _cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        Ok(match self.turn() {
            WorkStatus::Worked(0) => WorkStatus::Finished,
            worked => worked,
        })
    }

    fn on_close(&mut self, _cycle: &mut Cycle<'_>) {
        // Disconnect the request queue now, because a closed worker is not dropped until the other
        // agents on its thread have ended. Queued requests are performed as they are dropped.
        self.requests = never();
    }

    fn profile(&self) -> AgentProfile {
        AgentProfile::ONLY_SERVES
    }
}

impl Request {
    fn new(call: FileCall, reply: Option<(Ticket, Sender<Reply>)>) -> Self {
        Self {
            file: call.file.fd.as_raw_fd(),
            call: Some(call),
            from: thread::current().id(),
            reply,
        }
    }

    fn perform(&mut self) {
        let Some(call) = self.call.take() else { return };
        let outcome = call.perform();
        // Drop the call, and with it the reference to its buffer, before the agent sees the
        // completion.
        drop(call);
        // If the requesting thread has ended, the reply is dropped.
        if let Some((ticket, sender)) = &self.reply {
            let (ticket, file) = (*ticket, self.file);
            let _ = sender.send(Reply {
                ticket,
                file,
                outcome,
            });
        }
    }
}

impl Drop for Request {
    fn drop(&mut self) {
        self.perform();
    }
}

/// A backend's link to the fsync worker.
#[derive(Debug)]
pub(crate) struct FlushLink {
    /// The worker's request queue and wake target, or `None` if calls are made inline.
    worker: Option<(Sender<Request>, WakeTarget)>,
    /// The requests that have not been sent to the worker yet.
    waiting: VecDeque<Request>,
    /// The number of sent requests that have no reply yet.
    under_way: usize,
    /// The file descriptor of each call that is queued or in progress.
    busy: Vec<RawFd>,
    reply: Sender<Reply>,
    replies: Receiver<Reply>,
    logged: bool,
    /// This thread's waker, used to wake the worker after sending a request.
    waker: Option<Rc<Waker>>,
}

impl FlushLink {
    /// Creates a link to the fsync worker of `counter`, if it has one.
    pub(super) fn new(counter: Option<&BlockingOpCounter>) -> Self {
        let (reply, replies) = unbounded();
        Self {
            worker: counter.and_then(|counter| counter.flushes.clone()),
            waiting: VecDeque::new(),
            under_way: 0,
            busy: Vec::new(),
            reply,
            replies,
            logged: false,
            waker: None,
        }
    }

    /// Sets the waker with which the worker is woken.
    pub(super) fn set_waker(&mut self, waker: &Rc<Waker>) {
        self.waker = Some(Rc::clone(waker));
    }

    /// Makes a call now and returns its outcome, or sends it to the worker and returns `None`. In
    /// that case, [`Self::turn`] delivers the outcome later.
    pub(super) fn perform(
        &mut self,
        ticket: Ticket,
        call: FileCall,
        work: &mut IoWork,
    ) -> Option<Outcome> {
        let file = call.file.fd.as_raw_fd();
        let is_free = !self.is_busy(file);
        // The last close of a deleted file waits for the disk.
        if is_free && self.worker.is_some() && matches!(call.act, FileAction::Close) {
            self.perform_unawaited(call);
            return Some(Outcome::Done);
        }
        if is_free && let Some(outcome) = self.perform_here(&call, work) {
            return Some(outcome);
        }
        let request = Request::new(call, Some((ticket, self.reply.clone())));
        self.busy.push(file);
        self.waiting.push_back(request);
        self.hand_over();
        None
    }

    /// Lets the worker make a call for which neither the agent nor the file's later calls wait. Without
    /// a worker, the call is made here, as its request is dropped.
    pub(super) fn perform_unawaited(&self, call: FileCall) {
        let request = Request::new(call, None);
        if let Some((worker, _)) = &self.worker
            && worker.send(request).is_ok()
        {
            self.wake_worker();
        }
    }

    fn wake_worker(&self) {
        if let (Some((_, wake_target)), Some(waker)) = (&self.worker, &self.waker) {
            wake_target.notify(waker);
        }
    }

    /// Makes a call now, unless it would wait for the disk and there is an fsync worker.
    pub(super) fn perform_here(&mut self, call: &FileCall, work: &mut IoWork) -> Option<Outcome> {
        if self.worker.is_some() {
            let outcome = call.perform_at_once();
            work.system_calls += u64::from(outcome.is_some());
            return outcome;
        }
        if call.waits_for_disk() {
            log_inline_once(&mut self.logged);
        }
        work.system_calls += 1;
        Some(call.perform())
    }

    /// Returns whether any call on `file` is outstanding.
    pub(super) fn is_busy(&self, file: RawFd) -> bool {
        self.busy.contains(&file)
    }

    /// Returns whether no call is outstanding.
    pub(super) fn is_idle(&self) -> bool {
        self.busy.is_empty()
    }

    /// Sends the queued calls, and passes each available outcome to `deliver`.
    pub(super) fn turn(&mut self, mut deliver: impl FnMut(Ticket, Outcome)) {
        if self.busy.is_empty() {
            return;
        }
        self.hand_over();
        for reply in self.replies.try_iter() {
            self.under_way -= 1;
            let place = self.busy.iter().position(|file| *file == reply.file);
            self.busy
                .swap_remove(place.expect("an outstanding call keeps its file busy"));
            deliver(reply.ticket, reply.outcome);
        }
    }

    fn hand_over(&mut self) {
        while let Some(request) = self.waiting.pop_front() {
            if let Some((worker, _)) = &self.worker
                && let Err(refused) = worker.send(request)
            {
                // The worker has stopped. Its pending calls must finish first. The remaining ones
                // are then performed here, as their requests are dropped.
                let request = refused.into_inner();
                if self.under_way > 0 {
                    self.waiting.push_front(request);
                    return;
                }
                self.worker = None;
            }
            self.under_way += 1;
            self.wake_worker();
        }
    }
}

/// Logs, once, that a slow disk can stall the agents on this thread.
fn log_inline_once(logged: &mut bool) {
    if !std::mem::replace(logged, true) {
        tracing::info!(
            "fsyncs and synchronous writes run on their agents' own thread, so a slow disk will stall that thread"
        );
    }
}
