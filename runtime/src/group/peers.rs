//! What a thread does while one of its agents waits inside a callback.

use std::{hint, thread};

use super::{AgentGroup, Control, Turns};
use crate::{
    clock::Now,
    cycle::{PeerRunner, Stopping},
    idle::{IdleStrategy, Pause},
};

/// A callback that has run for this long since it last idled has made progress, which ends a backoff.
const PROGRESS_NS: i64 = 10_000;

/// The other agents of a thread, as seen from the agent that is running.
pub(super) struct Peers<'a> {
    /// The slot of the running agent.
    pub(super) at: u16,
    pub(super) group: &'a mut AgentGroup,
    pub(super) control: &'a mut Control,
}

impl PeerRunner for Peers<'_> {
    fn turn(&mut self) -> Result<(usize, Now), Stopping> {
        self.check()?;
        let group = &mut *self.group;
        group.end_turn(self.at.into());
        let has_progressed = matches!(group.callback_idle, IdleStrategy::Backoff(_))
            && group.backend.now().mono_ns - group.callback_resumed_ns > PROGRESS_NS;
        // Other threads may be waiting for what the callback did before it idled.
        group.wake_others();
        let mut work = group.round(Turns::NoIdlers, self.control);
        work += group.backend.run_others();
        match group.callback_idle.idle(work + usize::from(has_progressed)) {
            Pause::None => {}
            Pause::Spin => hint::spin_loop(),
            Pause::Yield => thread::yield_now(),
            Pause::Park(ns) => {
                // The backend does not park while it has a result for the waiting agent.
                thread::yield_now();
                group.allow_park(ns.min(super::LONGEST_NS));
                group.backend.park(ns.min(super::LONGEST_NS));
            }
        }
        group.timer.pause();
        group.timer.begin();
        self.check()?;
        let group = &mut *self.group;
        group.now = group.backend.now();
        group.callback_resumed_ns = group.now.mono_ns;
        group.clock.begin(self.at, group.now.mono_ns);
        Ok((work, group.now))
    }
}

impl Peers<'_> {
    fn check(&self) -> Result<(), Stopping> {
        if self.control.halt.is_requested() || self.group.backend.is_lost() {
            return Err(Stopping);
        }
        Ok(())
    }
}
