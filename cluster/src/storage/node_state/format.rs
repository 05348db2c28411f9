//! The version at the start of `node-state.dat`.

use std::{io, path::Path};

use taranis_runtime::io::Disk;

use super::{FILE_NAME, NodeState, SECTOR, repair, sector_with, write_again};
use crate::storage::whole_file::read_existing;

/// Why a node with static members refuses the files of a node that has used a roster.
pub const NEEDS_ROSTER: &str = "this node has used a roster; expected \
    `membership.mode = \"roster\"`. To return to static members, run `taranis cluster static` on \
    every stopped member";

/// The format of the file. The two differ only in the major version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// Aeron's format.
    Static,
    /// The format of a node with a roster, which syncs every vote (09 §19.4 K 1). Aeron and older
    /// releases refuse it, because they would count a quorum of the wrong members.
    Roster,
}

impl Format {
    pub(super) const fn version(self) -> i32 {
        match self {
            Self::Static => 3 << 8,
            Self::Roster => 1 << 16 | 3 << 8,
        }
    }

    pub(super) fn of(version: i32) -> Option<Self> {
        let all = [Self::Static, Self::Roster];
        all.into_iter()
            .find(|format| format.version() >> 16 == version >> 16)
    }

    /// Changes the format of the existing file of a stopped node. An open [`NodeState`] would undo
    /// that with its next write. This function blocks.
    pub(crate) fn store(self, disk: &mut dyn Disk, directory: &Path) -> io::Result<()> {
        let path = directory.join(FILE_NAME);
        let has_other_writer = repair(disk, directory)?;
        let mut bytes = self.version().to_le_bytes().to_vec();
        // A new checksum would hide the other writer from the next start.
        if !has_other_writer {
            bytes = sector_with(&read_existing(disk, &path)?, 0, &bytes);
        }
        disk.write_at(&path, 0, &bytes)?;
        disk.sync(&path)
    }
}

impl NodeState {
    /// Rewrites a static file in the format in which it was opened, and syncs it. Call this before
    /// any other write. This function blocks.
    pub(crate) fn raise_format(&mut self, disk: &mut dyn Disk, directory: &Path) -> io::Result<()> {
        let is_raised = self.format_found == Some(self.format);
        let Some(sector) = self.sector.as_mut().filter(|_| !is_raised) else {
            return Ok(());
        };
        *sector = sector_with(sector, 0, &self.format.version().to_le_bytes());
        let path = directory.join(FILE_NAME);
        let mut file = read_existing(disk, &path)?;
        file.resize(file.len().max(SECTOR), 0);
        file[..SECTOR].copy_from_slice(sector);
        write_again(disk, &path, &file)
    }
}
