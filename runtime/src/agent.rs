//! The `Agent` trait, for non-blocking components that do their work in duty cycles, and the result
//! and error types of a duty cycle.

pub use crate::compat::agent::*;
use std::{error::Error, fmt};

use crate::cycle::Cycle;

/// A piece of work that is done in turns, and never waits.
///
/// An agent does not know its thread, and nothing but the [`Cycle`] of its turn leads to the outside world. It never waits
/// for another agent: what it must await is a state of its own, during which it goes on with the rest of its work.
pub trait Agent: Send {
    /// Its name in Aeron's terms (spec 01 §1.7): of its thread, when it has one of its own, and in messages.
    fn name(&self) -> &str;

    /// Called once before the first turn, on the thread of all turns.
    ///
    /// # Errors
    /// Ends the agent's life before it began; [`Self::on_close`] still follows.
    fn on_start(&mut self, _cycle: &mut Cycle<'_>) -> Result<(), Fault> {
        Ok(())
    }

    /// One turn.
    ///
    /// # Errors
    /// A [`Fault`], whose class says whether the agent goes on.
    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault>;

    /// One turn after the agent was asked to stop, in place of [`Self::do_work`], until it answers [`WorkStatus::Finished`].
    /// The agents before it on its thread go on working meanwhile.
    ///
    /// # Errors
    /// Any fault ends the agent.
    fn close_work(&mut self, _cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        Ok(WorkStatus::Finished)
    }

    /// Called once at the end, on the thread of all turns, also when the start failed. What it stages is submitted, but no
    /// completion comes back.
    fn on_close(&mut self, _cycle: &mut Cycle<'_>) {}

    /// Whether this agent runs callbacks that may idle, and so is given [`Cycle::run_peers`]. Such an agent is never run
    /// nested in another's turn.
    fn may_idle(&self) -> bool {
        false
    }

    /// Whether a turn may last for as long as others like: a callback that does not return, a disk that does not answer. Then this thread's signs of life are
    /// given in its place ([`crate::heartbeat`]), and an end does not wait for it for ever.
    fn may_be_held_up(&self) -> bool {
        self.may_idle()
    }

    /// Whether a turn may be held up by others for as long as they like (a name server that does not answer), while an orderly end
    /// needs nothing of it. A thread that has only such agents is not waited for then.
    fn may_be_left(&self) -> bool {
        false
    }

    /// Whether nothing brings it work but its own wake-ups and what other agents ask through their backends, as chores and flushes
    /// are. A thread that has only such agents is not woken by what others do ([`crate::wakers`]).
    fn only_serves(&self) -> bool {
        false
    }

    /// Whether it sends what other agents write. On one thread with an agent that [may idle](Self::may_idle), which is a whole node's,
    /// it has its turn behind those who write: what came in is answered in the same cycle.
    fn sends_for_others(&self) -> bool {
        false
    }

    /// Whether no message goes through it: it looks after streams, as conductors do. On a whole node's thread it has its turn when
    /// the cycle's messages have left.
    fn keeps_house(&self) -> bool {
        false
    }
}

/// What a turn came to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WorkStatus {
    /// That much was done; 0 lets the thread's idle strategy act.
    Worked(usize),
    /// The agent is at its end: its [`Agent::on_close`] is called and its turns are over.
    Finished,
}

impl WorkStatus {
    /// The work done.
    pub fn work(self) -> usize {
        match self {
            Self::Worked(count) => count,
            Self::Finished => 1,
        }
    }
}

/// Something went wrong in a turn. (A fault that ends one session or stream is that agent's own business.)
#[derive(Debug)]
pub struct Fault {
    class: FaultClass,
    cause: Box<dyn Error + Send + Sync>,
}

/// What follows from a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultClass {
    /// It is counted and reported, and the agent goes on.
    Count,
    /// The whole node stops.
    Stop,
}

impl Fault {
    /// A fault to count and go on.
    pub fn count(cause: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self {
            class: FaultClass::Count,
            cause: cause.into(),
        }
    }

    /// A fault that stops the node.
    pub fn stop(cause: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self {
            class: FaultClass::Stop,
            cause: cause.into(),
        }
    }

    /// What follows from it.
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
