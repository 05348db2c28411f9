//! The check, for simulations, that no nonce is used twice.

use std::collections::BTreeSet;

use crossbeam_channel::{Receiver, Sender, unbounded};

use super::wire::Nonce;

/// A record of every nonce with which the audited drivers have sealed a datagram.
///
/// Each key has a random IV of its own, so the nonces of different keys differ too. The audit
/// therefore needs no keys: a repeated pair of key and nonce shows as a repeated nonce.
#[derive(Debug)]
pub struct NonceAudit {
    queue: (Sender<Nonce>, Receiver<Nonce>),
    seen: BTreeSet<Nonce>,
    repeats: usize,
}

impl Default for NonceAudit {
    fn default() -> Self {
        Self {
            queue: unbounded(),
            seen: BTreeSet::new(),
            repeats: 0,
        }
    }
}

impl NonceAudit {
    /// Returns the number of distinct nonces so far, and the number of repeated ones.
    pub fn count(&mut self) -> (usize, usize) {
        for nonce in self.queue.1.try_iter() {
            self.repeats += usize::from(!self.seen.insert(nonce));
        }
        (self.seen.len(), self.repeats)
    }

    pub(super) fn sender(&self) -> Sender<Nonce> {
        self.queue.0.clone()
    }
}
