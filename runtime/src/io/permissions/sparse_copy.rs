//! Copies a file without its unused parts.

use std::{
    fs::OpenOptions,
    io::{self, Read as _, Seek as _, SeekFrom},
    path::Path,
};

use super::{file_owner::create_new, file_refusals::explaining};
use crate::io::{permissions::without_others, ranges_with_data};

/// Copies a file to a new one, which is closed to other users and has holes wherever the source has never
/// been written. Written zeros stay written, so that recovery does not take them for lost data.
///
/// # Errors
/// The underlying I/O error.
pub fn copy_sparse(from: &Path, to: &Path) -> io::Result<()> {
    let source = OpenOptions::new().read(true).open(from);
    let mut source = source.map_err(explaining(from))?;
    let (ranges, found) = (ranges_with_data(&source, 0)?, source.metadata()?);
    let mut target = create_new(OpenOptions::new().write(true), to)?;
    target.set_permissions(without_others(&found))?;
    target.set_len(found.len())?;
    for range in ranges {
        source.seek(SeekFrom::Start(range.start))?;
        target.seek(SeekFrom::Start(range.start))?;
        io::copy(&mut (&source).take(range.end - range.start), &mut target)?;
    }
    Ok(())
}

#[cfg(all(test, not(miri)))]
mod tests {
    use std::{fs, os::unix::fs::MetadataExt as _};

    use super::*;
    use crate::{
        io::{Disk as _, OsDisk},
        testing::FreshDir,
    };

    #[test]
    fn a_copy_has_the_same_bytes_and_takes_the_space_of_the_written_ones() {
        const LENGTH: u64 = 16 << 20;
        for directory in [FreshDir::on_disk("copy"), FreshDir::in_shm("copy")] {
            let (from, to) = (directory.join("from"), directory.join("to"));
            OsDisk.create(&from, &[7; 5_000], LENGTH).unwrap();
            OsDisk.write_at(&from, 4 << 20, &vec![0; 1 << 20]).unwrap();
            OsDisk.write_at(&from, 9_000_001, &[8; 3]).unwrap();
            copy_sparse(&from, &to).unwrap();
            let used = fs::metadata(&to).unwrap().blocks() * 512;
            assert!((1 << 20..LENGTH / 2).contains(&used), "{to:?}: {used}");
            assert!(fs::read(&from).unwrap() == fs::read(&to).unwrap());
        }
    }
}
