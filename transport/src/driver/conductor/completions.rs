//! The results of the conductor's blocking operations and sends, until their components take them.

use taranis_runtime::io::{Completion, Outcome, Ticket};

#[derive(Debug, Default)]
pub(crate) struct Completions(Vec<Completion>);

impl Completions {
    pub(super) fn extend(&mut self, arrived: impl IntoIterator<Item = Completion>) {
        self.0.extend(arrived);
    }

    pub(super) fn contains(&self, ticket: Ticket) -> bool {
        self.0.iter().any(|one| one.ticket == ticket)
    }

    /// Takes the result of an operation, if it has arrived.
    pub(super) fn take(&mut self, ticket: Ticket) -> Option<Outcome> {
        let at = self.0.iter().position(|one| one.ticket == ticket)?;
        Some(self.0.swap_remove(at).outcome)
    }

    pub(super) fn retain(&mut self, keep: impl FnMut(&Completion) -> bool) {
        self.0.retain(keep);
    }
}
