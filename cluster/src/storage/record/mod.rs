//! `member-record.dat`, which holds all that a member or a backup knows about itself beside Aeron's files
//! (08 §2.7). The cluster directory and the archive directory each have a copy.
//!
//! Each change has the next sequence number, and reaches the archive's copy first. So the copies differ by
//! one change at most, unless a directory or a copy has been put back from an earlier time.
//!
//! | File | Contents |
//! |---|---|
//! | `content` | The record, and its text |
//! | `copy` | The layout of one file |
//! | `found` | What the two copies say together, and the blocking writes of a start or a command |
//! | `writer` | The writes of a running node |
//! | `import` | The files that held all this up to format 8 |

mod content;
mod copy;
mod found;
mod import;
#[cfg(test)]
mod tests;
mod writer;

use std::path::Path;

pub use self::{
    content::{BACKUP, FormerRoster, KeptLog, Lack, Ownership, Record, Votes},
    found::{Directory, Found, edit, read_in},
    writer::{Part, RecordWriter},
};

/// The file's name in both directories.
pub const FILE_NAME: &str = "member-record.dat";

/// The directories of a node.
#[derive(Clone, Copy, Debug)]
pub struct Directories<'a> {
    pub(crate) cluster: &'a Path,
    /// `None` if the archive runs in another process.
    pub(crate) archive: Option<&'a Path>,
}

impl<'a> Directories<'a> {
    pub(crate) const fn new(cluster: &'a Path, archive: Option<&'a Path>) -> Self {
        Self { cluster, archive }
    }

    /// Returns the directories of a node that has run its archive itself.
    pub const fn both(cluster: &'a Path, archive: &'a Path) -> Self {
        Self::new(cluster, Some(archive))
    }
}
