//! Randomised model tests of the election's real step function (09 §19.4). A walk is one run with
//! one seed, a `Plan` sets its members, rules and faults, and model time advances in rounds.
//!
//! A plain `cargo test` runs a hundredth of the seeds of a full run. For more, use
//! `TARANIS_WALKS=1000000 cargo test --profile sim --test consensus walks`.

use std::collections::BTreeSet;

use taranis_cluster::consensus::protocol::Code;
use taranis_cluster::consensus::rules::Rules;
use taranis_cluster::module::ModuleContext;
use taranis_runtime::config::Nanos;
use taranis_runtime::testing::skip::say;
use taranis_sim::model_test::links::{longest_pause, longest_pause_with_timeouts, one_or_two_cut};
use taranis_sim::model_test::random::{Java, Plan, Report, replay, run};
use taranis_sim::model_test::{Planted, Violation};

/// The number of seeds per plan in a full run, which is requested with `TARANIS_WALKS`.
const MANY: u64 = 20_000;

#[expect(
    clippy::disallowed_methods,
    reason = "a test's switch, read nowhere else"
)]
pub(crate) fn walks() -> u64 {
    std::env::var("TARANIS_WALKS").map_or(MANY / 100, |walks| walks.parse().unwrap())
}

fn walk(plan: &Plan) -> Report {
    let report = run(plan, 0, walks());
    say(&format!(
        "{} members, {:?}{}: {} walks (a full run has {MANY}), {} rounds, {} leaders, {} bytes answered, {} snapshots, {} starts from one, {} taken from a leader, {} called to lead, longest calm {} of {} rounds, {} broken",
        plan.members,
        plan.rules,
        if plan.wipes { ", disks wiped" } else { "" },
        report.walks,
        report.rounds,
        report.terms,
        report.answered,
        report.snapshots,
        report.restored,
        report.replaced,
        report.transfers,
        report.longest_calm,
        plan.calm_rounds,
        report.broken.len(),
    ));
    report
}

fn assert_no_violation(plan: &Plan) {
    let report = walk(plan);
    if let Some((seed, violation)) = report.broken.first() {
        let (_, trace) = replay(plan, *seed);
        let from = trace.len().saturating_sub(120);
        panic!("seed {seed}: {violation}\n{}", trace[from..].join("\n"));
    }
    assert!(
        report.terms > report.walks
            && report.answered > 0
            && report.restored > report.walks / 4
            && report.replaced > report.walks / 10
            && report.transfers > report.walks / 4,
        "walks in which nothing happens show nothing: {report:?}"
    );
}

#[test]
fn three_members_lose_nothing_and_converge_09_19_4() {
    assert_no_violation(&Plan::new(3, Rules::Strict));
}

#[test]
fn five_members_lose_nothing_and_converge_09_19_4() {
    assert_no_violation(&Plan::new(5, Rules::Strict));
}

#[test]
fn three_members_survive_the_loss_of_one_disk_at_a_time_09_19_4_d() {
    assert_no_violation(&Plan {
        wipes: true,
        ..Plan::new(3, Rules::Strict)
    });
}

#[test]
fn five_members_survive_the_loss_of_one_disk_at_a_time_09_19_4_d() {
    assert_no_violation(&Plan {
        wipes: true,
        ..Plan::new(5, Rules::Strict)
    });
}

#[test]
fn the_same_walks_find_the_losses_of_aeron_rules_09_19_3() {
    for members in [3, 5] {
        let report = walk(&Plan {
            calm_rounds: 0,
            ..Plan::new(members, Rules::Aeron)
        });
        assert!(
            report.unsafe_walks() > 0,
            "a checker that never fails is not known to work"
        );
    }
}

fn with_java(java: Java) -> Plan {
    Plan {
        java,
        ..Plan::new(3, Rules::Mixed)
    }
}

/// Returns the seeds and violations of the runs that broke a safety rule.
fn losses(report: &Report) -> impl Iterator<Item = (u64, Violation)> {
    let broken = report.broken.iter().copied();
    broken.filter(|(_, violation)| !matches!(violation, Violation::NotLive { .. }))
}

/// Replays a walk. If it loses bytes that were committed only because a Java leader counted a
/// follower's position report that it should not count (09 §19.3 A1 to A3), the result names that
/// report.
fn miscount(plan: &Plan, seed: u64) -> Option<String> {
    let (_, mut trace) = replay(plan, seed);
    trace.pop().filter(|line| line.starts_with("miscounted:"))
}

