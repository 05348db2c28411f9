//! Rules for the layers of the cluster, of its consensus module and of the archive's conductor.

use crate::{
    sources,
    structure::{elements, module_sources},
};

/// Returns the paths at the start of `text`, which may contain lists in braces.
fn paths(text: &str) -> Vec<Vec<&str>> {
    let text = text.trim_start();
    if let Some(rest) = text.strip_prefix('{') {
        let mut depth = 1;
        let end = rest.find(|c| {
            depth += i32::from(c == '{') - i32::from(c == '}');
            depth == 0
        });
        let list = elements(&rest[..end.unwrap()]);
        return list.into_iter().flat_map(paths).collect();
    }
    let end = text.find(|c: char| !c.is_alphanumeric() && !"_*".contains(c));
    let (name, rest) = text.split_at(end.unwrap_or(text.len()));
    let mut all = rest
        .strip_prefix("::")
        .map_or_else(|| vec![Vec::new()], paths);
    all.iter_mut().for_each(|path| path.insert(0, name));
    all
}

/// Returns the path in its crate of the file or folder `name` in a crate's `src`.
fn path_of(name: &str) -> Vec<&str> {
    let name = name.trim_end_matches("/mod.rs").trim_end_matches(".rs");
    name.split('/').skip(2).collect()
}

/// Returns the paths that a file names with `crate` or `super`, from the root of its crate.
fn used_paths<'a>(name: &'a str, code: &'a str) -> Vec<Vec<&'a str>> {
    let starts = ["crate::", "super::"].map(|root| code.match_indices(root));
    let starts = starts.into_iter().flatten().map(|it| it.0);
    let starts = starts.filter(|at| !code[..*at].ends_with("::"));
    let resolve = |written: Vec<&'a str>| {
        let mut path = path_of(name);
        for step in written {
            match step {
                "crate" => path.clear(),
                "super" => path.truncate(path.len() - 1),
                _ => path.push(step),
            }
        }
        path
    };
    starts
        .flat_map(|at| paths(&code[at..]))
        .map(resolve)
        .collect()
}

/// Returns the parts in the second column of the table in a module's documentation.
fn listed_parts(text: &str) -> Vec<&str> {
    let rows = text.lines().filter_map(|it| it.strip_prefix("//! |"));
    let cells = rows.filter_map(|row| row.split('|').nth(1));
    cells
        .flat_map(|it| it.split('`').skip(1).step_by(2))
        .collect()
}

/// Returns what the file `name` uses of `folder`, other than its own part and the `parts` before that.
/// The folder's `mod.rs` is above all parts, so an item that it re-exports counts too.
fn uses_of_later_parts(folder: &str, parts: &[&str], name: &str, text: &str) -> Vec<String> {
    let (folder, own) = (path_of(folder), path_of(name));
    let Some(&[part, ..]) = own.strip_prefix(&folder[..]) else {
        return Vec::new();
    };
    let Some(level) = parts.iter().position(|it| *it == part) else {
        return vec![format!("{part} is not in the table")];
    };
    let product = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
    // An inner module's `use super::*` names only its own file.
    let lines = product.lines().filter(|it| !it.ends_with(" use super::*;"));
    let code: Vec<_> = lines.map(|it| it.split("//").next().unwrap()).collect();
    let code = code.join("\n");
    let used = used_paths(name, &code);
    let used = used
        .iter()
        .filter_map(|it| it.strip_prefix(&folder[..])?.first());
    let later = used.filter(|it| !parts[..=level].contains(it));
    later.map(|used| format!("{name} uses {used}")).collect()
}

/// The folders of `cluster/src`. Each may use only those before it.
const LAYERS: [&str; 16] = [
    "consensus",
    "storage",
    "timings",
    "archive_ops",
    "client",
    "service",
    "module",
    "backup",
    "admin",
    "node",
    "connection",
    "replay",
    "testing",
    "program",
    "demo",
    "cli",
];

/// Returns what the file `name` in `cluster/src` uses of later layers. Its tests may use anything.
/// So may a `pub use`, which only gives an item its public path.
fn uses_of_later_layers(name: &str, text: &str) -> Vec<String> {
    let place = name.split_once('/');
    if place.is_none_or(|(layer, rest)| {
        layer == "bin" || LAYERS.contains(&layer) && rest.contains("tests")
    }) {
        return Vec::new();
    }
    let text = text
        .replace("pub use crate::", "")
        .replace("pub use super::", "");
    let parts = [&["NOTICE"], &LAYERS[..]].concat();
    uses_of_later_parts("cluster/src", &parts, &format!("cluster/src/{name}"), &text)
}

