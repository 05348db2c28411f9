//! Detects services whose behaviour diverges between members, by comparing digests.
//!
//! ```text
//!   service ── digest of its output in one second of log time, or of its state ──► its module
//!   module ──► all other modules ──► Digests: which member differs from the majority?
//! ```
//!
//! A service can be nondeterministic, for example because it depends on the order of a hash map, a
//! clock or a random number. Without this check, it would diverge unnoticed until the leader
//! changes.

mod member;
mod round;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;

pub(crate) use self::member::DigestExchange;
use self::round::{Difference, DigestKind, Round, Subject};
use crate::consensus::codecs::digest::ServiceDigest;

/// The maximum number of rounds kept.
const ROUNDS_MAX: usize = 64;

/// The recent digests of all members in one series.
#[derive(Debug, Default)]
struct Digests {
    rounds: VecDeque<Round>,
}

impl Digests {
    /// Adds a member's digest, and returns its round if that has changed.
    fn add(&mut self, digest: ServiceDigest, voters: &[i32], now_ns: i64) -> Option<&Round> {
        let subject = Subject {
            service_id: digest.service_id,
            from_position: digest.from_position,
            to_position: digest.to_position,
        };
        let at = self.rounds.iter().position(|it| it.subject == subject);
        let at = at.unwrap_or_else(|| {
            if self.rounds.len() == ROUNDS_MAX {
                // Members that catch up send many digests at once, which must not displace a difference.
                let idle = self.rounds.iter().position(|it| it.deadline_ns().is_none());
                self.rounds.remove(idle.unwrap_or(0));
            }
            self.rounds.push_back(Round::new(subject));
            self.rounds.len() - 1
        });
        let round = self.rounds.get_mut(at)?;
        round.add(digest, voters, now_ns).then_some(round)
    }

    /// Returns the rounds that wait for further digests.
    fn waiting(&self) -> impl Iterator<Item = &Round> {
        self.rounds.iter().filter(|it| it.deadline_ns().is_some())
    }

    /// Ends a wait that has lasted long enough, and returns its round.
    fn next_overdue(&mut self, now_ns: i64) -> Option<&Round> {
        let is_overdue = |it: &&mut Round| it.deadline_ns().is_some_and(|ns| ns <= now_ns);
        let round = self.rounds.iter_mut().find(is_overdue)?;
        round.end_wait();
        Some(round)
    }
}
