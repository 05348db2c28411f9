//! The votes and vote requests that may be sent only once their candidate term is on disk
//! (09 §19.4 P). They outlast election attempts, as their writes do.

use crate::{
    consensus::{
        proposed::TermProposed,
        protocol::{Ticket, To, UnsentMessage},
    },
    module::component::Resources,
};

/// The messages that wait for a disk write, each with the ticket of that write.
#[derive(Debug, Default)]
pub(crate) struct UnsentVotes(Vec<(Ticket, To, UnsentMessage)>);

impl UnsentVotes {
    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn add(&mut self, ticket: Ticket, to: To, message: UnsentMessage) {
        self.0.push((ticket, to, message));
    }

    /// Sends the messages that waited for a write, or drops them if the write has failed.
    pub(crate) fn send(
        &mut self,
        ticket: Ticket,
        proof: Option<TermProposed>,
        all: &mut Resources,
    ) {
        for (_, to, unsent) in self.0.extract_if(.., |(own, ..)| *own == ticket) {
            if let Some(message) = proof.and_then(|proof| unsent.seal(proof)) {
                all.faults
                    .check(all.peers.send(to, &message, all.log.catchup_endpoint()));
            }
        }
    }
}
