//! The `Agent` trait, for non-blocking components that do their work in duty cycles, and the result
//! and error types of a duty cycle.

pub use crate::compat::agent::*;
use std::{error::Error, fmt};

use crate::{cycle::Cycle, halt::__private::Cause, scheduler::Probe};

/// A component that does its work in duty cycles and never blocks.
///
/// An agent does not know which thread runs it, and reaches the outside world only through the
/// [`Cycle`] that it is given. It never waits for another agent. It tracks a pending result as a
/// state of its own, and continues its other work in the meantime.
pub trait Agent: Send {
    /// Returns the agent's name in Aeron's terms (spec 01 §1.7). The name appears in messages, and
    /// is the name of the agent's thread if it has a dedicated one.
    fn name(&self) -> &str;

    /// Called once before the first duty cycle, on the thread that runs the agent.
    ///
    /// # Errors
    /// An error ends the agent without any duty cycle. [`Self::on_close`] is still called.
    fn on_start(&mut self, _cycle: &mut Cycle<'_>) -> Result<(), Fault> {
        Ok(())
    }

    /// Runs one duty cycle.
    ///
    /// # Errors
    /// A [`Fault`], whose class determines whether the agent keeps running.
    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault>;

    /// Returns whether a duty cycle might find work in queues or shared memory.
    ///
    /// The default [scheduler](crate::scheduler) skips an agent that returns `false`, unless it has
    /// I/O completions or the deadline that it last requested is due. This method is called in
    /// every cycle, so it should take only a few loads. The simulator verifies each `false` by
    /// running the agent anyway. An agent that does not override this method runs in every cycle.
    fn has_work(&mut self, _probe: Probe) -> bool {
        true
    }

    /// Runs one duty cycle during shutdown. After a stop request, this is called instead of
    /// [`Self::do_work`] until it returns [`WorkStatus::Finished`]. The agents that precede this
    /// one on its thread keep working in the meantime.
    ///
    /// # Errors
    /// Any error ends the agent.
    fn close_work(&mut self, _cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        Ok(WorkStatus::Finished)
    }

    /// Called once when the agent ends, on the thread that runs it, even if its start failed. I/O
    /// that is queued here is submitted, but no completion is delivered.
    fn on_close(&mut self, _cycle: &mut Cycle<'_>) {}

    /// Returns whether this agent runs callbacks that may idle, that is, wait inside the duty
    /// cycle, for example on back pressure. Such an agent needs [`Cycle::run_peers`], and is never
    /// run nested in another agent's duty cycle.
    fn may_idle(&self) -> bool {
        false
    }

    /// Returns whether an application callback or a disk can block this agent's duty cycle
    /// indefinitely. During such a stall, another thread updates this thread's heartbeats
    /// ([`crate::heartbeat`]), and shutdown waits only for a limited time.
    fn may_be_held_up(&self) -> bool {
        self.may_idle()
    }

    /// Returns whether this agent can block indefinitely, for example on a DNS server, and is not
    /// needed for an orderly shutdown. Shutdown waits only briefly for a thread that has only such
    /// agents.
    fn may_be_left(&self) -> bool {
        false
    }

    /// Returns whether this agent's work comes only from its own timers and from requests that
    /// other agents make through their I/O backends, such as blocking operations and fsyncs. Other
    /// activity does not wake a thread that has only such agents ([`crate::wakers`]).
    fn only_serves(&self) -> bool {
        false
    }

    /// Returns whether this agent sends the data that other agents write, as the driver's sender
    /// does. A thread that has both such an agent and one that [may idle](Self::may_idle), such as
    /// a clustered service, is taken to run a whole node. On that thread this agent runs after the
    /// writers, so that a request is answered in the cycle in which it arrived.
    fn sends_for_others(&self) -> bool {
        false
    }

    /// Returns whether this agent only manages streams, as conductors do, and is not on the message
    /// path. On a thread that runs all agents of a node, such an agent runs after the cycle's
    /// messages have been sent.
    fn keeps_house(&self) -> bool {
        false
    }
}

/// The result of an agent's duty cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WorkStatus {
    /// The work count. A count of 0 lets the thread's idle strategy act.
    Worked(usize),
    /// The agent has finished. Its [`Agent::on_close`] is called, and it is not run again.
    Finished,
}

impl WorkStatus {
    /// Returns the work count, which is 1 for `Finished`.
    pub fn work(self) -> usize {
        match self {
            Self::Worked(count) => count,
            Self::Finished => 1,
        }
    }
}

/// An error from an agent's duty cycle. An error that ends only one session or stream is handled by
/// the agent itself instead.
#[derive(Debug)]
pub struct Fault {
    class: FaultClass,
    pub(crate) halt_cause: Cause,
    cause: Box<dyn Error + Send + Sync>,
}

/// How the runtime responds to a `Fault`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultClass {
    /// The error is counted and reported, and the agent keeps running.
    Count,
    /// The whole node stops.
    Stop,
}

impl Fault {
    /// Creates an error that is counted and does not stop the agent.
    pub fn count(cause: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self {
            class: FaultClass::Count,
            halt_cause: Cause::Other,
            cause: cause.into(),
        }
    }

    /// Creates an error that stops the node.
    pub fn stop(cause: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self {
            class: FaultClass::Stop,
            halt_cause: Cause::Other,
            cause: cause.into(),
        }
    }

    /// Returns how the runtime responds to this error.
    pub fn class(&self) -> FaultClass {
        self.class
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.cause.fmt(f)
    }
}

impl Error for Fault {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        self.cause.source()
    }
}
