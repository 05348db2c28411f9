//! What simulations and debug builds assert about a member's log positions after each duty cycle.

use crate::{consensus::protocol::State, module::component::Resources};

/// A member's positions in the log at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogPositions {
    /// The highest position that the election has declared committed.
    committed: i64,
    /// The position up to which the consensus module has consumed the log.
    applied: i64,
    /// The position up to which the services may read.
    published: i64,
    /// The greatest timestamp in the log.
    time: i64,
    /// Whether the election is in `INIT`, the only state that truncates the log.
    may_truncate: bool,
}

impl LogPositions {
    pub(crate) fn of(all: &Resources) -> Self {
        Self {
            committed: all.bound.position(),
            applied: all.log.applied(),
            published: all.counters.commit(),
            time: all.log.latest_time(),
            may_truncate: matches!(all.election.state(), State::Init(_)),
        }
    }

    /// Asserts that positions have moved back only in a truncation, and forward only over committed
    /// data (09 §19.4 G, R).
    pub(crate) fn check_invariants(self, before: Self) {
        let check = |holds: bool, rule: &str| assert!(holds, "{rule}: {before:?} became {self:?}");
        check(
            self.committed >= before.committed && self.published >= before.published,
            "the commit position fell",
        );
        check(
            self.applied >= before.applied || self.may_truncate,
            "the applied position fell without a truncation",
        );
        check(
            self.applied <= self.committed.max(before.applied),
            "uncommitted data was applied",
        );
        check(
            self.published <= self.committed.max(before.published),
            "the services may read uncommitted data",
        );
        check(self.time >= before.time, "the cluster time fell");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BEFORE: LogPositions = LogPositions {
        committed: 512,
        applied: 256,
        published: 256,
        time: 7,
        may_truncate: false,
    };

    fn apply(applied: i64, may_truncate: bool) {
        let after = LogPositions {
            applied,
            may_truncate,
            ..BEFORE
        };
        after.check_invariants(BEFORE);
    }

    #[test]
    #[should_panic(expected = "the applied position fell without a truncation")]
    fn a_position_that_falls_outside_a_truncation_is_caught() {
        apply(128, false);
    }

    #[test]
    #[should_panic(expected = "uncommitted data was applied")]
    fn a_read_beyond_the_commit_position_is_caught() {
        apply(544, false);
    }
}
