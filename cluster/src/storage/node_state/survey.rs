//! Reads `node-state.dat` without changing it, for a start and for tools.

use std::{io, path::Path};

use taranis_runtime::io::Disk;

use super::{
    FILE_NAME, FLAGS_AT, FOOTER, FOOTER_AT, Format, LastStop, NodeStateError, PageCache, SYNCED,
    cache_of,
    checksum::{Finding, check, read_sector},
    decode, entry_at, i32_at,
};
use crate::{consensus::protocol::NodeStateEntry, storage::record::Votes};

/// What a start finds in the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundState {
    pub(crate) format: Format,
    /// Whether Aeron or an older release has written it last.
    pub(crate) has_other_writer: bool,
    pub(crate) votes: Votes,
    pub(crate) commit: i64,
    /// Whether unsynced votes or log data of the last run may be lost.
    pub(crate) has_lost_cache: bool,
}

/// What a start adds to the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Amendment {
    /// The votes in the member record. Adding them is safe however old they are.
    pub(crate) votes: Votes,
    pub(crate) has_lost_cache: bool,
}

impl Amendment {
    pub(crate) fn applied_to(self, found: Votes) -> Votes {
        let mut votes = found.joined(self.votes);
        votes.is_impaired |= self.has_lost_cache;
        votes
    }
}

impl FoundState {
    /// Returns the format in which the file counts.
    ///
    /// A start that turns the roster on may be killed before it has raised the version, and format 4 never
    /// raises it. No release that writes the checksum runs with static members beside a roster, so the votes
    /// in a file with a valid checksum are those of the roster's incarnation.
    pub(crate) const fn format_beside(self, has_roster: bool) -> Format {
        match has_roster && !self.has_other_writer {
            true => Format::Roster,
            false => self.format,
        }
    }
}

/// The bytes of the file as a repair would leave them.
enum Repaired {
    Missing,
    Lost,
    Found {
        file: Vec<u8>,
        has_other_writer: bool,
    },
}

fn read_repaired(disk: &dyn Disk, directory: &Path) -> io::Result<Repaired> {
    let Some((file, _)) = read_sector(disk, &directory.join(FILE_NAME))? else {
        return Ok(Repaired::Missing);
    };
    let (file, has_other_writer) = match check(disk, directory, &file) {
        Finding::Intact => (file, false),
        Finding::OtherWriter => (file, true),
        Finding::Repairable(sector) => (sector, false),
        Finding::Lost => return Ok(Repaired::Lost),
    };
    Ok(Repaired::Found {
        file,
        has_other_writer,
    })
}

/// Returns what the file in a cluster directory holds, or `None` if its votes are unknown. This function blocks.
///
/// Unsynced data counts as lost, unless the last run has synced its writes, has stopped cleanly, or has
/// written through `cache`.
pub fn survey(
    disk: &dyn Disk,
    directory: &Path,
    cache: PageCache,
    last_stop: LastStop,
) -> Result<Option<FoundState>, NodeStateError> {
    let path = directory.join(FILE_NAME);
    let (file, has_other_writer) = match read_repaired(disk, directory) {
        Ok(Repaired::Missing | Repaired::Lost) => return Ok(None),
        Ok(Repaired::Found {
            file,
            has_other_writer,
        }) => (file, has_other_writer),
        Err(error) => return Err(NodeStateError::Io { path, error }),
    };
    let (candidate, entry) =
        decode(&file).map_err(|(at, what)| NodeStateError::Bad { path, at, what })?;
    let was_synced = entry.is_some() && file[FLAGS_AT] & SYNCED != 0 && !has_other_writer;
    // With the footer elsewhere, the file has no place for the page cache's id.
    let is_judged = matches!(entry_at(&file, FOOTER_AT), Ok((FOOTER, _)));
    let may_be_unsynced = is_judged && !was_synced && last_stop != LastStop::Clean;
    let entry = entry.unwrap_or(NodeStateEntry::ABSENT);
    let format = i32_at(&file, 0).and_then(Format::of);
    Ok(format.map(|format| FoundState {
        format,
        has_other_writer,
        votes: Votes {
            term: candidate.term,
            is_impaired: entry.impaired,
        },
        commit: entry.commit,
        has_lost_cache: may_be_unsynced && !cache.is_trusted_after(cache_of(&file), directory),
    }))
}

/// Returns the format and the Taranis entry of the file in a cluster directory, if there is one.
pub fn inspect(
    disk: &dyn Disk,
    directory: &Path,
) -> Result<Option<(Format, NodeStateEntry)>, NodeStateError> {
    let path = directory.join(FILE_NAME);
    let file = match read_repaired(disk, directory) {
        Ok(Repaired::Found { file, .. }) => file,
        Ok(Repaired::Missing) => return Ok(None),
        Ok(Repaired::Lost) => {
            let what = "the file is damaged. Start the node once, which moves it aside";
            return Err(NodeStateError::Bad { path, at: 0, what });
        }
        Err(error) => return Err(NodeStateError::Io { path, error }),
    };
    let (_, entry) = decode(&file).map_err(|(at, what)| NodeStateError::Bad { path, at, what })?;
    let format = i32_at(&file, 0).and_then(Format::of);
    Ok(format.map(|format| (format, entry.unwrap_or(NodeStateEntry::ABSENT))))
}
