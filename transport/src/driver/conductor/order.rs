//! The order in which the conductor executes client commands.
//!
//! As in Aeron, commands run one at a time. Once a command has been waiting for [`TIMEOUT_NS`],
//! however, other clients' commands may overtake it. Two rules always hold. Each client's commands
//! run in order. Only one command at a time binds a socket, so its earlier check that no such
//! endpoint exists is still valid afterwards. Log buffers can be created concurrently (see
//! [`pending_publications`](super::pending_publications)).

use std::collections::VecDeque;

use taranis_runtime::{idmap::IdMap, io::Ticket};

use super::work::{PendingCommand, WaitReason};
use crate::command::{Command, CommandBody};

const TIMEOUT_NS: i64 = 10_000_000;
/// The maximum number of commands that are in progress or deferred. Further commands stay in the
/// to-driver ring.
const COMMANDS_MAX: usize = 1_024;

/// The commands that were read from the to-driver ring and have not been answered yet.
#[derive(Debug, Default)]
pub(super) struct CommandScheduler {
    /// The commands that wait for a blocking operation, or for another client's publication to be
    /// created. Each client has at most one.
    pub(super) in_progress: VecDeque<PendingCommand>,
    /// The deferred commands, which have not started yet, by client id.
    held: IdMap<VecDeque<DeferredCommand>>,
    next_number: u64,
}

/// A deferred command, stored as the bytes read from the ring.
#[derive(Debug)]
pub(super) struct DeferredCommand {
    pub(super) type_id: i32,
    pub(super) message: Box<[u8]>,
    number: u64,
    may_bind: bool,
}

impl CommandScheduler {
    /// Returns the time from which other commands may overtake those in progress.
    pub(super) fn passable_ns(&self) -> Option<i64> {
        self.in_progress
            .iter()
            .map(|work| work.since_ns + TIMEOUT_NS)
            .max()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.in_progress.is_empty() && self.held.is_empty()
    }

    pub(super) fn is_binding(&self) -> bool {
        self.in_progress.iter().any(|work| work.step.binds())
    }

    pub(super) fn waits_for(&self, ticket: Ticket) -> bool {
        let is_it = |work: &PendingCommand| matches!(work.waiting, WaitReason::Outcome(its) if its == ticket);
        self.in_progress.iter().any(is_it)
    }

    pub(super) fn is_full(&self) -> bool {
        let held: usize = self.held.values().map(VecDeque::len).sum();
        held + self.in_progress.len() >= COMMANDS_MAX
    }

    /// Defers a new command if it may not start yet, and returns whether it was deferred.
    pub(super) fn hold(&mut self, command: &Command<'_>, message: &[u8]) -> bool {
        let (client_id, may_bind) = (command.client_id, may_bind(&command.body));
        let is_next = !self.held.contains_key(client_id) && self.may_begin(client_id, may_bind);
        // Keepalives are never deferred, so that a client that waits for a response does not time
        // out.
        if is_next || command.body == CommandBody::ClientKeepalive {
            return false;
        }
        self.next_number += 1;
        let queue = self.held.get_or_insert_with(client_id, VecDeque::new);
        queue.push_back(DeferredCommand {
            type_id: command.body.code().to_wire(),
            message: message.into(),
            number: self.next_number,
            may_bind,
        });
        true
    }

    /// Removes and returns the oldest deferred command that may start now.
    pub(super) fn release(&mut self) -> Option<DeferredCommand> {
        let firsts = self
            .held
            .iter()
            .filter_map(|(id, queue)| Some((id, queue.front()?)));
        let ready = firsts.filter(|(id, first)| self.may_begin(*id, first.may_bind));
        let (client_id, _) = ready.min_by_key(|(_, first)| first.number)?;
        let queue = self.held.get_mut(client_id)?;
        let first = queue.pop_front();
        if queue.is_empty() {
            self.held.remove(client_id);
        }
        first
    }

    fn may_begin(&self, client_id: i64, may_bind: bool) -> bool {
        let is_in_the_way = |work: &PendingCommand| {
            work.request.client_id == client_id || (may_bind && work.step.binds())
        };
        !self.in_progress.iter().any(is_in_the_way)
    }
}

/// Returns whether a command may need to bind a socket.
fn may_bind(body: &CommandBody<'_>) -> bool {
    match body {
        CommandBody::AddPublication { channel, .. }
        | CommandBody::AddExclusivePublication { channel, .. }
        | CommandBody::AddSubscription { channel, .. }
        | CommandBody::AddRcvDestination { channel, .. } => channel.starts_with("aeron:udp"),
        _ => false,
    }
}
