//! A copy of `cluster-identity.txt` outside the data directories, which outlasts the loss of their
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

use super::{
    damage,
    file_writer::{AsyncFile as _, FileWriter, Step},
    whole_file,
};
use crate::consensus::members::Member;

const DIRECTORY_KEY: &str = "directory=";

/// Where a member keeps its record.
#[derive(Clone, Debug)]
pub(crate) struct RecordPlace {
    /// The file that the member writes.
    pub(crate) path: PathBuf,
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

    /// Returns the content of a record with the `lines` of an identity file.
    pub(super) fn content(&self, lines: &str) -> String {
        damage::with_line(&format!("{lines}{}\n", self.directory_line))
    }
}

/// The file, and its writer. A node runs even if it cannot write the file.
#[derive(Debug)]
pub(super) struct IdentityRecord {
    place: RecordPlace,
    /// The record that the member had at the start.
    found: Option<(PathBuf, Vec<u8>)>,
    /// Whether the file is known to have its content, or has been given it.
    is_current: bool,
    /// `None` unless a write is in progress.
    writer: Option<FileWriter<()>>,
}

impl IdentityRecord {
    /// Reads the file, and creates its directory if necessary. This function blocks.
    pub(super) fn open(disk: &mut dyn Disk, place: RecordPlace) -> Self {
        let found = place.find(disk);
        if let (None, Some(directory)) = (&found, place.path.parent()) {
            // If this fails, the write says why.
            let _ = disk.create_directory(directory);
        }
        Self {
            place,
            found,
            is_current: false,
            writer: None,
        }
    }

    /// Returns the file's path and its content, if it existed at the start.
    pub(super) fn found(&self) -> Option<(&Path, &[u8])> {
        (self.found.as_ref()).map(|(path, file)| (&**path, &**file))
    }

    pub(super) const fn is_done(&self) -> bool {
        self.is_current && self.writer.is_none()
    }

    pub(super) fn take(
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

    /// Gives the file the `lines` of an identity file once, and returns the work count.
    pub(super) fn work(
        &mut self,
        lines: impl FnOnce() -> String,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> usize {
        if !std::mem::replace(&mut self.is_current, true) {
            let image = self.place.content(&lines()).into_bytes();
            if self.found() != Some((&self.place.path, &image)) {
                let writer = FileWriter::at(self.place.path.clone(), "the record");
                (self.writer.insert(writer)).stage([Step::Replace { image }], None);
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