#[test]
fn a_layer_of_the_cluster_uses_only_those_before_it() {
    let count = |name, text| uses_of_later_layers(name, text).len();
    assert_eq!(
        count("client/a.rs", "use crate::{storage::{a, b}, node::C};"),
        1
    );
    assert_eq!(
        count("client/mod.rs", "super::module::f(crate::protocol::A)"),
        2
    );
    assert_eq!(
        count("client/a.rs", "use super::node; pub use crate::cli::A;"),
        0
    );
    assert_eq!(count("connection/a.rs", "use crate::node::A;"), 0);
    assert_eq!(count("node/a.rs", "use crate::connection::A;"), 1);
    assert_eq!(count("extra/mod.rs", ""), 1);
    let found: Vec<_> = sources("cluster")
        .iter()
        .filter_map(|(name, text)| Some((name.strip_prefix("cluster/src/")?, text)))
        .flat_map(|(name, text)| uses_of_later_layers(name, text))
        .collect();
    assert_eq!(found, [""; 0]);
}

#[test]
fn the_rest_of_the_archive_does_not_use_its_conductor() {
    let mut files = sources("archive");
    let is_above = |name: &str| name.starts_with("conductor/") || name == "lib.rs";
    files.retain(|(name, _)| {
        name.strip_prefix("archive/src/")
            .is_some_and(|it| !is_above(it))
    });
    assert!(files.len() > 10, "{}", files.len());
    files.retain(|(_, text)| text.contains("conductor::"));
    assert_eq!(files.iter().map(|it| &it.0).collect::<Vec<_>>(), [""; 0]);
}

#[test]
fn a_layer_of_the_archives_conductor_uses_only_those_before_it() {
    const CONDUCTOR: &str = "archive/src/conductor";
    let all = sources("archive");
    let root = all.iter().find(|it| it.0 == format!("{CONDUCTOR}/mod.rs"));
    let layers = listed_parts(&root.unwrap().1);
    let uses = |name: &str, text: &str| {
        uses_of_later_parts(CONDUCTOR, &layers, &format!("{CONDUCTOR}/{name}"), text)
    };
    let count = |name, text| uses(name, text).len();
    assert_eq!(count("sessions.rs", "use super::{setup::A, store::B};"), 1);
    assert_eq!(count("segments/mod.rs", "pub use super::recordings::A;"), 1);
    assert_eq!(
        count("segments/a.rs", "use crate::{conductor::core::A};"),
        1
    );
    assert_eq!(count("segments/a.rs", "super::super::core::f(super::B)"), 1);
    assert_eq!(count("counters.rs", "use super::ArchiveSetup;"), 1);
    assert_eq!(count("extra.rs", ""), 1);
    let files: Vec<_> = all
        .iter()
        .filter_map(|(name, text)| Some((name.strip_prefix("archive/src/conductor/")?, text)))
        .filter(|(name, _)| *name != "mod.rs")
        .collect();
    assert!(files.len() > layers.len(), "{}", files.len());
    let found: Vec<_> = files
        .iter()
        .flat_map(|(name, text)| uses(name, text))
        .collect();
    assert_eq!(found, [""; 0]);
}

#[test]
fn a_part_of_the_consensus_module_uses_only_those_before_it() {
    const MODULE: &str = "cluster/src/module";
    let parts = listed_parts("//! | Low | `a`, `b` | Not `x` |\n//! | | `c` | |");
    let count = |name: &str, text| {
        uses_of_later_parts(MODULE, &parts, &format!("{MODULE}/{name}"), text).len()
    };
    assert_eq!(count("b.rs", "use super::{a::{A, B}, c::C};"), 1);
    assert_eq!(
        count(
            "b/mod.rs",
            "pub use crate::{c::C, module::{b, c::{self, C}}};"
        ),
        2
    );
    assert_eq!(count("a/x.rs", "use super::c; super::super::b::f();"), 1);
    assert_eq!(count("c.rs", "use crate::module::Exported;"), 1);
    assert_eq!(count("c.rs", "use super::*;"), 1);
    assert_eq!(
        count("a.rs", "pub(in crate::module) fn f() {} // super::b"),
        0
    );
    assert_eq!(count("x.rs", ""), 1);
    let texts = module_sources();
    for folder in [MODULE.to_owned(), format!("{MODULE}/components")] {
        let root = texts.iter().find(|it| it.0 == format!("{folder}/mod.rs"));
        let parts = listed_parts(&root.unwrap().1);
        let found = texts
            .iter()
            .flat_map(|(name, text)| uses_of_later_parts(&folder, &parts, name, text));
        assert_eq!(found.collect::<Vec<_>>(), [""; 0]);
    }
}
