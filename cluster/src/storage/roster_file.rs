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
    Incarnation, RosterVersion, Standing, Stored,
    text::{field, hex},
};

/// The file's name in the cluster directory.
pub(crate) const FILE_NAME: &str = "roster.dat";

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
        whole_file::read_with(disk, directory.join(FILE_NAME), |bytes| {
            Self::decode(bytes).map_err(|fault| {
                let cure = "Start the node once, which repairs it or moves it aside";
                format!("the file is damaged: {}. {cure}", fault.escape_debug())
            })
        })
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
pub(crate) struct RosterFile(FileWriter<Stored>);

impl RosterFile {
    /// Writes `stored` to a cluster directory, even if the file already has that content, because a
    /// killed process may have renamed it without syncing the directory. This function blocks.
    pub(crate) fn open(
        disk: &mut dyn Disk,
        directory: &Path,
        stored: &Stored,
    ) -> Result<Self, StorageError> {
        stored.write(disk, directory)?;
        Ok(Self(FileWriter::new(directory.to_owned(), FILE_NAME)))
    }

    /// Queues the replacement of the file. `next_done` returns `stored` once it is on disk.
    pub(crate) fn store(&mut self, stored: Stored) {
        let image = stored.encode();
        self.0.stage([Step::Replace { image }], Some(stored));
    }

    pub(crate) fn next_done(&mut self) -> Option<Stored> {
        self.0.next_done()
    }
}

impl AsyncFile for RosterFile {
    fn take(
        &mut self,
        completion: Completion,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> Option<Completion> {
        self.0.take(completion, files, blocking_ops)
    }

    fn work(
        &mut self,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> Result<usize, WriteFailed> {
        self.0.work(files, blocking_ops)
    }

    #[inline]
    fn is_idle(&self) -> bool {
        self.0.is_idle()
    }
}
