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

/// The contents of a [`Ticket`], which only Taranis's own agents use.
pub trait TicketBits {
    /// Returns whether the operation was queued on the network queue.
    fn is_network(&self) -> bool;

    /// Packs the ticket into 64 bits, for the user data of a kernel request.
    fn to_bits(self) -> u64;

    /// Unpacks a ticket that [`Self::to_bits`] packed.
    fn from_bits(bits: u64) -> Self;
}

impl TicketBits for Ticket {
    fn is_network(&self) -> bool {
        self.number & 3 == Lane::Net as u32
    }

    fn to_bits(self) -> u64 {
        u64::from(self.agent.slot) << 48
            | u64::from(self.agent.generation) << 32
            | u64::from(self.number)
    }

    fn from_bits(bits: u64) -> Self {
        let [_, _, _, _, g0, g1, s0, s1] = bits.to_le_bytes();
        let agent = AgentId {
            slot: u16::from_le_bytes([s0, s1]),
            generation: u16::from_le_bytes([g0, g1]),
        };
        Self {
            agent,
            number: (bits & u64::from(u32::MAX)) as u32,
        }
    }
}

/// The id of an agent on a thread, made of its slot and that slot's generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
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
    fn a_ticket_round_trips_through_its_bits_and_lanes_differ() {
        let agent = AgentId {
            slot: 513,
            generation: 65_535,
        };
        let mut net = Tickets::of(agent, Lane::Net);
        let mut blocking_ops = Tickets::of(agent, Lane::BlockingOps);
        net.next = u32::MAX;
        for _ in 0..3 {
            let (sent, done) = (net.issue(), blocking_ops.issue());
            assert_eq!(Ticket::from_bits(sent.to_bits()), sent);
            assert_eq!(Ticket::from_bits(done.to_bits()), done);
            assert_ne!(sent, done);
        }
    }
}
