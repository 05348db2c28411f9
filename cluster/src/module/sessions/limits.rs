//! The limits on sessions and callers, towards which the members' own clients do not count.

use super::{Sessions, egress::Response};
use crate::{
    client::local::is_local_egress,
    module::monitoring::problem::{Cause, Problem},
};

/// The number of own clients that need no place. Any client can claim to be one, so further ones count.
const OWN_MAX: usize = 32;

/// A bounded table of the consensus module.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Limited {
    Sessions,
    Callers,
}

/// Counts the places of a table that are in use.
#[derive(Clone, Copy)]
pub(crate) struct Places<'a>(pub(crate) &'a Sessions, pub(crate) Limited);

fn is_own(response: &Response) -> bool {
    is_local_egress(&response.channel, response.stream_id)
}

impl Places<'_> {
    pub(crate) fn max(self) -> usize {
        let settings = self.0.messenger.settings();
        match self.1 {
            Limited::Sessions => settings.max_sessions,
            Limited::Callers => settings.max_callers,
        }
    }

    pub(crate) fn used(self) -> usize {
        self.entries() - self.own().min(OWN_MAX)
    }

    /// Returns whether a client with this response channel gets a place.
    pub(super) fn has_room(self, response: &Response) -> bool {
        self.entries() < self.max()
            || self.max() > 0 && is_own(response) && self.own() < OWN_MAX
            || self.used() < self.max()
    }

    /// Returns the problem that the table is full, if it is.
    pub(super) fn problem(self) -> Option<Problem> {
        let cause = match self.1 {
            Limited::Sessions => Cause::SessionsFull,
            Limited::Callers => Cause::CallersFull,
        };
        (self.used() >= self.max()).then(|| cause.with(self.max() as i64))
    }

    fn entries(self) -> usize {
        match self.1 {
            Limited::Sessions => self.0.connecting.len() + self.0.open.len(),
            Limited::Callers => self.0.callers.table.len(),
        }
    }

    fn own(self) -> usize {
        let Sessions {
            open,
            connecting,
            callers,
            ..
        } = self.0;
        let open = open.iter().filter(|it| is_own(it.response()));
        match self.1 {
            Limited::Sessions => {
                open.count() + connecting.iter().filter(|it| is_own(&it.response)).count()
            }
            Limited::Callers => open
                .filter(|it| callers.table.caller_of(it.id()).is_some())
                .count(),
        }
    }
}
