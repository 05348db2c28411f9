//! Tests that a type which could lose a value or differ between members does not compile, and that the error names
//! the field and a remedy.

use std::{
    cmp::Reverse,
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

use taranis_runtime::testing::FreshDir;

/// Each item, the part of its source that the error must point to, and two texts that it must have.
const CASES: [(&str, &str, [&str; 2]); 21] = [
    (
        "#[derive(Data)] struct Bids(std::collections::HashMap<u8, u8>);",
        "std::collections",
        ["`taranis::typed::Lookup`", "`BTreeMap`"],
    ),
    (
        "type Set = std::collections::HashSet<u8>; #[derive(Data)] struct Bids(#[data(skip)] Set);",
        "Set)",
        [
            "a hash table cannot be replicated",
            "`taranis::typed::Lookup`",
        ],
    ),
    (
        "use std::collections::HashMap; #[derive(Data)] struct Bids(#[data(skip)] Option<(u8, HashMap<u8, u8>)>);",
        "HashMap<",
        ["a hash table cannot be replicated", "`BTreeMap`"],
    ),
    (
        "#[derive(Clone, PartialEq, Data)] #[data(via = u8)] struct Bids(std::collections::HashMap<u8, u8>); impl From<Bids> for u8 { fn from(_: Bids) -> u8 { 0 } } impl From<u8> for Bids { fn from(_: u8) -> Self { todo!() } }",
        "std::collections",
        ["a hash table cannot be replicated", "`BTreeMap`"],
    ),
    (
        "#[derive(Clone)] struct Own; #[derive(Data)] struct Book(#[data(via = u8)] Own); impl From<Own> for u8 { fn from(_: Own) -> u8 { 0 } } impl From<u8> for Own { fn from(_: u8) -> Own { Own } }",
        "Own);",
        ["PartialEq", "write_stored"],
    ),
    (
        "fn send<S: taranis::typed::Service>(context: &mut taranis::typed::Context<'_, '_, S>) { context.session().unwrap().send(context, b\"a fill\"); }",
        "context, b",
        ["mismatched types", "Cluster"],
    ),
    (
        "struct Slab; #[derive(Data)] struct Book { orders: Vec<Slab> }",
        "Vec<Slab>",
        ["`Slab` cannot be replicated", "use a map and a counter"],
    ),
    (
        "#[derive(Data)] struct Cache { hits: std::sync::Arc<std::sync::Mutex<u32>> }",
        "std::sync::Arc",
        ["Mutex<u32>` cannot be replicated", "#[data(skip)]"],
    ),
    (
        "#[derive(Data)] enum Event { At(u8, std::time::Instant) }",
        "std::time::Instant",
        ["Instant` cannot be replicated", "store `context.time()`"],
    ),
    (
        "#[derive(Data)] struct Trade { #[serde(default, skip_serializing_if = \"is_zero\")] fee: u32 }",
        "skip_serializing_if",
        [
            "`Trade.fee` has #[serde(skip_serializing_if)]",
            "use an Option",
        ],
    ),
    (
        "#[derive(Data)] struct Prices { #[serde(with = \"as_texts\")] all: Vec<u32> }",
        "with =",
        [
            "`Prices.all` has #[serde(with)]",
            "#[data(via = Type)] on the field to store it as that type, which must be a wrapper",
        ],
    ),
    (
        "struct Decimal; #[derive(Data)] struct Money(#[serde(with = \"rust_decimal::serde::str\")] Decimal);",
        "with =",
        ["`Money.0` has #[serde(with)]", "use no attribute"],
    ),
    (
        "#[derive(Data)] struct Index(u8, #[serde(skip)] u32);",
        "skip)",
        ["`Index.1` has #[serde(skip)]", "#[data(skip)]"],
    ),
    (
        "#[derive(Data)] enum Side { #[serde(skip)] Draft, Buy }",
        "skip)",
        [
            "`Side::Draft` has #[serde(skip)]",
            "an enum without this variant",
        ],
    ),
    (
        "#[derive(Data)] #[serde(from = \"u8\")] struct Even(u8);",
        "from =",
        [
            "`Even` has #[serde(from)]",
            "conversions in both directions to store it as that type, #[data(rebuild = function)]",
        ],
    ),
    (
        "#[derive(Data)] enum Reply { #[data(skip)] Internal }",
        "skip)",
        [
            "`Reply::Internal` cannot have the option `skip`",
            "expected `other`",
        ],
    ),
    (
        "#[derive(Data)] struct Order { #[data(flatten)] rest: u8 }",
        "flatten",
        [
            "`Order.rest` cannot have the option `flatten`",
            "expected `via = Type`",
        ],
    ),
    (
        "#[derive(Data)] enum Kind { #[data(other)] Unknown, Known }",
        "Unknown",
        [
            "`Kind::Unknown` cannot be `other`",
            "expected the last variant",
        ],
    ),
    (
        "#[derive(Data)] #[data(transparent)] struct Pair(u8, u8);",
        "Pair",
        ["`Pair` cannot be transparent", "one stored field"],
    ),
    (
        "#[derive(Data)] struct Narrow { #[data(via = u8)] wide: u32 }",
        "u32",
        ["`u8: From<u32>` is not satisfied", "Into<u8>"],
    ),
    (
        "#[derive(Data)] union Either { a: u8 }",
        "Either",
        ["`Either` is a union", "use an enum"],
    ),
];

/// Compiles items against a build of the library, and returns the errors.
fn compile(items: &str, library: &Path, dir: &FreshDir) -> Option<String> {
    let source = dir.join("case.rs");
    fs::write(&source, format!("use taranis::typed::Data;\n{items}\n")).unwrap();
    let output = Command::new("rustc")
        .args([
            "--edition=2024",
            "--crate-type=lib",
            "--emit=metadata",
            "-Awarnings",
        ])
        .arg(format!("--out-dir={}", dir.path().display()))
        .arg(format!("--extern=taranis={}", library.display()))
        .arg(format!(
            "-Ldependency={}",
            library.parent().unwrap().display()
        ))
        .arg(source)
        .output()
        .unwrap();
    (!output.status.success()).then(|| String::from_utf8(output.stderr).unwrap())
}

/// Returns the newest build of the library beside this program in which sound types compile.
fn library(dir: &FreshDir) -> PathBuf {
    let sound = "#[derive(Data)] enum Never {} \
        #[derive(Data)] #[data(bound = \"T: Data\")] struct Ping<T>(T, Vec<Pong<T>>); \
        #[derive(Data)] #[data(bound = \"T: Data\")] struct Pong<T> { r#next: Option<Ping<T>> } \
        fn is_data() { _ = taranis::typed::decode::<(Never, Ping<u8>)>; }";
    let files = fs::read_dir(env::current_exe().unwrap().parent().unwrap()).unwrap();
    let is_library = |path: &PathBuf| {
        let name = path.file_name().unwrap().to_string_lossy();
        name.starts_with("libtaranis-") && name.ends_with(".rlib")
    };
    let mut all: Vec<_> = files
        .map(|it| it.unwrap().path())
        .filter(is_library)
        .collect();
    all.sort_by_key(|it| Reverse(it.metadata().unwrap().modified().unwrap()));
    let found = all.iter().find(|it| compile(sound, it, dir).is_none());
    (found.cloned()).unwrap_or_else(|| panic!("{}", compile(sound, &all[0], dir).unwrap()))
}

#[test]
fn an_unsound_type_does_not_compile_and_its_error_names_the_place_and_a_remedy() {
    let dir = FreshDir::on_disk("typed-compile-errors");
    let library = library(&dir);
    for (items, place, texts) in CASES {
        let errors = compile(items, &library, &dir).unwrap_or_else(|| panic!("{items} compiles"));
        let column = items.rfind(place).unwrap() + 1;
        let first = errors.lines().find(|it| it.contains("--> ")).unwrap();
        assert!(first.ends_with(&format!("case.rs:2:{column}")), "{errors}");
        assert!(texts.iter().all(|it| errors.contains(it)), "{errors}");
    }
}
