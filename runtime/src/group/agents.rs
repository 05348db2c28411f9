//! A scheduler's view of an agent group, which is the agents of one thread, during one cycle. The
//! scheduler decides which of them run, and in which order.

use std::time::Duration;

use super::{AgentGroup, Control, Lifecycle, Turns};
use crate::{
    agent::{AgentProfile, Fault},
    scheduler::{Depth, Probe, Scheduler},
};

/// The agents of one thread, as a [`Scheduler`] sees them in one cycle.
///
/// Indexes run from 0 to [`count`](Self::count), in the order in which a message passes through the
/// agents. The simulator shuffles that order in each cycle.
///
/// # Panics
/// Each method that takes an index panics if the index is out of range.
pub struct Agents<'a> {
    pub(super) group: &'a mut AgentGroup,
    pub(super) control: &'a mut Control,
    pub(super) turns: Turns,
    pub(super) depth: Depth,
    /// Whether this brief cycle leaves out the agents that only manage streams.
    pub(super) skips_housekeeping: bool,
    /// The work count of this cycle so far.
    pub(super) work: usize,
}

impl Agents<'_> {
    /// Returns the number of agents, including those that have ended.
    pub fn count(&self) -> usize {
        self.group.order.len()
    }

    /// Returns whether this thread runs a whole node, from the sender to the service. See
    /// [`AgentProfile::SENDS_FOR_OTHERS`](crate::agent::AgentProfile::SENDS_FOR_OTHERS).
    pub const fn is_whole_node(&self) -> bool {
        self.group.is_whole_node
    }

    /// Returns an agent's name.
    pub fn name(&self, index: usize) -> &str {
        let agent = self.group.slots[self.slot(index)].agent.as_ref();
        agent.map_or("", |agent| agent.name())
    }

    /// Returns the total duration of an agent's duty cycles so far, including the submission of its I/O.
    /// It is zero in a simulation.
    pub fn busy_time(&self, index: usize) -> Duration {
        let times = &self.group.slots[self.slot(index)].times;
        Duration::from_nanos(times.busy_ns.load_relaxed().unsigned_abs())
    }

    /// Returns the duration of an agent's longest duty cycle so far. It is zero in a simulation.
    pub fn longest_turn(&self, index: usize) -> Duration {
        let times = &self.group.slots[self.slot(index)].times;
        Duration::from_nanos(times.longest_ns.load_relaxed().unsigned_abs())
    }

    /// Returns whether an agent has I/O completions, a deadline that is due, or other work.
    #[expect(
        clippy::inline_always,
        reason = "the calls took a tenth of an empty cycle"
    )]
    #[inline(always)]
    pub fn is_ready(&mut self, index: usize) -> bool {
        let at = self.slot(index);
        if !self.may_run(at) {
            return false;
        }
        let group = &mut *self.group;
        let slot = &mut group.slots[at];
        let (Some(agent), Some(queues)) = (&mut slot.agent, &mut slot.queues) else {
            return false;
        };
        if slot.life != Lifecycle::Working || slot.progress.lacks_deadline {
            return true;
        }
        // A delivery also reclaims the buffers of the previous one.
        if !slot.progress.has_completions && (group.has_deliveries || !queues.mail.is_empty()) {
            group.backend.deliver(queues);
            slot.progress.has_completions = !queues.mail.is_empty();
            if slot.progress.has_completions {
                group.has_deliveries = group.backend.has_deliveries();
            }
        }
        let probe = Probe {
            now: group.now,
            depth: self.depth,
        };
        let deadline = queues.wake.requested();
        slot.progress.has_completions
            || slot.progress.was_brief && self.depth != Depth::Brief
            || deadline.is_some_and(|due_ns| due_ns <= probe.now.mono_ns)
            || agent.has_work(probe)
    }

    /// Runs an agent's duty cycle, and returns its work count.
    pub fn run(&mut self, index: usize) -> usize {
        let at = self.slot(index);
        if !self.may_run(at) {
            return 0;
        }
        let work = self.run_slot(at);
        let queues = self.group.slots[at].queues.as_ref();
        if self.depth == Depth::Brief && queues.is_some_and(|it| it.wake.awaits_earlier) {
            return work + self.run_up_to(index);
        }
        work
    }

    /// Runs the ready agents up to this one once more, and returns their work count.
    fn run_up_to(&mut self, last: usize) -> usize {
        let mut work = 0;
        for index in 0..=last {
            if self.is_ready(index) {
                work += self.run_slot(self.slot(index));
            }
        }
        work
    }

    fn run_slot(&mut self, at: usize) -> usize {
        let depth = self.depth;
        let turned = self.group.turn(at, depth, false, self.control);
        let mut work = turned.work;
        // If a write or send that the agent just queued has already completed, run the agent again
        // now, so that the agents after it can act on the result in this cycle.
        if turned.has_ended {
            work += self.group.turn(at, depth, false, self.control).work;
        }
        self.group.slots[at].progress.is_served = true;
        self.work += work;
        work
    }

    /// Runs an agent if it [is ready](Self::is_ready), and then returns its work count. In brief cycles, this
    /// checks an agent that [only manages streams](AgentProfile::KEEPS_HOUSE) every 10 µs.
    #[inline]
    pub fn run_if_ready(&mut self, index: usize) -> Option<usize> {
        let at = self.slot(index);
        if self.skips_housekeeping && self.group.slots[at].profile.has(AgentProfile::KEEPS_HOUSE) {
            return None;
        }
        if self.is_ready(index) {
            return Some(self.run(index));
        }
        self.group.slots[at].progress.is_served = true;
        if self.group.audits {
            self.audit(at);
        }
        None
    }

    /// Runs a scheduler's cycle. If the thread may park afterwards, this then runs the ready agents
    /// that the scheduler has left out.
    pub(super) fn run_with(&mut self, scheduler: &mut dyn Scheduler, may_park: bool) {
        if !may_park {
            return scheduler.run_cycle(self);
        }
        for slot in &mut self.group.slots {
            slot.progress.is_served = false;
        }
        scheduler.run_cycle(self);
        for index in 0..self.count() {
            if !self.group.slots[self.slot(index)].progress.is_served {
                self.run_if_ready(index);
            }
        }
    }

    /// Runs an agent that has just reported no work. If the agent does work or queues I/O after
    /// all, its report was wrong, and this stops the node.
    ///
    /// A brief report is verified by a brief duty cycle. An agent that only manages streams has
    /// none, and is verified in the next full cycle.
    #[cold]
    fn audit(&mut self, at: usize) {
        let depth = match self.depth {
            Depth::Brief if self.group.slots[at].profile.has(AgentProfile::KEEPS_HOUSE) => return,
            Depth::Brief => Depth::Brief,
            _ => Depth::Audit,
        };
        if !self.may_run(at) {
            return;
        }
        let turned = self.group.turn(at, depth, true, self.control);
        if turned.work == 0 && !turned.has_staged {
            return;
        }
        let agent = self.group.slots[at].agent.as_ref();
        let name = agent.map_or("", |agent| agent.name());
        let fault = Fault::stop(format!(
            "missed wake-up: `{name}` reported no work, but its duty cycle found some"
        ));
        self.control.report(name, &fault);
    }

    #[inline]
    fn slot(&self, index: usize) -> usize {
        usize::from(self.group.order[index])
    }

    #[inline]
    fn may_run(&self, at: usize) -> bool {
        self.turns == Turns::All || !self.group.slots[at].profile.has(AgentProfile::MAY_IDLE)
    }
}
