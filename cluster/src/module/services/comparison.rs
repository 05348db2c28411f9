//! What the comparisons of this member's services have found, and what follows from it (09 §19.4 Y).
//!
//! | Finding | The member is unfit |
//! |---|---|
//! | The replay has another state than the history | Until it stops |
//! | The replay has other output | Until a digest shows an equal state. A stored one may still come. |
//! | No majority of the voters agrees with it | Until one does, also after a restart |

use crate::{
    consensus::{
        checkpoint::{HASH_FACTOR, WHOLE_STATE},
        diverged::StopDiverged,
    },
    module::{
        context::SERVICES_MAX,
        monitoring::problem::{Cause, Problem},
    },
};

/// The results of the comparisons with the history and with the other members.
#[derive(Debug)]
pub(crate) struct Comparisons {
    policy: StopDiverged,
    /// Whether the services have passed the entries that others had applied before them.
    is_complete: bool,
    /// The first log positions at which a service's state and its output have differed in the replay.
    state: Option<i64>,
    output: Option<i64>,
    doubts: Vec<Doubt>,
    /// Whether a voter differs from this member, and the digests that decide between them are awaited.
    is_split: bool,
    /// For each service, whether it leaves out the digests of its state.
    unchecked: [bool; SERVICES_MAX],
}

/// A difference that counts until the state is shown to be equal.
#[derive(Clone, Copy, Debug)]
struct Doubt {
    /// The service's id and the number of the hash, as in a checkpoint.
    series: i32,
    position: i64,
    origin: Origin,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    /// The replay has other output. If it has yet to reach a stored digest, this counts only from its end.
    Replay {
        awaits_digest: bool,
    },
    Vote,
}

impl Comparisons {
    pub(crate) const fn new(policy: StopDiverged) -> Self {
        Self {
            policy,
            is_complete: false,
            state: None,
            output: None,
            doubts: Vec::new(),
            is_split: false,
            unchecked: [false; SERVICES_MAX],
        }
    }

    pub(crate) const fn is_complete(&self) -> bool {
        self.is_complete
    }

    pub(crate) const fn complete(&mut self) {
        self.is_complete = true;
    }

    /// Notes a difference in the replay, and returns whether it is the first of its kind.
    pub(crate) fn on_difference(&mut self, is_of_state: bool, position: i64) -> bool {
        let first = if is_of_state {
            &mut self.state
        } else {
            &mut self.output
        };
        let is_first = first.is_none();
        first.get_or_insert(position);
        is_first
    }

    /// Notes other output in the replay, after which no digest has shown an equal state yet.
    pub(crate) fn on_other_output(&mut self, series: i32, position: i64, awaits_digest: bool) {
        self.add_doubt(series, position, Origin::Replay { awaits_digest });
    }

    /// Notes that a service has the state of the history at this position.
    pub(crate) fn on_equal_state(&mut self, series: i32, position: i64) {
        self.doubts.retain(|it| {
            let is_its = it.series == series % HASH_FACTOR && it.origin != Origin::Vote;
            !is_its || it.position > position
        });
    }

    /// Notes that no majority has agreed with this member.
    pub(crate) fn on_dispute(&mut self, series: i32, position: i64) {
        let is_its = |it: &&mut Doubt| (it.series, it.origin) == (series, Origin::Vote);
        match self.doubts.iter_mut().find(is_its) {
            Some(doubt) => doubt.position = doubt.position.max(position),
            None => self.add_doubt(series, position, Origin::Vote),
        }
    }

    fn add_doubt(&mut self, series: i32, position: i64, origin: Origin) {
        if self.policy != StopDiverged::Never {
            self.doubts.push(Doubt {
                series,
                position,
                origin,
            });
        }
    }

    /// Notes that a majority agrees with this member. That settles a dispute about the same digest. An equal
    /// state settles the earlier ones too, if its hash covers all that has differed.
    pub(crate) fn on_agreement(&mut self, series: i32, position: i64, is_of_state: bool) {
        if is_of_state {
            self.on_equal_state(series, position);
        }
        self.doubts.retain(|it| {
            let is_same = (it.series, it.position) == (series, position);
            let is_covered = [it.series, it.series % HASH_FACTOR + WHOLE_STATE].contains(&series);
            let is_settled = is_same || is_of_state && is_covered && it.position <= position;
            it.origin != Origin::Vote || !is_settled
        });
    }

    pub(crate) fn is_disputed(&self, series: i32) -> bool {
        (self.doubts.iter()).any(|it| (it.series, it.origin) == (series, Origin::Vote))
    }

