//! Automated checks of the project's coding rules.
//!
//! Checks are first run on a made-up violation, to show that they can fail.

#![expect(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod files;
mod layers;
mod names;
mod structure;

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

const CRATES: [&str; 6] = [
    "runtime",
    "transport",
    "archive",
    "cluster",
    "cluster/sim",
    "bench",
];
/// Async runtimes and executors, which must not be dependencies.
const ASYNC: [&str; 5] = [
    "tokio",
    "async-std",
    "smol",
    "futures-executor",
    "async-executor",
];
/// The paths in which `unsafe` code is allowed.
const UNSAFE_PATHS: [&str; 2] = ["runtime/", "transport/src/log/"];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .unwrap()
        .to_owned()
}

fn sources(crate_name: &str) -> Vec<(String, String)> {
    let mut found = Vec::new();
    for folder in ["src", "tests", "examples"] {
        collect(&root().join(crate_name).join(folder), &mut found);
    }
    found.sort();
    found
}

fn collect(folder: &Path, found: &mut Vec<(String, String)>) {
    let Ok(entries) = fs::read_dir(folder) else {
        return;
    };
    for path in entries.map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            collect(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let name = path
                .strip_prefix(root())
                .unwrap()
                .to_str()
                .unwrap()
                .to_owned();
            found.push((name, fs::read_to_string(&path).unwrap()));
        }
    }
}

fn async_packages(lock: &str) -> Vec<&str> {
    let names = lock
        .lines()
        .filter_map(|line| line.strip_prefix("name = \"")?.strip_suffix('"'));
    names.filter(|name| ASYNC.contains(name)).collect()
}

#[test]
fn no_async_runtime_in_the_dependency_tree() {
    assert_eq!(
        async_packages("name = \"serde\"\nname = \"tokio\"\n"),
        ["tokio"]
    );
    let lock = fs::read_to_string(root().join("Cargo.lock")).unwrap();
    assert_eq!(async_packages(&lock), [""; 0]);
}

fn uses_unsafe(text: &str) -> bool {
    let code = text
        .lines()
        .map(|line| line.split("//").next().unwrap_or(""));
    let beginnings = ["unsafe {", "unsafe fn", "unsafe impl", "unsafe extern"];
    code.into_iter()
        .any(|line| beginnings.iter().any(|beginning| line.contains(beginning)))
}

#[test]
fn unsafe_code_appears_only_where_it_is_allowed() {
    assert!(uses_unsafe("let x = unsafe { y };"));
    assert!(!uses_unsafe("// unsafe { y }"));
    for crate_name in CRATES {
        for (name, text) in sources(crate_name) {
            let allowed = UNSAFE_PATHS.iter().any(|room| name.starts_with(room));
            // This file's own sample of unsafe code passes, because the file is under `runtime/`.
            assert!(allowed || !uses_unsafe(&text), "{name} holds unsafe code");
        }
    }
}

#[test]
fn the_upper_crates_forbid_unsafe_code_and_every_crate_has_a_crate_level_doc_comment() {
    for crate_name in CRATES {
        let text = fs::read_to_string(root().join(crate_name).join("src/lib.rs")).unwrap();
        assert!(
            text.starts_with("//! "),
            "{crate_name}/src/lib.rs opens with its page"
        );
        if ["archive", "cluster", "cluster/sim", "bench"].contains(&crate_name) {
            assert!(
                text.contains("#![forbid(unsafe_code)]"),
                "{crate_name} forbids unsafe code"
            );
        }
    }
}

/// Only tests may use `log::testing`, which gives access to both sides of a log buffer.
#[test]
fn no_product_code_uses_log_testing() {
    let uses = |text: &str| text.contains("log::testing");
    assert!(uses("taranis_transport::log::testing::attach(region)"));
    for (name, text) in CRATES.iter().flat_map(|crate_name| sources(crate_name)) {
        let is_product = name.contains("/src/");
        assert!(!is_product || !uses(&text), "{name} uses a log as tests do");
    }
}

/// Returns the `SYNC` labels that occur only once: a release without its acquire, or the reverse.
fn unpaired_labels(texts: &[(String, String)]) -> Vec<String> {
    let mut labels = BTreeMap::<String, usize>::new();
    for (_, text) in texts {
        for line in text.lines() {
            let Some((_, label)) = line.split_once("// SYNC ") else {
                continue;
            };
            let end = label
                .find(|c: char| !c.is_alphanumeric() && c != '-' && c != '_')
                .unwrap_or(label.len());
            *labels.entry(label[..end].to_owned()).or_default() += 1;
        }
    }
    labels
        .into_iter()
        .filter(|(_, count)| *count < 2)
        .map(|(label, _)| label)
        .collect()
}

#[test]
fn both_ends_of_every_ordering_are_labelled() {
    let offender = (
        "a.rs".to_owned(),
        "store(); // SYNC frame-visible, pairs with x\n// SYNC twice\n// SYNC twice: y".to_owned(),
    );
    assert_eq!(unpaired_labels(&[offender]), ["frame-visible"]);
    let texts: Vec<_> = CRATES
        .iter()
        .flat_map(|crate_name| sources(crate_name))
        .collect();
    let texts: Vec<_> = texts
        .into_iter()
        .filter(|(name, _)| !name.contains("house_rules"))
        .collect();
    assert_eq!(unpaired_labels(&texts), [""; 0]);
}

#[test]
fn sources_contain_no_todo_or_fixme_markers() {
    for crate_name in CRATES {
        for (name, text) in sources(crate_name)
            .into_iter()
            .filter(|(name, _)| !name.contains("house_rules"))
        {
            for word in ["todo!(", "unimplemented!(", "FIXME", "XXX"] {
                assert!(!text.contains(word), "{name} contains {word}");
            }
        }
    }
}
