//! The rules that files are created through `io::permissions`, which closes them to other users, and read
//! through `io::whole_file`, which limits their length.

use crate::sources;

const PRODUCT: [&str; 5] = [
    "runtime",
    "transport",
    "archive",
    "cluster",
    "cluster/taranis",
];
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
    let is_product =
        |name: &str| name.contains("/src/") && !EXCEPTIONS.iter().any(|it| name.contains(it));
    let found: Vec<_> = (PRODUCT.into_iter().flat_map(sources))
        .filter(|(name, _)| is_product(name))
        .filter_map(|(name, text)| Some(format!("{name}: {}", open_creation(&text)?)))
        .collect();
    assert_eq!(found, [""; 0]);
}

/// The code that reads only files of the kernel or the logs of its own child processes, and what serves only tests.
const UNLIMITED_READERS: [&str; 15] = [
    "/process_watch.rs",
    "/huge_pages.rs",
    "/group/timing.rs",
    "/pin.rs",
    "/probes/page_cache.rs",
    "/uring/probe.rs",
    "/io/setup/mod.rs",
    "/checks/host.rs",
    "/demo/nodes/mod.rs",
    "/local_node.rs",
    "/sim/scenes/",
    "/testing/",
    "/tests.rs",
    "/test_driver.rs",
    "/suggestions.rs",
];

fn reads_without_limit(text: &str) -> bool {
    let product = text.split("\nmod tests {").next().unwrap();
    product.contains("fs::read(") || product.contains("fs::read_to_string(")
}

#[test]
fn no_product_code_reads_a_file_without_a_limit() {
    assert!(reads_without_limit("fs::read_to_string(path)"));
    assert!(!reads_without_limit("\nmod tests { fs::read(path) }"));
    let is_exempt = |name: &str| UNLIMITED_READERS.iter().any(|it| name.contains(it));
    let found: Vec<_> = (PRODUCT.into_iter().flat_map(sources))
        .filter(|(name, text)| {
            name.contains("/src/") && !is_exempt(name) && reads_without_limit(text)
        })
        .map(|(name, _)| name)
        .collect();
    assert_eq!(found, [""; 0]);
}
