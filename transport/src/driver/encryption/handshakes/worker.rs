//! The agent that does the slow work of encryption for the other agents: the curve
//! arithmetic of handshakes, and reading the key files (spec 03 §11.6).

use std::{net::SocketAddr, sync::Arc};

use crossbeam_channel::{Receiver, Sender, unbounded};
use taranis_runtime::{
    agent::{Agent, AgentProfile, Fault, WorkStatus},
    cycle::Cycle,
    io::Socket,
    mem::Word64,
    scheduler::Probe,
    wakers::WakerRegistry,
};

use super::fair_queue::FairQueue;
use crate::driver::encryption::{
    MS,
    keys::{files::KeyFiles, ratchet::Ratchet, trust::Trust},
    primitives::Noise,
    reports::Report,
    wire::{self, GREETING, Index, KEY, PROOF, Secret, Side},
};

/// The interval between two reads of the key files.
const RELOAD_NS: i64 = 250 * MS;

/// A step of a handshake.
pub(crate) enum Task {
    /// Write message 1, with the socket's tag in its multicast group.
    Initiate(Side, Index),
    /// Read message 1, and write message 2.
    Respond([u8; GREETING]),
    /// Read message 2, and write message 3.
    Finish(Noise, [u8; GREETING]),
    /// Read message 3.
    Accept(Noise, [u8; PROOF]),
}

/// The result of a complete handshake.
pub(crate) struct Session {
    /// The static key that the peer has proved to own. It may not be trusted.
    pub(crate) key: [u8; KEY],
    /// The secrets for sending and for receiving.
    pub(super) secrets: (Secret, Secret),
}

/// The result of a [`Task`], with the message to send.
pub(crate) enum Step {
    Initiated(Noise, [u8; GREETING]),
    Responded(Noise, [u8; GREETING]),
    /// It includes the responder's index.
    Finished(Session, Index, [u8; PROOF]),
    Accepted(Session, [u8; PROOF]),
    /// The message was not authentic. The handshake still waits for the real one.
    Forged(Noise),
    Failed,
}

/// A message from the worker to another agent.
pub(crate) enum Answer {
    /// The result of a task, with the index and the source address that it was submitted with.
    Step((Index, SocketAddr), Step),
    NewTrust(Arc<Trust>),
    NewKey,
}

/// The line in which a task waits. Lanes take turns, so a flood lengthens only its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Lane {
    pub(crate) socket: Socket,
    /// Whether the socket admits just the driver's own `peers`, as the members' channels do.
    pub(super) is_preferred: bool,
    /// Whether the task's source has no link and has proved nothing.
    pub(super) is_unproven: bool,
}

struct Job {
    agent: usize,
    lane: Lane,
    index: Index,
    source: SocketAddr,
    task: Task,
}

/// An agent's end of the queues to and from the worker. They need no bound, because a handshake
/// has at most one task at a time and the handshakes that peers can start are bounded.
pub(crate) struct WorkerQueues {
    agent: usize,
    jobs: Sender<Job>,
    answers: Receiver<Answer>,
    /// Whether a task has been submitted since the worker was last woken.
    needs_wake: bool,
}

impl WorkerQueues {
    pub(super) fn submit(&mut self, (index, source): (Index, SocketAddr), task: Task, lane: Lane) {
        let agent = self.agent;
        // The send fails only if the worker has stopped, because the driver is stopping.
        let _ = self.jobs.send(Job {
            agent,
            lane,
            index,
            source,
            task,
        });
        self.needs_wake = true;
    }

    pub(super) fn has_answer(&self) -> bool {
        !self.answers.is_empty()
    }

    pub(super) fn take_answer(&self) -> Option<Answer> {
        self.has_answer().then(|| self.answers.try_recv().ok())?
    }

    pub(super) fn wake_worker(&mut self, cycle: &Cycle<'_>) {
        if std::mem::take(&mut self.needs_wake) {
            WakerRegistry::of(cycle).wake_helpers();
        }
    }
}

/// The agent that computes a driver's handshakes and reads its key files again.
///
/// A duty cycle takes a fraction of a millisecond and may block on the file system, so give the
/// agent a thread for blocking work. No link comes up while it does not run.
pub struct KeyWorker {
    files: KeyFiles,
    rng: Ratchet,
    submitted: (Sender<Job>, Receiver<Job>),
    waiting: FairQueue<(usize, Lane), Job>,
    agents: Vec<Sender<Answer>>,
    reports: Sender<Report>,
    refused_files: Word64,
    reload_ns: i64,
}

