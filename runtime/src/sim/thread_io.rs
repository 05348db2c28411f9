//! The simulator's I/O state for one thread: the sockets, files and pending completions of its
//! agents.

use std::cell::Cell;

use super::{ProcessId, disk::SimFile, network::SocketId, operation::Wholeness};
use crate::io::{
    AgentId, CompletionQueue, File, FileAccess, Interest, IoQueues, IoWork, Outcome, Socket,
    Ticket, blocking::LookupQueue,
};

/// The I/O state of one simulated thread.
pub(super) struct ThreadIo {
    pub(super) process: ProcessId,
    /// The thread's index within its process.
    pub(super) number: u32,
    pub(super) work: IoWork,
    pub(super) agents: Vec<AgentIo>,
    /// The completion time of the last blocking operation submitted. They complete in order.
    pub(super) blocking_ops_until_ns: u64,
    pub(super) lookups: LookupQueue,
    /// The number of arrivals at its host when the thread last had no input. Anything else that may
    /// give it input clears this.
    pub(super) quiet_at: Cell<Option<u64>>,
    pub(super) first: usize,
}

/// The I/O state of one agent.
pub(super) struct AgentIo {
    pub(super) agent: AgentId,
    pub(super) inbox: CompletionQueue,
    blocking_ops_ended: usize,
    pub(super) sockets: Vec<Option<OpenSocket>>,
    pub(super) files: Vec<Option<OpenFile>>,
    /// The completion time of the last send. Sends complete in order.
    pub(super) sends_until_ns: u64,
    pub(super) first: usize,
}

#[derive(Clone, Copy)]
pub(super) struct OpenSocket {
    pub(super) handle: Socket,
    pub(super) id: SocketId,
    pub(super) interest: Interest,
}

pub(super) struct OpenFile {
    pub(super) handle: File,
    pub(super) file: SimFile,
    pub(super) access: FileAccess,
    /// The time at which the file's last in-flight operation completes.
    pub(super) busy_until_ns: u64,
    pub(super) last_synced_write: Wholeness,
}

impl ThreadIo {
    pub(super) fn new(process: ProcessId, number: u32) -> Self {
        Self {
            process,
            number,
            work: IoWork::default(),
            agents: Vec::new(),
            blocking_ops_until_ns: 0,
            lookups: LookupQueue::default(),
            quiet_at: Cell::new(None),
            first: 0,
        }
    }

    /// Returns whether the agent that submitted an operation still exists.
    pub(super) fn knows(&self, ticket: Ticket) -> bool {
        self.agents.iter().any(|io| io.agent == ticket.agent())
    }

    /// Puts an outcome into its agent's inbox; an agent that is gone gets none.
    pub(super) fn post(&mut self, ticket: Ticket, outcome: Outcome, is_blocking_op: bool) {
        self.quiet_at.set(None);
        let agent = self.agents.iter_mut().find(|io| io.agent == ticket.agent());
        if let Some(io) = agent {
            io.inbox.push_completion(ticket, outcome);
            io.blocking_ops_ended += usize::from(is_blocking_op);
        }
    }

    /// Hands an agent its pending completions.
    pub(super) fn deliver(&mut self, queues: &mut IoQueues) {
        // Each receive buffer is sized for its datagram, so drop it instead of reusing it.
        queues.mail.recycle(&mut Vec::new());
        let io = self.agent(queues.agent);
        std::mem::swap(&mut queues.mail, &mut io.inbox);
        queues
            .blocking_ops
            .ended(std::mem::take(&mut io.blocking_ops_ended));
    }

    /// Removes an agent and returns the sockets that it still held.
    pub(super) fn retire(&mut self, agent: AgentId) -> Vec<SocketId> {
        let Some(at) = self.agents.iter().position(|io| io.agent == agent) else {
            return Vec::new();
        };
        let gone = self.agents.remove(at);
        gone.sockets.iter().flatten().map(|open| open.id).collect()
    }

    pub(super) fn agents(&self) -> Vec<AgentId> {
        self.agents.iter().map(|io| io.agent).collect()
    }

    pub(super) fn agent(&mut self, agent: AgentId) -> &mut AgentIo {
        self.quiet_at.set(None);
        let at = self.agents.iter().position(|io| io.agent == agent);
        let at = at.unwrap_or_else(|| {
            self.agents.push(AgentIo {
                agent,
                inbox: CompletionQueue::default(),
                blocking_ops_ended: 0,
                sockets: Vec::new(),
                files: Vec::new(),
                sends_until_ns: 0,
                first: 0,
            });
            self.agents.len() - 1
        });
        &mut self.agents[at]
    }
}

impl AgentIo {
    pub(super) fn socket(&self, handle: Socket) -> OpenSocket {
        let open = self.sockets[usize::from(handle.slot)];
        open.filter(|open| open.handle == handle)
            .expect("the I/O queues issue handles only for adopted sockets")
    }

    pub(super) fn file(&mut self, handle: File) -> &mut OpenFile {
        let open = self.files[usize::from(handle.slot)].as_mut();
        open.filter(|open| open.handle == handle)
            .expect("the I/O queues issue handles only for adopted files")
    }
}
