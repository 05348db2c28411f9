//! Tickets, the ids with which an agent matches a completion to the operation that it queued.

/// The id of one queued operation. It is unique within the thread's backend for as long as it can
/// be in use.
///
/// A ticket includes the agent's slot and generation, so an agent receives only its own completions
/// and never those of an earlier agent in the same slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket {
    agent: AgentId,
    number: u32,
}

impl Ticket {
    /// Returns the agent that queued the operation.
    pub(crate) fn agent(self) -> AgentId {
        self.agent
    }
}

/// Returns whether the operation was queued on the network queue.
pub fn is_network_ticket(ticket: Ticket) -> bool {
    ticket.number & 3 == Lane::Net as u32
}

/// Packs a ticket into 64 bits, as the key of a table.
pub fn ticket_key(ticket: Ticket) -> i64 {
    i64::from(ticket.agent.slot) << 48
        | i64::from(ticket.agent.generation) << 32
        | i64::from(ticket.number)
}

/// The id of an agent on a thread, made of its slot and that slot's generation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct AgentId {
    /// The agent's position among the thread's agents.
    pub(crate) slot: u16,
    /// The number of earlier agents in this slot. It wraps around.
    pub(crate) generation: u16,
}

/// Issues the tickets for one of an agent's submission queues. Each queue has its own numbers.
#[derive(Debug)]
pub(crate) struct Tickets {
    agent: AgentId,
    lane: Lane,
    next: u32,
}

/// The submission queue that a ticket belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lane {
    Net = 0,
    Files = 1,
    BlockingOps = 2,
}

impl Tickets {
    pub(crate) fn of(agent: AgentId, lane: Lane) -> Self {
        Self {
            agent,
            lane,
            next: 0,
        }
    }

    /// Issues a ticket. It differs from all outstanding ones, because a queue never has 2³⁰
    /// outstanding operations.
    pub(crate) fn issue(&mut self) -> Ticket {
        let number = self.next << 2 | self.lane as u32;
        self.next = self.next.wrapping_add(1);
        Ticket {
            agent: self.agent,
            number,
        }
    }
}

/// The error for a full queue or table. The operation was not queued, so retry it in a later duty
/// cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("no room left: {what} holds at most {limit}")]
pub struct Full {
    /// A description of the queue or table.
    pub what: &'static str,
    /// The capacity of the queue or table.
    pub limit: usize,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tickets_of_two_lanes_and_their_keys_differ() {
        let agent = AgentId {
            slot: 513,
            generation: 65_535,
        };
        let mut net = Tickets::of(agent, Lane::Net);
        let mut blocking_ops = Tickets::of(agent, Lane::BlockingOps);
        net.next = u32::MAX;
        for _ in 0..3 {
            let (sent, done) = (net.issue(), blocking_ops.issue());
            assert_ne!(ticket_key(sent), ticket_key(done));
            assert_ne!(sent, done);
        }
    }
}
