//! The final verification of a run, and its result.

use super::Scenario;
use crate::testkit::{
    demo::verify::verify,
    sim::{error::SimError, observer::WATCHED},
};

/// The result of a successful run. Times are in nanoseconds of virtual time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// The seed of the run.
    pub seed: u64,
    /// A hash of every delivered byte, I/O completion and counter store. Equal runs have equal
    /// hashes.
    pub hash: u64,
    /// The number of simulation events.
    pub events: u64,
    /// The duration of the run.
    pub took_ns: u64,
    /// The time from the start until the first leader was elected.
    pub election_ns: u64,
    /// The time from the leader's kill until a new leader answered a bid, or `None` in a
    /// single-member cluster.
    pub failover_ns: Option<u64>,
    /// The number of answered bids, which is all of them.
    pub answered: usize,
    /// The number of times a bid was resent.
    pub repeats: usize,
    /// The number of back-pressure events on egress streams by the time the client resumed reading
    /// after its pause. It is 0 if the client never paused.
    pub held_up: i64,
    /// The number of leadership terms in which a leader was observed.
    pub terms: usize,
    /// The final digest of the service's state, on which all members and the client agree.
    pub digest: u64,
    /// The log position after the last bid, on which all members agree.
    pub position: i64,
}

/// Compares the members' final states with the client's answers.
pub(super) fn conclude(
    mut scenario: Scenario<'_>,
    election_ns: u64,
    failover_ns: Option<u64>,
) -> Result<Outcome, SimError> {
    let states: Vec<_> = (0..scenario.options.members)
        .map(|member| {
            scenario
                .cluster
                .observer
                .shown(member)
                .map(|shown| shown.service)
        })
        .collect();
    let bids = scenario.done.as_ref().expect("it was waited for");
    let verdict = verify(
        bids,
        (&scenario.options.application, &scenario.workload),
        &states,
    );
    let mut broken = verdict.differences;
    broken.extend(super::upgrades::differing(&scenario));
    if scenario.cluster.observer.has_unwatched() {
        broken.push(format!(
            "a member has more than {WATCHED} counters, so some were not observed"
        ));
    }
    if !broken.is_empty() {
        return Err(SimError::Broken(broken));
    }
    let state = states.into_iter().flatten().next();
    Ok(Outcome {
        seed: scenario.options.seed,
        hash: scenario.cluster.simulation.hash(),
        events: scenario.cluster.simulation.events(),
        took_ns: scenario.cluster.now_ns(),
        election_ns,
        failover_ns,
        answered: bids.acknowledged(),
        repeats: bids.repeats(),
        held_up: scenario.held_up,
        terms: scenario.cluster.observer.rules.leaders().len(),
        digest: state.map_or(0, |state| state.digest),
        position: state.map_or(0, |state| state.position),
    })
}
