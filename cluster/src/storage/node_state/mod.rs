//! The file `node-state.dat`, which stores the highest term that a member has voted or taken part
//! in, and whether the member may have lost votes or log data (08 §2.4, 09 §19.4).
//!
//! ```text
//!   0 version   8 header   24 candidate term, timestamp, log position   48 footer
//!   64 header   80 Taranis entry   120 header   136 boot id   152 header   168 page cache id
//!   256 copy of all these   440 checksum
//! ```
//!
//! The Taranis entry holds the `impaired` flag (the member may have lost votes or log data), the
//! first term written under the strict rules, a known commit position with its service version, and any log
//! truncation in progress. A second flag says that the run which wrote the entry syncs its log and its votes. Older
//! releases clear that flag at every start.
//!
//! The page cache id changes whenever unsynced data may have been lost. Aeron stops reading at the
//! footer, so it never sees the entries that Taranis adds after it.

mod cache;
mod checksum;
mod clean_stop;
mod format;
mod survey;

use std::{
    io,
    path::{Path, PathBuf},
};

use taranis_runtime::io::{Disk, Durability};

use self::checksum::{SECTOR, sector_with};
pub use self::{
    cache::PageCache,
    checksum::repair,
    clean_stop::{CleanStop, LastStop},
    format::{Format, NEEDS_ROSTER},
    survey::{Amendment, FoundState, inspect, survey},
};
use super::{
    file_writer::{FileWriter, WriteStep, write_again},
    record::Votes,
    whole_file,
};
use crate::consensus::{
    proposed::TermProposed,
    protocol::{NodeStateEntry, Outcome, Ticket, Truncation},
};

/// The file's name in the cluster directory.
pub const FILE_NAME: &str = "node-state.dat";
const LENGTH: usize = 1 << 20;
const SCHEMA: u16 = 112;
const SCHEMA_VERSION: u16 = 10;
const CANDIDATE_TERM: u16 = 301;
const FOOTER: u16 = 304;
const TARANIS_ENTRY: u16 = 400;
const BOOT_ENTRY: u16 = 401;
const CACHE_ENTRY: u16 = 402;
const HEADER_LENGTH: usize = 16;
const FIRST_AT: usize = 8;
const CANDIDATE_AT: usize = 24;
const CANDIDATE_LENGTH: usize = 24;
const FOOTER_AT: usize = 48;
const OURS_AT: usize = 64;
const OURS_LENGTH: usize = 40;
const BOOT_AT: usize = OURS_AT + HEADER_LENGTH + OURS_LENGTH;
const CACHE_AT: usize = BOOT_AT + HEADER_LENGTH + ID_LENGTH;
const ID_LENGTH: usize = 16;
const FLAGS_AT: usize = OURS_AT + HEADER_LENGTH;
/// The upper half of the flags holds the service version.
const VERSION_SHIFT: u32 = 16;
const IMPAIRED: i32 = 1;
const SYNCED: u8 = 2;

/// The error returned when `node-state.dat` cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum NodeStateError {
    /// The file cannot be read or written.
    #[error("{}: {error}", path.display())]
    Io {
        /// The file's path.
        path: PathBuf,
        /// The system's error.
        error: io::Error,
    },
    /// The file is corrupt or is not a node state file.
    #[error("{}: byte {at}: {what}", path.display())]
    Bad {
        /// The file's path.
        path: PathBuf,
        /// The byte offset of the problem.
        at: usize,
        /// A description of the problem and of what was expected.
        what: &'static str,
    },
}

/// The candidate term entry, as stored in the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Candidate {
    term: i64,
    timestamp: i64,
    log_position: i64,
}

/// The contents of `node-state.dat` and its pending writes.
///
/// # Threading
/// It is owned by the consensus module's agent.
#[derive(Debug)]
pub(crate) struct NodeState {
    pub(crate) writer: FileWriter<(Ticket, PendingWrite)>,
    durability: Durability,
    /// The durability of the log's writes in this run.
    log_durability: Durability,
    /// The format in which a missing file is created.
    format: Format,
    /// The format of the file at startup.
    format_found: Option<Format>,
    /// The candidate term as it will be once all queued writes have completed.
    candidate: Candidate,
    entry: Option<NodeStateEntry>,
    /// The page cache through which this process writes.
    cache: PageCache,
    /// The page cache identity to write to the file in place of `cache` while the node recovers
    /// from a possible loss of unsynced data. No later start trusts it.
    lost: Option<PageCache>,
    /// The file's first sector once all queued writes have completed, or `None` without a file.
    sector: Option<Vec<u8>>,
    recovered: Option<(TermProposed, NodeStateEntry)>,
}

