//! Installs one file atomically, so that it survives a power failure and a running program can be replaced.

use std::{
    fs::{self, Permissions},
    io::{self, ErrorKind, Write as _},
    os::unix::fs::{PermissionsExt as _, fchown},
    path::{Path, PathBuf},
};

use taranis_runtime::io::whole_file::{SMALL_FILE_MAX, decode, read_at_most, read_text};
use taranis_transport::driver::encryption::Trust;
use tempfile::NamedTempFile;
use zeroize::Zeroizing;

use crate::{
    cli::{
        client::refused,
        commands::{
            cluster::new_directories::entry,
            deployment::{TRUSTED, member_list::MemberList},
            member_files::{quoted, system},
        },
        sync,
    },
    node::{
        NodeError,
        settings::config_dir::{BACKUP_FILE, NODE_FILE, PACKAGED_SETTINGS},
    },
};

/// The length of the largest program, which may have debug information.
const PROGRAM_MAX: u64 = 4 << 30;

/// The id of the user who runs the units.
pub(super) type Owner = u32;

/// What an installation does to the content at a path.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Change {
    None,
    Add,
    Replace,
}

/// A path, and the content that it is to have.
pub(super) struct InstalledFile {
    path: PathBuf,
    content: Zeroizing<Vec<u8>>,
    is_program: bool,
}

/// A file that is complete under a temporary name. Dropping it deletes it.
pub(super) struct StagedFile<'a> {
    file: NamedTempFile,
    path: &'a Path,
    change: Change,
}

impl InstalledFile {
    /// Reads a file that only the units' user may read.
    pub(super) fn private(source: &Path, path: PathBuf) -> Result<Self, NodeError> {
        Self::read(source, path, SMALL_FILE_MAX)
    }

    fn read(source: &Path, path: PathBuf, limit: u64) -> Result<Self, NodeError> {
        if !fs::metadata(source).map_err(system(source))?.is_file() {
            return Err(refused(format!(
                "{} cannot be installed; expected a regular file",
                quoted(source)
            )));
        }
        Ok(Self {
            path,
            content: read_at_most(source, limit).map_err(system(source))?.into(),
            is_program: false,
        })
    }

    /// Reads a program, which everybody may run and only root may change.
    pub(super) fn program(source: &Path, path: PathBuf) -> Result<Self, NodeError> {
        let file = Self::read(source, path, PROGRAM_MAX)?;
        if !file.content.starts_with(b"\x7fELF") && !file.content.starts_with(b"#!") {
            return Err(refused(format!(
                "--program {} is not a program for Linux; expected an ELF file or a script",
                quoted(source)
            )));
        }
        Ok(Self {
            is_program: true,
            ..file
        })
    }