/// The network is reliable in these runs, and members are killed or switched to the other
/// implementation. If two members run Java throughout, a loss must be traced to a Java leader's
/// miscount, which no other member can prevent (09 §19.4, Mixed clusters). The other plans must
/// lose nothing.
#[test]
fn a_cluster_with_java_members_loses_only_what_a_java_leader_miscounted_09_19_4() {
    for java in [Java::Fixed(1), Java::Fixed(2), Java::Moving(2)] {
        let plan = with_java(java);
        let report = walk(&plan);
        for (seed, violation) in losses(&report) {
            let cause = miscount(&plan, seed).filter(|_| java == Java::Fixed(2));
            let cause = cause.unwrap_or_else(|| panic!("{java:?}, seed {seed}: {violation}"));
            say(&format!("{java:?}, seed {seed}: {cause}"));
        }
        // Occasionally a Java member waits forever for a leader that is gone, because the member
        // that would release it now runs Java or knows of no committed data.
        let stuck = report.broken.len() as u64;
        assert!(stuck * 100 <= report.walks, "{java:?}: {:?}", report.broken);
        assert!(report.terms > report.walks && report.answered > 0);
    }
}

/// Runs a seed that must lose acknowledged data, and returns the miscount behind the loss.
fn miscount_of_loss(plan: &Plan, seed: u64) -> Option<String> {
    let broken = run(plan, seed, 1).broken;
    assert!(
        matches!(broken[..], [(_, Violation::Lost { .. })]),
        "seed {seed} no longer loses bytes, so this test needs another seed: {broken:?}"
    );
    miscount(plan, seed)
}

/// Losses from a Java leader's miscount (a position report that it should not have counted) are too
/// rare for a short run to find, so their seeds are fixed here. A long run prints such seeds.
#[test]
fn known_losses_with_two_java_members_are_traced_to_a_miscount_09_19_3() {
    for (seed, flaw) in [(135_702, "(A1)"), (120_817, "(A2)"), (51_385, "(A3)")] {
        let cause = miscount_of_loss(&with_java(Java::Fixed(2)), seed);
        let is_expected = cause.as_ref().is_some_and(|cause| cause.ends_with(flaw));
        assert!(is_expected, "seed {seed}: {cause:?}");
    }
}

/// All members run Java, and links are cut. Member 1 votes for member 2 and then follows member 3
/// in an older term (09 §19.3 A8). Its position reports to member 3 are correct, so no miscounted
/// report explains the loss.
#[test]
fn a_loss_from_a_broken_promise_is_not_traced_to_a_miscount_09_19_3() {
    assert_eq!(miscount_of_loss(&Plan::new(3, Rules::Aeron), 91), None);
}

#[test]
fn mixed_rules_lose_nothing_once_no_member_runs_java_09_19_4() {
    assert_no_violation(&Plan::new(3, Rules::Mixed));
}

/// A member must stop all archive writes before an election reads the log's end, and snapshots and
/// purges must cover only committed data. The test plants a breach of each rule, which the checker
/// must find.
#[test]
fn archive_writes_during_an_election_and_snapshots_of_uncommitted_data_are_found_09_19_4_f() {
    for planted in [
        Planted::ForgetsReplication,
        Planted::ForgetsRecording,
        Planted::SnapshotsUncommitted,
        Planted::PurgesApplied,
        Planted::TakesUncommitted,
    ] {
        let plan = Plan {
            calm_rounds: 0,
            planted: Some(planted),
            ..Plan::new(3, Rules::Strict)
        };
        let is_found = (0..MANY)
            .step_by(100)
            .any(|first| run(&plan, first, 100).unsafe_walks() > 0);
        assert!(is_found, "{planted:?} is not found");
    }
}

#[test]
fn the_same_seed_is_the_same_walk() {
    let plan = Plan::new(3, Rules::Strict);
    assert_eq!(replay(&plan, 7).1, replay(&plan, 7).1);
    assert_ne!(replay(&plan, 7).1, replay(&plan, 8).1);
}

/// The legal transitions that random runs take rarely or never: the model stops no member in these
/// states, and these failures hardly ever occur in it. The scripts cover all transitions.
const UNWALKED: [&str; 15] = [
    "INIT -> CLOSED",
    "CANVASS -> CLOSED",
    "NOMINATE -> INIT",
    "CANDIDATE_BALLOT -> CLOSED",
    "FOLLOWER_BALLOT -> INIT",
    "FOLLOWER_BALLOT -> CLOSED",
    "LEADER_REPLAY -> INIT",
    "LEADER_REPLAY -> CLOSED",
    "LEADER_INIT -> INIT",
    "FOLLOWER_REPLAY -> CLOSED",
    "FOLLOWER_CATCHUP_INIT -> INIT",
    "FOLLOWER_CATCHUP -> CLOSED",
    "FOLLOWER_LOG_INIT -> INIT",
    "FOLLOWER_LOG_INIT -> CLOSED",
    "FOLLOWER_READY -> INIT",
];

