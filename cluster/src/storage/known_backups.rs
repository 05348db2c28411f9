//! The file `known-backups.txt`, in which a member remembers the backups that have queried it. A dead
//! backup would otherwise vanish from the status when the members restart. The last line is a checksum.

use std::path::{Path, PathBuf};

use taranis_runtime::io::{BlockingOps, Completion, Disk, FileOps};

use super::{
    damage,
    file_writer::{AsyncFile, FileWriter, WriteFailed, WriteStep},
};

const FILE_NAME: &str = "known-backups.txt";

/// The file only serves monitoring, so no failure of it stops the member.
#[derive(Debug)]
pub(crate) struct KnownBackupsFile {
    directory: PathBuf,
    /// The text that was read at the start.
    found: String,
    writer: FileWriter<()>,
}

impl KnownBackupsFile {
    pub(crate) fn open(disk: &dyn Disk, directory: &Path) -> Self {
        let (path, consequence) = (
            directory.join(FILE_NAME),
            "the status omits a stopped backup",
        );
        let file = damage::read(disk, &path);
        let file = file.inspect_err(|error| damage::report_unread(&path, error, consequence));
        let file = file.ok().flatten();
        let text = file.as_deref().and_then(damage::before_line);
        if file.is_some() && text.is_none() {
            damage::report(&path, consequence);
        }
        Self {
            directory: directory.to_owned(),
            found: String::from_utf8_lossy(text.unwrap_or_default()).into_owned(),
            writer: FileWriter::new(directory.to_owned(), FILE_NAME),
        }
    }

    pub(crate) fn found(&self) -> &str {
        &self.found
    }

    pub(crate) fn store(&mut self, text: &str) {
        let image = damage::with_line(text).into_bytes();
        self.writer.stage([WriteStep::Replace { image }], None);
    }
}

impl AsyncFile for KnownBackupsFile {
    fn take(
        &mut self,
        completion: Completion,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> Option<Completion> {
        self.writer.take(completion, files, blocking_ops)
    }

    fn work(
        &mut self,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> Result<usize, WriteFailed> {
        self.writer.work(files, blocking_ops).or_else(|failed| {
            tracing::warn!("{failed}; after a restart, the status may omit a stopped backup");
            self.writer = FileWriter::new(self.directory.clone(), FILE_NAME);
            Ok(0)
        })
    }

    #[inline]
    fn is_idle(&self) -> bool {
        self.writer.is_idle()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::damage_tests::{damaged, directory, disk_with};

    #[test]
    fn a_damaged_file_is_ignored() {
        let read = |file: &[u8]| KnownBackupsFile::open(&disk_with(FILE_NAME, file), directory());
        let file = damage::with_line("a\n").into_bytes();
        assert_eq!(read(&file).found(), "a\n");
        assert!(damaged(&file).all(|it| read(&it).found().is_empty()));
    }
}
