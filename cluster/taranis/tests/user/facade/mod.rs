//! Tests that the crate exports its items by name, so that a change of an inner crate adds nothing to the API.

mod shown;

use std::{fs, path::Path};

/// The functions that are re-exported. Any other name in lower case counts as a module or a crate.
const FUNCTIONS: [&str; 12] = [
    "allowed_cores",
    "client_of",
    "decode",
    "encode",
    "endpoints_from_env",
    "from_stored",
    "pin_current_thread",
    "resume_gateway",
    "run_member",
    "service_test",
    "system_environment",
    "write_stored",
];

/// Returns the globs, modules and crates that a text re-exports.
fn whole_exports(text: &str) -> Vec<String> {
    let lines = text.lines().map(|line| line.split("//").next().unwrap());
    let code = lines.collect::<Vec<_>>().join(" ");
    let code = code.replace("pub extern crate ", "pub use ");
    let lists = code.split("pub use ").skip(1);
    let paths = lists.flat_map(|rest| rest.split(';').next().unwrap().split([',', '{', '}']));
    paths
        .map(|path| path.split(" as ").next().unwrap())
        .map(|path| path.rsplit("::").next().unwrap().trim())
        .filter(|name| name.starts_with(|first: char| !first.is_uppercase()))
        .filter(|name| !FUNCTIONS.contains(name))
        .map(str::to_owned)
        .collect()
}

/// Returns the same for all files below a folder, each with its file.
fn whole_exports_below(folder: &Path) -> Vec<String> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(whole_exports_below(&path));
        } else {
            let names = whole_exports(&fs::read_to_string(&path).unwrap());
            found.extend(names.iter().map(|it| format!("{}: {it}", path.display())));
        }
    }
    found
}

#[test]
fn globs_modules_and_crates_are_told_from_items() {
    for (text, expected) in [
        ("pub use inner::{Type, a::{B, MAX},\n run_member,\n};", ""),
        ("use inner::*; // pub use inner::*;", ""),
        ("pub use inner::client::*;", "*"),
        ("pub use inner::{\n    Type,\n    client::*,\n};", "*"),
        ("pub use inner::{node, Type, a::{B, pin}};", "node pin"),
        ("pub use inner::config::{self, Bytes};", "self"),
        ("pub use inner::{context as Storage};", "context"),
        ("pub use inner;", "inner"),
        ("pub extern crate inner as runtime;", "inner"),
    ] {
        assert_eq!(whole_exports(text).join(" "), expected, "{text}");
    }
}

#[test]
fn the_crate_re_exports_no_glob_module_or_crate() {
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    assert_eq!(whole_exports_below(&sources), [""; 0]);
}
