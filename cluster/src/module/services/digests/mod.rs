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
#[cfg(test)]
mod tests;

use std::collections::VecDeque;

pub(crate) use member::DigestExchange;

use crate::consensus::codecs::digest::ServiceDigest;

/// The maximum number of rounds kept. A round holds the members' digests of one service for one log
/// range.
const ROUNDS_MAX: usize = 64;
/// A member that has sent no digest for a round counts as absent once the same service has this
/// many later rounds.
const TIMEOUT: usize = 8;

/// The recent service digests of all members.
#[derive(Debug, Default)]
pub(crate) struct Digests {
    rounds: VecDeque<Vec<ServiceDigest>>,
    /// The differences already reported, as member id, service id and kind.
    reported: Vec<(Option<i32>, i32, DigestKind)>,
}

/// The kind of digest that is compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DigestKind {
    Answers,
    State,
}

/// A difference found between members' digests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Difference {
    /// The member that differs, or `None` if there is no majority to differ from.
    pub(crate) member_id: Option<i32>,
    pub(crate) service_id: i32,
    /// The start and end of the log range in which the difference was found.
    pub(crate) log: (i64, i64),
    pub(crate) what: DigestKind,
    /// The member's digest and the majority's or, without a majority, those of two members.
    pub(crate) digests: (i64, i64),
}

impl DigestKind {
    pub(crate) const fn text(self) -> &'static str {
        match self {
            Self::Answers => "answers",
            Self::State => "state",
        }
    }

    /// Returns the comparable digests of this kind in a round, each with its member id.
    fn of(self, round: &[ServiceDigest]) -> Vec<(i32, i64)> {
        let values = round.iter().filter_map(|digest| match self {
            Self::Answers => Some((digest.member_id, digest.answers)),
            Self::State => Some((digest.member_id, digest.state?)),
        });
        // Some services respond only on the leader. That is not a divergence, so responses are not
        // compared in a round in which any member sent none.
        let is_silent = |digest: &ServiceDigest| digest.sent == 0;
        let are_comparable = self == Self::State || !round.iter().any(is_silent);
        values.filter(|_| are_comparable).collect()
    }
}

impl Digests {
    /// Adds a member's digest, and returns the differences not reported before. `members` is the
    /// cluster size.
    pub(crate) fn take(&mut self, digest: ServiceDigest, members: usize) -> Vec<Difference> {
        let Some(round) = self.round_of(&digest) else {
            return Vec::new();
        };
        if round
            .iter()
            .any(|other| other.member_id == digest.member_id)
        {
            return Vec::new();
        }
        round.push(digest);
        let mut new = differences(round, members);
        let its = |round: &&Vec<ServiceDigest>| {
            round.first().map(|first| first.service_id) == Some(digest.service_id)
        };
        if let Some(old) = self.rounds.iter().rev().filter(its).nth(TIMEOUT) {
            // Stop waiting for members that have sent no digest for this old round.
            new.extend(
                differences(old, old.len())
                    .into_iter()
                    .filter(|it| it.member_id.is_none()),
            );
        }
        new.retain(|difference| {
            let name = (difference.member_id, difference.service_id, difference.what);
            let is_new = !self.reported.contains(&name);
            if is_new {
                self.reported.push(name);
            }
            is_new
        });
        new
    }

    /// Returns whether the round of `digest` has compared the state of `member_id` with another's.
    fn has_compared(&mut self, digest: &ServiceDigest, member_id: i32) -> bool {
        let round = self
            .round_of(digest)
            .map(|it| it.iter().filter(|it| it.state.is_some()));
        round.is_some_and(|mut it| it.clone().count() > 1 && it.any(|it| it.member_id == member_id))
    }

    /// Returns the round for the digest's service and log range, creating it if necessary.
    fn round_of(&mut self, digest: &ServiceDigest) -> Option<&mut Vec<ServiceDigest>> {
        let stretch = |it: &ServiceDigest| (it.service_id, it.from_position, it.to_position);
        let is_its =
            |round: &Vec<ServiceDigest>| round.first().map(stretch) == Some(stretch(digest));
        let at = self.rounds.iter().position(is_its).unwrap_or_else(|| {
            if self.rounds.len() == ROUNDS_MAX {
                self.rounds.pop_front();
            }
            self.rounds.push_back(Vec::new());
            self.rounds.len() - 1
        });
        self.rounds.get_mut(at)
    }
}

fn differences(round: &[ServiceDigest], members: usize) -> Vec<Difference> {
    let both =
        [DigestKind::Answers, DigestKind::State].map(|what| differences_in(round, what, members));
    both.concat()
}

fn differences_in(round: &[ServiceDigest], what: DigestKind, members: usize) -> Vec<Difference> {
    let values = what.of(round);
    let (Some(first), Some((_, one))) = (round.first(), values.first()) else {
        return Vec::new();
    };
    let difference = |member_id, digests| Difference {
        member_id,
        service_id: first.service_id,
        log: (first.from_position, first.to_position),
        what,
        digests,
    };
    let count = |value: i64| values.iter().filter(|(_, other)| *other == value).count();
    let majority = values.iter().find(|(_, value)| count(*value) > members / 2);
    if let Some((_, agreed)) = majority {
        let others = values.iter().filter(|(_, value)| value != agreed);
        let differ = others.map(|(id, value)| difference(Some(*id), (*value, *agreed)));
        return differ.collect();
    }
    let other = values.iter().find(|(_, value)| value != one);
    let all_have_reported = values.len() == members;
    let differ = other.filter(|_| all_have_reported);
    differ
        .map(|(_, other)| difference(None, (*one, *other)))
        .into_iter()
        .collect()
}
