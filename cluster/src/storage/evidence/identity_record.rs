//! A file with the cluster's identity outside the data directories, which outlasts the loss of their
//! disk (09 §19.4 A and K 12). A static member that has it knows that its data is missing. A node with a
//! roster founds no cluster, unless the copy proposes that very one.
//!
//! Several members and clusters may share the record's directory. A member writes only the file with its own
//! id and consensus endpoint. A further line `directory=` has the CRC-32 of the path of its `cluster.dir`.

use std::{
    io::ErrorKind,
    path::{Path, PathBuf},
};

use taranis_runtime::io::{BlockingOps, Completion, Disk, FileOps};

use crate::consensus::{
    identity::{Claim, Identity},
    members::Member,
};
use crate::storage::{
    damage,
    file_writer::{AsyncFile as _, FileWriter, WriteStep},
    whole_file,
};

const DIRECTORY_KEY: &str = "directory=";

/// Where a member keeps its record.
#[derive(Clone, Debug)]
pub struct RecordPlace {
    /// The file that the member writes.
    pub path: PathBuf,
    /// The start and the end of that file's name, which are the same on any host.
    name_ends: (String, String),
    directory_line: String,
}

impl RecordPlace {
    pub(crate) fn new(directory: &Path, member: &Member, cluster_dir: &Path) -> Self {
        let is_special = |it: char| !it.is_ascii_alphanumeric() && it != '.';
        let endpoint = (member.consensus.replace(is_special, "-")).to_ascii_lowercase();
        let port = member.consensus.rsplit(':').next().unwrap_or_default();
        let prefix = format!("member-{}-", member.id);
        let cluster_dir = std::path::absolute(cluster_dir).unwrap_or_default();
        let cluster_dir: PathBuf = cluster_dir.components().collect();
        let hash = crc32fast::hash(cluster_dir.as_os_str().as_encoded_bytes());
        Self {
            path: directory.join(format!("{prefix}{endpoint}.identity")),
            name_ends: (prefix, format!("-{port}.identity")),
            directory_line: format!("{DIRECTORY_KEY}{hash:08x}"),
        }
    }

    /// Returns the member's record and its content, if it has one. A file that cannot be read has no bytes.
    ///
    /// A host's address or name may change, so a file with the member's id and port stands in for a missing
    /// one, unless it was written for another `cluster.dir`. This function blocks.
    pub(crate) fn find(&self, disk: &dyn Disk) -> Option<(PathBuf, Vec<u8>)> {
        let read = |path: PathBuf| match whole_file::read(disk, &path) {
            Err(error) if error.kind() == ErrorKind::NotADirectory => None,
            read => Some((path, read.unwrap_or_else(|_| Some(Vec::new()))?)),
        };
        read(self.path.clone()).or_else(|| {
            let (prefix, suffix) = &self.name_ends;
            (disk.list(self.path.parent()?).ok()?.into_iter())
                .filter(|it| it.name.starts_with(prefix) && it.name.ends_with(suffix))
                .filter_map(|it| read(self.path.with_file_name(it.name)))
                .find(|(_, file)| !self.is_foreign(file))
        })
    }

    fn is_foreign(&self, file: &[u8]) -> bool {
        let text = String::from_utf8_lossy(damage::before_line(file).unwrap_or_default());
        (text.lines()).any(|it| it.starts_with(DIRECTORY_KEY) && it != self.directory_line)
    }

    /// Returns the content of a record. A proposed identity lets its node found that cluster, and no other.
    pub fn content(&self, claim: Claim) -> String {
        let (claim, directory) = (claim.to_lines(), &self.directory_line);
        damage::with_line(&format!("{claim}owner=any\n{directory}\n"))
    }
}

/// The file, and its writer. A node runs even if it cannot write the file.
#[derive(Debug)]
pub(crate) struct IdentityRecord {
    place: RecordPlace,
    /// The record that the member had at the start.
    found: Option<(PathBuf, Vec<u8>)>,
    /// The identity that the file is known to have, or has been given.
    current: Option<Identity>,
    /// `None` unless a write is in progress.
    writer: Option<FileWriter<()>>,
}

impl IdentityRecord {
    /// Reads the file. This function blocks.
    pub(crate) fn read(disk: &dyn Disk, place: RecordPlace) -> Self {
        Self {
            found: place.find(disk),
            place,
            current: None,
            writer: None,
        }
    }

    /// Creates the file's directory if necessary, and returns whether the file can be written. This function blocks.
    pub(crate) fn prepare(&self, disk: &mut dyn Disk) -> bool {
        self.found.is_some() || super::can_write(disk, &self.place.path)
    }

    /// Returns the file's path, if it existed at the start.
    pub(crate) fn path(&self) -> Option<&Path> {
        self.found.as_ref().map(|(path, _)| &**path)
    }

    /// Returns the only cluster that the record lets its node found.
    pub(crate) fn successor(&self) -> Option<Identity> {
        let (_, file) = self.found.as_ref()?;
        let text = String::from_utf8_lossy(damage::before_line(file).unwrap_or_default());
        Claim::from_lines(&mut text.lines()).ok()?.proposed()
    }

    /// Returns whether nothing is left to do for this identity.
    pub(in crate::storage) fn has(&self, identity: Identity) -> bool {
        self.current == Some(identity) && self.writer.is_none()
    }

    pub(in crate::storage) fn take(
        &mut self,
        completion: Completion,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> Option<Completion> {
        match &mut self.writer {
            Some(writer) => writer.take(completion, files, blocking_ops),
            None => Some(completion),
        }
    }

    /// Gives the file a confirmed identity once, and returns the work count.
    pub(in crate::storage) fn work(
        &mut self,
        identity: Identity,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> usize {
        if self.writer.is_none() && self.current.replace(identity) != Some(identity) {
            let image = self.place.content(Claim::Confirmed(identity)).into_bytes();
            let is_found = |(path, file): &(PathBuf, _)| *path == self.place.path && *file == image;
            if !self.found.as_ref().is_some_and(is_found) {
                let writer = FileWriter::at(self.place.path.clone(), "the record");
                (self.writer.insert(writer)).stage([WriteStep::Replace { image }], None);
            }
        }
        let Some(writer) = &mut self.writer else {
            return 0;
        };
        let worked = writer.work(files, blocking_ops);
        self.writer.take_if(|it| worked.is_err() || it.is_idle());
        worked.unwrap_or_else(|error| {
            tracing::warn!(
                "the cluster's identity is not recorded in {}: {}. After the loss of its disk, this \
                 node can learn of its cluster only from the other members. Set \
                 membership.identity_dir to a writable directory on another disk",
                self.place.path.display(),
                error.failure
            );
            0
        })
    }
}
