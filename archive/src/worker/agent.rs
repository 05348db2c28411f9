//! Runs the recorder or the replayer as a separate agent, in the dedicated threading mode.

use crossbeam_channel::{Receiver, Sender, TryRecvError};
use taranis_runtime::{
    agent::{Agent, AgentProfile, Fault, WorkStatus},
    cycle::{Cycle, Queues},
    io::completions,
    mem::Word64,
    scheduler::Probe,
    wakers::WakerRegistry,
};

use super::{
    Cycles, Session, Worker,
    link::{Command, Presence, QUEUE_LENGTH, send_all},
};
use crate::io_failure::may_be_lost_write;

/// How long a closing agent waits for the conductor to end its sessions. A consensus module that
/// closes before the conductor still needs its log to be recorded.
const TIMEOUT_NS: i64 = 10_000_000_000;

pub(super) struct WorkerAgent<S> {
    worker: Worker<S>,
    commands: Receiver<Command<S>>,
    /// The queue that returns finished sessions. Dropping it tells the conductor that the agent has
    /// closed.
    back: Option<(Sender<Box<S>>, Presence)>,
    /// The time from which the agent stops its sessions itself, because the conductor has gone or
    /// has not ended them during shutdown.
    deadline_ns: i64,
    /// The number of file syncs that failed after their session had ended. Only this agent writes
    /// it.
    late_failures: Word64,
}

impl<S: Session> WorkerAgent<S> {
    pub(super) fn new(
        commands: Receiver<Command<S>>,
        back: Sender<Box<S>>,
        presence: Presence,
        late_failures: Word64,
    ) -> Self {
        Self {
            worker: Worker::new(),
            commands,
            back: Some((back, presence)),
            deadline_ns: i64::MAX,
            late_failures,
        }
    }

    fn cycles(&mut self) -> Option<&mut Cycles> {
        self.worker.meters.as_mut()?.cycles.as_mut()
    }

    fn take_commands(&mut self, cycle: &Cycle<'_>) -> usize {
        for taken in 0..QUEUE_LENGTH {
            let command = match self.commands.try_recv() {
                Ok(command) => command,
                Err(TryRecvError::Empty) => return taken,
                Err(TryRecvError::Disconnected) => {
                    self.deadline_ns = i64::MIN;
                    return taken;
                }
            };
            if let Command::Show(meters) = &command {
                // This thread polls streams of the archive's Aeron client. Register it under that
                // client's id, so that clients in other processes can wake it.
                WakerRegistry::of(cycle).welcome(meters.client_id);
            }
            self.worker.handle(command);
        }
        QUEUE_LENGTH
    }
}

impl<S: Session> Agent for WorkerAgent<S> {
    fn name(&self) -> &str {
        S::ROLE
    }

    /// This agent's duty cycle can stall, because I/O through the page cache sometimes blocks on
    /// the disk.
    fn profile(&self) -> AgentProfile {
        AgentProfile::MAY_BE_HELD_UP
    }

    fn has_work(&mut self, probe: Probe) -> bool {
        let now_ns = probe.now.mono_ns;
        if let Some(cycles) = self.cycles() {
            cycles.show(now_ns);
        }
        let is_orphaned = || self.back.as_ref().is_some_and(|(_, it)| it.is_alone());
        self.worker.has_work(now_ns)
            || !self.commands.is_empty()
            || !self.worker.over.is_empty()
            || !self.worker.sessions.is_empty() && is_orphaned()
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let mut work = self.take_commands(cycle);
        let Queues { mail, files, .. } = Queues::of(cycle);
        for completion in completions::drain(mail) {
            let unclaimed = self.worker.ended(completion, files);
            if unclaimed.is_some_and(|it| may_be_lost_write(&it.outcome)) {
                let count = self.late_failures.load_acquire();
                self.late_failures.store_release(count + 1);
            }
            work += 1;
        }
        if cycle.now.mono_ns >= self.deadline_ns {
            self.worker.sessions.iter_mut().for_each(|one| one.stop());
        }
        work += self.worker.turn(cycle);
        if let Some((back, _)) = &self.back {
            work += send_all(&mut self.worker.over, back);
        }
        match self.cycles() {
            Some(cycles) => cycles.request_wake(cycle.now, cycle.wake),
            None => cycle.wake.tick(cycle.now),
        }
        Ok(WorkStatus::Worked(work))
    }

    fn close_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        if self.worker.len() == 0 {
            return Ok(WorkStatus::Finished);
        }
        self.deadline_ns = self.deadline_ns.min(cycle.now.mono_ns + TIMEOUT_NS);
        cycle.wake.tick(cycle.now);
        self.do_work(cycle)
    }

    fn on_close(&mut self, _cycle: &mut Cycle<'_>) {
        self.back = None;
    }
}