/// The durability of a member's writes in one run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Levels {
    pub(crate) votes: Durability,
    pub(crate) log: Durability,
}

/// What a pending write stores. When the write completes, the election receives this value as proof
/// that it is in the file.
#[derive(Clone, Copy, Debug)]
pub(crate) enum PendingWrite {
    Candidate(i64),
    Entry(NodeStateEntry),
}

impl NodeState {
    /// Opens the file in a cluster directory, and adds the `amendment`. A missing file is not created until
    /// the first write, because its absence shows that the node is impaired, meaning that it may have lost its
    /// state. Call [`repair`] first, because this writes a new checksum. If this run syncs the log, that must
    /// be on disk already.
    ///
    /// In the `Roster` format, this file is synced whatever the level of the votes, and a
    /// static file is left as it is until [`Self::raise_format`].
    pub(crate) fn open(
        disk: &mut dyn Disk,
        directory: &Path,
        format: Format,
        levels: Levels,
        cache: PageCache,
        amendment: Amendment,
    ) -> Result<Self, NodeStateError> {
        let path = directory.join(FILE_NAME);
        let io = |error| NodeStateError::Io {
            path: path.clone(),
            error,
        };
        let file = whole_file::read(disk, &path).map_err(io)?;
        let bad = |(at, what)| NodeStateError::Bad {
            path: path.clone(),
            at,
            what,
        };
        let mut read = file.as_deref().map(decode).transpose().map_err(bad)?;
        let format_found = file.as_deref().and_then(|it| Format::of(i32_at(it, 0)?));
        let durability = match format {
            Format::Static => levels.votes,
            Format::Roster => Durability::OnDisk,
        };
        let mut lost = None;
        let mut sector = file.as_deref().map(|file| sector_with(file, 0, &[]));
        // Update the file only if its footer is at the usual offset. Otherwise the bytes where
        // Taranis writes may belong to other entries.
        let file = file.filter(|file| matches!(entry_at(file, FOOTER_AT), Ok((FOOTER, _))));
        if let (Some(mut file), Some((candidate, entry))) = (file, &mut read) {
            let was_synced = entry.is_some() && file[FLAGS_AT] & SYNCED != 0;
            lost = (amendment.has_lost_cache).then(|| cache_of(&file).into_lost());
            let votes = amendment.applied_to(votes_of(candidate, entry.as_ref()));
            candidate.term = votes.term;
            if votes.is_impaired {
                entry.get_or_insert(NodeStateEntry::ABSENT).impaired = true;
            }
            // Write the `impaired` flag and the page cache id together. A crash between two writes
            // would leave a node that wrongly trusts its data.
            let ours = encode_ours(entry.as_ref(), lost.unwrap_or(cache));
            let written = sector_with(&file, CANDIDATE_AT, &candidate.encode());
            let written = sector_with(&written, OURS_AT, &ours);
            let sector = sector.insert(with_sync_flag(&written, levels.log, lost));
            file.resize(file.len().max(SECTOR), 0);
            file[..SECTOR].copy_from_slice(sector);
            match durability {
                // A new checksum would hide another writer from the next start, if this one fails.
                _ if format_found != Some(format) => {}
                Durability::Taken if !was_synced => disk.write_at(&path, 0, sector).map_err(io)?,
                // Rewrite and sync the whole file. A killed process may have left unsynced data in
                // it, which this process is about to rely on, and the flag of a synced run must not
                // outlive a power failure in an unsynced one.
                _ => write_again(disk, &path, &file).map_err(io)?,
            }
        }
        let recovered = read.map(|(candidate, entry)| {
            let proposed = TermProposed::completed(candidate.term);
            (proposed, entry.unwrap_or(NodeStateEntry::ABSENT))
        });
        let (candidate, entry) = read.unwrap_or((Candidate::NONE, None));
        Ok(Self {
            writer: FileWriter::new(directory.to_path_buf(), FILE_NAME),
            durability,
            log_durability: levels.log,
            format,
            format_found,
            candidate,
            entry,
            cache,
            lost,
            sector,
            recovered,
        })
    }

