//! A running node in which the caller drives the duty cycles of some agents from its own thread, as
//! with Aeron's `AgentInvoker`.

use std::{io, os::fd::BorrowedFd, time::Duration};

use taranis_runtime::{
    cycle::Rng,
    halt::HaltReason,
    invoker::{CycleStatus, Invoker, WrongThread},
    io::IoWork,
    layout::LayoutError,
};
use taranis_transport::client::Aeron;

use super::{
    agents::{Agents, MODULE_ROLE},
    application::{MemberStatus, OwnMember, StatusReader},
    error::NodeError,
    run::Running,
};
use crate::{admin::AdminAgent, client::ClusterClient};

/// The longest time for which [`Invoked::wait`] parks between duty cycles.
const PARK_NS: u64 = 1_000_000;
/// What errors call the application's thread.
const THREAD: &str = "invoker";
/// The roles that a message passes through, with their Aeron clients.
const DATA_PATH: [&str; 6] = [
    "conductor",
    "sender",
    "receiver",
    "archive-*",
    "consensus*",
    "service*",
];

/// A running node in which the caller drives some agents, by calling [`Self::cycle`] from its own
/// loop.
///
/// The other agents run on their own threads. A signal, a client's request, an error or
/// [`Self::stop`] starts the shutdown. The components then stop in dependency order: services,
/// consensus module, archive, driver. The caller must therefore keep running duty cycles until
/// [`CycleStatus::Ended`], or leave that to [`Self::wait`], which it calls last. Dropping this value instead stops the
/// invoked agents abruptly, as a kill would, and shuts down the others in order.
///
/// # Threading
/// The value is bound to the thread that runs its first duty cycle. Call `cycle` regularly: if an
/// agent does not run for longer than its peers' timeout (the driver's client timeout, or the
/// cluster's leader timeout), the peers consider it dead.
#[must_use = "the node stops as soon as this is dropped: call `cycle`"]
pub struct Invoked {
    invoker: Invoker,
    layer: usize,
    running: Running,
    status: Option<StatusReader>,
    member: OwnMember,
}

/// Returns the invoker of the agents that the caller drives.
pub const fn invoker_of(node: &mut Invoked) -> &mut Invoker {
    &mut node.invoker
}

impl Invoked {
    /// Joins the threads that are running with the agents that the caller drives.
    pub(super) fn new(
        running: Running,
        agents: Agents,
        member: OwnMember,
    ) -> Result<Self, NodeError> {
        let (layer, mut invoker) = running.invoker(THREAD, agents)?;
        invoker.allow_brief_cycles();
        Ok(Self {
            invoker,
            layer,
            running,
            status: member.status_reader(),
            member,
        })
    }

    /// Returns a new client of this node's member, and the Aeron client to poll it with, which [`Self::cycle`]
    /// keeps running. Use both only in the loop that invokes the node, until that [is stopping](Self::is_stopping).
    ///
    /// It works like one from [`member_client`](super::NodeBuilder::member_client). For a typed service, the
    /// `on_node` of a gateway or a consumer calls this.
    ///
    /// # Errors
    /// [`NodeError::Settings`] if this process runs no consensus module, or if `cluster.members` lacks it.
    pub fn client(&self) -> Result<(Aeron, ClusterClient), NodeError> {
        self.member.invoked_client(None, &mut Rng::new())
    }

    /// Runs one duty cycle of each invoked agent. A panic in one ends the node, as on its own threads, and
    /// [`Self::wait`] reports it.
    ///
    /// # Errors
    /// [`WrongThread`] if the first call was made by another thread.
    #[inline]
    pub fn cycle(&mut self) -> Result<CycleStatus, WrongThread> {
        if self.running.is_ending() {
            self.running.end_down_to(self.layer);
        }
        (self.invoker.guarded(THREAD, Invoker::cycle)).unwrap_or(Ok(CycleStatus::Ended))
    }

    /// Runs one more duty cycle, and then blocks until I/O arrives or a duty cycle is due, for at
    /// most `max_ns`. Use it in loops that can afford to block.
    ///
    /// The wait also ends when another thread of this process has work for the invoked agents.
    /// Shared-memory messages from other processes do not end it.
    ///
    /// # Errors
    /// As [`Self::cycle`].
    pub fn park(&mut self, max_ns: u64) -> Result<(), WrongThread> {
        (self.invoker.guarded(THREAD, |it| it.park(max_ns))).unwrap_or(Ok(()))
    }

