//! Tests that run the saved plans. Those in `plans` have failed once, and must pass. Those in `known`
//! show the faults that are not fixed yet, and must fail as their first line says.

use std::{fs, path::Path};

use taranis_cluster::{
    __private::{Plan, run_plan},
    sim::{Outcome, SimError},
};

use crate::{application::auction, auction::Auction};

/// Returns the name and the text of each plan in a folder.
fn plans_in(folder: &str) -> Vec<(String, String)> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/sim")
        .join(folder);
    let read = |entry: std::io::Result<fs::DirEntry>| {
        let path = entry.unwrap().path();
        let name = path.file_stem().unwrap().to_str().unwrap().to_owned();
        (name, fs::read_to_string(path).unwrap())
    };
    let plans: Vec<_> = fs::read_dir(folder).unwrap().map(read).collect();
    assert!(!plans.is_empty());
    plans
}

fn run(name: &str, text: &str) -> Result<Outcome, SimError> {
    let plan = Plan::parse(name, text).unwrap();
    run_plan(&plan, auction(), || Box::new(Auction::new()), None).0
}

#[test]
fn every_plan_that_has_failed_once_passes() {
    for (name, text) in plans_in("plans") {
        assert_eq!(
            run(&name, &text).err().map(|it| it.to_string()),
            None,
            "{name}"
        );
    }
}

/// Any change in timing changes what a seed does, so a plan may fail with any of a few seeds.
#[test]
fn every_plan_of_a_known_fault_still_fails() {
    for (name, text) in plans_in("known") {
        let expected = text.lines().next().unwrap().strip_prefix("# ").unwrap();
        let others = (1..20).map(|seed| format!("{text}seed {seed}"));
        let mut runs = [text.clone()]
            .into_iter()
            .chain(others)
            .map(|it| run(&name, &it));
        assert!(
            runs.any(|it| it.is_err_and(|it| it.to_string().contains(expected))),
            "{name} no longer fails with `{expected}`; move it to `plans` and update `known.rs`"
        );
    }
}
