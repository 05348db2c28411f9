//! A test that runs the saved plans. Each has failed once, and must pass.

use std::{fs, path::Path};

use taranis_cluster::{
    __private::{Plan, run_plan},
    sim::{Outcome, SimError},
};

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

fn run(name: &str, text: &str) -> Result<Outcome, SimError> {
    let plan = Plan::parse(name, text).unwrap();
    run_plan(&plan, auction(), || Box::new(Auction::new()), None).0
}

#[test]
fn every_plan_that_has_failed_once_passes() {
    for (name, text) in plans() {
        assert_eq!(
            run(&name, &text).err().map(|it| it.to_string()),
            None,
            "{name}"
        );
    }
}