    /// Returns a file descriptor for the caller's own `epoll`, `poll` or mio. After
    /// [`Self::prepare_to_wait`], it becomes readable when I/O arrives for the invoked agents, and when
    /// another thread or a Taranis client has work for them. Do not read from it.
    ///
    /// It stays the same for the lifetime of this value. A node that starts again has a new one.
    ///
    /// # Errors
    /// The first call binds the node to this thread, as [`Self::cycle`] does. It fails if the node belongs
    /// to another thread, or if the process can open no more descriptors.
    pub fn descriptor(&mut self) -> io::Result<BorrowedFd<'_>> {
        self.invoker.descriptor()
    }

    /// Runs one more duty cycle, and returns how long the caller may wait for the
    /// [descriptor](Self::descriptor) before it calls [`Self::cycle`] again. Call it before each wait.
    ///
    /// The timeout is zero if there is work, and never more than 100 ms. It is a polling interval of 1 ms
    /// while something may happen without a wake-up, as with Aeron's clients.
    ///
    /// Whatever the node's other threads do after this call makes the descriptor readable. So if the loop
    /// waits for a response or for a change of [status](Self::status), check for it once more afterwards.
    ///
    /// # Errors
    /// Fails like [`Self::descriptor`], and if the caller is not the node's thread.
    pub fn prepare_to_wait(&mut self) -> io::Result<Duration> {
        let prepared = self.invoker.guarded(THREAD, Invoker::prepare_to_wait);
        let timeout = prepared.unwrap_or(Ok(Duration::ZERO))?;
        // No wake-up says that a thread has ended, or that the leadership has been handed over.
        Ok(match self.running.is_ending() {
            true => timeout.min(Duration::from_nanos(PARK_NS)),
            false => timeout,
        })
    }

    /// Returns the status of the node's member, or `None` if this process runs no consensus module. It
    /// takes a few loads, whichever threads run the member's agents.
    #[inline]
    pub fn status(&self) -> Option<MemberStatus> {
        let mut status = self.status.as_ref()?.read();
        status.is_serving &= !self.running.is_ending();
        Some(status)
    }

    /// Returns the state of the first invoked service whose state is an `S`, without a copy or a lock. That is a
    /// typed service in the version that is in force, or the result of
    /// [`state_for_invoker`](crate::service::ClusteredService::state_for_invoker).
    ///
    /// It is `None` if that service runs on another thread, has not loaded its snapshot yet, or has ended. The
    /// state may be outdated or wrong unless the member [serves](MemberStatus::is_serving). Even then, other
    /// members may be ahead of it, which only a query rules out.
    pub fn state<S: 'static>(&self) -> Option<&S> {
        self.invoker.state_of_agent()
    }

    /// Returns whether a request or an error stops the node. It takes a few loads. The caller may then
    /// leave its loop and call [`Self::wait`].
    ///
    /// After a request, such as SIGTERM, it stays false for up to 5 s while the member's own gateways finish their
    /// requests. [`Self::reason`] shows the request at once.
    #[inline]
    pub fn is_stopping(&self) -> bool {
        self.running.is_ending() && !self.running.awaits_clients()
    }

    /// Returns the error or request that stops the node, or `None` while the node runs normally.
    pub fn reason(&self) -> Option<HaltReason> {
        self.running.reason()
    }

    /// Requests an orderly shutdown. The caller must keep running duty cycles for it to complete.
    pub fn stop(&self, why: &str) {
        self.running.request_shutdown(why);
    }

    /// Runs duty cycles until the node shuts down and the invoked agents have stopped. It then
    /// waits for the other agents and cleans up.
    ///
    /// # Errors
    /// `NodeError::Fault` if an error stopped the node or prevented an orderly shutdown, or if
    /// another thread ran the first duty cycle. `NodeError::Directory` if the driver's directory
    /// cannot be removed.
    pub fn wait(mut self) -> Result<HaltReason, NodeError> {
        self.member.leave_loop();
        let failed = |error: WrongThread| NodeError::fault(THREAD, error.to_string());
        while let CycleStatus::Worked(work) = self.cycle().map_err(failed)? {
            if work == 0 {
                self.park(PARK_NS).map_err(failed)?;
            }
        }
        self.running.wait()
    }
}

/// Returns the name of the invoked agents' I/O backend, and counts of the I/O that they have
/// performed. Returns `None` before the first duty cycle and after the agents have stopped.
pub fn io_work(node: &Invoked) -> Option<(&'static str, IoWork)> {
    node.invoker.io_work()
}

/// Removes and returns the agents with the given roles, preserving their order.
pub(super) fn take(agents: &mut Agents, roles: &[&str]) -> Result<Agents, NodeError> {
    let known: Vec<_> = agents.iter().map(|(role, _)| *role).collect();
    let nobodys = roles
        .iter()
        .filter(|role| !known.iter().any(|known| matches_role(role, known)));
    let errors: Vec<_> = nobodys
        .map(|role| LayoutError::UnknownRole {
            thread: THREAD.to_owned(),
            role: (*role).to_owned(),
            known: known.iter().map(|role| (*role).to_owned()).collect(),
        })
        .collect();
    if !errors.is_empty() {
        return Err(NodeError::layout(errors));
    }
    let is_named = |role: &str| roles.iter().any(|entry| matches_role(entry, role));
    // Left behind, the admin agent would get a thread of its own on the consensus module's core.
    let is_mine = |role: &str| is_named(role) || role == AdminAgent::ROLE && is_named(MODULE_ROLE);
    let (mine, rest) = agents.drain(..).partition(|(role, _)| is_mine(role));
    *agents = rest;
    Ok(mine)
}

/// Returns the roles of the agents that a message passes through.
pub(super) fn data_path(agents: &Agents) -> Vec<&'static str> {
    agents
        .iter()
        .map(|(role, _)| *role)
        .filter(|role| is_on_data_path(role))
        .collect()
}

pub(super) fn is_on_data_path(role: &str) -> bool {
    DATA_PATH.iter().any(|entry| matches_role(entry, role))
}

/// Returns whether a layout entry, which may end in `*`, matches a role.
pub(super) fn matches_role(entry: &str, role: &str) -> bool {
    match entry.strip_suffix('*') {
        Some(beginning) => role.starts_with(beginning),
        None => role == entry,
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::io::BlockingWorker;

    use super::*;

    #[test]
    fn the_admin_agent_moves_with_the_consensus_module() {
        let all = [
            "consensus-client",
            "consensus",
            "consensus-admin",
            "service",
        ];
        for (named, expected) in [(&all[..2], &all[..3]), (&all[3..], &all[3..])] {
            let mut agents = Agents::new();
            for role in all {
                agents.push((role, Box::new(BlockingWorker::new().0)));
            }
            let taken = take(&mut agents, named).unwrap();
            let taken: Vec<_> = taken.iter().map(|(role, _)| *role).collect();
            assert_eq!(taken, expected);
        }
    }
}
