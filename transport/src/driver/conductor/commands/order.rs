//! The order in which the conductor executes client commands.
//!
//! As in Aeron, commands run one at a time. Once a command has been waiting for [`TIMEOUT_NS`],
//! however, other clients' commands may overtake it. If it waits for a hostname, so may those of
//! its own client that do not depend on it (see [`references`](super::references)). Otherwise each
//! client's commands run in order.
//!
//! Only one command at a time binds a socket, so its earlier check that no such endpoint exists is
//! still valid afterwards. Log buffers can be created concurrently (see
//! [`pending_publications`](crate::driver::conductor::streams::pending_publications)).

use std::collections::VecDeque;

use taranis_runtime::{idmap::IdMap, io::Ticket};

use super::{
    references::References,
    work::{PendingCommand, WaitReason},
};
use crate::command::{Command, CommandBody};

const TIMEOUT_NS: i64 = 10_000_000;
/// The maximum number of commands that are in progress or deferred. Further commands stay in the
/// to-driver ring.
const COMMANDS_MAX: usize = 1_024;

/// The commands that were read from the to-driver ring and have not been answered yet.
#[derive(Debug, Default)]
pub(crate) struct CommandScheduler {
    /// The commands that wait for a blocking operation, or for another client's publication to be
    /// created. Each client has at most one, apart from those that wait for a hostname.
    pub(crate) in_progress: VecDeque<PendingCommand>,
    /// The deferred commands, which have not started yet, by client id.
    held: IdMap<VecDeque<DeferredCommand>>,
    next_number: u64,
}

/// A deferred command, stored as the bytes read from the ring.
#[derive(Debug)]
pub(crate) struct DeferredCommand {
    pub(crate) type_id: i32,
    pub(crate) message: Box<[u8]>,
    number: u64,
    may_bind: bool,
    references: References,
}

impl CommandScheduler {
    /// Returns the time from which other commands may overtake those in progress. Only the oldest
    /// lookup counts, so that a series of slow names does not add up to a long delay.
    pub(super) fn passable_ns(&self) -> Option<i64> {
        let since_ns = |is_lookup| {
            let all = self.in_progress.iter();
            let alike = all.filter(move |work| work.step.is_lookup() == is_lookup);
            alike.map(|work| work.since_ns)
        };
        Some(since_ns(false).max().max(since_ns(true).min())? + TIMEOUT_NS)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.in_progress.is_empty() && self.held.is_empty()
    }

    pub(super) fn is_binding(&self) -> bool {
        self.in_progress.iter().any(|work| work.step.binds())
    }

    pub(crate) fn waits_for(&self, ticket: Ticket) -> bool {
        let is_it = |work: &PendingCommand| matches!(work.waiting, WaitReason::Outcome(its) if its == ticket);
        self.in_progress.iter().any(is_it)
    }

    pub(super) fn is_full(&self) -> bool {
        let held: usize = self.held.values().map(VecDeque::len).sum();
        held + self.in_progress.len() >= COMMANDS_MAX
    }

    /// Defers a new command if it may not start yet, and returns whether it was deferred.
    pub(crate) fn hold(&mut self, command: &Command<'_>, message: &[u8]) -> bool {
        let (client_id, may_bind) = (command.client_id, may_bind(&command.body));
        // Keepalives are never deferred, so that a client that waits for a response does not time
        // out.
        if self.is_empty() || command.body == CommandBody::ClientKeepalive {
            return false;
        }
        let references = References::of(command);
        let earlier = self.held.get(client_id).into_iter().flatten();
        let is_next = self.first_independent(client_id).is_none()
            && !self.is_dependent(client_id, &references, earlier)
            && self.may_begin(client_id, may_bind);
        if is_next {
            return false;
        }
        self.next_number += 1;
        let queue = self.held.get_or_insert_with(client_id, VecDeque::new);
        queue.push_back(DeferredCommand {
            type_id: command.body.code().to_wire(),
            message: message.into(),
            number: self.next_number,
            may_bind,
            references,
        });
        true
    }

    /// Removes and returns the oldest deferred command that may start now.
    pub(crate) fn release(&mut self) -> Option<DeferredCommand> {
        let ready = self.held.iter().filter_map(|(id, _)| {
            let (at, first) = self.first_independent(id)?;
            (self.may_begin(id, first.may_bind)).then_some((first.number, id, at))
        });
        let (_, client_id, at) = ready.min()?;
        let queue = self.held.get_mut(client_id)?;
        let first = queue.remove(at);
        if queue.is_empty() {
            self.held.remove(client_id);
        }
        first
    }

    /// Drops the commands that a client's close has overtaken, so that they create nothing. Returns
    /// the ids of their lookups.
    pub(crate) fn on_close(&mut self, client_id: i64) -> Vec<Ticket> {
        let mut lookups = Vec::new();
        self.held.remove(client_id);
        self.in_progress.retain(|work| {
            let is_dropped = work.request.client_id == client_id && work.step.is_lookup();
            if let (true, WaitReason::Outcome(ticket)) = (is_dropped, &work.waiting) {
                lookups.push(*ticket);
            }
            !is_dropped
        });
        lookups
    }

    /// Returns whether a client's command may start, or continue after a lookup.
    pub(super) fn may_begin(&self, client_id: i64, may_bind: bool) -> bool {
        let is_in_the_way = |work: &PendingCommand| {
            let is_own = work.request.client_id == client_id && !work.step.is_lookup();
            is_own || (may_bind && work.step.binds())
        };
        !self.in_progress.iter().any(is_in_the_way)
    }

    /// Returns a client's oldest deferred command that depends on no other, and its index.
    fn first_independent(&self, client_id: i64) -> Option<(usize, &DeferredCommand)> {
        let queue = self.held.get(client_id)?;
        let mut all = queue.iter().enumerate();
        all.find(|(at, it)| !self.is_dependent(client_id, &it.references, queue.range(..*at)))
    }

    /// Returns whether a command depends on one of its client that is in progress, or on one of the
    /// `earlier` deferred ones.
    fn is_dependent<'a>(
        &self,
        client_id: i64,
        references: &References,
        mut earlier: impl Iterator<Item = &'a DeferredCommand>,
    ) -> bool {
        let mut started = self.in_progress.iter();
        started.any(|it| it.request.client_id == client_id && references.depends_on(&it.references))
            || earlier.any(|it| {
                references.depends_on(&it.references) || references.removes_owner_of(&it.references)
            })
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
