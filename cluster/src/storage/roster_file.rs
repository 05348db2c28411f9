//! `roster.dat` in the cluster directory: a node's incarnation and its roster (09 §19.4 K 1).
//!
//! ```text
//! format=1
//! incarnation=9b1f6c0d22e47a35
//! standing=roster            or `static` or `blank`, without the roster's lines
//! …                          the roster, as in `text`
//! crc32=1c291ca3             of all preceding bytes
//! ```
//!
//! The file is always replaced whole and synced.
//!
//! A roster that awaits voters (K 14) is preceded on disk by `awaited-voters.txt`, which older
//! releases ignore. That file applies to the cluster's rosters up to its stamp, so it is never removed.
//!
//! ```text
//! identity=5f1c09a27be3d846
//! term=0
//! version=3
//! awaited=0,1,2
//! crc32=1c291ca3
//! ```

use std::{io, path::Path};

use taranis_runtime::io::{BlockingOps, Completion, Disk, FileOps};

use super::{
    damage,
    error::StorageError,
    file_writer::{AsyncFile, FileWriter, Step, WriteFailed},
    node_state::Format,
    whole_file,
};
use crate::consensus::roster::{
    Incarnation, Roster, RosterVersion, Standing, Stored,
    text::{field, hex},
};

/// The file's name in the cluster directory.
pub(crate) const FILE_NAME: &str = "roster.dat";
const AWAITED_FILE_NAME: &str = "awaited-voters.txt";

impl Stored {
    /// Returns what a node starts with (K 9). `found` is its file, `node_state` is the format of
    /// its `node-state.dat`, and `drawn` is a new incarnation.
    pub(crate) fn at_start(
        found: Option<Self>,
        node_state: Option<Format>,
        has_log: bool,
        drawn: Incarnation,
    ) -> Self {
        let stamp = found.as_ref().and_then(Self::roster).map(|it| it.stamp);
        // The only voter of a founding roster has promised nothing to anybody, so it needs no votes.
        let has_votes =
            node_state == Some(Format::Roster) || stamp == Some(RosterVersion::FOUNDING);
        let was_static = node_state == Some(Format::Static) && has_log && stamp.is_none();
        found.filter(|_| has_votes).unwrap_or(Self {
            incarnation: drawn,
            standing: if was_static {
                Standing::Static
            } else {
                Standing::Blank
            },
        })
    }

    /// Reads the file of a cluster directory. Returns `None` if there is none.
    pub(crate) fn read(disk: &dyn Disk, directory: &Path) -> Result<Option<Self>, StorageError> {
        let mut stored = whole_file::read_with(disk, directory.join(FILE_NAME), |bytes| {
            Self::decode(bytes).map_err(|fault| {
                let cure = "Start the node once, which repairs it or moves it aside";
                format!("the file is damaged: {}. {cure}", fault.escape_debug())
            })
        })?;
        if let Some(Standing::Known(roster)) = stored.as_mut().map(|it| &mut it.standing) {
            let path = directory.join(AWAITED_FILE_NAME);
            let consequence = "the cluster waits for no voters";
            match damage::read(disk, &path).map(|it| it.map(|file| with_awaited(roster, &file))) {
                Ok(None) => {}
                Ok(Some(Some(complete))) => *roster = complete,
                Ok(Some(None)) => damage::report(&path, consequence),
                Err(error) => damage::report_unread(&path, &error, consequence),
            }
        }
        Ok(stored)
    }

    /// Replaces the file of a cluster directory. This function blocks.
    pub(crate) fn write(&self, disk: &mut dyn Disk, directory: &Path) -> Result<(), StorageError> {
        whole_file::replace(disk, directory, FILE_NAME, &self.encode())
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let standing = match &self.standing {
            Standing::Static => "static\n".to_owned(),
            Standing::Blank => "blank\n".to_owned(),
            Standing::Known(roster) => format!("roster\n{roster}"),
        };
        let incarnation = self.incarnation;
        let body = format!("format=1\nincarnation={incarnation}\nstanding={standing}");
        damage::with_line(&body).into_bytes()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        let body = damage::before_line(bytes).ok_or("its checksum does not match")?;
        let body = str::from_utf8(body).map_err(|error| error.to_string())?;
        let parts = &mut body.splitn(4, '\n');
        field(parts, "format", |it| (it == "1").then_some(()))?;
        let incarnation = field(parts, "incarnation", |it| Incarnation::new(hex(it)?))?;
        let standing = match parts.next().unwrap_or_default() {
            "standing=static" => Standing::Static,
            "standing=blank" => Standing::Blank,
            "standing=roster" => Standing::Known(parts.next().unwrap_or_default().parse()?),
            line => return Err(format!("`{line}` is not a valid `standing=` line")),
        };
        Ok(Self {
            incarnation,
            standing,
        })
    }
}

fn encode_awaited(roster: &Roster) -> Vec<u8> {
    let (identity, RosterVersion { term, version }) = (roster.identity, roster.stamp);
    let awaited = &roster.awaited;
    let body = format!("identity={identity}\nterm={term}\nversion={version}\nawaited={awaited}\n");
    damage::with_line(&body).into_bytes()
}

