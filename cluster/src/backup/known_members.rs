//! The members that a backup node has learned from a cluster with a roster. With them, the node finds the cluster
//! after its configured members have been replaced, and a restored cluster knows its voters.
//!
//! `backup-members.txt` has a line for each: the entry of a voter, or else the consensus endpoint. The last line is
//! a checksum.

use std::{io, path::Path};

use taranis_runtime::io::Disk;

use crate::{
    consensus::members::{Member, Members, is_endpoint},
    storage::{
        damage,
        file_writer::{FileWriter, WriteStep},
        whole_file::read_existing,
    },
};

const FILE_NAME: &str = "backup-members.txt";

/// One line of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Known {
    Voter(Member),
    Other(String),
}

impl Known {
    fn endpoint(&self) -> &String {
        match self {
            Self::Voter(member) => &member.consensus,
            Self::Other(endpoint) => endpoint,
        }
    }

    fn line(&self) -> String {
        match self {
            Self::Voter(member) => member.show() + "\n",
            Self::Other(endpoint) => format!("{endpoint}\n"),
        }
    }
}

/// Returns the voters that a backup has stored in its cluster directory.
pub(crate) fn voters_in(disk: &dyn Disk, directory: &Path) -> Vec<Member> {
    let voter = |known| match known {
        Known::Voter(member) => Some(member),
        Known::Other(_) => None,
    };
    let all = KnownMembers::open(disk, directory).members;
    all.into_iter().filter_map(voter).collect()
}

/// Returns the name and the content of a file with these voters.
pub(crate) fn file_of(voters: &[Member]) -> (String, Vec<u8>) {
    let all: Vec<_> = voters.iter().cloned().map(Known::Voter).collect();
    (FILE_NAME.to_owned(), encode(&all))
}

/// The last list of members that the node has received.
#[derive(Debug)]
pub(super) struct KnownMembers {
    members: Vec<Known>,
    pub(super) writer: FileWriter<()>,
}

impl KnownMembers {
    /// Reads the file. A damaged one only causes a warning, because the configured members may
    /// suffice, and their first response replaces it.
    pub(super) fn open(disk: &dyn Disk, directory: &Path) -> Self {
        let path = directory.join(FILE_NAME);
        let members = match read_existing(disk, &path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            Err(error) => Err(error.to_string()),
            Ok(bytes) => damage::before_line(&bytes)
                .ok_or_else(|| "its checksum does not match".to_owned())
                .and_then(decode),
        };
        let members = members.inspect_err(|why| {
            tracing::warn!("{}: {why}; the file is ignored", path.display());
        });
        Self {
            members: members.unwrap_or_default(),
            writer: FileWriter::new(directory.to_owned(), FILE_NAME),
        }
    }

    /// Returns all endpoints to query: the configured ones that are members, then the other
    /// members, then the remaining configured ones.
    pub(super) fn merged_with(&self, configured: &[String]) -> Vec<String> {
        let endpoints = self.members.iter().map(Known::endpoint);
        let is_member = |it: &&String| endpoints.clone().any(|known| known == *it);
        let (members, rest): (Vec<_>, Vec<_>) = configured.iter().partition(is_member);
        let learned = endpoints.filter(|it| !configured.contains(it));
        (members.into_iter().chain(learned).chain(rest).cloned()).collect()
    }

    /// Replaces the members, and returns whether they have changed.
    pub(super) fn replace(&mut self, members: Vec<Known>) -> bool {
        if members == self.members {
            return false;
        }
        let image = encode(&members);
        self.writer.stage([WriteStep::Replace { image }], None);
        self.members = members;
        true
    }
}

fn encode(members: &[Known]) -> Vec<u8> {
    damage::with_line(&String::from_iter(members.iter().map(Known::line))).into_bytes()
}

fn decode(bytes: &[u8]) -> Result<Vec<Known>, String> {
    let known = |line: &str| {
        let voter = line
            .parse::<Members>()
            .ok()
            .and_then(|it| it.iter().next().cloned());
        let other = || is_endpoint(line).then(|| Known::Other(line.to_owned()));
        let invalid = || {
            format!(
                "`{}` is invalid; expected a member or host:port",
                line.escape_debug()
            )
        };
        voter.map(Known::Voter).or_else(other).ok_or_else(invalid)
    };
    String::from_utf8_lossy(bytes).lines().map(known).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::damage_tests::{damaged, directory, disk_with};

    #[test]
    fn a_damaged_file_is_ignored() {
        let read = |file: &[u8]| KnownMembers::open(&disk_with(FILE_NAME, file), directory());
        let file = damage::with_line("a:1\n7,b:1,b:2,b:3,b:0,b:5\n").into_bytes();
        assert_eq!(read(&file).merged_with(&[]), ["a:1", "b:2"]);
        let voters = voters_in(&disk_with(FILE_NAME, &file), directory());
        assert_eq!(Vec::from_iter(voters.iter().map(|it| it.id)), [7]);
        assert!(damaged(&file).all(|it| read(&it).members.is_empty()));
    }

    #[test]
    fn configured_members_come_first_and_former_ones_last() {
        let mut known = KnownMembers::open(&disk_with("other", &[]), directory());
        let configured = ["gone:1", "kept:1"].map(str::to_owned);
        assert_eq!(known.merged_with(&configured), configured);
        assert!(known.replace(decode(b"new:1\nkept:1\n").unwrap()));
        let merged = known.merged_with(&configured);
        assert_eq!(merged, ["kept:1", "new:1", "gone:1"]);
        assert!(decode(b"a:1\nb\n").unwrap_err().contains("`b`"));
    }
}
