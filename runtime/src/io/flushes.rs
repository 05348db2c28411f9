//! The fsync worker, an agent that makes the calls that wait for a disk, so that a slow disk delays
//! only the agents that need the result.
//!
//! An fsync, a synchronous write or a read of uncached data can take seconds. A backend passes
//! these calls to the [`FsyncWorker`]. Later operations on the same file go there too, which
//! preserves their order. Without this worker, the backend makes the calls inline.

use std::{
    collections::VecDeque,
    os::fd::{AsRawFd, RawFd},
    rc::Rc,
    thread::{self, ThreadId},
};

use crossbeam_channel::{Receiver, Sender, never, unbounded};

use super::{
    backend::IoWork, blocking::BlockingOpCounter, completions::Outcome, file_call::FileCall,
    ticket::Ticket,
};
use crate::{
    agent::{Agent, Fault, WorkStatus},
    cycle::Cycle,
    wakers::{WakeTarget, Waker},
};

/// Makes calls that wait for a disk, one per turn, in the order they were handed over.
#[derive(Debug)]
pub struct FsyncWorker {
    requests: Receiver<Request>,
    wake_target: WakeTarget,
    said: bool,
}

/// A call on its way. It is made however this ends: a desk that closes, or a thread that does, loses none.
#[derive(Debug)]
pub(in crate::io) struct Request {
    ticket: Ticket,
    /// `None` when it was made.
    call: Option<FileCall>,
    file: RawFd,
    from: ThreadId,
    reply: Sender<Reply>,
}

#[derive(Debug)]
struct Reply {
    ticket: Ticket,
    file: RawFd,
    outcome: Outcome,
}

impl FsyncWorker {
    fn new() -> (Self, Sender<Request>) {
        // Bounded by what agents have under way. A bounded channel would keep requests that nobody takes any more.
        let (sender, requests) = unbounded();
        let queues = Self {
            requests,
            wake_target: WakeTarget::default(),
            said: false,
        };
        (queues, sender)
    }

    fn turn(&mut self) -> WorkStatus {
        let Ok(mut request) = self.requests.try_recv() else {
            return WorkStatus::Worked(0);
        };
        if request.from == thread::current().id() {
            say_inline(&mut self.said);
        }
        request.perform();
        WorkStatus::Worked(1)
    }
}

impl BlockingOpCounter {
    /// Adds a desk for what waits for a disk: syncs, writes that are complete only there, and reads of what is only there.
    #[must_use]
    pub fn with_flushes(mut self) -> (FsyncWorker, Self) {
        let (queues, requests) = FsyncWorker::new();
        self.flushes = Some((requests, queues.wake_target.clone()));
        (queues, self)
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
        // The agents before it on its thread may live on, and it with them. What came meanwhile is done as it is dropped.
        self.requests = never();
    }

    fn only_serves(&self) -> bool {
        true
    }
}

impl Request {
    fn perform(&mut self) {
        let Some(call) = self.call.take() else { return };
        let outcome = call.perform();
        // The span goes before the agent hears of it.
        drop(call);
        let reply = Reply {
            ticket: self.ticket,
            file: self.file,
            outcome,
        };
        // If the asking thread is gone, nobody wants to know.
        let _ = self.reply.send(reply);
    }
}

impl Drop for Request {
    fn drop(&mut self) {
        self.perform();
    }
}

/// A backend's side.
#[derive(Debug)]
pub(super) struct FlushLink {
    /// `None` when calls are made inline.
    queues: Option<(Sender<Request>, WakeTarget)>,
    /// To be handed over.
    waiting: VecDeque<Request>,
    /// Handed over, and not heard of since.
    under_way: usize,
    /// The file of each call that waits or is under way.
    busy: Vec<RawFd>,
    reply: Sender<Reply>,
    replies: Receiver<Reply>,
    said: bool,
    /// For the desk to notice at once.
    waker: Option<Rc<Waker>>,
}

impl FlushLink {
    /// To the desk behind the counter, if there is one.
    pub(super) fn new(counter: Option<&BlockingOpCounter>) -> Self {
        let (reply, replies) = unbounded();
        Self {
            queues: counter.and_then(|counter| counter.flushes.clone()),
            waiting: VecDeque::new(),
            under_way: 0,
            busy: Vec::new(),
            reply,
            replies,
            said: false,
            waker: None,
        }
    }

    /// Has the desk woken by this bell.
    pub(super) fn ring_with(&mut self, waker: &Rc<Waker>) {
        self.waker = Some(Rc::clone(waker));
    }

    /// Makes a call now, or hands it over: then its outcome comes from [`Self::turn`].
    pub(super) fn perform(
        &mut self,
        ticket: Ticket,
        call: FileCall,
        work: &mut IoWork,
    ) -> Option<Outcome> {
        let file = call.file.fd.as_raw_fd();
        if !self.is_busy(file)
            && let Some(outcome) = self.perform_here(&call, work)
        {
            return Some(outcome);
        }
        self.busy.push(file);
        self.waiting.push_back(Request {
            ticket,
            call: Some(call),
            file,
            from: thread::current().id(),
            reply: self.reply.clone(),
        });
        self.hand_over();
        None
    }

    /// Makes a call now, unless it would wait for the disk and there is a desk for that.
    pub(super) fn perform_here(&mut self, call: &FileCall, work: &mut IoWork) -> Option<Outcome> {
        if self.queues.is_some() {
            let outcome = call.perform_at_once();
            work.system_calls += u64::from(outcome.is_some());
            return outcome;
        }
        if call.waits_for_disk() {
            say_inline(&mut self.said);
        }
        work.system_calls += 1;
        Some(call.perform())
    }

    /// Whether calls on a file are not heard of yet.
    pub(super) fn is_busy(&self, file: RawFd) -> bool {
        self.busy.contains(&file)
    }

    /// Whether no call is to be heard of.
    pub(super) fn is_idle(&self) -> bool {
        self.busy.is_empty()
    }

    /// Moves calls on, and gives each outcome that is there to `deliver`.
    pub(super) fn turn(&mut self, mut deliver: impl FnMut(Ticket, Outcome)) {
        if self.busy.is_empty() {
            return;
        }
        self.hand_over();
        for reply in self.replies.try_iter() {
            self.under_way -= 1;
            let place = self.busy.iter().position(|file| *file == reply.file);
            self.busy
                .swap_remove(place.expect("what is under way keeps its file busy"));
            deliver(reply.ticket, reply.outcome);
        }
    }

    fn hand_over(&mut self) {
        while let Some(request) = self.waiting.pop_front() {
            if let Some((queues, _)) = &self.queues
                && let Err(refused) = queues.send(request)
            {
                // The desk is gone. What it had is being done, and goes first; the rest is done here, as it is dropped.
                let request = refused.into_inner();
                if self.under_way > 0 {
                    self.waiting.push_front(request);
                    return;
                }
                self.queues = None;
            }
            self.under_way += 1;
            if let (Some((_, wake_target)), Some(waker)) = (&self.queues, &self.waker) {
                wake_target.ring(waker);
            }
        }
    }
}

/// Says once that a slow disk holds a thread up.
fn say_inline(said: &mut bool) {
    if !std::mem::replace(said, true) {
        tracing::info!(
            "writes that wait for the disk are made on the thread of their agents, which a slow disk holds up"
        );
    }
}