impl KeyWorker {
    pub(crate) fn new(
        files: KeyFiles,
        rng: Ratchet,
        reports: Sender<Report>,
        refused_files: Word64,
    ) -> Self {
        Self {
            files,
            rng,
            submitted: unbounded(),
            waiting: FairQueue::new(),
            agents: Vec::new(),
            reports,
            refused_files,
            reload_ns: i64::MIN,
        }
    }

    /// Returns the queues for another agent.
    pub(crate) fn connect(&mut self) -> WorkerQueues {
        let (sender, answers) = unbounded();
        self.agents.push(sender);
        WorkerQueues {
            agent: self.agents.len() - 1,
            jobs: self.submitted.0.clone(),
            answers,
            needs_wake: false,
        }
    }

    fn start(&mut self, is_initiator: bool) -> Option<Noise> {
        // With new entropy, no earlier state of the generator reveals this key. The generator is
        // sound without it, so a failure is no reason to refuse the handshake.
        let _ = self.rng.reseed(self.files.source());
        Noise::start(is_initiator, self.files.key().private(), self.rng.secret())
    }

    fn compute(&mut self, index: Index, task: Task) -> Option<Step> {
        let session = |noise: Noise| {
            let (key, send, receive) = noise.finish()?;
            let secrets = (send, receive);
            Some(Session { key, secrets })
        };
        Some(match task {
            Task::Initiate(side, member) => {
                let mut noise = self.start(true)?;
                let first = noise.write(&wire::first_payload(index, side, member))?;
                Step::Initiated(noise, first)
            }
            Task::Respond(first) => {
                let mut noise = self.start(false)?;
                noise.read::<{ GREETING - KEY }>(&first)?;
                let [low, middle, high] = index.0;
                let second = noise.write(&[low, middle, high, 0])?;
                Step::Responded(noise, second)
            }
            Task::Finish(mut noise, second) => match noise.read::<4>(&second) {
                Some([low, middle, high, _]) => {
                    let third = noise.write(&[])?;
                    Step::Finished(session(noise)?, Index([low, middle, high]), third)
                }
                None => Step::Forged(noise),
            },
            Task::Accept(mut noise, third) => match noise.read::<0>(&third) {
                Some([]) => Step::Accepted(session(noise)?, third),
                None => Step::Forged(noise),
            },
        })
    }

    /// Computes the next task, and returns whether there was one.
    pub(crate) fn run_next_task(&mut self) -> bool {
        for job in self.submitted.1.try_iter() {
            self.waiting
                .push((job.agent, job.lane), job.lane.is_preferred, job);
        }
        let Some(job) = self.waiting.pop() else {
            return false;
        };
        let step = self.compute(job.index, job.task).unwrap_or(Step::Failed);
        // The send fails only if the other agent has stopped.
        let _ = self.agents[job.agent].send(Answer::Step((job.index, job.source), step));
        true
    }

    /// Reads the files again, and returns whether anything has changed. A send fails only if the
    /// other agent has stopped.
    fn reload(&mut self) -> bool {
        let changes = self.files.reload();
        for agent in &self.agents {
            if changes.has_new_trust {
                let _ = agent.send(Answer::NewTrust(self.files.trust().clone()));
            }
            if changes.has_new_key {
                let _ = agent.send(Answer::NewKey);
            }
        }
        if changes.has_new_trust {
            tracing::info!("the trust file now has {} keys", self.files.trust().keys());
        }
        if changes.has_new_key {
            tracing::info!("this driver's key is now {}", self.files.key().trust_line());
        }
        for refusal in &changes.refusals {
            self.refused_files.fetch_add(1);
            let text = format!("{refusal}; its previous contents stay in use");
            let _ = self.reports.send(Report::Problem(text));
        }
        changes.has_new_trust || changes.has_new_key || !changes.refusals.is_empty()
    }
}

impl Agent for KeyWorker {
    fn name(&self) -> &str {
        "keys"
    }

    fn has_work(&mut self, _probe: Probe) -> bool {
        !self.submitted.1.is_empty() || !self.waiting.is_empty()
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let mut work = 0;
        if cycle.now.mono_ns >= self.reload_ns {
            self.reload_ns = cycle.now.mono_ns + RELOAD_NS;
            work += usize::from(self.reload());
        }
        cycle.wake.at(self.reload_ns);
        work += usize::from(self.run_next_task());
        Ok(WorkStatus::Worked(work))
    }

    fn profile(&self) -> AgentProfile {
        AgentProfile::ONLY_SERVES.and(AgentProfile::MAY_BE_LEFT)
    }
}
