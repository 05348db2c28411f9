//! A copy of `cluster-identity.txt` outside the data directories, which outlasts the loss of their
//! disk (09 §19.4 A and K 12). A static member that has it knows that its data is missing. A node with a
//! roster founds no cluster, unless the copy proposes that very one.

use std::{
    io::ErrorKind,
    path::{Path, PathBuf},
};

use taranis_runtime::io::{BlockingOps, Completion, Disk, FileOps};

use super::{
    file_writer::{AsyncFile as _, FileWriter, Step},
    whole_file,
};

/// The file, and its writer. A node runs even if it cannot write the file.
#[derive(Debug)]
pub(super) struct IdentityRecord {
    path: PathBuf,
    /// What the file held at the start. A file that cannot be read has no bytes.
    found: Option<Vec<u8>>,
    /// Whether the file is known to have its content, or has been given it.
    is_current: bool,
    /// `None` unless a write is in progress.
    writer: Option<FileWriter<()>>,
}

impl IdentityRecord {
    /// Reads the file, and creates its directory if necessary. This function blocks.
    pub(super) fn open(disk: &mut dyn Disk, path: PathBuf) -> Self {
        let found = match whole_file::read(disk, &path) {
            Err(error) if error.kind() == ErrorKind::NotADirectory => None,
            read => read.unwrap_or_else(|_| Some(Vec::new())),
        };
        if let (None, Some(directory)) = (&found, path.parent()) {
            // If this fails, the write says why.
            let _ = disk.create_directory(directory);
        }
        Self {
            path,
            found,
            is_current: false,
            writer: None,
        }
    }

    /// Returns the file's path and its content, if it existed at the start.
    pub(super) fn found(&self) -> Option<(&Path, &[u8])> {
        Some((&self.path, self.found.as_ref()?))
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

    /// Gives the file the content `image` once, and returns the work count.
    pub(super) fn work(
        &mut self,
        image: impl FnOnce() -> Vec<u8>,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> usize {
        if !std::mem::replace(&mut self.is_current, true) {
            let image = image();
            if self.found.as_ref() != Some(&image) {
                let writer = FileWriter::at(self.path.clone(), "the record");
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
                self.path.display(),
                error.failure
            );
            0
        })
    }
}
