//! A test that runs the saved plans. Each has failed once, and must pass.

use std::{fs, path::Path};

use taranis_cluster::__private::{Plan, run_plan};

use crate::{application::auction, auction::Auction};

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

/// Returns the kinds of fault that a report of coverage shows as skipped and never begun.
fn skipped_kinds(report: &str) -> impl Iterator<Item = &str> {
    report.lines().filter_map(
        |line| match line.split_whitespace().collect::<Vec<_>>()[..] {
            [kind, "0", skipped, _, _] if skipped != "0" => Some(kind),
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
        assert_eq!(outcome.err().map(|it| it.to_string()), None, "{name}");
        for kind in skipped_kinds(&coverage.to_string()) {
            let comment = format!("# The run may skip `{kind}`.");
            assert!(
                text.contains(&comment),
                "{name} no longer injects `{kind}`. Adjust it, or add: {comment}"
            );
            skips += 1;
        }
    }
    assert!(skips > 0, "some plans were saved to show a skipped fault");
}