    /// Opens a static member's file, as a start without a member record does.
    #[cfg(test)]
    pub(crate) fn open_with(
        disk: &mut dyn Disk,
        directory: &Path,
        levels: Levels,
        cache: PageCache,
    ) -> Result<Self, NodeStateError> {
        let found = survey(disk, directory, cache, LastStop::Unknown)?;
        let amendment = Amendment {
            votes: Votes::NONE,
            has_lost_cache: found.is_some_and(|it| it.has_lost_cache),
        };
        Self::open(disk, directory, Format::Static, levels, cache, amendment)
    }

    #[cfg(test)]
    pub(crate) fn open_at(
        disk: &mut dyn Disk,
        directory: &Path,
        durability: Durability,
        cache: PageCache,
    ) -> Result<Self, NodeStateError> {
        let levels = Levels {
            votes: durability,
            log: durability,
        };
        Self::open_with(disk, directory, levels, cache)
    }

    /// Returns the votes as they will be once all queued writes have completed, if they are synced.
    pub(crate) fn synced_votes(&self) -> Option<Votes> {
        let is_synced = self.durability == Durability::OnDisk;
        is_synced.then(|| votes_of(&self.candidate, self.entry.as_ref()))
    }

    /// Returns the id of the page cache through which this process writes, if that is known.
    pub(crate) fn cache_id(&self) -> Option<u128> {
        self.cache.known_id()
    }

    /// Returns the state that was read at startup, or `None` if there was no file.
    pub(crate) const fn recovered(&self) -> Option<(TermProposed, NodeStateEntry)> {
        self.recovered
    }

    /// Returns whether unsynced data may have been lost and the node has not yet recovered from
    /// that.
    pub(crate) const fn may_have_lost_data(&self) -> bool {
        self.lost.is_some()
    }

    /// Queues a write of the candidate term. The stored term never decreases.
    pub(crate) fn propose(&mut self, ticket: Ticket, term: i64, timestamp: i64, log_position: i64) {
        if term > self.candidate.term {
            self.candidate = Candidate {
                term,
                timestamp,
                log_position,
            };
        }
        let writing = PendingWrite::Candidate(self.candidate.term);
        let step = self.step(CANDIDATE_AT, self.candidate.encode(), self.durability);
        self.writer.stage(vec![step], Some((ticket, writing)));
    }

    /// Queues a write of the Taranis entry (see the top of this file) and the page cache identity.
    /// `next_done` returns `ticket` when the write has completed.
    pub(crate) fn write(&mut self, ticket: Ticket, entry: NodeStateEntry) {
        self.entry = Some(entry);
        if !entry.impaired {
            self.lost = None;
        }
        let ours = encode_ours(Some(&entry), self.lost.unwrap_or(self.cache));
        let step = self.step(OURS_AT, ours, self.durability);
        self.writer
            .stage(vec![step], Some((ticket, PendingWrite::Entry(entry))));
    }

    /// Queues a write of the Taranis entry that is not synced and whose completion is not reported.
    pub(crate) fn store(&mut self, entry: NodeStateEntry) {
        self.entry = Some(entry);
        let step = self.step(OURS_AT, encode_entry(&entry), Durability::Taken);
        self.writer.stage(vec![step], None);
    }

    /// Returns the next completed write: the ticket that the election queued it with, and its
    /// outcome.
    pub(crate) fn next_done(&mut self) -> Option<(Ticket, Outcome)> {
        let (ticket, writing) = self.writer.next_done()?;
        let outcome = match writing {
            PendingWrite::Candidate(term) => Outcome::Proposed(TermProposed::completed(term)),
            PendingWrite::Entry(entry) => Outcome::Written(entry),
        };
        Some((ticket, outcome))
    }

