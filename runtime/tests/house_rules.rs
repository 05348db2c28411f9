//! Automated checks of the project's coding rules.
//!
//! Checks are first run on a made-up violation, to show that they can fail.

#![expect(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

const CRATES: [&str; 5] = ["runtime", "transport", "archive", "cluster", "bench"];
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
fn three_crates_forbid_unsafe_code_and_every_crate_has_a_crate_level_doc_comment() {
    for crate_name in CRATES {
        let text = fs::read_to_string(root().join(crate_name).join("src/lib.rs")).unwrap();
        assert!(
            text.starts_with("//! "),
            "{crate_name}/src/lib.rs opens with its page"
        );
        if ["archive", "cluster", "bench"].contains(&crate_name) {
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
        .filter(|(name, _)| !name.ends_with("house_rules.rs"))
        .collect();
    assert_eq!(unpaired_labels(&texts), [""; 0]);
}

#[test]
fn sources_contain_no_todo_or_fixme_markers() {
    for crate_name in CRATES {
        for (name, text) in sources(crate_name)
            .into_iter()
            .filter(|(name, _)| !name.ends_with("house_rules.rs"))
        {
            for word in ["todo!(", "unimplemented!(", "FIXME", "XXX"] {
                assert!(!text.contains(word), "{name} contains {word}");
            }
        }
    }
}

/// The number of files over which the methods of one type may be spread.
const FILES_PER_TYPE: usize = 3;
/// The consensus state machine is exempt. Its files are the rules of one function.
const ELECTION: &str = "cluster/src/consensus/election/";

/// Returns the name of the type that a line declares.
fn declared_type(line: &str) -> Option<&str> {
    let declaration = match line.split_once(' ') {
        Some((visibility, rest)) if visibility.starts_with("pub") => rest
            .split_once(") ")
            .filter(|_| visibility == "pub(in")
            .map_or(rest, |it| it.1),
        _ => line,
    };
    let rest =
        (declaration.strip_prefix("struct ")).or_else(|| declaration.strip_prefix("enum "))?;
    rest.split(|c: char| !c.is_alphanumeric()).next()
}

/// Returns the name of the type for which a line opens an inherent `impl` block.
fn implemented_type(line: &str) -> Option<&str> {
    let rest = line.strip_prefix("impl")?;
    let rest = if rest.starts_with('<') {
        rest.split_once("> ")?.1
    } else {
        rest.strip_prefix(' ')?
    };
    let path = rest
        .split(['<', ' '])
        .next()
        .filter(|_| !rest.contains(" for "))?;
    path.rsplit("::").next()
}

/// Returns the types with methods in too many files. An `impl` block belongs to the nearest type of
/// its name.
fn spread_types(texts: &[(String, String)]) -> Vec<String> {
    let lines = || {
        texts
            .iter()
            .flat_map(|(file, text)| text.lines().map(move |line| (&**file, line)))
    };
    let mut declarations: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (file, line) in lines() {
        if let Some(name) = declared_type(line) {
            declarations.entry(name).or_default().push(file);
        }
    }
    let mut files: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for (file, name) in lines().filter_map(|(file, line)| Some((file, implemented_type(line)?))) {
        let shared = |home: &&&str| {
            home.split('/')
                .zip(file.split('/'))
                .take_while(|(a, b)| a == b)
                .count()
        };
        let home = declarations
            .get(name)
            .and_then(|homes| homes.iter().max_by_key(shared));
        files
            .entry((name, home.copied().unwrap_or(file)))
            .or_default()
            .insert(file);
    }
    files.retain(|(_, home), files| files.len() > FILES_PER_TYPE && !home.starts_with(ELECTION));
    files
        .iter()
        .map(|((name, home), files)| format!("{name} of {home}: {files:?}"))
        .collect()
}

#[test]
fn no_type_has_methods_in_more_than_three_files() {
    let made_up = |last: &str| {
        let texts = [
            (
                "a/mod.rs",
                "pub(in crate::a) struct Big<T> {\nimpl<T: Clone> Big<T> {",
            ),
            ("a/one.rs", "impl Big<u8> {"),
            ("a/two.rs", "impl super::Big<i8> {"),
            ("a/three.rs", last),
        ];
        spread_types(&texts.map(|(file, text)| (file.to_owned(), text.to_owned()))).len()
    };
    assert_eq!(made_up("impl Big<()> {"), 1);
    assert_eq!(made_up("impl Drop for Big<()> {"), 0);
    assert_eq!(made_up("enum Big {\nimpl Big {"), 0);
    for crate_name in CRATES {
        let mut product = sources(crate_name);
        product.retain(|(file, _)| file.contains("/src/"));
        assert_eq!(spread_types(&product), [""; 0]);
    }
}

/// The folders of `cluster/src`. Each may use only those before it.
const LAYERS: [&str; 13] = [
    "command_line",
    "consensus",
    "storage",
    "archive_ops",
    "client",
    "service",
    "module",
    "backup",
    "operator",
    "admin",
    "node",
    "tools",
    "testkit",
];

/// Returns the first names of the paths at the start of `text`, which may be a list in braces.
fn first_names(text: &str) -> Vec<&str> {
    let name_at = |at: usize| {
        let mut names = text[at..]
            .trim_start()
            .split(|c: char| !c.is_alphanumeric() && c != '_');
        names.next().filter(|name| !name.is_empty())
    };
    if !text.starts_with('{') {
        return name_at(0).into_iter().collect();
    }
    let (mut depth, mut names) = (0, Vec::new());
    for (at, c) in text.char_indices() {
        depth += i32::from(c == '{') - i32::from(c == '}');
        match (depth, c) {
            (0, _) => break,
            (1, '{' | ',') => names.extend(name_at(at + 1)),
            _ => {}
        }
    }
    names
}

/// Returns what the file `name` in `cluster/src` uses of later layers. Its tests may use anything.
/// So may a `pub use`, which only keeps a released path.
fn uses_of_later_layers(name: &str, text: &str) -> Vec<String> {
    let Some((layer, rest)) = name.split_once('/').filter(|it| it.0 != "bin") else {
        return Vec::new();
    };
    let Some(level) = LAYERS.iter().position(|it| *it == layer) else {
        return vec![format!("{layer} is not a layer")];
    };
    if rest.contains("tests") {
        return Vec::new();
    }
    let product = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let code: Vec<_> = product
        .lines()
        .map(|line| line.split("//").next().unwrap())
        .collect();
    let code = code
        .join("\n")
        .replace("pub use crate::", "")
        .replace("pub use super::", "");
    let depth = name.trim_end_matches("/mod.rs").split('/').count();
    let roots = ["crate::".to_owned(), "super::".repeat(depth)];
    let paths = roots
        .iter()
        .flat_map(|root| code.split(root.as_str()).skip(1));
    let is_allowed = |used: &&str| *used == "NOTICE" || LAYERS[..=level].contains(used);
    let later = paths.flat_map(first_names).filter(|used| !is_allowed(used));
    later.map(|used| format!("{name} uses {used}")).collect()
}

#[test]
fn a_layer_of_the_cluster_uses_only_those_before_it() {
    let count = |name, text| uses_of_later_layers(name, text).len();
    assert_eq!(
        count("client/a.rs", "use crate::{storage::{a, b}, node::C};"),
        1
    );
    assert_eq!(
        count("client/mod.rs", "super::module::f(crate::election::A)"),
        2
    );
    assert_eq!(
        count("client/a.rs", "use super::node; pub use crate::tools::A;"),
        0
    );
    assert_eq!(count("extra/mod.rs", ""), 1);
    let found: Vec<_> = sources("cluster")
        .iter()
        .filter_map(|(name, text)| Some((name.strip_prefix("cluster/src/")?, text)))
        .flat_map(|(name, text)| uses_of_later_layers(name, text))
        .collect();
    assert_eq!(found, [""; 0]);
}

/// The number of files that a folder may have beside its `mod.rs`, `lib.rs` or `main.rs`.
const FILES_PER_FOLDER: usize = 20;

#[test]
fn no_folder_but_the_election_has_more_than_twenty_files() {
    let mut counts = BTreeMap::<String, usize>::new();
    for (name, _) in CRATES.into_iter().flat_map(sources) {
        let (folder, file) = name.rsplit_once('/').unwrap();
        let is_root = ["mod.rs", "lib.rs", "main.rs"].contains(&file);
        if name.contains("/src/") && !is_root && !name.starts_with(ELECTION) {
            *counts.entry(folder.to_owned()).or_default() += 1;
        }
    }
    assert!(counts.len() > 50, "{counts:?}");
    counts.retain(|_, count| *count > FILES_PER_FOLDER);
    assert_eq!(counts, BTreeMap::new());
}
