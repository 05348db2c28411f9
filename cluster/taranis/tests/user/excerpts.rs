//! Tests that every Rust block in the README and the manual is an excerpt of compiled code.

use std::{
    fs,
    path::{Path, PathBuf},
};

/// The line with which a block marks code that it leaves out.
const GAP: &str = "// ...";

/// Returns the lines of a text without their indentation, and without the empty ones.
fn code_lines(text: &str) -> Vec<&str> {
    let lines = text.lines().map(str::trim);
    lines.filter(|line| !line.is_empty()).collect()
}

/// Returns the lines of each Rust block in a page, including blocks such as `rust,ignore`.
fn rust_blocks(page: &str) -> Vec<Vec<&str>> {
    let mut lines = code_lines(page).into_iter();
    let mut blocks = Vec::new();
    while lines.any(|line| line.starts_with("```rust")) {
        blocks.push(lines.by_ref().take_while(|line| *line != "```").collect());
    }
    blocks
}

/// Returns whether the parts between a block's gaps occur in `source`, in the same order.
fn is_excerpt(block: &[&str], source: &str) -> bool {
    let lines = code_lines(source);
    let mut rest = lines.as_slice();
    let parts = block.split(|line| *line == GAP);
    for part in parts.filter(|part| !part.is_empty()) {
        let Some(start) = rest.windows(part.len()).position(|window| window == part) else {
            return false;
        };
        rest = &rest[start + part.len()..];
    }
    true
}

/// Returns the files in a folder that have the given extension.
fn files(folder: &Path, extension: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).unwrap();
    let paths = entries.map(|entry| entry.unwrap().path());
    paths
        .filter(|path| path.extension().is_some_and(|it| it == extension))
        .collect()
}

#[test]
fn a_block_that_is_not_in_the_source_is_not_an_excerpt() {
    let source = "fn main() {\n    one();\n\n    two();\n    three();\n}\n";
    for (code, expected) in [
        ("one();\ntwo();", true),
        ("one();\n// ...\nthree();", true),
        ("made_up();", false),
        ("one();\nthree();", false),
        ("three();\n// ...\none();", false),
        ("one();\n// ...\nmade_up();", false),
    ] {
        let page = format!("```sh\nls\n```\n\n  ```rust,ignore\n{code}\n  ```\nText.\n");
        let blocks = rust_blocks(&page);
        assert_eq!(blocks.len(), 1, "{code}");
        assert_eq!(is_excerpt(&blocks[0], source), expected, "{code}");
    }
}

#[test]
fn every_rust_block_is_an_excerpt_of_compiled_code() {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut sources = files(&package.join("examples"), "rs");
    for folder in ["tutorial", "exchange", "ledger", "venue"] {
        sources.extend(files(&package.join("examples").join(folder), "rs"));
    }
    sources.push(package.join("tests/user/typed/changed_types.rs"));
    sources.push(package.join("tests/user/snippets.rs"));
    let sources: Vec<_> = sources
        .iter()
        .map(|path| fs::read_to_string(path).unwrap())
        .collect();

    let mut pages = files(&package.join("../../docs"), "md");
    pages.push(package.join("../../README.md"));
    let mut count = 0;
    for page in pages {
        let text = fs::read_to_string(&page).unwrap();
        for block in rust_blocks(&text) {
            assert!(
                sources.iter().any(|source| is_excerpt(&block, source)),
                "{}: this block is in no example, and not in tests/user/snippets.rs:\n{}",
                page.display(),
                block.join("\n")
            );
            count += 1;
        }
    }
    assert!(count > 10, "{count} blocks");
}
