//! The one definition of whether a member has caught up (09 §19.4 L 8).
//!
//! The status, the probes, the metrics, `install` and the member itself all call [`Phase::of`], with
//! the values of the member's counters. A counter that a Java member lacks is 0.

use super::problem::Problem;
use crate::{consensus::protocol::Code, module::monitoring::counters::ModuleState};

/// The value of the services' lag while they load a snapshot.
pub(crate) const LOADING: i64 = -1;

/// How far a member is from serving. The values are sent to other members, so they must not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// It has no part in a leadership term, because it starts, is in an election or stops.
    Starting = 1,
    /// It or a service loads a snapshot.
    Loading = 2,
    /// It or one of its services is behind, and makes progress.
    Replaying = 3,
    /// It leads or follows, and all its services keep up.
    Serving = 4,
    /// It makes no progress, and names the likely cause.
    Stalled = 5,
}

/// The counter values from which a member's phase follows.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PhaseInputs {
    pub(crate) state: i64,
    pub(crate) election: i64,
    /// The committed bytes that a follower has not recorded in time.
    pub(crate) follower_lag: i64,
    /// The committed bytes that the services have not applied in time, or [`LOADING`].
    pub(crate) service_lag: i64,
    /// The bytes of output that the services still fetch from other members.
    pub(crate) awaited_output: i64,
    pub(crate) commit_problem: i64,
    pub(crate) history_problem: i64,
}

impl Phase {
    pub(crate) const ALL: [Self; 5] = [
        Self::Starting,
        Self::Loading,
        Self::Replaying,
        Self::Serving,
        Self::Stalled,
    ];

    pub(crate) fn of(inputs: PhaseInputs) -> Self {
        const REPLAYS: [Code; 6] = [
            Code::LeaderReplay,
            Code::FollowerLogReplication,
            Code::FollowerReplay,
            Code::FollowerCatchupInit,
            Code::FollowerCatchupAwait,
            Code::FollowerCatchup,
        ];
        const RUNS: [ModuleState; 3] = [
            ModuleState::Active,
            ModuleState::Suspended,
            ModuleState::Snapshot,
        ];
        let history = Problem::of(inputs.history_problem).filter(|it| it.withholds_readiness());
        let differs = history.is_some_and(Problem::is_disqualifying);
        let has_role = inputs.election == Code::Closed as i64
            && RUNS.iter().any(|it| *it as i64 == inputs.state);
        let lags = [
            inputs.follower_lag,
            inputs.service_lag,
            inputs.awaited_output,
        ];
        if inputs.commit_problem != 0 || differs {
            Self::Stalled
        } else if inputs.service_lag == LOADING {
            Self::Loading
        } else if has_role && lags == [0; 3] && history.is_none() {
            Self::Serving
        } else if has_role || REPLAYS.iter().any(|it| *it as i64 == inputs.election) {
            Self::Replaying
        } else {
            Self::Starting
        }
    }

    /// Returns the phase with this value, if this release knows it.
    pub(crate) fn from_code(code: i32) -> Option<Self> {
        Self::ALL.into_iter().find(|it| *it as i32 == code)
    }

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Loading => "loading",
            Self::Replaying => "replaying",
            Self::Serving => "serving",
            Self::Stalled => "stalled",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{super::problem::Cause, *};

    #[test]
    fn a_member_serves_only_if_no_sign_says_otherwise_and_is_stalled_only_with_a_problem() {
        let history = [
            (0, true),
            (Cause::ReplayDiffers.with(96).value(), true),
            (Problem::from(Cause::ReplayUnchecked).value(), false),
        ];
        let no_leader = Problem::from(Cause::NoLeader).value();
        for (election, state) in (0..20).flat_map(|it| (0..8).map(move |state| (it, state))) {
            for (bits, (history_problem, is_fit)) in (0..16).flat_map(|it| history.map(|h| (it, h)))
            {
                let inputs = PhaseInputs {
                    state,
                    election,
                    follower_lag: bits & 1,
                    service_lag: bits & 2,
                    awaited_output: bits & 4,
                    commit_problem: (bits >> 3) * no_leader,
                    history_problem,
                };
                let serves = election == 17 && (1..=3).contains(&state) && bits == 0 && is_fit;
                let phase = Phase::of(inputs);
                assert_eq!(phase == Phase::Serving, serves, "{inputs:?}");
                assert_eq!(phase == Phase::Stalled, bits >= 8, "{inputs:?}");
            }
        }
    }
}
