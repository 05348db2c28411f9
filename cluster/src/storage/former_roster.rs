//! `roster.dat.former`, the roster of a node that has found its votes missing (09 §19.4 K 9).
//!
//! Such a node is blank, and a blank majority elects no leader. If `node-state.dat` returns, this file gives
//! the node its incarnation back. It has a line `term=` with the highest term in which the node may have
//! voted, the content of `roster.dat`, and a checksum line.

use std::path::Path;

use taranis_runtime::io::Disk;

use super::{damage, error::StorageError, whole_file};
use crate::consensus::roster::{Standing, Stored};

const FILE_NAME: &str = "roster.dat.former";

/// What a starting node knows about its votes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Votes {
    /// The candidate term in `node-state.dat`, if that is a roster member's.
    pub(crate) stored: Option<i64>,
    /// The one that `node-state.dat.copy` had before this start.
    pub(crate) copied: Option<i64>,
}

/// Keeps the roster that a node has `found` if its votes are missing, and returns the kept one in its place
/// once they are back. This function blocks.
pub(crate) fn recall(
    disk: &mut dyn Disk,
    directory: &Path,
    found: Option<Stored>,
    votes: Votes,
) -> Result<Option<Stored>, StorageError> {
    let path = directory.join(FILE_NAME);
    match (&found, votes.stored, votes.copied) {
        (Some(blank), ..) if blank.standing == Standing::Blank => {
            let file = whole_file::read_existing(disk, &path).ok();
            let kept = file.as_deref().and_then(decode);
            let is_vouched_for = |(term, _): &(i64, Stored)| votes.stored >= Some(*term);
            if let Some((_, former)) = kept.filter(is_vouched_for) {
                former.write(disk, directory)?;
                return Stored::read(disk, directory);
            }
        }
        (Some(stored), None, Some(term @ 0..)) => {
            let text = format!("term={term}\n{}", String::from_utf8_lossy(&stored.encode()));
            let file = damage::with_line(&text);
            whole_file::replace(disk, directory, FILE_NAME, file.as_bytes())?;
        }
        _ => disk.remove(&path).map_err(StorageError::at(&path))?,
    }
    Ok(found)
}

fn decode(file: &[u8]) -> Option<(i64, Stored)> {
    let text = str::from_utf8(damage::before_line(file)?).ok()?;
    let (term, stored) = text.strip_prefix("term=")?.split_once('\n')?;
    Some((term.parse().ok()?, Stored::decode(stored.as_bytes()).ok()?))
}