/// Returns `roster` with the awaited voters in `file` if they apply to it, or `None` if the file is
/// damaged by more than one bit.
fn with_awaited(roster: &Roster, file: &[u8]) -> Option<Roster> {
    let file = match damage::before_line(file) {
        Some(_) => file.to_vec(),
        None => damage::corrected(file)?,
    };
    let lines = &mut str::from_utf8(&file).ok()?.lines();
    let identity = field(lines, "identity", hex).ok()?;
    let stamp = RosterVersion {
        term: field(lines, "term", |it| it.parse().ok()).ok()?,
        version: field(lines, "version", |it| it.parse().ok()).ok()?,
    };
    if identity != roster.identity.get() || stamp < roster.stamp {
        return Some(roster.clone());
    }
    let awaited = field(lines, "awaited", |it| it.parse().ok()).ok()?;
    Some(Roster {
        awaited,
        ..roster.clone()
    })
}

/// Corrects one flipped bit. After worse damage it moves the file aside, so that the node joins its
/// cluster again as a learner (K 9). This function blocks.
pub(crate) fn repair(disk: &mut dyn Disk, directory: &Path) -> io::Result<()> {
    let path = directory.join(FILE_NAME);
    match damage::read(disk, &path)? {
        Some(file) if damage::before_line(&file).is_none() => {
            damage::resolve(disk, &path, damage::corrected(&file).as_deref())
        }
        _ => Ok(()),
    }
}

/// The writer of a running node's `roster.dat`.
#[derive(Debug)]
pub(crate) struct RosterFile {
    roster: FileWriter<Stored>,
    /// Its jobs return what `roster` stores next.
    awaited: FileWriter<Stored>,
}

impl RosterFile {
    /// Writes `stored` to a cluster directory, even if the file already has that content, because a
    /// killed process may have renamed it without syncing the directory. This function blocks.
    pub(crate) fn open(
        disk: &mut dyn Disk,
        directory: &Path,
        stored: &Stored,
    ) -> Result<Self, StorageError> {
        stored.write(disk, directory)?;
        Ok(Self {
            roster: FileWriter::new(directory.to_owned(), FILE_NAME),
            awaited: FileWriter::new(directory.to_owned(), AWAITED_FILE_NAME),
        })
    }

    /// Queues the replacement of the file. `next_done` returns `stored` once it is on disk. No
    /// earlier replacement may be pending.
    pub(crate) fn store(&mut self, stored: Stored) {
        match (stored.roster().filter(|it| !it.awaited.is_empty())).map(encode_awaited) {
            Some(image) => self.awaited.stage([Step::Replace { image }], Some(stored)),
            None => self.store_roster(stored),
        }
    }

    fn store_roster(&mut self, stored: Stored) {
        let image = stored.encode();
        self.roster.stage([Step::Replace { image }], Some(stored));
    }

    pub(crate) fn next_done(&mut self) -> Option<Stored> {
        self.roster.next_done()
    }
}

impl AsyncFile for RosterFile {
    fn take(
        &mut self,
        completion: Completion,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> Option<Completion> {
        let left = self.awaited.take(completion, files, blocking_ops);
        self.roster.take(left?, files, blocking_ops)
    }

    fn work(
        &mut self,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> Result<usize, WriteFailed> {
        let work = self.awaited.work(files, blocking_ops)?;
        if let Some(stored) = self.awaited.next_done() {
            self.store_roster(stored);
        }
        Ok(work + self.roster.work(files, blocking_ops)?)
    }

    #[inline]
    fn is_idle(&self) -> bool {
        self.awaited.is_idle() && self.roster.is_idle()
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::io::MemoryDisk;

    use super::*;
    use crate::consensus::roster::member_of;

    /// Returns a roster of the cluster `identity` that awaits three voters.
    fn roster(identity: u64, (term, version): (i64, u32)) -> Roster {
        let founder = member_of("0,a:1,a:2,a:3,a:0,a:5").unwrap();
        let mut roster = Roster::founded(founder, Incarnation::drawn(identity), [].iter());
        (roster.stamp, roster.awaited) =
            (RosterVersion { term, version }, "0,1,2".parse().unwrap());
        roster
    }

    /// Returns whether a roster awaits its voters when it is read beside `file`.
    fn awaits(roster: Roster, file: Option<&[u8]>) -> bool {
        let (mut disk, dir) = (MemoryDisk::default(), Path::new("/cluster"));
        disk.create_directory(dir).unwrap();
        let stored = Stored {
            incarnation: Incarnation::drawn(1),
            standing: Standing::Known(roster),
        };
        stored.write(&mut disk, dir).unwrap();
        if let Some(file) = file {
            disk.create(&dir.join(AWAITED_FILE_NAME), file, 0).unwrap();
        }
        Stored::read(&disk, dir).unwrap() == Some(stored)
    }

    #[test]
    fn the_awaited_voters_apply_only_to_their_cluster_and_up_to_their_stamp() {
        let file = encode_awaited(&roster(1, (2, 3)));
        for (identity, stamp, expected) in [
            (1, (2, 3), true),
            // The process has ended between the two writes.
            (1, (2, 2), true),
            (1, (2, 4), false),
            // An older release has led.
            (1, (3, 3), false),
            (9, (2, 3), false),
        ] {
            let found = awaits(roster(identity, stamp), Some(&file));
            assert_eq!(found, expected, "{identity}, {stamp:?}");
        }
        assert!(!awaits(roster(1, (2, 3)), None));
    }

    #[test]
    fn a_flipped_bit_in_the_awaited_voters_is_corrected_and_worse_damage_stops_no_node() {
        let file = encode_awaited(&roster(1, (2, 3)));
        for at in 0..file.len() {
            let mut flipped = file.clone();
            flipped[at] ^= 1 << (at % 8);
            assert!(awaits(roster(1, (2, 3)), Some(&flipped)), "{at}");
            assert!(!awaits(roster(1, (2, 3)), Some(&file[..at])), "{at}");
        }
    }
}
