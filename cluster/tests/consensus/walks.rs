//! Random walks over the core's own step (09 §19.4, cases C076, C078, C084).
//!
//! A plain `cargo test` walks a hundredth of a full run; for more: `TARANIS_WALKS=1000000 cargo test --profile sim --test consensus walks`.

use std::collections::BTreeSet;

use taranis_cluster::election::Code;
use taranis_cluster::rules::Rules;
use taranis_cluster::walk::Planted;
use taranis_cluster::walk::links::{longest_pause, one_or_two_cut};
use taranis_cluster::walk::random::{Java, Plan, Report, replay, run};
use taranis_runtime::testing::skip::say;

/// Walks of a plan in a full run, for which `TARANIS_WALKS` asks.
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

fn assert_kept(plan: &Plan) {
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
fn three_members_lose_nothing_and_come_to_rest_09_19_4() {
    assert_kept(&Plan::new(3, Rules::Strict));
}

#[test]
fn five_members_lose_nothing_and_come_to_rest_09_19_4() {
    assert_kept(&Plan::new(5, Rules::Strict));
}

#[test]
fn three_members_survive_the_loss_of_one_disk_at_a_time_09_19_4_d() {
    assert_kept(&Plan {
        wipes: true,
        ..Plan::new(3, Rules::Strict)
    });
}

#[test]
fn five_members_survive_the_loss_of_one_disk_at_a_time_09_19_4_d() {
    assert_kept(&Plan {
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

/// Among Java members answered bytes can be lost where messages are (09 §19.3). Where links hold, none are in a full run, be members killed, or moved from one
/// implementation to the other one after the other. Longer runs find what a Java leader answers too early, which nobody else can prevent (09 §19.4, Mixed clusters).
#[test]
fn a_cluster_with_java_members_is_moved_and_killed_and_loses_nothing_09_19_4() {
    for java in [Java::Fixed(1), Java::Fixed(2), Java::Moving(2)] {
        let report = walk(&Plan {
            java,
            ..Plan::new(3, Rules::Mixed)
        });
        let of_java = match java {
            Java::Fixed(2) => report.walks / 25_000,
            _ => 0,
        };
        let lost = report.unsafe_walks() as u64;
        assert!(lost <= of_java, "{java:?}: {:?}", report.broken);
        // Now and then a Java member waits for ever for a leader that is gone: whoever would release it runs Java by now, or knows of nothing committed.
        let stuck = report.broken.len() as u64;
        assert!(stuck * 100 <= report.walks, "{java:?}: {:?}", report.broken);
        assert!(report.terms > report.walks && report.answered > 0);
    }
}

#[test]
fn mixed_rules_lose_nothing_once_no_member_runs_java_09_19_4() {
    assert_kept(&Plan::new(3, Rules::Mixed));
}

/// The executor must end what its archive does before an election reads where the log ends, and take snapshots of what is committed alone.
#[test]
fn an_archive_that_goes_on_in_the_next_election_and_a_hasty_snapshot_are_found_09_19_4_f() {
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

/// Legal edges that no walk takes, or one in thousands: the model world closes no member in the middle of these, and hardly ever sees these failures. Scripts
/// take them, as they do all others.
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

/// Every other edge of the table is taken by some walk; a step asserts that it takes none outside the table.
#[test]
fn every_legal_edge_but_a_known_few_is_taken_and_no_other_09_11_1() {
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

/// A leader that others hear, or that hears them, is none unless they talk both ways.
#[test]
fn two_members_that_talk_both_ways_serve_whatever_other_links_are_cut_09_19_4_g() {
    const ROUNDS: u64 = 1_500;
    /// Fifty heartbeat time-outs: where all three stand at once, ballots fail until one is first.
    const PAUSE_MAX: u64 = 600;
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
