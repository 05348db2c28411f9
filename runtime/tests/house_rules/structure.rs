//! Rules for the size of types and folders, for the layers, and for the consensus module's components.

use std::collections::{BTreeMap, BTreeSet};

use crate::{CRATES, sources};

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

/// Returns the files of the consensus module, without its tests.
fn module_sources() -> Vec<(String, String)> {
    let mut all = sources("cluster");
    all.retain(|(name, _)| name.starts_with("cluster/src/module/") && !name.contains("tests"));
    all
}

/// The number of components that may change one resource.
const WRITERS_PER_RESOURCE: usize = 10;
/// The resources that only take what a component sends.
const SINKS: [&str; 3] = ["faults", "outbox", "peers"];

#[test]
fn few_components_change_the_same_resource() {
    let (texts, mut writers) = (module_sources(), BTreeMap::<&str, usize>::new());
    for (_, text) in &texts {
        for list in text.split("Needs;\n    mut: ").skip(1) {
            for resource in list.split(';').next().unwrap().split(',') {
                *writers.entry(resource.trim()).or_default() += 1;
            }
        }
    }
    assert!(writers["log"] > 1, "{writers:?}");
    writers.retain(|name, count| *count > WRITERS_PER_RESOURCE && !SINKS.contains(name));
    assert_eq!(writers, BTreeMap::new());
}

#[test]
fn each_activity_is_set_by_one_component() {
    let mut setters = BTreeMap::<String, BTreeSet<String>>::new();
    for (name, text) in module_sources() {
        let code: String = text.split_whitespace().collect();
        for call in code.split(".set(Activity::").skip(1) {
            let activity = call.split(',').next().unwrap().to_owned();
            setters.entry(activity).or_default().insert(name.clone());
        }
    }
    assert!(setters.len() > 10, "{setters:?}");
    setters.retain(|_, files| files.len() > 1);
    assert_eq!(setters, BTreeMap::new());
}
