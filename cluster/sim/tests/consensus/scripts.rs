//! Runs the scripts in `tests/scripts`. Each has commands above `----` and the expected output
//! below it. `TARANIS_REWRITE=1` overwrites the expected output, so that the diff can be reviewed.

use std::fs;
use std::path::{Path, PathBuf};

use taranis_cluster::consensus::protocol::Code;

fn scripts(folder: &str) -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/scripts")
        .join(folder);
    let mut paths: Vec<PathBuf> = fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    paths.sort();
    assert!(!paths.is_empty());
    paths
}

#[expect(
    clippy::disallowed_methods,
    reason = "a test's switch, read nowhere else"
)]
fn rewrites() -> bool {
    std::env::var("TARANIS_REWRITE").is_ok()
}

fn check(folder: &str, play: impl Fn(&Path, &str) -> String) {
    let mut wrong = Vec::new();
    for path in scripts(folder) {
        let text = fs::read_to_string(&path).unwrap();
        let (commands, expected) = text.split_once("----\n").unwrap_or((&text, ""));
        assert!(
            commands.starts_with("# 09 "),
            "{}: the first line cites the rule's section",
            path.display()
        );
        let outcome = play(&path, commands);
        let lines = commands.lines().count() + outcome.lines().count() + 1;
        assert!(
            lines < 60,
            "{}: {lines} lines, a script is read whole",
            path.display()
        );
        if rewrites() {
            fs::write(&path, format!("{commands}----\n{outcome}")).unwrap();
        } else if outcome != expected {
            wrong.push(format!(
                "{}\n--- expected\n{expected}--- got\n{outcome}",
                path.display()
            ));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn the_core_makes_the_transitions_of_its_scripts_09_11() {
    check("election", |path, commands| {
        taranis_sim::model_test::play_core(commands)
            .unwrap_or_else(|error| panic!("{}: {error}", path.display()))
    });
}

/// The election's step function panics on a state transition that `Code::successors` does not list.
/// This test checks the converse: every listed transition is taken by some script.
#[test]
fn every_legal_edge_is_taken_by_a_script_09_11_1() {
    let outcomes: Vec<String> = scripts("election")
        .iter()
        .map(|path| fs::read_to_string(path).unwrap())
        .collect();
    let is_taken = |edge: &String| {
        let edge = format!("{edge}  (");
        let mut lines = outcomes.iter().flat_map(|outcome| outcome.lines());
        lines.any(|line| line.starts_with(&edge))
    };
    let missing: Vec<String> = Code::ALL
        .iter()
        .flat_map(|&from| from.successors().iter().map(move |&to| (from, to)))
        .map(|(from, to)| format!("{} -> {}", from.name(), to.name()))
        .filter(|edge| !is_taken(edge))
        .collect();
    assert!(missing.is_empty(), "{missing:?}");
}

#[test]
fn our_rules_keep_the_data_that_aerons_rules_lose_09_19_5() {
    check("rules", |path, commands| {
        taranis_sim::model_test::play(commands)
            .unwrap_or_else(|error| panic!("{}: {error}", path.display()))
    });
}