/// Random runs take every legal transition except those in `UNWALKED`. The step function itself
/// asserts that no illegal transition is taken.
#[test]
fn all_legal_transitions_but_a_known_few_are_taken_and_no_illegal_one_09_11_1() {
    let mut taken = BTreeSet::new();
    let plans = [
        Plan {
            wipes: true,
            ..Plan::new(3, Rules::Strict)
        },
        Plan {
            wipes: true,
            ..Plan::new(3, Rules::Aeron)
        },
        Plan::new(1, Rules::Strict),
    ];
    for plan in plans {
        taken.extend(
            run(
                &Plan {
                    calm_rounds: 300,
                    ..plan
                },
                0,
                300,
            )
            .edges,
        );
    }
    let legal: BTreeSet<(Code, Code)> = Code::ALL
        .iter()
        .flat_map(|&from| from.successors().iter().map(move |&to| (from, to)))
        .collect();
    assert!(taken.is_subset(&legal));
    let missing: Vec<String> = legal
        .difference(&taken)
        .map(|(from, to)| format!("{} -> {}", from.name(), to.name()))
        .filter(|edge| !UNWALKED.contains(&edge.as_str()))
        .collect();
    assert!(missing.is_empty(), "{missing:?}");
}

/// A leader can serve only with a quorum that it reaches in both directions. While two members can
/// still talk both ways, service must resume, whichever one or two links are cut.
#[test]
fn two_members_connected_in_both_directions_serve_whatever_other_links_are_cut_09_19_4_g() {
    const ROUNDS: u64 = 1_500;
    /// The longest allowed pause in service, in rounds. It is ten heartbeat timeouts, which are so
    /// short here that an election alone takes more than two.
    const PAUSE_MAX: u64 = 120;
    let all = one_or_two_cut();
    assert_eq!(all.len(), 21);
    let mut longest = 0;
    for cuts in &all {
        for (leader, seed) in (0..3).flat_map(|leader| (0..8).map(move |seed| (leader, seed))) {
            let (pause, trace) = longest_pause(cuts, leader, seed, ROUNDS);
            let from = trace.len().saturating_sub(80);
            assert!(
                pause <= PAUSE_MAX,
                "{cuts:?}, leader {leader}, seed {seed}: nothing was answered for {pause} rounds\n{}",
                trace[from..].join("\n")
            );
            longest = longest.max(pause);
        }
    }
    say(&format!(
        "21 ways to cut links: the longest pause had {longest} rounds"
    ));
}

/// The timeouts are the product's defaults, and those of `taranis-bench compare cluster-outage`.
/// Each message and each disk write takes 5 to 10 ms, which is far more than in a data centre.
#[test]
fn service_resumes_within_three_timeouts_after_any_one_or_two_links_are_cut_09_19_4_m() {
    const ROUND_NS: i64 = 5_000_000;
    let of_benchmark = ModuleContext {
        leader_heartbeat_timeout: Nanos(1_000_000_000),
        election_timeout: Nanos(500_000_000),
        ..ModuleContext::default()
    };
    // The default heartbeat timeout lasts ten times as many rounds as the benchmark's, so it gets
    // fewer seeds.
    for (context, seeds) in [
        (of_benchmark, walks().div_ceil(20)),
        (ModuleContext::default(), walks().div_ceil(200)),
    ] {
        let timeout = (context.leader_heartbeat_timeout.0 / ROUND_NS).unsigned_abs();
        let mut longest = 0;
        for cuts in &one_or_two_cut() {
            for (leader, seed) in (0..3).flat_map(|at| (0..seeds).map(move |seed| (at, seed))) {
                let (pause, trace) = longest_pause_with_timeouts(
                    cuts,
                    leader,
                    seed,
                    10 * timeout,
                    &context,
                    ROUND_NS,
                );
                assert!(
                    pause <= 3 * timeout,
                    "{cuts:?}, leader {leader}, seed {seed}: nothing was answered for {pause} \
                     rounds, and a timeout has {timeout}\n{}",
                    trace[..trace.len().min(80)].join("\n")
                );
                longest = longest.max(pause);
            }
        }
        say(&format!(
            "21 ways to cut links: the longest pause had {longest} rounds, and a timeout {timeout}"
        ));
    }
}
