//! Randomised model tests with reads on all members (09 §19.4 Q). `TARANIS_WALKS` sets their
//! number, as in `walks`.

use taranis_cluster::consensus::rules::Rules;
use taranis_runtime::testing::skip::say;
use taranis_sim::model_test::{
    Violation,
    random::Plan,
    reads::{ReadFault, ReadPlan, replay, run},
};

use crate::walks::walks;

/// The number of seeds within which a broken rule must show.
const SEEDS: u64 = 2_000;

fn plan(members: usize, wipes: bool) -> ReadPlan {
    ReadPlan::new(Plan {
        wipes,
        ..Plan::new(members, Rules::Strict)
    })
}

#[test]
fn no_read_on_any_member_is_stale_09_19_4_q() {
    for (members, wipes) in [(1, false), (3, false), (3, true), (5, true)] {
        let plan = plan(members, wipes);
        let report = run(&plan, 0, walks());
        if let Some((seed, violation)) = report.walks.broken.first() {
            let trace = replay(&plan, *seed);
            let from = trace.len().saturating_sub(120);
            panic!("seed {seed}: {violation}\n{}", trace[from..].join("\n"));
        }
        let counts = [report.on_leaders, report.on_followers, report.in_catch_up];
        say(&format!(
            "{members} members, {} walks: reads on leaders, followers, in catch-up: {counts:?}",
            walks()
        ));
        let possible = if members == 1 { 1 } else { counts.len() };
        assert!(
            counts[..possible].iter().all(|count| *count > walks()),
            "walks in which little is read show nothing: {counts:?}"
        );
    }
}

#[test]
fn a_stale_read_is_found_when_any_rule_is_taken_away_09_19_4_q() {
    for fault in [
        ReadFault::NoGate,
        ReadFault::NoRound,
        ReadFault::AnyEcho,
        ReadFault::ImpairedEchoes,
        ReadFault::AnyNonce,
    ] {
        let mut plan = plan(3, fault == ReadFault::ImpairedEchoes);
        (plan.plan.calm_rounds, plan.has_slow_leaders) = (0, true);
        let mut broken = plan;
        broken.fault = Some(fault);
        // The same seed must pass with the rule in place.
        let is_stale = |seed: &u64| {
            let found = run(&broken, *seed, 1).walks.broken;
            matches!(found[..], [(_, Violation::StaleRead { .. })])
                && run(&plan, *seed, 1).walks.broken.is_empty()
        };
        let seed = (0..SEEDS).find(is_stale);
        let seed = seed.unwrap_or_else(|| panic!("{fault:?} is not found"));
        say(&format!("{fault:?}: seed {seed} reads stale"));
    }
}
