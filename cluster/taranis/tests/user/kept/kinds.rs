//! Checks that the directories in format 8 together have every kind of file that Taranis adds to Aeron's.

use std::{fs, path::Path};

use taranis_runtime::testing::{FreshDir, kept};

/// The names of the files that say nothing while they are empty. `*` stands for any text.
const WITH_CONTENT: [&str; 35] = [
    // A member
    "node-state.dat.copy",
    "recording.log.copy",
    "cluster-identity.txt",
    "member-*.identity",
    "member-ids.txt",
    "roster.dat",
    "roster.dat.former",
    "awaited-voters.txt",
    "clean-stop.dat",
    "missing-data.dat",
    "healing.dat",
    "garbage.dat",
    "*.kept-1",
    "checkpoints.dat",
    "checkpoints.dat.bak",
    "recording.log.bak",
    "known-backups.txt",
    "*.txt.new",
    "*.dat.tmp",
    // A backup
    "backup-members.txt",
    "backup-diverged.txt",
    "recording.log.former-*",
    // An archive
    "*-0.sum",
    "*.sum.new",
    "void.sum",
    "*.next",
    "*.rec.del",
    "cut-*.dat",
    "cut-unfinished.tmp",
    "archive-recorded.dat",
    "archive-run.dat",
    "archive-scrub.dat",
    // Any directory
    "taranis.lock",
    "write-back-errors.log",
    // A gateway
    "*.id",
];
/// The names of the files that are always empty.
const NOTES: [&str; 5] = [
    "mapped-recording.note",
    "unverified-*",
    "computed-*",
    "migrating-*.note",
    "migrated.note",
];

/// Adds the names and the lengths of the files below a directory.
fn collect(directory: &Path, files: &mut Vec<(String, u64)>) {
    for entry in fs::read_dir(directory).unwrap().map(Result::unwrap) {
        let metadata = entry.metadata().unwrap();
        if metadata.is_dir() {
            collect(&entry.path(), files);
        } else {
            files.push((entry.file_name().into_string().unwrap(), metadata.len()));
        }
    }
}

fn matches(pattern: &str, name: &str) -> bool {
    match pattern.split_once('*') {
        Some((start, end)) => name.starts_with(start) && name.ends_with(end),
        None => name == pattern,
    }
}

#[test]
fn the_directories_of_8ae8805c_have_every_kind_of_file() {
    let (root, mut files) = (
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."),
        Vec::new(),
    );
    for kind in ["cluster", "archive"] {
        let pattern = format!("0.2.0-8ae8805c*.{kind}");
        for entry in fs::read_dir(root.join(kind).join("tests/kept")).unwrap() {
            let entry = entry.unwrap();
            if matches(&pattern, entry.file_name().to_str().unwrap()) {
                let unpacked = FreshDir::on_disk("kept-kinds");
                kept::unpack(&fs::read(entry.path()).unwrap(), unpacked.path()).unwrap();
                collect(unpacked.path(), &mut files);
            }
        }
    }
    let has = |pattern, least| {
        (files.iter()).any(|(name, length)| matches(pattern, name) && *length >= least)
    };
    let with_content = WITH_CONTENT.into_iter().filter(|it| !has(*it, 1));
    let missing = with_content.chain(NOTES.into_iter().filter(|it| !has(*it, 0)));
    assert_eq!(Vec::from_iter(missing), [""; 0]);
}