    /// Returns the position of a difference in the replay that no digest can excuse.
    fn final_difference(&self) -> Option<i64> {
        match self.policy {
            StopDiverged::Never => None,
            StopDiverged::State => self.state,
            StopDiverged::Always => self.output.into_iter().chain(self.state).min(),
        }
    }

    /// Returns the difference that makes this member unfit, if there is one.
    #[inline]
    fn disqualification(&self) -> Option<Problem> {
        let of_doubt = |it: &Doubt| match it.origin {
            Origin::Replay { awaits_digest } if awaits_digest && !self.is_complete => None,
            Origin::Replay { .. } => Some(Cause::HistoryDiffers.with(it.position)),
            Origin::Vote => Some(Cause::MembersDiffer.with(it.position)),
        };
        let of_history = (self.final_difference()).map(|it| Cause::HistoryDiffers.with(it));
        of_history.or_else(|| self.doubts.iter().find_map(of_doubt))
    }

    /// Returns whether there is a difference that `cluster.stop_diverged` covers. Such a member does
    /// not lead, answer queries, or take or offer snapshots.
    #[inline]
    pub(crate) fn is_unfit(&self) -> bool {
        self.disqualification().is_some()
    }

    /// Returns whether the services' present state may be no part of the history.
    pub(crate) fn has_left_history(&self) -> bool {
        self.state.is_some() || self.is_unfit()
    }

    /// Returns whether the services' checkpoints may be added to the history.
    pub(crate) fn extends_history(&self) -> bool {
        !self.has_left_history() && self.doubts.is_empty()
    }

    /// Returns whether this member compares its digests with the others'.
    pub(crate) fn compares(&self) -> bool {
        self.is_complete && self.state.is_none() && self.final_difference().is_none()
    }

    /// Returns whether it also sends them, so that they count in the vote on who has diverged.
    pub(crate) fn votes(&self) -> bool {
        self.is_complete && !self.has_left_history()
    }

    /// Returns whether its output counts in that vote too.
    pub(crate) const fn votes_on_output(&self) -> bool {
        self.output.is_none()
    }

    pub(crate) const fn set_split(&mut self, is_split: bool) {
        self.is_split = is_split;
    }

    /// Returns whether requests and queries wait for the result of a vote.
    #[inline]
    pub(crate) const fn is_split(&self) -> bool {
        self.is_split
    }

    pub(crate) fn set_unchecked(&mut self, service_id: i32, is_unchecked: bool) {
        if let Ok(id) = usize::try_from(service_id)
            && let Some(known) = self.unchecked.get_mut(id)
        {
            *known = is_unchecked;
        }
    }

    /// Returns whether a service leaves out the digests of its state.
    pub(crate) fn is_unchecked(&self) -> bool {
        self.unchecked.contains(&true)
    }

    /// Returns whether the services may be asked queries.
    #[inline]
    pub(crate) fn allows_queries(&self) -> bool {
        self.policy == StopDiverged::Never || self.is_complete && !self.is_split && !self.is_unfit()
    }

    #[inline]
    pub(crate) fn problem(&self) -> Option<Problem> {
        self.disqualification().or_else(|| {
            if !self.is_complete && self.policy != StopDiverged::Never {
                return Some(Cause::ReplayUnchecked.into());
            }
            (self.state.or(self.output)).map(|it| Cause::ReplayDiffers.with(it))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dispute_is_settled_only_by_its_own_round_or_a_later_state_that_covers_it() {
        for (series, position, is_of_state, is_settled) in [
            (1, 64, false, true),
            (1, 96, false, false),
            (1, 96, true, true),
            (1, 32, true, false),
            (0, 96, true, false),
            // Hash 1 leaves out the output stream.
            (1 + HASH_FACTOR, 96, true, false),
            (1 + WHOLE_STATE, 96, true, true),
        ] {
            let mut comparisons = Comparisons::new(StopDiverged::State);
            comparisons.on_dispute(1, 64);
            // The member's own history has the disputed state.
            comparisons.on_equal_state(1, 96);
            comparisons.on_agreement(series, position, is_of_state);
            assert_eq!(comparisons.is_unfit(), !is_settled, "{series} {position}");
        }
    }

    #[test]
    fn other_output_that_awaits_a_digest_counts_from_the_end_of_the_replay() {
        let mut comparisons = Comparisons::new(StopDiverged::State);
        comparisons.on_other_output(0, 64, true);
        comparisons.on_equal_state(WHOLE_STATE, 32);
        assert!(!comparisons.is_unfit() && !comparisons.extends_history());
        comparisons.complete();
        assert!(comparisons.is_unfit() && comparisons.compares() && !comparisons.votes());
        comparisons.on_agreement(WHOLE_STATE, 96, true);
        assert!(!comparisons.is_unfit());
    }
}
