//! The table of commands that await the driver's response, indexed by correlation id.

use std::collections::BTreeMap;

use crate::client::link::{DestinationChange, Operation, Request};

/// The commands that await a response, by correlation id. The id is unique within a driver, so it
/// alone identifies the command that a response belongs to.
#[derive(Debug, Default)]
pub(super) struct PendingCommands(BTreeMap<i64, Entry>);

#[derive(Debug)]
struct Entry {
    deadline_ns: i64,
    awaited: CommandState,
}

/// The state of a command that has not received its response.
#[derive(Debug)]
pub(super) enum CommandState {
    /// The request is still waiting.
    Request(Request),
    /// The request has timed out. Any resource that a late response creates is removed immediately.
    Late(Leftover),
}

/// The kind of resource that a late response leaves registered in the driver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Leftover {
    Publication,
    Subscription,
    Counter,
    /// A destination of the publication with this registration id.
    Destination(i64),
    Nothing,
}

impl PendingCommands {
    pub(super) fn insert(&mut self, request: Request, deadline_ns: i64) {
        let correlation_id = request.correlation_id;
        self.0.insert(
            correlation_id,
            Entry {
                deadline_ns,
                awaited: CommandState::Request(request),
            },
        );
    }

    /// Removes and returns the entry for a response that has arrived.
    pub(super) fn take(&mut self, correlation_id: i64) -> Option<CommandState> {
        self.0.remove(&correlation_id).map(|entry| entry.awaited)
    }

    /// Returns whether a request that has not timed out awaits this response.
    pub(super) fn is_wanted(&self, correlation_id: i64) -> bool {
        let entry = self.0.get(&correlation_id);
        entry.is_some_and(|entry| matches!(entry.awaited, CommandState::Request(_)))
    }

    /// Extends every deadline by `by_ns`.
    pub(super) fn postpone(&mut self, by_ns: i64) {
        if by_ns > 0 {
            for entry in self.0.values_mut() {
                entry.deadline_ns = entry.deadline_ns.saturating_add(by_ns);
            }
        }
    }

    /// Removes and returns the requests that have timed out. A request that creates a resource is
    /// replaced by a [`Leftover`], so that a late response can be cleaned up.
    pub(super) fn overdue(&mut self, now_ns: i64) -> Vec<Request> {
        let mut overdue = Vec::new();
        self.0.retain(|_, entry| {
            if now_ns < entry.deadline_ns {
                return true;
            }
            let CommandState::Request(request) = &entry.awaited else {
                return true;
            };
            let leftover = Leftover::of(&request.ask);
            if let CommandState::Request(request) =
                std::mem::replace(&mut entry.awaited, CommandState::Late(leftover))
            {
                overdue.push(request);
            }
            leftover != Leftover::Nothing
        });
        overdue
    }

    /// Removes and returns all requests that are still waiting.
    pub(super) fn drain(&mut self) -> impl Iterator<Item = Request> {
        std::mem::take(&mut self.0)
            .into_values()
            .filter_map(|entry| match entry.awaited {
                CommandState::Request(request) => Some(request),
                CommandState::Late(_) => None,
            })
    }
}

impl Leftover {
    fn of(ask: &Operation) -> Self {
        match ask {
            Operation::AddPublication { .. } | Operation::AddExclusivePublication { .. } => {
                Self::Publication
            }
            Operation::AddSubscription { .. } => Self::Subscription,
            Operation::AddCounter { .. } => Self::Counter,
            Operation::ChangeDestination {
                change: DestinationChange::AddToPublication(_),
                registration_id,
                ..
            } => Self::Destination(*registration_id),
            Operation::AddStaticCounter { .. }
            | Operation::ChangeDestination { .. }
            | Operation::RejectImage { .. }
            | Operation::NextSessionId { .. }
            | Operation::Remove(_)
            | Operation::AddCounterListener { .. }
            | Operation::RemoveCounterListener { .. } => Self::Nothing,
        }
    }
}
