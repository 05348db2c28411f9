//! The worker that both the recorder and the replayer are built on. It runs the recording or replay
//! sessions that the conductor passes to it (07 §1).
//!
//! ```text
//!   conductor ── Link::hand_over ──► Worker: runs the session ── Link::take_back ──► conductor
//!       └────────── meanwhile, single-writer atomics carry progress and stop requests ───┘
//! ```
//!
//! A [`Worker`] runs either inside the conductor's duty cycle or as a separate agent behind two
//! bounded queues. The conductor uses a [`Link`] in both cases. Only the conductor accesses the
//! catalog and sends control responses.
//!
//! A file handle or a ticket is valid only for the agent that got it. A session therefore opens its
//! files in the worker, which makes it [release](Session::release) them before it goes back.

mod agent;
mod link;
mod meters;
#[cfg(test)]
mod tests;

pub(crate) use link::{Link, Presence, SessionsLost};
pub(crate) use meters::{Cycles, Meters, Transfers};

use std::collections::VecDeque;

use taranis_runtime::{
    clock::Now,
    cycle::Cycle,
    io::{Completion, FileOps, Wake},
    scheduler::Depth,
};

/// The part of a recording or a replay that transfers its data.
pub(crate) trait Session: Send + 'static {
    /// The role name of the agent that runs sessions of this kind.
    const ROLE: &'static str;

    /// Handles the result of an I/O operation if this session submitted it, and otherwise returns
    /// it to the caller.
    fn ended(&mut self, completion: Completion, files: &mut FileOps) -> Option<Completion>;

    /// Runs one duty cycle, and returns the work count.
    fn turn(&mut self, cycle: &mut Cycle<'_>, transfers: &mut Transfers) -> usize;

    /// Returns whether a duty cycle might find work. The worker skips the session otherwise.
    fn has_work(&self, _now_ns: i64) -> bool {
        true
    }

    /// Requests the session's next deadline. The worker calls this in each of its duty cycles.
    fn request_wake(&self, now: Now, wake: &mut Wake) {
        wake.tick(now);
    }

    /// Makes the session end without a request from the conductor.
    fn stop(&mut self);

    /// Returns whether the session finished in its last duty cycle.
    fn is_over(&self) -> bool;

    /// Releases all files of a session that is over, including those that the conductor will open
    /// again. To another agent, a handle means no file or a different one.
    fn release(&mut self, files: &mut FileOps);
}

/// Runs a set of recording sessions or replay sessions.
struct Worker<S> {
    sessions: Vec<Box<S>>,
    /// The finished sessions that are waiting to be returned to the conductor.
    over: VecDeque<Box<S>>,
    transfers: Transfers,
    meters: Option<Box<Meters>>,
    /// Whether the driver has yet to add one of the counters in `meters`.
    awaits_meters: bool,
}

impl<S: Session> Worker<S> {
    fn new() -> Self {
        Self {
            sessions: Vec::new(),
            over: VecDeque::new(),
            transfers: Transfers::default(),
            meters: None,
            awaits_meters: false,
        }
    }

    fn len(&self) -> usize {
        self.sessions.len() + self.over.len()
    }

    fn ended(&mut self, completion: Completion, files: &mut FileOps) -> Option<Completion> {
        let mut sessions = self.sessions.iter_mut();
        sessions.try_fold(completion, |left, session| session.ended(left, files))
    }

    fn has_work(&self, now_ns: i64) -> bool {
        self.awaits_meters || self.sessions.iter().any(|one| one.has_work(now_ns))
    }

    fn turn(&mut self, cycle: &mut Cycle<'_>) -> usize {
        let (mut work, mut at) = (0, 0);
        let is_audit = cycle.probe().depth == Depth::Audit;
        while let Some(session) = self.sessions.get_mut(at) {
            if is_audit || session.has_work(cycle.now.mono_ns) {
                work += session.turn(cycle, &mut self.transfers);
            }
            if session.is_over() {
                session.release(FileOps::of(cycle));
                self.over.push_back(self.sessions.remove(at));
                work += 1;
            } else {
                session.request_wake(cycle.now, cycle.wake);
                at += 1;
            }
        }
        if let Some(meters) = &mut self.meters {
            meters.show(&self.transfers, cycle.now.mono_ns);
            self.awaits_meters = self.awaits_meters && meters.is_pending();
        }
        work
    }
}