    pub(super) fn change(&self) -> Result<Change, NodeError> {
        match read_at_most(&self.path, SMALL_FILE_MAX.max(self.content.len() as u64))
            .map(Zeroizing::new)
        {
            Ok(present) if present == self.content => Ok(Change::None),
            Ok(present) if *present == PACKAGED_SETTINGS.as_bytes() => Ok(Change::Add),
            Ok(_) => Ok(Change::Replace),
            Err(error) if error.kind() == ErrorKind::FileTooLarge => Ok(Change::Replace),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Change::Add),
            Err(error) => Err(system(&self.path)(error)),
        }
    }

    /// Refuses a trust file that revokes fewer keys than the installed one, because it is an outdated copy.
    pub(super) fn check_revocations(&self) -> Result<(), NodeError> {
        let (Ok(old), Ok(new)) = (read_text(&self.path), decode(&self.content)) else {
            return Ok(());
        };
        let is_authority = |line: &&str| line.starts_with("@authority");
        let is_same_cluster = old.lines().filter(is_authority).any(|it| new.contains(it));
        let count = |text: &str| Trust::parse(text.as_bytes()).map_or(0, |it| it.revocations());
        if !self.path.ends_with(TRUSTED) || !is_same_cluster || count(&new) >= count(&old) {
            return Ok(());
        }
        Err(refused(format!(
            "nothing was installed, because {} revokes {} keys, and the new one only {}; expected a current copy of the directory",
            quoted(&self.path),
            count(&old),
            count(&new)
        )))
    }

    /// Returns the path. For a trust file, it adds the keys that change, because an outdated copy would lock a
    /// new member out or admit a revoked key.
    pub(super) fn describe_change(&self) -> String {
        let is_trust_file = self.path.ends_with(TRUSTED);
        let Some(Ok(old)) = is_trust_file.then(|| read_text(&self.path)) else {
            return quoted(&self.path);
        };
        let new = decode(&self.content).unwrap_or_default();
        let mut text = quoted(&self.path);
        for (what, one, other) in [("removed", &old, &*new), ("added", &*new, &old)] {
            let others: Vec<_> = other.lines().filter_map(entry).collect();
            let only = one
                .lines()
                .filter_map(entry)
                .filter(|it| !others.contains(it));
            let names: Vec<_> = only.map(|(name, _)| name).collect();
            if !names.is_empty() {
                text += &format!(" (keys {what}: {})", names.join(", "));
            }
        }
        text
    }

    /// Returns whether a running node needs a restart for this content. It reads its keys again by itself, and
    /// learns the other members from its cluster.
    pub(super) fn needs_restart(&self, own_entry: Option<&str>) -> bool {
        if self.path.ends_with(TRUSTED) || self.path.extension().is_some_and(|it| it == "key") {
            return false;
        }
        let (list, own) = match own_entry {
            Some(own) if self.path.ends_with(NODE_FILE) => (MemberList::Entries, own),
            None if self.path.ends_with(BACKUP_FILE) => (MemberList::Consensus, ""),
            _ => return true,
        };
        let (Ok(old), Ok(new)) = (read_text(&self.path), decode(&self.content)) else {
            return true;
        };
        let mut entries = list.value(&old).unwrap_or_default().split(['|', ' ']);
        let has_moved = !own.is_empty() && !entries.any(|it| it == own);
        has_moved
            || list
                .replace(&old, "")
                .is_none_or(|rest| list.replace(&new, "") != Some(rest))
    }

    /// Writes the file beside its path. Unchanged content is written too, which corrects its owner and mode.
    pub(super) fn stage(&self, owner: Owner, change: Change) -> Result<StagedFile<'_>, NodeError> {
        let (path, dir) = (&*self.path, parent(&self.path));
        let (mode, owner) = match self.is_program {
            true => (0o755, None),
            false => (0o600, Some(owner)),
        };
        let write = || {
            create_directories(dir)?;
            let mut file = NamedTempFile::new_in(dir)?;
            file.as_file_mut().write_all(&self.content)?;
            fchown(&file, owner, None)?;
            file.as_file()
                .set_permissions(Permissions::from_mode(mode))?;
            file.as_file().sync_all()?;
            Ok(StagedFile { file, path, change })
        };
        write().map_err(system(path))
    }
}

impl StagedFile<'_> {
    /// Gives the file its name, and keeps a different predecessor as `NAME.old`.
    pub(super) fn commit(self) -> Result<(), NodeError> {
        if self.change == Change::Replace {
            keep_old(self.path).map_err(system(self.path))?;
        }
        let renamed = self.file.persist(self.path).map_err(io::Error::from);
        let synced = renamed.and_then(|_| sync(parent(self.path)));
        synced.map_err(system(self.path))
    }
}

/// Links a file as `NAME.old`. An earlier file of that name gets a number, because it may be the last good copy.
fn keep_old(path: &Path) -> io::Result<()> {
    let with_suffix = |suffix: &str| {
        let mut name = path.to_owned();
        name.as_mut_os_string().push(suffix);
        name
    };
    let old = with_suffix(".old");
    let mut numbered = (1..).map(|number| with_suffix(&format!(".old.{number}")));
    if old.symlink_metadata().is_ok()
        && let Some(free) = numbered.find(|it| it.symlink_metadata().is_err())
    {
        fs::rename(&old, free)?;
    }
    fs::hard_link(path, old)
}

fn parent(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}

/// Creates the missing directories of an absolute path. The units' user may enter them, whatever root's umask is.
fn create_directories(dir: &Path) -> io::Result<()> {
    if dir.exists() {
        return Ok(());
    }
    create_directories(parent(dir))?;
    fs::create_dir(dir)?;
    fs::set_permissions(dir, Permissions::from_mode(0o755))?;
    sync(parent(dir))
}
