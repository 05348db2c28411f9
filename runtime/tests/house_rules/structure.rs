//! Rules for the size of types and folders, and for the consensus module's components.

use std::collections::{BTreeMap, BTreeSet};

use crate::{CRATES, sources};

/// The number of files over which the methods of one type may be spread.
const FILES_PER_TYPE: usize = 3;
/// The consensus state machine is exempt. Its files are the rules of one function.
const PROTOCOL: &str = "cluster/src/consensus/protocol/";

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

/// Splits a list at the commas that stand outside brackets.
pub(crate) fn elements(list: &str) -> Vec<&str> {
    let (mut depth, mut before) = (0, ' ');
    let is_separator = |c: char| {
        let is_arrow = std::mem::replace(&mut before, c) == '-';
        depth += i32::from("([{<".contains(c)) - i32::from(")]}>".contains(c) && !is_arrow);
        c == ',' && depth == 0
    };
    let all = list.split(is_separator).map(str::trim);
    all.filter(|it| !it.is_empty()).collect()
}

/// A function in a source text.
struct Function<'a> {
    /// The text before its `fn`.
    before: &'a str,
    name: &'a str,
    /// The pattern and the type of each parameter.
    parameters: Vec<(&'a str, &'a str)>,
    /// The text from its parameters to the end of the top-level item.
    body: &'a str,
}

impl Function<'_> {
    /// Returns its line, up to its `fn`.
    fn head(&self) -> &str {
        self.before.rsplit('\n').next().unwrap()
    }
}

/// Returns the functions of a source text.
fn functions(text: &str) -> Vec<Function<'_>> {
    let found = text.match_indices("fn ").filter_map(|(at, _)| {
        let signature = &text[at + "fn ".len()..];
        // The bounds of type parameters may contain parentheses too.
        let (mut depth, mut previous) = (0, ' ');
        let (name, rest) = signature.split_once(|c| {
            let is_arrow = std::mem::replace(&mut previous, c) == '-';
            depth += i32::from(c == '<') - i32::from(c == '>' && !is_arrow);
            c == '(' && depth == 0
        })?;
        let mut depth = 1;
        let end = rest.find(|c| {
            depth += i32::from(c == '(') - i32::from(c == ')');
            depth == 0
        })?;
        let parameters = elements(&rest[..end]).into_iter();
        Some(Function {
            before: &text[..at],
            name,
            parameters: parameters
                .map(|it| it.split_once(": ").unwrap_or((it, "")))
                .collect(),
            body: rest[end..].split("\n}\n").next().unwrap(),
        })
    });
    found.filter(|it| !it.head().contains("//")).collect()
}

/// Returns the type `T` if `function` is a method in all but name: a free function whose first
/// parameter is `&mut T`, and which uses that type's fields.
fn disguised_receiver<'a>(function: &Function<'a>) -> Option<&'a str> {
    let (name, type_name) = function.parameters.first()?;
    let type_name = type_name
        .strip_prefix("&mut ")
        .or_else(|| type_name.strip_prefix("&'a mut "))?;
    let code: String = function.body.split_whitespace().collect();
    let is_name = |c: char| c.is_alphanumeric() || c == '_';
    let uses_field = (code.split(&format!("{name}.")).skip(1))
        .any(|rest| !rest.trim_start_matches(is_name).starts_with('('));
    let type_name = type_name.split('<').next();
    type_name.filter(|_| uses_field && !function.head().starts_with(' '))
}

/// The driver conductor's `Context` is what a duty cycle lends to every component, as `Cycle` is.
const ENVIRONMENT: &str = "transport/src/driver/conductor/context.rs";

/// Returns the types with methods in too many files. An `impl` block, or a disguised method outside
/// test code, belongs to the nearest type of its name.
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
    let blocks = lines().filter_map(|(file, line)| Some((file, implemented_type(line)?)));
    let product = texts.iter().filter(|(file, _)| !is_test_code(file));
    let disguised = product.flat_map(|(file, text)| {
        let product = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
        let all = functions(product).into_iter();
        all.filter_map(|it| Some((&**file, disguised_receiver(&it)?)))
    });
    for (file, name) in blocks.chain(disguised.filter(|it| declarations.contains_key(it.1))) {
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
    files.retain(|(_, home), files| {
        files.len() > FILES_PER_TYPE && !home.starts_with(PROTOCOL) && *home != ENVIRONMENT
    });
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
    assert_eq!(
        made_up("fn f(big: &mut Big<u8>) {\n    big.count += 1;\n}\n"),
        1
    );
    assert_eq!(
        made_up("fn f(big: &mut Big<u8>) {\n    big.add(1);\n}\n"),
        0
    );
    for crate_name in CRATES {
        let mut product = sources(crate_name);
        product.retain(|(file, _)| file.contains("/src/"));
        assert_eq!(spread_types(&product), [""; 0]);
    }
}

/// The parts of `cluster/src` that run tests.
const TEST_FOLDERS: [&str; 3] = ["demo/", "testing/", "test_driver.rs"];

fn is_test_code(file: &str) -> bool {
    let is_in = |folder: &&str| file.starts_with(&format!("cluster/src/{folder}"));
    file.contains("tests") || file.starts_with("cluster/sim/") || TEST_FOLDERS.iter().any(is_in)
}

/// Returns whether the innermost block around the end of `before` implements a trait.
fn is_in_trait_implementation(before: &str) -> bool {
    let indentation = |line: &str| line.len() - line.trim_start().len();
    let mut lines = before.rsplit('\n');
    let own = indentation(lines.next().unwrap());
    let outer = lines.filter(|it| !it.is_empty() && indentation(it) < own);
    let mut outer = outer.map(str::trim_start);
    let opening = outer.find(|it| !["{", "where"].contains(it));
    opening.is_some_and(|it| {
        it.trim_start_matches("unsafe ").starts_with("impl") && it.contains(" for ")
    })
}

