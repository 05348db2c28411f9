//! What the comparison of a replay with the recorded history has found, and what follows from it.

use crate::{
    consensus::diverged::StopDiverged,
    module::monitoring::problem::{Cause, Problem},
};

/// The result of the comparison so far. A difference lasts until the node stops.
#[derive(Debug)]
pub(crate) struct ReplayComparison {
    policy: StopDiverged,
    /// Whether the services have passed the entries that others had applied before them.
    is_complete: bool,
    /// The first log positions at which a service's state and its output have differed.
    state: Option<i64>,
    output: Option<i64>,
    /// Whether a majority has had another state than a running service.
    is_outvoted: bool,
}

impl ReplayComparison {
    pub(crate) const fn new(policy: StopDiverged) -> Self {
        Self {
            policy,
            is_complete: false,
            state: None,
            output: None,
            is_outvoted: false,
        }
    }

    pub(super) const fn is_complete(&self) -> bool {
        self.is_complete
    }

    pub(super) const fn complete(&mut self) {
        self.is_complete = true;
    }

    /// Notes a difference, and returns whether it is the first of its kind.
    pub(super) fn on_difference(&mut self, is_of_state: bool, position: i64) -> bool {
        let first = if is_of_state {
            &mut self.state
        } else {
            &mut self.output
        };
        let is_first = first.is_none();
        first.get_or_insert(position);
        is_first
    }

    /// Returns the position of a difference that `cluster.stop_diverged` covers. Such a member does
    /// not lead, answer queries or take snapshots.
    pub(crate) fn disqualified_from(&self) -> Option<i64> {
        match self.policy {
            StopDiverged::Never => None,
            StopDiverged::State => self.state,
            StopDiverged::Always => self.output.into_iter().chain(self.state).min(),
        }
    }

    /// Returns whether the services' present state is no part of the history.
    pub(super) fn has_left_history(&self) -> bool {
        self.state.is_some() || self.disqualified_from().is_some()
    }

    pub(crate) const fn on_outvoted(&mut self) {
        self.is_outvoted = true;
    }

    /// Returns whether a service's state, and with it its output stream, is known to differ.
    pub(crate) const fn state_differs(&self) -> bool {
        self.state.is_some() || self.is_outvoted
    }

    /// Returns whether this member's digests count in the vote on who has diverged.
    pub(crate) fn votes(&self) -> bool {
        self.is_complete && !self.has_left_history()
    }

    /// Returns whether its output counts in that vote too.
    pub(crate) const fn votes_on_output(&self) -> bool {
        self.output.is_none()
    }

    /// Returns whether the services may be asked queries.
    #[inline]
    pub(crate) fn allows_queries(&self) -> bool {
        self.policy == StopDiverged::Never || self.is_complete && self.disqualified_from().is_none()
    }

    pub(super) fn problem(&self) -> Option<Problem> {
        match (self.disqualified_from(), self.state.or(self.output)) {
            (Some(position), _) => Some(Cause::HistoryDiffers.with(position)),
            _ if !self.allows_queries() => Some(Cause::ReplayUnchecked.into()),
            (None, position) => position.map(|it| Cause::ReplayDiffers.with(it)),
        }
    }
}
