//! Rules for names: their words, and how many are public.

use crate::{CRATES, sources};

/// Words that stand where Aeron, Raft or Linux has a term, such as request, report or refusal.
const PRIVATE_WORDS: [&str; 12] = [
    "asked",
    "told",
    "said",
    "ways",
    "strangers",
    "objection",
    "chores",
    "patience",
    "bells",
    "errand",
    "ladder",
    "vitals",
];

/// Returns the names with a private word that a text declares as variables, fields, parameters,
/// functions, constants or types. Public items are not checked.
fn private_names(text: &str) -> Vec<&str> {
    let mut found = Vec::new();
    for line in text.lines().map(str::trim_start) {
        let code = line.split(['"', '/']).next().unwrap();
        let is_name = |c: char| c.is_alphanumeric() || c == '_';
        let names: Vec<_> = code
            .split(|c| !is_name(c))
            .filter(|it| !it.is_empty())
            .collect();
        for (at, name) in names.iter().enumerate() {
            let keyword = at.checked_sub(1).map_or("", |before| names[before]);
            let is_declared = ["let", "mut", "const", "struct", "enum"].contains(&keyword)
                || code.contains(&format!("{name}: "))
                || keyword == "fn" && !code.contains(&format!("{name}() {{"));
            let lower = name.to_lowercase();
            if is_declared
                && !line.starts_with("pub ")
                && lower.split('_').any(|it| PRIVATE_WORDS.contains(&it))
            {
                found.push(*name);
            }
        }
    }
    found
}

#[test]
fn private_names_use_the_words_of_the_field() {
    let text = "let told = 1;\nfn f(asked_ns: i64) {}\npub fn said(x: u8) {}\n// we are told: no";
    assert_eq!(private_names(text), ["told", "asked_ns"]);
    for (name, text) in CRATES.into_iter().flat_map(sources) {
        assert!(
            name.contains("/house_rules/") || private_names(&text).is_empty(),
            "{name}: {:?}",
            private_names(&text)
        );
    }
}

/// The most items that the libraries may declare as `pub`, with the methods of public traits. Lower
/// it when you remove some.
const PUBLIC_ITEMS_MAX: usize = 3_389;

fn public_items(text: &str) -> usize {
    let kinds = [
        "fn", "const", "struct", "enum", "trait", "type", "static", "unsafe",
    ];
    let mut is_in_trait = false;
    let is_item = |line: &&str| {
        let is_end = line.ends_with('}') && !line.starts_with(' ');
        is_in_trait = (is_in_trait || line.starts_with("pub trait ")) && !is_end;
        let rest = line.trim_start().strip_prefix("pub ");
        rest.is_some_and(|rest| kinds.contains(&rest.split(' ').next().unwrap()))
            || is_in_trait && line.starts_with("    fn ")
    };
    text.lines().filter(is_item).count()
}

#[test]
fn the_number_of_public_items_grows_only_on_purpose() {
    let text = "pub trait A {\n    fn a();\n}\npub trait B {}\nimpl A for C {\n    fn a() {}\n}";
    assert_eq!(public_items(text), 3);
    let all = CRATES.into_iter().flat_map(sources);
    let libraries = all.filter(|(name, _)| name.contains("/src/") && !name.contains("/bin/"));
    let count: usize = libraries.map(|(_, text)| public_items(&text)).sum();
    assert!(
        count <= PUBLIC_ITEMS_MAX,
        "there are {count} public items; raise PUBLIC_ITEMS_MAX only if users need the new ones"
    );
}
