//! The agent that does the slow work of encryption for the other agents: the curve
//! arithmetic of handshakes, and reading the key files (spec 03 §11.6).

use std::net::SocketAddr;

use crossbeam_channel::{Receiver, Sender, unbounded};
use taranis_runtime::{
    agent::{Agent, AgentProfile, Fault, WorkStatus},
    cycle::Cycle,
    io::Socket,
    scheduler::Probe,
    wakers::WakerRegistry,
};

use super::fair_queue::FairQueue;
use crate::driver::encryption::{
    MS,
    keys::{
        authority::Certificate,
        files::KeyFiles,
        ratchet::Ratchet,
        trust::{Identity, Trust},
    },
    primitives::Noise,
    reports::{Counters, Report},
    wire::{self, Form, Index, KEY, Secret, Side},
};

/// The interval between two reads of the key files.
const RELOAD_NS: i64 = 250 * MS;

/// A step of a handshake.
pub(crate) enum Task {
    /// Write message 1, with the socket's tag in its multicast group.
    Initiate(Form, Side, Index),
    /// Read message 1, and write message 2.
    Respond(Form, Vec<u8>),
    /// Read message 2, and write message 3.
    Finish(Noise, Form, Vec<u8>),
    /// Read message 3.
    Accept(Noise, Vec<u8>),
}

/// The result of a complete handshake.
pub(crate) struct Session {
    /// The static key that the peer has proved to own. It may not be trusted.
    pub(crate) key: [u8; KEY],
    /// The secrets for sending and for receiving.
    pub(super) secrets: (Secret, Secret),
}

/// The result of a [`Task`], with the message to send.
pub(crate) enum HandshakeStep {
    Initiated(Noise, Vec<u8>),
    Responded(Noise, Vec<u8>),
    /// It includes the responder's index.
    Finished(Session, Index, Vec<u8>),
    Accepted(Session, Vec<u8>),
    /// Both ends use certificates, so the handshake must begin again in the form that has them.
    NeedsCertificates,
    /// The message was not authentic. The handshake still waits for the real one.
    Forged(Noise),
    Failed,
}

/// A message from the worker to another agent.
pub(crate) enum Answer {
    /// The result of a task, with the index and the source address that it was submitted with.
    Step(Index, SocketAddr, HandshakeStep),
    NewTrust(Trust),
    /// A peer has shown a valid certificate. This precedes the result of its handshake.
    Certified([u8; KEY], Identity),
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
    pub(super) fn submit(&mut self, index: Index, source: SocketAddr, task: Task, lane: Lane) {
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
    counters: Counters,
    reload_ns: i64,
}

impl KeyWorker {
    pub(crate) fn new(
        files: KeyFiles,
        rng: Ratchet,
        reports: Sender<Report>,
        counters: Counters,
    ) -> Self {
        let this = Self {
            files,
            rng,
            submitted: unbounded(),
            waiting: FairQueue::new(),
            agents: Vec::new(),
            reports,
            counters,
            reload_ns: i64::MIN,
        };
        this.count_revocations();
        this
    }

    fn count_revocations(&self) {
        let count = self.files.trust().revocations();
        self.counters.revoked_keys.store_release(count as i64);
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

    /// Returns this driver's certificate as the payload of a message.
    fn certificate(&self, form: Form) -> &[u8] {
        let own = self.files.key().certificate();
        &own.unwrap_or(&Certificate::NONE).0[..form.extra()]
    }

    /// Ends a handshake. If `certificate` is valid, all agents trust the peer's key from now on.
    fn session(&mut self, noise: Noise, certificate: &[u8]) -> Option<Session> {
        let (key, send, receive) = noise.finish()?;
        if let Ok(certificate) = certificate.try_into().map(Certificate)
            && let Some(identity) = self.files.trust_mut().learn(&key, &certificate)
        {
            self.tell_all(|| Answer::Certified(key, identity.clone()));
        }
        let secrets = (send, receive);
        Some(Session { key, secrets })
    }

    fn tell_all(&self, answer: impl Fn() -> Answer) {
        for agent in &self.agents {
            // The send fails only if the other agent has stopped.
            let _ = agent.send(answer());
        }
    }

    fn compute(&mut self, index: Index, task: Task) -> Option<HandshakeStep> {
        let uses_certificates = self.files.uses_certificates();
        Some(match task {
            Task::Initiate(form, side, member) => {
                let mut noise = self.start(true)?;
                let payload = wire::first_payload(index, side, member);
                let first =
                    noise.write(&[&payload, &Certificate::NONE.0[..form.extra()]].concat())?;
                HandshakeStep::Initiated(noise, first)
            }
            Task::Respond(form, first) => {
                let mut noise = self.start(false)?;
                noise.read(&first)?;
                let payload = [
                    &index.0[..],
                    &[uses_certificates.into()],
                    self.certificate(form),
                ];
                let second = noise.write(&payload.concat())?;
                HandshakeStep::Responded(noise, second)
            }
            Task::Finish(mut noise, form, second) => match noise.read(&second).as_deref() {
                Some([_, _, _, 1]) if uses_certificates => HandshakeStep::NeedsCertificates,
                Some([low, middle, high, _, certificate @ ..]) => {
                    let third = noise.write(self.certificate(form))?;
                    let remote = Index([*low, *middle, *high]);
                    HandshakeStep::Finished(self.session(noise, certificate)?, remote, third)
                }
                _ => HandshakeStep::Forged(noise),
            },
            Task::Accept(mut noise, third) => match noise.read(&third) {
                Some(certificate) => {
                    HandshakeStep::Accepted(self.session(noise, &certificate)?, third)
                }
                None => HandshakeStep::Forged(noise),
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
        let step = self
            .compute(job.index, job.task)
            .unwrap_or(HandshakeStep::Failed);
        // The send fails only if the other agent has stopped.
        let _ = self.agents[job.agent].send(Answer::Step(job.index, job.source, step));
        true
    }

    /// Reads the files again, and returns whether anything has changed.
    fn reload(&mut self) -> bool {
        let changes = self.files.reload();
        if changes.has_new_trust {
            self.tell_all(|| Answer::NewTrust(self.files.trust().clone()));
            self.count_revocations();
            tracing::info!("the trust file now has {}", self.files.trust().summary());
        }
        if changes.has_new_key {
            self.tell_all(|| Answer::NewKey);
            tracing::info!("this driver's key is now {}", self.files.key().trust_line());
        }
        for refusal in &changes.refusals {
            self.counters.refused_files.fetch_add(1);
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
