//! The reduction of a failing plan to what its failure needs.

use super::Plan;
use taranis_cluster::node::ThreadingMode;

/// Any change shifts the timing of a run, so a smaller plan is tried with this many seeds.
const TRIES: u64 = 2;

/// Returns a plan from which no fault or feature can be dropped without `fails` becoming false.
#[must_use]
pub(crate) fn shrink_plan(mut plan: Plan, mut fails: impl FnMut(&Plan) -> bool) -> Plan {
    // The candidates are tried in a circle, so that one success does not repeat all earlier tries.
    let (mut next, mut in_vain) = (0, 0);
    loop {
        let candidates = smaller(&plan);
        if in_vain >= candidates.len() {
            return plan;
        }
        let candidate = &candidates[next % candidates.len()];
        let mut tries = (0..TRIES).map(|more| Plan {
            seed: candidate.seed.wrapping_add(more),
            ..candidate.clone()
        });
        match tries.find(&mut fails) {
            Some(smaller) => (plan, in_vain) = (smaller, 0),
            None => (next, in_vain) = (next + 1, in_vain + 1),
        }
    }
}

/// Returns the valid plans that are one step simpler than this one.
fn smaller(plan: &Plan) -> Vec<Plan> {
    let mut all = Vec::new();
    let mut add = |change: &dyn Fn(&mut Plan)| {
        let mut changed = plan.clone();
        change(&mut changed);
        if changed != *plan && changed.contradiction().is_none() {
            all.push(changed);
        }
    };
    for feature in plan.features.iter().rev() {
        add(&|plan| plan.features.retain(|it| it != feature));
    }
    add(&|plan| plan.shape.threading_mode = ThreadingMode::OneCore);
    add(&|plan| plan.shape.link_faults_ppm = 0);
    for index in (0..plan.faults.len()).rev() {
        add(&|plan| _ = plan.faults.remove(index));
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::{Feature, Kind};

    #[test]
    fn only_the_faults_and_features_that_matter_remain() {
        let text = "features roster learner gateway backup\nlink-faults-ppm 9\n\
                    at 1s kill\nat 2s demote\nat 3s wipe node4\nat 4s pause\nat 5s kill node1";
        let fails = |it: &Plan| {
            it.has_fault(&[Kind::Demote]) && it.has_fault(&[Kind::Kill]) && it.has(Feature::Gateway)
        };
        let shrunk = shrink_plan(Plan::parse("plan", text).unwrap(), fails);
        let expected = Plan::parse("plan", "features roster gateway\nat 1s kill\nat 2s demote");
        assert_eq!(Ok(shrunk), expected);
    }
}
