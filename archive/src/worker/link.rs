//! The conductor's handle to a worker (the recorder or the replayer), which runs inside the
//! conductor's duty cycle or as a separate agent. A session is one recording or replay that the
//! worker runs.

use std::{collections::VecDeque, sync::Arc};

use crossbeam_channel::{Receiver, Sender, TryRecvError, bounded};
use taranis_runtime::{
    agent::Agent,
    cycle::Cycle,
    io::{Completion, FileOps},
    mem::Word64,
};

use super::{Meters, Session, Worker, agent::WorkerAgent};

/// The capacity of each queue. If a queue is full, the sender retries in a later duty cycle.
pub(super) const QUEUE_LENGTH: usize = 16;
/// How long a closing conductor waits for an agent's sessions, as in Aeron. A disk may stall the
/// agent indefinitely.
const CLOSE_TIMEOUT_NS: i64 = 15_000_000_000;

/// A command from the conductor to a worker.
pub(super) enum Command<S> {
    Show(Box<Meters>),
    Work(Box<S>),
}

/// The conductor's handle to a worker, which runs either inline or as a separate agent.
pub(crate) struct Link<S> {
    /// The inline worker, which runs the sessions if there is no agent or the agent has closed.
    own: Worker<S>,
    agent: Option<Queues<S>>,
    /// The number of sessions that were handed over and not yet taken back.
    handed: usize,
    /// The agent's count of file syncs that failed after their session had ended.
    late_failures: Word64,
    late_failures_seen: i64,
}

struct Queues<S> {
    unsent: VecDeque<Command<S>>,
    commands: Sender<Command<S>>,
    /// A second receiver of `commands`, for recovering those that a closed agent did not take.
    untaken: Receiver<Command<S>>,
    over: Receiver<Box<S>>,
    close_deadline_ns: Option<i64>,
    presence: Presence,
}

/// One of a pair of tokens, which the conductor and an agent hold beside their queues. Unlike a
/// queue, it shows that the other side has gone without taking an item.
#[derive(Debug)]
pub(crate) struct Presence(Arc<()>);

impl Presence {
    pub(crate) fn pair() -> (Self, Self) {
        let shared = Arc::new(());
        (Self(Arc::clone(&shared)), Self(shared))
    }

    pub(crate) fn is_alone(&self) -> bool {
        Arc::strong_count(&self.0) == 1
    }
}

/// An error which means that a worker will never return some sessions. The next startup recovers
/// their recordings as it does after a crash.
#[derive(Debug, thiserror::Error)]
#[error("{role} has failed or stalled, with {sessions} unfinished sessions")]
pub(crate) struct SessionsLost {
    role: &'static str,
    sessions: usize,
}

impl<S: Session> Link<S> {
    /// Creates a link to a worker that runs inside the conductor's duty cycle.
    pub(crate) fn shared() -> Self {
        Self {
            own: Worker::new(),
            agent: None,
            handed: 0,
            late_failures: Word64::alone(0),
            late_failures_seen: 0,
        }
    }

    /// Turns the worker into a separate agent, and returns it with its role name. Call this before
    /// giving the worker any command.
    pub(crate) fn dedicate(&mut self) -> (&'static str, Box<dyn Agent>) {
        let (commands, untaken) = bounded(QUEUE_LENGTH);
        let (back, over) = bounded(QUEUE_LENGTH);
        let (presence, theirs) = Presence::pair();
        let agent = WorkerAgent::new(untaken.clone(), back, theirs, self.late_failures.clone());
        self.agent = Some(Queues {
            unsent: VecDeque::new(),
            commands,
            untaken,
            over,
            close_deadline_ns: None,
            presence,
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

    /// Takes back a session that has finished.
    pub(crate) fn take_back(&mut self) -> Option<Box<S>> {
        let session = self.own.over.pop_front()?;
        self.handed -= 1;
        Some(session)
    }

    /// Returns whether, since the last call, one of the agent's file syncs has failed after its
    /// session had ended.
    pub(crate) fn take_late_failure(&mut self) -> bool {
        let count = self.late_failures.load_acquire();
        std::mem::replace(&mut self.late_failures_seen, count) != count
    }

    /// Offers the result of an I/O operation to the inline worker's sessions, and returns it if
    /// none of them submitted the operation.
    pub(crate) fn ended(
        &mut self,
        completion: Completion,
        files: &mut FileOps,
    ) -> Option<Completion> {
        self.own.ended(completion, files)
    }

    /// Returns whether the inline worker has work.
    pub(crate) fn has_inline_work(&self, now_ns: i64) -> bool {
        self.own.has_work(now_ns)
    }

    /// Runs only the inline worker, which has no sessions while there is an agent.
    pub(crate) fn turn_inline(&mut self, cycle: &mut Cycle<'_>) -> usize {
        self.own.turn(cycle)
    }

    /// Returns whether the conductor has something to send to the worker or to take from it.
    pub(crate) fn has_changes(&self) -> bool {
        !self.own.over.is_empty()
            || self.own.awaits_meters
            || self.agent.as_ref().is_some_and(|queues| {
                !queues.unsent.is_empty()
                    || !queues.over.is_empty()
                    || queues.presence.is_alone()
                    || self.late_failures.load_acquire() != self.late_failures_seen
            })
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

    /// Fails if sessions were lost because the agent panicked.
    pub(crate) fn check(&self) -> Result<(), SessionsLost> {
        match self.agent {
            None => self.must_have_all(),
            Some(_) => Ok(()),
        }
    }

    /// Fails during shutdown if sessions were lost, because the agent panicked or has not returned
    /// them in time.
    pub(crate) fn check_closing(&mut self, now_ns: i64) -> Result<(), SessionsLost> {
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

    /// Detaches from the agent, and passes its unprocessed commands to the inline worker.
    pub(crate) fn disconnect(&mut self) {
        if let Some(queues) = self.agent.take() {
            for command in queues.untaken.try_iter().chain(queues.unsent) {
                self.own.handle(command);
            }
        }
    }

    fn must_have_all(&self) -> Result<(), SessionsLost> {
        match self.handed - self.own.len() {
            0 => Ok(()),
            sessions => Err(SessionsLost {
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
            Command::Show(meters) => (self.meters, self.awaits_meters) = (Some(meters), true),
            Command::Work(session) => self.sessions.push(session),
        }
    }
}

/// Sends as many items as the queue accepts, and returns their number. Items are dropped if the
/// receiver has gone.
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
