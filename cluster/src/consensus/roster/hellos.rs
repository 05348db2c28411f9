//! What a node remembers of the `Hello` messages of other processes (09 §19.4 K 9 and K 13).
//!
//! A process repeats its `Hello` for as long as it knows no leader. It is forgotten one heartbeat
//! timeout after its last one, so nothing is decided on behalf of a process that has ended.

use super::{Sender, view::Trailers};
use crate::consensus::evidence::Rank;

/// A process that has a member's id and endpoints, and knows no leader.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Seeker {
    pub(super) id: i32,
    pub(super) sender: Sender,
    /// The end of the data in its log that it knows to be committed, if there is any.
    pub(super) committed: Option<Rank>,
    /// The times of its first and its latest `Hello`.
    first_ns: i64,
    last_ns: i64,
}

/// The latest process that has sent a `Hello` under each member id.
#[derive(Debug)]
pub(crate) struct Hellos {
    seekers: Vec<Seeker>,
    timeout_ns: i64,
}

impl Hellos {
    pub(crate) const fn new(timeout_ns: i64) -> Self {
        Self {
            seekers: Vec::new(),
            timeout_ns,
        }
    }

    pub(super) fn record(&mut self, id: i32, sender: Sender, committed: Option<Rank>, now_ns: i64) {
        self.expire(now_ns);
        let earlier = self.seekers.extract_if(.., |it| it.id == id).next();
        let same = earlier.filter(|it| it.sender.incarnation == sender.incarnation);
        self.seekers.push(Seeker {
            id,
            sender,
            committed,
            first_ns: same.map_or(now_ns, |it| it.first_ns),
            last_ns: now_ns,
        });
    }

    pub(super) fn expire(&mut self, now_ns: i64) {
        self.seekers
            .retain(|it| now_ns - it.last_ns < self.timeout_ns);
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Seeker> {
        self.seekers.iter()
    }

    /// Returns whether a process has taken a member's place. The member must have been silent for a
    /// heartbeat timeout before the latest `Hello`. In a voter's place, the process must also have
    /// run for that long, so that a short start on the wrong disk has no effect.
    pub(super) fn has_replaced(
        &self,
        seeker: &Seeker,
        is_voter: bool,
        trailers: &Trailers,
    ) -> bool {
        let since_ns = seeker.last_ns - self.timeout_ns;
        trailers.is_silent(seeker.id, since_ns) && (!is_voter || seeker.first_ns <= since_ns)
    }
}
