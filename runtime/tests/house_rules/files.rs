//! The rule that files are created through `io::permissions`, which closes them to other users.

use crate::sources;

/// What creates a file or a directory with the permissions that the umask leaves.
const OPEN_CREATIONS: [&str; 6] = [
    "fs::write(",
    "fs::create_dir",
    "File::create",
    ".create(true)",
    "TempDir::new",
    "TempDir::with_prefix",
];
/// The code that may use them: the rule's own implementation, what serves only tests, and the commands
/// that install programs and manual pages for all users.
const EXCEPTIONS: [&str; 7] = [
    "/file_owner.rs",
    "/testing/",
    "/tests.rs",
    "/test_driver.rs",
    "/checks/host.rs",
    "/install/file.rs",
    "/manual.rs",
];

fn open_creation(text: &str) -> Option<&'static str> {
    let product = text.split("\nmod tests {").next().unwrap();
    let product = product.replace("MarkFile::", "");
    OPEN_CREATIONS.into_iter().find(|it| product.contains(it))
}

#[test]
fn no_product_code_leaves_the_access_of_other_users_to_the_umask() {
    assert!(open_creation("fs::write(path, bytes)").is_some());
    assert!(open_creation("\nmod tests { fs::write(path, bytes) }").is_none());
    let all = [
        "runtime",
        "transport",
        "archive",
        "cluster",
        "cluster/taranis",
    ];
    let is_product =
        |name: &str| name.contains("/src/") && !EXCEPTIONS.iter().any(|it| name.contains(it));
    let found: Vec<_> = (all.into_iter().flat_map(sources))
        .filter(|(name, _)| is_product(name))
        .filter_map(|(name, text)| Some(format!("{name}: {}", open_creation(&text)?)))
        .collect();
    assert_eq!(found, [""; 0]);
}
