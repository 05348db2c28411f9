//! A test that runs the saved plans. Each has failed once, and must pass.

use std::{fs, path::Path};

use taranis_cluster::__private::{Plan, run_plan};

use crate::{application::auction, auction::Auction};

/// About twice as many as the busiest plan needs.
const ROUNDS_PER_MS_MAX: u64 = 50;

/// Returns the name and the text of each saved plan.
fn plans() -> Vec<(String, String)> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/sim/plans");
    let read = |entry: std::io::Result<fs::DirEntry>| {
        let path = entry.unwrap().path();
        let name = path.file_stem().unwrap().to_str().unwrap().to_owned();
        (name, fs::read_to_string(path).unwrap())
    };
    let plans: Vec<_> = fs::read_dir(folder).unwrap().map(read).collect();
    assert!(!plans.is_empty());
    plans
}

/// Returns the kinds of fault that a report of coverage shows as skipped, and whether each has also begun.
fn skipped_kinds(report: &str) -> impl Iterator<Item = (&str, bool)> {
    report.lines().filter_map(
        |line| match line.split_whitespace().collect::<Vec<_>>()[..] {
            [kind, begun, skipped, _, _] if skipped.parse().is_ok_and(|it: u64| it > 0) => {
                Some((kind, begun != "0"))
            }
            _ => None,
        },
    )
}

/// A change of timing or of the budget can make a run skip the fault that its plan was saved for.
#[test]
fn every_plan_that_has_failed_once_passes() {
    let mut skips = 0;
    for (name, text) in plans() {
        let plan = Plan::parse(&name, &text).unwrap();
        let (outcome, coverage) = run_plan(&plan, auction(), || Box::new(Auction::new()), None);
        let took_ms = outcome.unwrap_or_else(|it| panic!("{name}: {it}")).took_ns / 1_000_000;
        let report = coverage.to_string();
        let rounds = report
            .lines()
            .find_map(|it| it.strip_suffix(" rounds of duty cycles ran."));
        let rate = rounds.unwrap().parse::<u64>().unwrap() / took_ms;
        assert!(
            rate <= ROUNDS_PER_MS_MAX,
            "{name}: a thread spins, with {rate} rounds per ms"
        );
        for (kind, has_begun) in skipped_kinds(&report) {
            let all = format!("# The run may skip `{kind}`.");
            let some = format!("# The run may skip some of `{kind}`.");
            let comment = if has_begun { &some } else { &all };
            assert!(
                text.contains(comment) || text.contains(&all),
                "{name} skips `{kind}`. Adjust it, or add: {comment}"
            );
            skips += 1;
        }
    }
    assert!(skips > 0, "some plans were saved to show a skipped fault");
}
