//! Reads the files that the member record has replaced, which formats 1 to 8 have (08 §2.7).
//!
//! A text file ends in a line `crc32=`, and a file of little-endian words in a CRC-32 (u32). The earliest
//! formats omit both.
//!
//! | File | Content |
//! |---|---|
//! | `cluster-identity.txt` | The lines `identity=`, `state=`, `owner=`, and perhaps `generation=` and `origin=`. The archive directory has one too. |
//! | `node-state.dat.copy` | The candidate term, and 1 if the member is impaired |
//! | `member-ids.txt` | A line `members=` |
//! | `roster.dat` | The lines `format=1`, `incarnation=`, `standing=`, and the roster |
//! | `roster.dat.former` | A line `term=`, and the content of `roster.dat` |
//! | `awaited-voters.txt` | The lines `identity=`, `term=`, `version=` and `awaited=`, which apply to the rosters up to that stamp |
//! | `missing-data.dat`, `garbage.dat`, `healing.dat` | The words of the record's sections, or nothing |
//! | `clean-stop.dat` | The version 1 (u32), a time (u128), and four CRC-32s |

use std::path::{Path, PathBuf};

use taranis_runtime::io::Disk;

use super::{FormerRoster, Lack, Ownership, Record, Votes, content::parse_owner};
use crate::{
    consensus::{
        identity::{Claim, Identity, Origin},
        roster::{
            Awaited, Roster, RosterVersion, Standing, Stored,
            text::{field, hex},
        },
    },
    storage::{damage, error::StorageError},
};

const IDENTITY: &str = "cluster-identity.txt";
const VOTES: &str = "node-state.dat.copy";
const MEMBER_IDS: &str = "member-ids.txt";
const ROSTER: &str = "roster.dat";
const FORMER_ROSTER: &str = "roster.dat.former";
const AWAITED: &str = "awaited-voters.txt";
const LACK: &str = "missing-data.dat";
const CLEAN_STOP: &str = "clean-stop.dat";
const GARBAGE: &str = "garbage.dat";
const INSTALL: &str = "healing.dat";
/// The roster goes first, because it would count again after a crash.
const ALL: [&str; 10] = [
    ROSTER,
    FORMER_ROSTER,
    AWAITED,
    IDENTITY,
    VOTES,
    MEMBER_IDS,
    LACK,
    CLEAN_STOP,
    GARBAGE,
    INSTALL,
];
/// Up to this length, a CRC-32 tells one flipped bit from two.
const CORRECTABLE_MAX: usize = 8 << 10;

/// The old files of a directory.
struct Files<'a> {
    disk: &'a dyn Disk,
    directory: &'a Path,
    has_any: bool,
}

impl Files<'_> {
    fn bytes(&mut self, name: &str) -> Result<Option<Vec<u8>>, StorageError> {
        let path = self.directory.join(name);
        let file = damage::read(self.disk, &path).map_err(StorageError::at(&path))?;
        self.has_any |= file.is_some();
        Ok(file)
    }

    /// Decodes a file, and reports the `consequence` if it is damaged.
    fn decoded<T>(
        &mut self,
        name: &str,
        consequence: &str,
        decode: impl FnOnce(&[u8]) -> Option<T>,
    ) -> Result<Option<T>, StorageError> {
        let Some(file) = self.bytes(name)? else {
            return Ok(None);
        };
        let decoded = decode(&file);
        if decoded.is_none() {
            damage::report(&self.directory.join(name), consequence);
        }
        Ok(decoded)
    }

    fn roster(&mut self) -> Result<Option<Stored>, StorageError> {
        let consequence = "the node joins its cluster again";
        let mut stored = self.decoded(ROSTER, consequence, decode_roster)?;
        if let Some(Standing::Known(roster)) = stored.as_mut().map(|it| &mut it.standing) {
            let consequence = "the cluster waits for no voters";
            let awaited = self.decoded(AWAITED, consequence, |it| awaited_by(roster, it))?;
            roster.awaited = awaited.unwrap_or_default();
        }
        Ok(stored)
    }

    fn recordings(&mut self, name: &str) -> Result<Vec<i64>, StorageError> {
        let consequence = "it is ignored, so unused recordings may remain";
        let unchecked = |it: &[u8]| it.len().is_multiple_of(8).then(|| damage::decode_words(it));
        let words = self.decoded(name, consequence, |it| unchecked(it).or_else(|| words(it)))?;
        Ok(words.unwrap_or_default())
    }

    fn lack(&mut self) -> Result<Option<Lack>, StorageError> {
        let path = self.directory.join(LACK);
        // An unreadable file has no bytes either.
        if self.bytes(LACK)?.is_none() || self.disk.read(&path).is_ok_and(|it| it.is_empty()) {
            return Ok(None);
        }
        let consequence = "the member assumes that it lacks data";
        let lack = self.decoded(LACK, consequence, |it| Lack::of_words(&words(it)?))?;
        Ok(Some(lack.unwrap_or_default()))
    }
}

