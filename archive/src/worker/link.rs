//! The conductor's handle to the recorder or the replayer, whether that runs inside the conductor's
//! duty cycle or as a separate agent.

use std::collections::VecDeque;

use crossbeam_channel::{Receiver, Sender, TryRecvError, bounded};
use taranis_runtime::{
    agent::Agent,
    cycle::Cycle,
    io::{Completion, FileOps},
    mem::Word64,
};

use super::{Meters, Session, Worker, agent::WorkerAgent};

/// Of each queue. What finds no room stays with its sender until a later turn.
pub(super) const QUEUE_LENGTH: usize = 16;
/// How long a closing conductor waits for an agent's sessions, as Aeron's does: a disk may hold it up for ever.
const CLOSE_TIMEOUT_NS: i64 = 15_000_000_000;

/// What a worker is given.
pub(super) enum Command<S> {
    Show(Box<Meters>),
    Work(Box<S>),
}

/// A worker, wherever it has its turns.
pub(crate) struct Link<S> {
    /// Does the work where no agent does, or none any more.
    own: Worker<S>,
    agent: Option<Queues<S>>,
    /// Sessions that were handed over and not taken back.
    handed: usize,
    /// The agent's count of failed syncs that ended after their session.
    late_failures: Word64,
    late_failures_seen: i64,
}

struct Queues<S> {
    unsent: VecDeque<Command<S>>,
    commands: Sender<Command<S>>,
    /// The other end of `commands`, for what an agent that has closed left there.
    untaken: Receiver<Command<S>>,
    over: Receiver<Box<S>>,
    close_deadline_ns: Option<i64>,
}

/// Sessions will never come back. The next start recovers recordings as after a kill.
#[derive(Debug, thiserror::Error)]
#[error("{role} has failed or is held up, with {sessions} unfinished sessions")]
pub(crate) struct Lost {
    role: &'static str,
    sessions: usize,
}

impl<S: Session> Link<S> {
    /// To a worker that has its turns inside the conductor's.
    pub(crate) fn shared() -> Self {
        Self {
            own: Worker::new(),
            agent: None,
            handed: 0,
            late_failures: Word64::alone(0),
            late_failures_seen: 0,
        }
    }

    /// Makes the worker an agent, before it is given anything. Returns it with its role.
    pub(crate) fn dedicate(&mut self) -> (&'static str, Box<dyn Agent>) {
        let (commands, untaken) = bounded(QUEUE_LENGTH);
        let (back, over) = bounded(QUEUE_LENGTH);
        let agent = WorkerAgent::new(untaken.clone(), back, self.late_failures.clone());
        self.agent = Some(Queues {
            unsent: VecDeque::new(),
            commands,
            untaken,
            over,
            close_deadline_ns: None,
        });
        (S::ROLE, Box::new(agent))
    }

    pub(crate) fn is_dedicated(&self) -> bool {
        self.agent.is_some()
    }

    pub(crate) fn show_on(&mut self, meters: Meters) {
        self.give(Command::Show(Box::new(meters)));
    }

    pub(crate) fn hand_over(&mut self, session: Box<S>) {
        self.handed += 1;
        self.give(Command::Work(session));
    }

    /// A session that is over.
    pub(crate) fn take_back(&mut self) -> Option<Box<S>> {
        let session = self.own.over.pop_front()?;
        self.handed -= 1;
        Some(session)
    }

    /// Returns whether the agent has seen a sync fail after its session, since the last call.
    pub(crate) fn take_late_failure(&mut self) -> bool {
        let count = self.late_failures.load_acquire();
        std::mem::replace(&mut self.late_failures_seen, count) != count
    }

    /// As [`Session::ended`].
    pub(crate) fn ended(
        &mut self,
        completion: Completion,
        files: &mut FileOps,
    ) -> Option<Completion> {
        self.own.ended(completion, files)
    }

    pub(crate) fn turn(&mut self, cycle: &mut Cycle<'_>) -> usize {
        let Some(queues) = &mut self.agent else {
            return self.own.turn(cycle);
        };
        let work = send_all(&mut queues.unsent, &queues.commands);
        match queues.over.try_recv() {
            Ok(session) => self.own.over.push_back(session),
            Err(TryRecvError::Empty) => return work,
            Err(TryRecvError::Disconnected) => self.disconnect(),
        }
        work + 1
    }

    /// No session has gone with an agent that panicked.
    pub(crate) fn check(&self) -> Result<(), Lost> {
        match self.agent {
            None => self.must_have_all(),
            Some(_) => Ok(()),
        }
    }

    /// The same while the conductor closes, and the agent does not take too long.
    pub(crate) fn check_closing(&mut self, now_ns: i64) -> Result<(), Lost> {
        if let Some(queues) = &mut self.agent
            && now_ns
                < *queues
                    .close_deadline_ns
                    .get_or_insert(now_ns + CLOSE_TIMEOUT_NS)
        {
            return Ok(());
        }
        self.must_have_all()
    }

    /// Goes on without the agent.
    pub(crate) fn disconnect(&mut self) {
        if let Some(queues) = self.agent.take() {
            for command in queues.untaken.try_iter().chain(queues.unsent) {
                self.own.handle(command);
            }
        }
    }

    fn must_have_all(&self) -> Result<(), Lost> {
        match self.handed - self.own.len() {
            0 => Ok(()),
            sessions => Err(Lost {
                role: S::ROLE,
                sessions,
            }),
        }
    }

    fn give(&mut self, command: Command<S>) {
        match &mut self.agent {
            Some(queues) => queues.unsent.push_back(command),
            None => self.own.handle(command),
        }
    }
}

impl<S> Worker<S> {
    pub(super) fn handle(&mut self, command: Command<S>) {
        match command {
            Command::Show(meters) => self.meters = Some(meters),
            Command::Work(session) => self.sessions.push(session),
        }
    }
}

/// Sends as many as there is room for, and says how many. What nobody is left to receive is dropped.
pub(super) fn send_all<T>(unsent: &mut VecDeque<T>, to: &Sender<T>) -> usize {
    let before = unsent.len();
    while let Some(next) = unsent.pop_front() {
        if let Err(refused) = to.try_send(next)
            && refused.is_full()
        {
            unsent.push_front(refused.into_inner());
            break;
        }
    }
    before - unsent.len()
}