/// Returns the names of the functions that take a tuple, unless a trait dictates their signature.
fn functions_with_tuples(text: &str) -> Vec<&str> {
    let is_tuple = |(_, type_name): &(&str, &str)| type_name.starts_with('(') && *type_name != "()";
    let all = functions(text).into_iter();
    all.filter(|it| it.parameters.iter().any(is_tuple) && !is_in_trait_implementation(it.before))
        .map(|it| it.name)
        .collect()
}

/// Clippy's limit on the number of parameters counts a tuple as one.
#[test]
fn no_function_takes_a_tuple() {
    let count = |text: &str| functions_with_tuples(&text.replace("FN", "fn")).len();
    assert_eq!(count("pub FN f(&self, (a, b): (u8, Map<u8, u8>)) {}"), 1);
    assert_eq!(count("FN f<F: Fn(u8) -> u8>(f: F, a: (u8, u8)) {}"), 1);
    assert_eq!(count("FN f(a: &[(u8, u8)], b: impl Fn(u8, u8)) {}"), 0);
    assert_eq!(count("#[cfg(test)]\nmod tests {\n  FN f(a: (A, B)) {}"), 1);
    assert_eq!(count("impl A {\n  FN f(a: (A, B)) {}"), 1);
    assert_eq!(count("trait T {\n  FN f(a: (A, B));"), 1);
    assert_eq!(count("impl T for A {\n  FN f(a: (A, B)) {}"), 0);
    assert_eq!(count("impl T for A {}\nFN f(a: (A, B)) {}"), 1);
    let others = [
        "cluster/taranis",
        "cluster/taranis/derive",
        "cluster/taranis/fuzz",
        "transport/fuzz",
        "bench/c-driver",
    ];
    let mut found = Vec::new();
    for (file, text) in CRATES.into_iter().chain(others).flat_map(sources) {
        let names = functions_with_tuples(&text).into_iter();
        found.extend(names.map(|name| format!("{name} in {file}")));
    }
    assert_eq!(found, [""; 0]);
}

/// The number of files that a folder may have beside its `mod.rs`, `lib.rs` or `main.rs`.
const FILES_PER_FOLDER: usize = 20;

#[test]
fn no_folder_but_the_protocol_has_more_than_twenty_files() {
    let mut counts = BTreeMap::<String, usize>::new();
    for (name, _) in CRATES.into_iter().flat_map(sources) {
        let (folder, file) = name.rsplit_once('/').unwrap();
        let is_root = ["mod.rs", "lib.rs", "main.rs"].contains(&file);
        if name.contains("/src/") && !is_root && !name.starts_with(PROTOCOL) {
            *counts.entry(folder.to_owned()).or_default() += 1;
        }
    }
    assert!(counts.len() > 50, "{counts:?}");
    counts.retain(|_, count| *count > FILES_PER_FOLDER);
    assert_eq!(counts, BTreeMap::new());
}

/// Returns the files of the consensus module, without its tests.
pub(crate) fn module_sources() -> Vec<(String, String)> {
    let mut all = sources("cluster");
    all.retain(|(name, _)| name.starts_with("cluster/src/module/") && !name.contains("tests"));
    all
}

/// The number of components that may change one resource.
const WRITERS_PER_RESOURCE: usize = 10;
/// The resources that only take what a component sends.
const SINKS: [&str; 2] = ["faults", "outbox"];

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

#[test]
fn a_resource_has_no_field_that_is_open_beyond_its_own_folder() {
    let texts = sources("cluster");
    let list = &texts
        .iter()
        .find(|it| it.0.ends_with("module/component.rs"))
        .unwrap()
        .1;
    let list = list
        .split("\nresources! {")
        .nth(1)
        .unwrap()
        .split("\n}")
        .next()
        .unwrap();
    // Components only read the settings and the member's entry.
    let is_data = |name: &&str| ["ModuleContext", "Member"].contains(name);
    let types = list
        .lines()
        .filter_map(|it| it.strip_suffix(',')?.split(": ").nth(1));
    let mut checked = 0;
    for name in types.filter(|it| !is_data(it)) {
        let homes = texts
            .iter()
            .filter(|it| it.0.contains("/module/") || it.0.contains("/archive_ops/"));
        for (file, text) in homes {
            let Some((_, rest)) = text.split_once(&format!("struct {name} {{")) else {
                continue;
            };
            let is_nested = file.matches('/').count() > 3 && !file.ends_with("/mod.rs");
            let fields = rest.split("\n}").next().unwrap().lines();
            let mut open =
                fields.filter(|it| it.starts_with("    pub ") || it.starts_with("    pub("));
            assert!(
                open.all(|it| is_nested && it.contains("pub(super)")),
                "{name} in {file}"
            );
            checked += 1;
        }
    }
    assert!(checked > 15, "{checked}");
}

#[test]
fn one_file_of_the_cluster_asks_an_archive_to_delete() {
    let requests = [
        ".purge_recording(",
        ".purge_segments(",
        ".truncate_recording(",
        ".delete_detached_segments(",
    ];
    let mut files = sources("cluster");
    files.retain(|(name, text)| {
        name.starts_with("cluster/src/")
            && !is_test_code(name)
            && requests.iter().any(|it| text.contains(it))
    });
    let names: Vec<_> = files.iter().map(|(name, _)| name).collect();
    assert_eq!(names, ["cluster/src/archive_ops/deletion.rs"]);
}
