//! The consensus endpoints that a backup node has learned from a cluster with a roster. They are
//! kept in `backup-members.txt`, one on each line, so that the node finds the cluster after its
//! configured members have been replaced. The last line is a checksum.

use std::{io, path::Path};

use taranis_runtime::io::Disk;

use crate::{
    consensus::members::is_endpoint,
    storage::{
        damage,
        file_writer::{FileWriter, Step},
        whole_file::read_existing,
    },
};

const FILE_NAME: &str = "backup-members.txt";

/// The consensus endpoints in the last list of members that the node has received.
#[derive(Debug)]
pub(super) struct KnownMembers {
    endpoints: Vec<String>,
    pub(super) writer: FileWriter<()>,
}

impl KnownMembers {
    /// Reads the file. A damaged one only causes a warning, because the configured members may
    /// suffice, and their first response replaces it.
    pub(super) fn open(disk: &dyn Disk, directory: &Path) -> Self {
        let path = directory.join(FILE_NAME);
        let endpoints = match read_existing(disk, &path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            Err(error) => Err(error.to_string()),
            Ok(bytes) => damage::before_line(&bytes)
                .ok_or_else(|| "its checksum does not match".to_owned())
                .and_then(decode),
        };
        let endpoints = endpoints.inspect_err(|why| {
            tracing::warn!("{}: {why}; the file is ignored", path.display());
        });
        Self {
            endpoints: endpoints.unwrap_or_default(),
            writer: FileWriter::new(directory.to_owned(), FILE_NAME),
        }
    }

    /// Returns all endpoints to query: the configured ones that are members, then the other
    /// members, then the remaining configured ones.
    pub(super) fn merged_with(&self, configured: &[String]) -> Vec<String> {
        let is_member = |it: &&String| self.endpoints.contains(it);
        let (members, rest): (Vec<_>, Vec<_>) = configured.iter().partition(is_member);
        let learned = self.endpoints.iter().filter(|it| !configured.contains(it));
        (members.into_iter().chain(learned).chain(rest).cloned()).collect()
    }

    /// Replaces the endpoints, and returns whether they have changed.
    pub(super) fn replace(&mut self, endpoints: Vec<String>) -> bool {
        if endpoints == self.endpoints {
            return false;
        }
        let image = damage::with_line(&(endpoints.join("\n") + "\n")).into_bytes();
        self.writer.stage([Step::Replace { image }], None);
        self.endpoints = endpoints;
        true
    }
}

fn decode(bytes: &[u8]) -> Result<Vec<String>, String> {
    let text = String::from_utf8_lossy(bytes);
    let endpoint = |line: &str| {
        let invalid = || format!("`{}` is invalid; expected host:port", line.escape_debug());
        (is_endpoint(line).then(|| line.to_owned())).ok_or_else(invalid)
    };
    text.lines().map(endpoint).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::damage_tests::{damaged, directory, disk_with};

    #[test]
    fn a_damaged_file_is_ignored() {
        let read = |file: &[u8]| KnownMembers::open(&disk_with(FILE_NAME, file), directory());
        let file = damage::with_line("a:1\nb:2\n").into_bytes();
        assert_eq!(read(&file).endpoints, ["a:1", "b:2"]);
        assert!(damaged(&file).all(|it| read(&it).endpoints.is_empty()));
    }

    #[test]
    fn configured_members_come_first_and_former_ones_last() {
        let mut known = KnownMembers::open(&disk_with("other", &[]), directory());
        let configured = decode(b"gone:1\nkept:1\n").unwrap();
        assert_eq!(known.merged_with(&configured), configured);
        assert!(known.replace(decode(b"new:1\nkept:1\n").unwrap()));
        let merged = known.merged_with(&configured);
        assert_eq!(merged, ["kept:1", "new:1", "gone:1"]);
        assert!(decode(b"a:1\nb\n").unwrap_err().contains("`b`"));
    }
}