    /// Returns a step that writes `bytes` in place, or that creates the whole file if it is
    /// missing.
    fn step(&mut self, at: usize, bytes: Vec<u8>, durability: Durability) -> WriteStep {
        if let Some(sector) = &mut self.sector {
            let written = sector_with(sector, at, &bytes);
            *sector = with_sync_flag(&written, self.log_durability, self.lost);
            return WriteStep::Write {
                at: 0,
                bytes: sector.clone(),
                durability,
            };
        }
        let cache = self.lost.unwrap_or(self.cache);
        let mut image = encode(&self.candidate, self.entry.as_ref(), cache);
        let sector = sector_with(&image, 0, &self.format.version().to_le_bytes());
        let sector = with_sync_flag(&sector, self.log_durability, self.lost);
        image[..SECTOR].copy_from_slice(self.sector.insert(sector));
        WriteStep::Replace { image }
    }
}

impl Candidate {
    const NONE: Self = Self {
        term: -1,
        timestamp: -1,
        log_position: -1,
    };

    fn encode(&self) -> Vec<u8> {
        [self.term, self.timestamp, self.log_position]
            .map(i64::to_le_bytes)
            .concat()
    }
}

fn votes_of(candidate: &Candidate, entry: Option<&NodeStateEntry>) -> Votes {
    Votes {
        term: candidate.term,
        is_impaired: entry.is_some_and(|it| it.impaired),
    }
}

fn encode(candidate: &Candidate, entry: Option<&NodeStateEntry>, cache: PageCache) -> Vec<u8> {
    let mut file = Vec::with_capacity(LENGTH);
    file.extend(Format::Static.version().to_le_bytes());
    file.extend([0; 4]);
    file.extend(header(CANDIDATE_LENGTH, CANDIDATE_TERM));
    file.extend(candidate.encode());
    file.extend(header(0, FOOTER));
    file.extend(encode_ours(entry, cache));
    file.resize(LENGTH, 0);
    file
}

/// Encodes all the entries that Taranis adds after the footer. They lie in the file's first sector,
/// as Aeron's entries do.
fn encode_ours(entry: Option<&NodeStateEntry>, cache: PageCache) -> Vec<u8> {
    let mut bytes = entry.map(encode_entry).unwrap_or_default();
    let ids = [
        (BOOT_AT, BOOT_ENTRY, cache.boot_id),
        (CACHE_AT, CACHE_ENTRY, cache.id),
    ];
    for (at, template, id) in ids {
        if let Some(id) = id {
            bytes.resize(at - OURS_AT, 0);
            bytes.extend(header(ID_LENGTH, template));
            bytes.extend(id.to_le_bytes());
        }
    }
    bytes
}

/// Returns the sector with the flag which says that the log and the votes survive a power failure. That
/// does not hold while the node recovers from data that may be `lost`.
fn with_sync_flag(sector: &[u8], log: Durability, lost: Option<PageCache>) -> Vec<u8> {
    let has_entry = matches!(entry_at(sector, OURS_AT), Ok((TARANIS_ENTRY, _)));
    let flags = match log {
        _ if !has_entry => sector[FLAGS_AT],
        Durability::OnDisk if lost.is_none() => sector[FLAGS_AT] | SYNCED,
        _ => sector[FLAGS_AT] & !SYNCED,
    };
    sector_with(sector, FLAGS_AT, &[flags])
}

/// Returns the page cache identity stored in the file. Older releases store only the boot id, and
/// Java stores neither id.
fn cache_of(file: &[u8]) -> PageCache {
    let id_at = |at: usize, wanted: u16| {
        entry_at(file, at).ok().filter(|entry| entry.0 == wanted)?;
        let id = file.get(at + HEADER_LENGTH..)?.first_chunk()?;
        Some(u128::from_le_bytes(*id))
    };
    PageCache {
        boot_id: id_at(BOOT_AT, BOOT_ENTRY),
        id: id_at(CACHE_AT, CACHE_ENTRY),
    }
}

/// Encodes the Taranis entry with its header, so that one write covers both.
fn encode_entry(entry: &NodeStateEntry) -> Vec<u8> {
    let truncation = entry.truncation.unwrap_or(Truncation { to: -1, term: -1 });
    let mut bytes = header(OURS_LENGTH, TARANIS_ENTRY);
    let flags = if entry.impaired { IMPAIRED } else { 0 };
    bytes.extend((flags | i32::from(entry.service_version) << VERSION_SHIFT).to_le_bytes());
    bytes.extend([0; 4]);
    for value in [
        entry.strict_from,
        entry.commit,
        truncation.to,
        truncation.term,
    ] {
        bytes.extend(value.to_le_bytes());
    }
    bytes
}

