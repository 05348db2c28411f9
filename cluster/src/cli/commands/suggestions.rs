//! Checks that the commands which messages and alerts suggest are complete.

use std::{
    fs,
    path::{Path, PathBuf},
};

use clap::{Parser as _, error::ErrorKind};

use crate::cli::commands::Command;

/// The values that are tried for a `{placeholder}` or a word in capitals.
const VALUES: [&str; 5] = ["1", "aa", "1,10.0.0.1", "0=10.0.0.1:1", ""];

fn sources(path: &Path) -> Vec<PathBuf> {
    let name = path.file_name().unwrap().to_str().unwrap();
    match fs::read_dir(path) {
        _ if name.contains("test") || ["scenes", "suggestions.rs"].contains(&name) => Vec::new(),
        Ok(entries) => entries
            .flat_map(|it| sources(&it.unwrap().path()))
            .collect(),
        Err(_) => Vec::from_iter(name.ends_with(".rs").then(|| path.to_owned())),
    }
}

/// Returns a file's code without its comments and tests, and with the lines of its strings as they are printed.
fn without_comments(source: &str) -> String {
    let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let lines = code.lines().map(str::trim_start);
    let lines: Vec<_> = lines.filter(|it| !it.starts_with("//")).collect();
    lines.join("\n").replace("\\\n", "").replace("\\n", "\n")
}

/// Returns the words after each `taranis` that is quoted, indented or introduced as a command.
fn commands(text: &str) -> Vec<&str> {
    let starts = [
        "`",
        "sudo ",
        "  ",
        "try: ",
        "run: ",
        "Run ",
        "Example: ",
        "}",
        "} ",
    ];
    let found = text.match_indices("taranis ").filter_map(|(at, name)| {
        let start = starts.iter().find(|it| text[..at].ends_with(**it))?;
        let rest = text[at + name.len()..]
            .split(['`', '\n', '"', '#'])
            .next()?;
        match *start {
            "Run " => rest.split(',').next()?.split(" on ").next(),
            _ => Some(rest),
        }
    });
    // A command whose name is computed cannot be checked.
    let is_computed = |it: &&str| it.starts_with('{') || it.starts_with("cluster {");
    found.filter(|it| !is_computed(it)).collect()
}

/// Returns whether the command parses with some value for each of its placeholders.
fn parses(command: &str) -> bool {
    let is_capitals =
        |word: &&str| word.len() > 1 && word.bytes().all(|it| it.is_ascii_uppercase());
    let in_braces = || Some(&command[command.find('{')?..=command.find('}')?]);
    if let Some(placeholder) = in_braces().or_else(|| command.split(' ').find(is_capitals)) {
        return (VALUES.iter()).any(|value| parses(&command.replacen(placeholder, value, 1)));
    }
    // Quotes keep a word together.
    let parts = command.split('\'').enumerate();
    let words = parts.flat_map(|(at, it)| match at % 2 {
        0 => it.split_whitespace().collect(),
        _ => vec![it],
    });
    let parsed = Command::try_parse_from(["taranis"].into_iter().chain(words));
    (parsed.err()).is_none_or(|it| it.kind() == ErrorKind::DisplayHelp)
}

#[test]
fn every_suggested_command_is_complete() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let crates = "runtime transport archive cluster cluster/taranis".split(' ');
    let mut files: Vec<_> = crates
        .flat_map(|it| sources(&root.join(it).join("src")))
        .collect();
    files.push(root.join("cluster/deploy/monitoring/alerts.yml"));
    let (mut count, mut incomplete) = (0, Vec::new());
    for file in files {
        let text = without_comments(&fs::read_to_string(&file).unwrap());
        for command in commands(&text) {
            count += 1;
            // A sentence, a pipe or a redirection may follow the command.
            let ends = [", ", " | ", " > "].map(|it| command.find(it).unwrap_or(command.len()));
            let command = &command[..ends.into_iter().min().unwrap()];
            if !parses(command) {
                incomplete.push(format!("{}: taranis {command}", file.display()));
            }
        }
    }
    assert!(count > 80, "only {count} commands were found");
    assert!(incomplete.is_empty(), "{incomplete:#?}");
}
