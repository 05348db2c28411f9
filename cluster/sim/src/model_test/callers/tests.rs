//! Walks of callers alone. They assume what the walks of the consensus core show: committed frames
//! stay, and an election keeps any prefix of the rest. That makes room for many more failovers.

use taranis_runtime::testing::skip::say;

use super::{Planted, Seen, Walk};

const STEPS: usize = 1_500;
const MEMBERS: usize = 3;

fn walk(seed: u64, planted: Option<Planted>, seen: &mut Seen) -> Result<(), String> {
    let mut walk = Walk::new(seed, MEMBERS, planted);
    let commit_one_in = [1, 2, 4][(seed % 3) as usize];
    std::mem::swap(&mut walk.seen, seen);
    for _ in 0..STEPS {
        let (rng, cluster) = (&mut walk.rng, &mut walk.cluster);
        let (position, member) = (
            rng.usize(cluster.committed..=cluster.end()),
            rng.usize(..MEMBERS),
        );
        match rng.u32(..200) {
            0..25 if rng.u32(..commit_one_in) == 0 => cluster.commit_to(position),
            0..25 => {}
            25..29 => cluster.elect(member, position, rng, &mut walk.seen),
            29..32 => drop(cluster.restart(member, &mut walk.seen)),
            _ => walk.step(),
        }
    }
    let finished = walk.finish();
    *seen = walk.seen;
    finished
}

#[expect(
    clippy::disallowed_methods,
    reason = "a test's switch, read nowhere else"
)]
fn walks() -> u64 {
    std::env::var("TARANIS_WALKS").map_or(200, |walks| walks.parse().unwrap())
}

#[test]
fn walks_apply_nothing_twice_and_every_success_once() {
    let mut seen = Seen::default();
    for seed in 0..walks() {
        assert_eq!(walk(seed, None, &mut seen), Ok(()), "seed {seed}");
    }
    say(&format!("{} walks of callers: {seen:?}", walks()));
    let rare = [
        seen.repeated,
        seen.resent,
        seen.unanswered,
        seen.expired,
        seen.lost_offers,
        seen.late_messages,
        seen.torn_entries,
        seen.snapshot_starts,
    ];
    assert!(walks() < 100 || !rare.contains(&0), "{seen:?}");
}

#[test]
fn walks_fail_without_each_rule() {
    const TWICE: &str = "was applied 2 times";
    const MISSING: &str = "counts as applied, but is not in the log";
    for (planted, expected) in [
        (Planted::KeepsUncommitted, MISSING),
        (Planted::MissesTornEntry, TWICE),
        (Planted::KeepsFormerSession, TWICE),
        (Planted::BoundBeforeCommit, "nothing committed is lost"),
        (Planted::IgnoresNumbers, TWICE),
        (Planted::RevivesForgotten, TWICE),
        (Planted::KeepsRefusedTwice, "keep different answers"),
    ] {
        let finds = |seed: &u64| {
            let walked = walk(*seed, Some(planted), &mut Seen::default());
            walked.is_err_and(|found| found.contains(expected))
        };
        let first = (0..5_000).find(finds);
        say(&format!("{planted:?}: first found by walk {first:?}"));
        assert!(first.is_some(), "{planted:?} is not found");
    }
}