fn header(block_length: usize, template: u16) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(HEADER_LENGTH);
    // The block length is at most 40, so it fits.
    let block = u16::try_from(block_length).unwrap_or_default();
    for word in [block, template, SCHEMA, SCHEMA_VERSION] {
        bytes.extend(word.to_le_bytes());
    }
    let frame = i32::from(block) + HEADER_LENGTH as i32;
    bytes.extend(frame.to_le_bytes());
    bytes.extend([0; 4]);
    bytes
}

type Bad = (usize, &'static str);

/// Decodes the candidate term, and the Taranis entry if the file has one.
fn decode(file: &[u8]) -> Result<(Candidate, Option<NodeStateEntry>), Bad> {
    let version = i32_at(file, 0).ok_or((0, "the file is empty; expected a version"))?;
    Format::of(version).ok_or((0, "unsupported major version; expected 0 or 1"))?;
    let mut candidate = None;
    let mut at = FIRST_AT;
    loop {
        let (template, frame_length) = entry_at(file, at)?;
        let body = at + HEADER_LENGTH;
        match template {
            CANDIDATE_TERM => candidate = candidate_at(file, body),
            FOOTER => break,
            _ => {}
        }
        at += frame_length.next_multiple_of(8);
    }
    let candidate = candidate.ok_or((at, "no candidate term before the footer"))?;
    let is_ours = matches!(entry_at(file, OURS_AT), Ok((TARANIS_ENTRY, _)));
    let entry = is_ours
        .then(|| our_entry(file))
        .flatten()
        .filter(|_| at == FOOTER_AT);
    Ok((candidate, entry))
}

/// Returns the template id and frame length of the entry at offset `at`.
fn entry_at(file: &[u8], at: usize) -> Result<(u16, usize), Bad> {
    let bad = (at, "no entry; expected entries up to a footer");
    let template = file
        .get(at + 2..)
        .and_then(|rest| rest.first_chunk())
        .ok_or(bad)?;
    let length = i32_at(file, at + 8)
        .and_then(|length| usize::try_from(length).ok())
        .filter(|length| *length >= HEADER_LENGTH)
        .ok_or(bad)?;
    Ok((u16::from_le_bytes(*template), length))
}

fn candidate_at(file: &[u8], at: usize) -> Option<Candidate> {
    Some(Candidate {
        term: i64_at(file, at)?,
        timestamp: i64_at(file, at + 8)?,
        log_position: i64_at(file, at + 16)?,
    })
}

fn our_entry(file: &[u8]) -> Option<NodeStateEntry> {
    let at = OURS_AT + HEADER_LENGTH;
    let (to, term) = (i64_at(file, at + 24)?, i64_at(file, at + 32)?);
    Some(NodeStateEntry {
        impaired: i32_at(file, at)? & IMPAIRED != 0,
        strict_from: i64_at(file, at + 8)?,
        commit: i64_at(file, at + 16)?,
        service_version: (i32_at(file, at)? >> VERSION_SHIFT) as u16,
        truncation: (to >= 0).then_some(Truncation { to, term }),
    })
}

fn i64_at(file: &[u8], at: usize) -> Option<i64> {
    Some(i64::from_le_bytes(*file.get(at..)?.first_chunk()?))
}

fn i32_at(file: &[u8], at: usize) -> Option<i32> {
    Some(i32::from_le_bytes(*file.get(at..)?.first_chunk()?))
}

/// Returns a file with a candidate term and a Taranis entry, for testing other readers.
#[cfg(test)]
pub(crate) fn sample(candidate_term: i64) -> Vec<u8> {
    encode(
        &Candidate::sample(candidate_term),
        Some(&NodeStateEntry::ABSENT),
        PageCache::UNNAMED,
    )
}

/// Returns a file as Java writes it, with a candidate term and no Taranis entry.
#[cfg(test)]
pub(crate) fn sample_of_java(candidate_term: i64) -> Vec<u8> {
    encode(&Candidate::sample(candidate_term), None, PageCache::UNNAMED)
}

#[cfg(test)]
impl Candidate {
    const fn sample(term: i64) -> Self {
        Self {
            term,
            timestamp: 1_000,
            log_position: 960,
        }
    }
}

#[cfg(test)]
mod checksum_tests;
#[cfg(test)]
mod crash_tests;
#[cfg(test)]
mod tests;