/// Returns what the old files of a directory hold, if it has any, and the identity file if that is damaged.
/// This function blocks.
pub(super) fn read(
    disk: &dyn Disk,
    directory: &Path,
) -> Result<(Option<Record>, Option<PathBuf>), StorageError> {
    let mut files = Files {
        disk,
        directory,
        has_any: false,
    };
    let ownership = files.bytes(IDENTITY)?.map(|it| decode_identity(&it));
    let ids = |file: &[u8]| Some(text(file)?.lines().next()?.strip_prefix("members=")?.into());
    let votes = |file: &[u8]| {
        let [term, flag] = words(file)?.try_into().ok()?;
        let is_impaired = flag == 1;
        Some(Votes { term, is_impaired })
    };
    let record = Record {
        ownership: ownership.flatten().unwrap_or_default(),
        votes: files.decoded(VOTES, "it is ignored", votes)?,
        member_ids: files.decoded(MEMBER_IDS, "the ids in cluster.members count", ids)?,
        roster: files.roster()?,
        former_roster: files.decoded(FORMER_ROSTER, "it is ignored", decode_former)?,
        lack: files.lack()?,
        passed_over: Vec::new(),
        clean_stop: (files.decoded(CLEAN_STOP, "it is ignored", decode_clean_stop)?)
            .unwrap_or_default(),
        garbage: files.recordings(GARBAGE)?,
        install: files.recordings(INSTALL)?,
    };
    let damaged = matches!(ownership, Some(None)).then(|| directory.join(IDENTITY));
    Ok((files.has_any.then_some(record), damaged))
}

/// Returns the content of `roster.dat` alone. This function blocks.
pub(super) fn roster(disk: &dyn Disk, directory: &Path) -> Result<Option<Stored>, StorageError> {
    let mut files = Files {
        disk,
        directory,
        has_any: false,
    };
    files.roster()
}

/// Completes the record of a cluster directory with that of its archive. Their identity files differ if one
/// was lost, or if the process was killed between the two writes.
pub(super) fn combine(cluster: &mut Record, archive: &Record) {
    let (ours, theirs) = (&mut cluster.ownership, archive.ownership);
    if *ours == Ownership::default() {
        *ours = theirs;
    }
    ours.claim = match (ours.claim, theirs.claim) {
        (claim, Claim::Confirmed(it)) if ours.origin == Some(Origin(Some(it))) => claim,
        (Claim::None, claim) | (_, claim @ Claim::Confirmed(_)) | (claim, _) => claim,
    };
}

/// Removes the old files, and what interrupted writes have left of them. This function blocks.
pub(super) fn remove(disk: &mut dyn Disk, directory: &Path) -> Result<(), StorageError> {
    let present = disk.list(directory).map_err(StorageError::at(directory))?;
    for name in ALL {
        for file in &present {
            if matches!(file.name.strip_prefix(name), Some("" | ".new" | ".tmp")) {
                let path = directory.join(&file.name);
                disk.remove(&path).map_err(StorageError::at(&path))?;
            }
        }
    }
    Ok(())
}

fn words(file: &[u8]) -> Option<Vec<i64>> {
    let words = damage::decode_words(file);
    (damage::encode_words(&words) == file).then_some(words)
}

/// Returns the text before the checksum line, in which one bit may have flipped.
fn text(file: &[u8]) -> Option<String> {
    let verified = |file: &[u8]| String::from_utf8(damage::before_line(file)?.to_vec()).ok();
    let flipped = |bit: usize| {
        let mut file = file.to_vec();
        file[bit / 8] ^= 1 << (bit % 8);
        verified(&file)
    };
    let bits = 0..file.len() * 8 * usize::from(file.len() <= CORRECTABLE_MAX);
    verified(file).or_else(|| bits.into_iter().find_map(flipped))
}

fn decode_identity(file: &[u8]) -> Option<Ownership> {
    let unchecked = str::from_utf8(file).ok().map(str::to_owned);
    let unchecked = unchecked.filter(|it| it.lines().count() == 3 && it.ends_with('\n'));
    let text = text(file).or(unchecked)?;
    let lines = &mut text.lines();
    let claim = Claim::from_lines(lines).ok()?;
    let owner = field(lines, "owner", parse_owner).ok()?;
    let optional = |key: &str| lines.clone().find_map(|it| it.strip_prefix(key));
    let generation = optional("generation=").map_or(Some(0), |it| it.parse().ok())?;
    let origin = match optional("origin=") {
        Some(digits) => Some(Origin(Identity::new(hex(digits)?))),
        None => None,
    };
    Some(Ownership {
        claim,
        owner,
        generation,
        archive_generation: Some(generation),
        origin,
        ..Ownership::default()
    })
}

fn decode_roster(file: &[u8]) -> Option<Stored> {
    Stored::from_standing(text(file)?.strip_prefix("format=1\n")?).ok()
}

fn decode_former(file: &[u8]) -> Option<FormerRoster> {
    let text = text(file)?;
    let (term, stored) = text.strip_prefix("term=")?.split_once('\n')?;
    Some(FormerRoster {
        term: term.parse().ok()?,
        stored: decode_roster(stored.as_bytes())?,
    })
}

/// Returns the awaited voters in `file` if they apply to a roster, and otherwise none.
fn awaited_by(roster: &Roster, file: &[u8]) -> Option<Awaited> {
    let text = text(file)?;
    let lines = &mut text.lines();
    let identity = field(lines, "identity", hex).ok()?;
    let stamp = RosterVersion {
        term: field(lines, "term", |it| it.parse().ok()).ok()?,
        version: field(lines, "version", |it| it.parse().ok()).ok()?,
    };
    if identity != roster.identity.get() || stamp < roster.stamp {
        return Some(Awaited::default());
    }
    field(lines, "awaited", |it| it.parse().ok()).ok()
}

fn decode_clean_stop(file: &[u8]) -> Option<Vec<i64>> {
    let (time, checksums) = file.strip_prefix(&[1, 0, 0, 0])?.split_at_checked(16)?;
    let checksums = checksums.as_chunks().0.iter();
    let mut words = damage::decode_words(time);
    words.extend(checksums.map(|it| i64::from(u32::from_le_bytes(*it))));
    Some(words)
}
