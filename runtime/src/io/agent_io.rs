//! The state that the plain and `io_uring` backends keep for each agent of their thread.

use std::mem;

use super::{
    completions::{CompletionQueue, Outcome},
    queues::IoQueues,
    ticket::{AgentId, Ticket},
};

/// One agent's pending completions, and the backend's tables of its sockets (`S`) and files (`F`).
pub(crate) struct AgentIo<S, F> {
    pub(super) agent: AgentId,
    pub(super) inbox: CompletionQueue,
    pub(super) blocking_ops_ended: usize,
    pub(super) sockets: S,
    pub(super) files: F,
}

impl<S, F> AgentIo<S, F> {
    /// Exchanges the inbox for the agent's completion queue, which must have been recycled.
    pub(super) fn deliver(&mut self, queues: &mut IoQueues) {
        mem::swap(&mut queues.mail, &mut self.inbox);
        let ended = mem::take(&mut self.blocking_ops_ended);
        queues.blocking_ops.ended(ended);
    }
}

/// Returns the index of an agent's state, which is created on first use.
#[inline]
pub(super) fn index_of<S: Default, F: Default>(
    agents: &mut Vec<AgentIo<S, F>>,
    queues: &mut IoQueues,
) -> usize {
    let (agent, known) = (queues.agent, queues.index_in_backend);
    if agents.get(known).is_none_or(|io| io.agent != agent) {
        queues.index_in_backend = find_or_add(agents, agent);
    }
    queues.index_in_backend
}

#[cold]
fn find_or_add<S: Default, F: Default>(agents: &mut Vec<AgentIo<S, F>>, agent: AgentId) -> usize {
    if let Some(at) = agents.iter().position(|io| io.agent == agent) {
        return at;
    }
    agents.push(AgentIo {
        agent,
        inbox: CompletionQueue::default(),
        blocking_ops_ended: 0,
        sockets: S::default(),
        files: F::default(),
    });
    agents.len() - 1
}

/// Adds an outcome to its agent's pending completions, or drops it if the agent has finished.
pub(super) fn post<S, F>(
    agents: &mut [AgentIo<S, F>],
    ticket: Ticket,
    outcome: Outcome,
) -> Option<&mut AgentIo<S, F>> {
    let io = agents.iter_mut().find(|io| io.agent == ticket.agent())?;
    io.inbox.push_completion(ticket, outcome);
    Some(io)
}
