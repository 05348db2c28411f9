//! Randomised model tests of membership changes (09 §19.4 K). `TARANIS_WALKS` sets their number, as
//! for `walks`.

use taranis_runtime::testing::skip::say;
use taranis_sim::model_test::rosters::{Flaw, RosterPlan, replay, run};

use crate::walks::walks;

fn plan(is_harsh: bool, flaw: Option<Flaw>) -> RosterPlan {
    let mut plan = RosterPlan::default();
    (plan.is_harsh, plan.flaw) = (is_harsh, flaw);
    // Clients only slow the search for the other flaws down.
    plan.has_clients = flaw.is_none_or(|flaw| flaw == Flaw::LearnersEcho);
    plan
}

fn assert_no_violation(plan: &RosterPlan) {
    let report = run(plan, 0, walks());
    say(&format!("{plan:?}: {report:?}"));
    if let Some((seed, violation)) = report.broken.first() {
        let trace = replay(plan, *seed);
        let from = trace.len().saturating_sub(160);
        panic!("seed {seed}: {violation}\n{}", trace[from..].join("\n"));
    }
    let walks = report.walks;
    assert!(
        report.converged > walks / 2
            && report.voter_changes > walks
            && report.power_failures > walks / 4
            && report.wrong_disks > walks / 4
            && report.departures > walks / 4
            && report.reads > 50 * walks
            && report.requests > walks
            && report.retries > walks / 2
            && (plan.is_harsh || report.wipes > walks / 4),
        "walks in which nothing happens show nothing: {report:?}"
    );
}

#[test]
fn changing_members_lose_nothing_read_nothing_stale_and_apply_nothing_twice_09_19_4_k() {
    assert_no_violation(&plan(false, None));
}

#[test]
fn changing_members_survive_one_power_failure_at_a_time_09_19_4_k() {
    assert_no_violation(&plan(true, None));
}

/// In these walks a bare majority is left, and a vote request takes longer than a nomination slot.
#[test]
fn a_split_vote_does_not_repeat_itself_for_ever_09_19_4_m() {
    for (is_harsh, seed) in [(true, 10_699), (false, 8_109), (false, 8_836)] {
        assert_eq!(run(&plan(is_harsh, None), seed, 1).broken, []);
    }
}

/// In these walks a leader restarts with a longer heartbeat timeout than its peers have.
#[test]
fn a_leader_admits_a_process_that_it_heard_within_its_own_timeout_09_19_4_k() {
    for (is_harsh, seed) in [(false, 6_705), (true, 3_202)] {
        assert_eq!(run(&plan(is_harsh, None), seed, 1).broken, []);
    }
}

/// Random walks find the other flaws too rarely, so `model_test/rosters/scripts.rs` shows those.
#[test]
#[ignore = "long"]
fn walks_fail_without_each_rule_09_19_4_k() {
    for (flaw, is_harsh) in [
        (Flaw::UsedBeforeStored, true),
        (Flaw::OnlyLeadersSpread, true),
        (Flaw::LearnersCount, false),
        (Flaw::TwoVotersAtOnce, false),
        (Flaw::NewVotersUnchecked, true),
        (Flaw::IncarnationKept, false),
        (Flaw::ImpairedVotesAlone, true),
        (Flaw::LearnersEcho, false),
        (Flaw::OldDiskIgnored, false),
        (Flaw::HelloKept, false),
    ] {
        let mut plan = plan(is_harsh, Some(flaw));
        let report = run(&plan, 0, 2_000);
        let Some(&(seed, violation)) = report.broken.first() else {
            panic!("no walk fails with {flaw:?}");
        };
        say(&format!("{flaw:?}: seed {seed}: {violation}"));
        plan.flaw = None;
        assert_eq!(run(&plan, seed, 1).broken, [], "{flaw:?}");
    }
}
