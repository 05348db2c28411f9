//! A rolling upgrade of the service, and the activation of its second version (09 §19.4 Y).

use taranis_transport::counters::type_id::CLUSTER_CONTROL_TOGGLE;

use super::{Scenario, replicas};
use crate::{
    module::{
        activation_toggle,
        monitoring::{
            counters::{HIGHEST_VERSION, SERVICE_VERSION},
            problem::{Area, Cause, Problem},
        },
    },
    testkit::sim::error::SimError,
};

/// The version that an upgraded service supports beside the first.
pub(super) const NEW_VERSION: u16 = 2;
/// The leader may be killed within this time after it was asked for the activation.
const KILL_WITHIN_NS: u64 = 3_000_000;

/// Restarts every member with the new build and activates it, while the client sends requests (bids) up
/// to a total of `bids`. The leader must refuse while a member has the old build.
pub(super) fn inject(scenario: &mut Scenario<'_>, bids: usize) -> Result<(), SimError> {
    let (members, sent) = (scenario.options.members, scenario.allowed);
    scenario.highest_version = NEW_VERSION;
    scenario.cluster.observer.rules.release_leader();
    replicas::restart_learner(scenario)?;
    for member in 0..members {
        if member + 1 == members && !are_all_upgraded(scenario) {
            let leader = request(scenario)?;
            await_outcome(scenario, leader)?;
            if version_of(scenario, leader) != Some(1) {
                let violation = format!("a version was activated that member {member} lacks");
                return Err(SimError::Broken(vec![violation]));
            }
        }
        scenario.wait_for_followers()?;
        scenario.let_send(sent + (bids - sent) * (member + 1) / (members + 1));
        scenario.kill(member)?;
        scenario.start(member)?;
        scenario.wait_for_member(member)?;
    }
    scenario.let_send(bids);
    let leader = request(scenario)?;
    if scenario.rng.bool() {
        let until_ns = scenario.cluster.now_ns() + scenario.rng.u64(..KILL_WITHIN_NS);
        scenario.pass_until(until_ns)?;
        scenario.kill(leader)?;
        scenario.start(leader)?;
        scenario.wait_for_member(leader)?;
    }
    // The command is repeated, because a member may not have answered in time.
    scenario.wait("all members to have the new version", |scenario| {
        let is_new = |member| version_of(scenario, member) == Some(NEW_VERSION.into());
        let is_done = (0..members).all(is_new);
        if !is_done {
            order(scenario);
        }
        is_done
    })?;
    scenario.serve("bids during an upgrade", bids)?;
    scenario.wait_for_followers()?;
    if members > 1 {
        scenario.cluster.observer.rules.keep_leader();
    }
    Ok(())
}

/// Returns the members that say that their replay has differed from the history.
pub(super) fn differing(scenario: &Scenario<'_>) -> Vec<String> {
    let problem = |member| {
        let value = scenario
            .cluster
            .observer
            .counter(member, Area::History.type_id())?;
        let problem = Problem::of(value).filter(|it| *it != Cause::ReplayUnchecked.into())?;
        Some(format!("member {member}: {problem}"))
    };
    (0..=replicas::LEARNER).filter_map(problem).collect()
}

/// A member that has restarted meanwhile, as after a snapshot install, has the new build too.
fn are_all_upgraded(scenario: &Scenario<'_>) -> bool {
    let observer = &scenario.cluster.observer;
    let highest = |member| observer.counter(member, HIGHEST_VERSION);
    (0..scenario.options.members).all(|member| highest(member) != Some(1))
}

fn version_of(scenario: &Scenario<'_>, member: usize) -> Option<i64> {
    scenario.cluster.observer.counter(member, SERVICE_VERSION)
}

fn order(scenario: &mut Scenario<'_>) -> Option<usize> {
    scenario
        .cluster
        .observer
        .order(activation_toggle(NEW_VERSION))
}

fn request(scenario: &mut Scenario<'_>) -> Result<usize, SimError> {
    let mut leader = None;
    scenario.wait("a leader that takes the activation", |scenario| {
        leader = order(scenario);
        leader.is_some()
    })?;
    Ok(leader.unwrap_or(0))
}

fn await_outcome(scenario: &mut Scenario<'_>, leader: usize) -> Result<(), SimError> {
    scenario.wait("the outcome of the activation", |scenario| {
        scenario
            .cluster
            .observer
            .counter(leader, CLUSTER_CONTROL_TOGGLE)
            != Some(activation_toggle(NEW_VERSION))
    })
}
