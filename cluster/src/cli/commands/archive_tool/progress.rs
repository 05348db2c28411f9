//! Shows the progress of the subcommands that read whole recordings, by counting what they read.

use std::{
    cell::{Cell, RefCell},
    io,
    ops::Range,
    path::Path,
};

use crate::admin::output::{Progress, bytes};
use taranis_archive::{
    codecs::RecordingState,
    tool::{ArchiveTool, ToolError},
};
use taranis_runtime::io::{Disk, Entry, OsDisk};

/// The progress of reading segment files.
#[derive(Default)]
pub(super) struct Reading {
    /// The progress line, its verb and the expected number of bytes, while they are being read.
    shown: RefCell<Option<(Progress, &'static str, u64)>>,
    read: Cell<u64>,
}

impl Reading {
    /// Shows progress from now on, for a pass over the recording `only` or over all recordings.
    pub(super) fn begin(
        &self,
        verb: &'static str,
        tool: &ArchiveTool<'_>,
        only: Option<i64>,
        all_segments: bool,
    ) -> Result<(), ToolError> {
        let entries = tool.entries(only)?.into_iter();
        let lengths = entries.filter(|(state, _)| *state != RecordingState::Deleted);
        let lengths = lengths.map(|(_, recording)| {
            // A recording without a stop position counts as empty.
            let length = recording
                .stop_position
                .saturating_sub(recording.start_position);
            let length = u64::try_from(length).unwrap_or(0);
            let segment = u64::from(recording.segment_file_length.unsigned_abs());
            if all_segments {
                length
            } else {
                length.min(segment)
            }
        });
        let total = lengths.fold(0, u64::saturating_add);
        self.shown.replace(Some((Progress::start(), verb, total)));
        Ok(())
    }

    /// Erases the progress line.
    pub(super) fn end(&self) {
        self.shown.take();
    }

    fn on_read(&self, path: &Path, count: usize) {
        let Some((progress, verb, total)) = &mut *self.shown.borrow_mut() else {
            return;
        };
        self.read.set(self.read.get() + count as u64);
        progress.update(|| {
            let file = path.file_name().unwrap_or_default().display();
            let (read, total) = (self.read.get(), self.read.get().max(*total));
            format!(
                "{verb} {file}: {} of about {} read",
                bytes(read),
                bytes(total)
            )
        });
    }
}

/// The real file system, whose reads are counted.
pub(super) struct WatchedDisk<'a>(pub(super) &'a Reading);

#[deny(
    clippy::missing_trait_methods,
    reason = "a default would hide `OsDisk`'s method"
)]
impl Disk for WatchedDisk<'_> {
    fn read_at(&self, path: &Path, at: u64, into: &mut [u8]) -> io::Result<usize> {
        let count = OsDisk.read_at(path, at, into)?;
        self.0.on_read(path, count);
        Ok(count)
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        OsDisk.read(path)
    }

    fn read_at_most(&self, path: &Path, limit: u64) -> io::Result<Vec<u8>> {
        OsDisk.read_at_most(path, limit)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<Entry>> {
        OsDisk.list(directory)
    }

    fn create_directory(&mut self, path: &Path) -> io::Result<()> {
        OsDisk.create_directory(path)
    }

    fn create(&mut self, path: &Path, bytes: &[u8], len: u64) -> io::Result<()> {
        OsDisk.create(path, bytes, len)
    }

    fn create_in_place(&mut self, path: &Path, bytes: &[u8], len: u64) -> io::Result<()> {
        OsDisk.create_in_place(path, bytes, len)
    }

    fn write_at(&mut self, path: &Path, at: u64, bytes: &[u8]) -> io::Result<()> {
        OsDisk.write_at(path, at, bytes)
    }

    fn zero_from(&mut self, path: &Path, at: u64) -> io::Result<()> {
        OsDisk.zero_from(path, at)
    }

    fn next_unwritten(&self, path: &Path, at: u64) -> io::Result<Option<Range<u64>>> {
        OsDisk.next_unwritten(path, at)
    }

    fn exclude_older_releases(&mut self, directory: &Path) -> io::Result<()> {
        OsDisk.exclude_older_releases(directory)
    }

    fn await_writes(&self, path: &Path) -> io::Result<()> {
        OsDisk.await_writes(path)
    }

    fn overwrites_in_place(&self, directory: &Path) -> bool {
        OsDisk.overwrites_in_place(directory)
    }

    fn is_sparse(&self, path: &Path) -> io::Result<bool> {
        OsDisk.is_sparse(path)
    }

    fn sync(&mut self, path: &Path) -> io::Result<()> {
        OsDisk.sync(path)
    }

    fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        OsDisk.rename(from, to)
    }

    fn remove(&mut self, path: &Path) -> io::Result<()> {
        OsDisk.remove(path)
    }

    fn boot_id(&self) -> Option<u128> {
        OsDisk.boot_id()
    }

    fn page_cache_id(&self, directory: &Path) -> io::Result<u128> {
        OsDisk.page_cache_id(directory)
    }

    fn modified_ns(&self, path: &Path) -> io::Result<Option<u128>> {
        OsDisk.modified_ns(path)
    }

    fn direct_alignment(&self, path: &Path) -> u32 {
        OsDisk.direct_alignment(path)
    }

    fn try_direct_write(&self, directory: &Path) -> io::Result<()> {
        OsDisk.try_direct_write(directory)
    }
}
