//! The descriptors of an application for which an agent waits, such as its TCP sockets.

use std::{
    fmt,
    os::fd::{AsFd, AsRawFd as _, RawFd},
    sync::Arc,
};

use super::ticket::{AgentId, Ticket};

/// A descriptor, which stays open for as long as it is watched.
pub(crate) struct Watch {
    pub(crate) ticket: Ticket,
    pub(super) descriptor: Arc<dyn AsFd + Send + Sync>,
}

/// A queued change to the descriptors that a backend watches.
#[derive(Debug)]
pub(crate) enum WatchOp {
    Add(Watch),
    Remove(Ticket),
}

/// The watches of a thread. The kernel reports each by its index.
#[derive(Default)]
pub(super) struct Watches(Vec<Option<Watch>>);

impl Watch {
    pub(super) fn fd(&self) -> RawFd {
        self.descriptor.as_fd().as_raw_fd()
    }
}

impl Watches {
    /// Adds a watch, and returns its index.
    pub(super) fn add(&mut self, watch: Watch) -> u32 {
        let at = self.0.iter().position(Option::is_none);
        let at = at.unwrap_or_else(|| {
            self.0.push(None);
            self.0.len() - 1
        });
        self.0[at] = Some(watch);
        at as u32
    }

    pub(super) fn get(&self, index: u32) -> Option<&Watch> {
        self.0.get(index as usize)?.as_ref()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Watch> {
        self.0.iter().flatten()
    }

    pub(super) fn index_of(&self, ticket: Ticket) -> Option<u32> {
        self.find(|it| it == ticket)
    }

    /// Returns the index of one of an agent's watches.
    pub(super) fn any_of(&self, agent: AgentId) -> Option<u32> {
        self.find(|it| it.agent() == agent)
    }

    pub(super) fn remove(&mut self, index: u32) -> Option<Watch> {
        self.0.get_mut(index as usize)?.take()
    }

    fn find(&self, matches: impl Fn(Ticket) -> bool) -> Option<u32> {
        let mut tickets = self.0.iter().map(|it| it.as_ref().map(|it| it.ticket));
        let at = tickets.position(|it| it.is_some_and(&matches))?;
        Some(at as u32)
    }
}

impl fmt::Debug for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Watch({:?}, descriptor {})", self.ticket, self.fd())
    }
}
