//! The `Agent` trait, for non-blocking components that do their work in duty cycles, and the result
//! and error types of a duty cycle.

use std::{error::Error, fmt};

use crate::{cycle::Cycle, halt::Cause, scheduler::Probe};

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

    /// Returns what the runtime must know about this agent. It must not change while the agent runs.
    fn profile(&self) -> AgentProfile {
        AgentProfile::default()
    }

    /// Returns what the thread's caller may read between duty cycles. Do not override it.
    fn shown_state(&self) -> Option<&dyn std::any::Any> {
        None
    }
}

/// The properties of an agent that decide when it runs, and how its thread waits and stops.
///
/// ```
/// # use taranis_runtime::agent::AgentProfile;
/// let profile = AgentProfile::ONLY_SERVES.and(AgentProfile::MAY_BE_LEFT);
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct AgentProfile(u8);

impl AgentProfile {
    /// The agent runs callbacks that may idle, that is, wait inside the duty cycle, for example on
    /// back pressure. It needs [`Cycle::run_peers`], and is never run nested in another agent's
    /// duty cycle. This implies [`Self::MAY_BE_HELD_UP`].
    pub const MAY_IDLE: Self = Self(1).and(Self::MAY_BE_HELD_UP);
    /// An application callback or a disk can block the agent's duty cycle indefinitely. During such
    /// a stall, another thread updates this thread's heartbeats ([`crate::heartbeat`]), and
    /// shutdown waits only for a limited time.
    pub const MAY_BE_HELD_UP: Self = Self(1 << 1);
    /// The agent can block indefinitely, for example on a DNS server, and is not needed for an
    /// orderly shutdown. Shutdown waits only briefly for a thread that has only such agents.
    pub const MAY_BE_LEFT: Self = Self(1 << 2);
    /// The agent's work comes only from its own timers and from requests that other agents make
    /// through their I/O backends, such as blocking operations and fsyncs. Other activity does not
    /// wake a thread that has only such agents ([`crate::wakers`]).
    pub const ONLY_SERVES: Self = Self(1 << 3);
    /// The agent sends the data that other agents write, as the driver's sender does. A thread that
    /// has both such an agent and one that [may idle](Self::MAY_IDLE), such as a clustered service,
    /// is taken to run a whole node. On that thread this agent runs after the writers, so that a
    /// request is answered in the cycle in which it arrived.
    pub const SENDS_FOR_OTHERS: Self = Self(1 << 4);
    /// The agent only manages streams, as conductors do, and is not on the message path. On a
    /// thread that runs a whole node, it runs after the cycle's messages have been sent.
    pub const KEEPS_HOUSE: Self = Self(1 << 5);

    /// Returns the properties of both profiles.
    #[must_use]
    pub const fn and(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub(crate) const fn only_if(self, holds: bool) -> Self {
        if holds { self } else { Self(0) }
    }

    /// Returns whether this profile has all properties of `other`.
    pub const fn has(self, other: Self) -> bool {
        self.0 & other.0 == other.0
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
            ..Self::count(cause)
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
