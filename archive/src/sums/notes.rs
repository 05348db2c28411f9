//! The notes that recovery leaves about the checksums which it has computed (07 §9.1).
//!
//! A note is an empty file named `<kind>-<recording id>-<run>-<numbers>`, so it has no bytes that could be
//! damaged. It counts until the recording is extended.

use std::{io, path::Path};

use taranis_runtime::io::Disk;

use crate::catalog::{Catalog, Recording, recover::run_tag};

/// A kind of note with `N` numbers, none of which is negative.
#[derive(Clone, Copy)]
pub(crate) struct Note<const N: usize>(&'static str);

/// The position from which no saved sum has confirmed the checksums, so that they do not show earlier damage. A
/// cluster member extends such a recording only after it has compared the data with other copies.
pub(crate) const UNVERIFIED: Note<1> = Note("unverified");

/// Entries that went into a checksum file which may only stand in for the right one. The numbers are the position
/// of the first, the sum of the CRCs from there on, and 1 if the data may be torn.
pub(super) const COMPUTED: Note<3> = Note("computed");

impl<const N: usize> Note<N> {
    /// Durably creates a note.
    pub(super) fn create(
        self,
        disk: &mut dyn Disk,
        directory: &Path,
        recording: &Recording,
        numbers: [i64; N],
    ) -> io::Result<()> {
        let (id, run) = (recording.id, run_tag(recording).cast_unsigned());
        let numbers = numbers.map(|it| it.to_string()).join("-");
        let path = directory.join(format!("{}-{id}-{run}-{numbers}", self.0));
        match disk.create(&path, &[], 0) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
            created => created,
        }
    }

    /// Returns the notes of this kind with their recordings, and deletes those that no longer count.
    pub(crate) fn collect<'a>(
        self,
        disk: &mut dyn Disk,
        directory: &Path,
        catalog: &'a Catalog,
    ) -> io::Result<Vec<(&'a Recording, [i64; N])>> {
        let mut notes = Vec::new();
        for entry in disk.list(directory)? {
            let Some((id, run, numbers)) = self.parse(&entry.name) else {
                continue;
            };
            let is_current = |it: &&_| catalog.has_sums(id) && run_tag(it) == run.cast_signed();
            match catalog.get(id).filter(is_current) {
                Some(recording) => notes.push((recording, numbers)),
                None => disk.remove(&directory.join(&entry.name))?,
            }
        }
        Ok(notes)
    }

    fn parse(self, name: &str) -> Option<(i64, u64, [i64; N])> {
        let mut parts = name.strip_prefix(self.0)?.strip_prefix('-')?.split('-');
        let (id, run) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
        let numbers: Option<Vec<_>> = parts.map(|it| it.parse().ok()).collect();
        Some((id, run, numbers?.try_into().ok()?))
    }
}
