//! Keeps files and directories closed to other users, whatever the umask is.
//!
//! The umask still decides what the group may do. It is never changed, because it belongs to the
//! application.

pub(crate) mod file_owner;
pub(crate) mod file_refusals;
mod sparse_copy;

use std::{
    fs::{self, OpenOptions, Permissions},
    io::{self, Write as _},
    os::unix::fs::{MetadataExt as _, PermissionsExt as _},
    path::Path,
};

use self::file_owner::own_user;
pub use self::{
    file_owner::{create_directories, create_new, open_or_create},
    file_refusals::{explain, explain_private},
    sparse_copy::copy_sparse,
};
use crate::{
    mem::dir_lock::LOCK_FILE_NAME,
    user::{groups, name_of_user},
};

/// The mode of a new file, before the umask.
pub(crate) const FILE_MODE: u32 = 0o660;
/// The mode of a new directory, before the umask.
pub const DIRECTORY_MODE: u32 = 0o770;
/// The bits of a mode that apply to other users.
const OTHERS: u32 = 0o007;
const OTHERS_WRITE: u32 = 0o002;

/// Like [`fs::write`], but a new file is closed to other users.
///
/// # Errors
/// Returns the underlying I/O error.
pub fn write_file(path: &Path, bytes: impl AsRef<[u8]>) -> io::Result<()> {
    open_or_create(OpenOptions::new().write(true).truncate(true), path)?.write_all(bytes.as_ref())
}

/// Returns the permissions for a copy or a replacement of a file.
pub fn without_others(original: &fs::Metadata) -> Permissions {
    Permissions::from_mode(original.mode() & !OTHERS)
}

/// Closes a node's directory to other users, if it belongs to this user. `own_folders` are the
/// subdirectories that a node creates.
///
/// # Errors
/// Fails if the directory also serves other purposes, as `/tmp` and `/var/lib` do, or with the
/// underlying I/O error. The directory then stays as it is.
pub fn close_directory(directory: &Path, own_folders: &[&str]) -> io::Result<()> {
    let found = fs::metadata(directory)?;
    if found.mode() & OTHERS == 0 || found.uid() != own_user() {
        return Ok(());
    }
    if found.mode() & libc::S_ISVTX != 0 {
        return Err(io::Error::other("it is meant for all users"));
    }
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        let is_open_folder = fs::symlink_metadata(&path)
            .is_ok_and(|entry| entry.is_dir() && entry.mode() & OTHERS != 0);
        let is_own = (own_folders.iter().chain([&LOCK_FILE_NAME])).any(|name| path.ends_with(name));
        if is_open_folder && !is_own && !path.join(LOCK_FILE_NAME).exists() {
            let text = format!("they may need {}", path.display());
            return Err(io::Error::other(text));
        }
    }
    fs::set_permissions(directory, without_others(&found))
}

/// Refuses a directory that a stranger may have made in a public place such as `/dev/shm`, because its owner
/// could read or replace what it holds. Neither root nor the `trusted` users are strangers. Nor is a user whose
/// directory is closed to all but one of this process's groups.
///
/// # Errors
/// Names the path and its owner.
pub fn refuse_strangers(directory: &Path, trusted: &[u32]) -> io::Result<()> {
    for path in std::path::absolute(directory)?.ancestors() {
        let Some(Ok(parent)) = path.parent().map(fs::metadata) else {
            continue;
        };
        let Ok(entry) = fs::symlink_metadata(path) else {
            continue;
        };
        let is_known = [0, own_user()].contains(&entry.uid()) || trusted.contains(&entry.uid());
        let is_shared = entry.mode() & OTHERS == 0 && groups().contains(&entry.gid());
        if parent.mode() & OTHERS_WRITE != 0 && !is_known && !is_shared {
            let text = format!(
                "{} belongs to the user {}, who could read or replace its files; delete it, or choose another \
                 directory",
                path.display(),
                name_of_user(entry.uid())
            );
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, text));
        }
    }
    Ok(())
}

#[cfg(test)]
#[cfg(not(miri))]
mod tests {
    use super::*;
    use crate::testing::FreshDir;

    fn make(path: &Path, mode: u32) {
        fs::create_dir(path).unwrap();
        fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
    }

    #[test]
    fn only_a_directory_that_serves_nothing_else_is_closed() {
        let fresh = FreshDir::in_shm("closing");
        for (name, before, folder, after) in [
            ("plain", 0o755, None, 0o750),
            ("of-a-group", 0o2777, None, 0o2770),
            ("sticky", 0o1777, None, 0o1777),
            ("driver", 0o755, Some(("images", 0o755)), 0o750),
            ("nested", 0o755, Some(("archive", 0o755)), 0o750),
            ("volume", 0o755, Some(("lost+found", 0o700)), 0o750),
            ("root", 0o755, Some(("usr", 0o755)), 0o755),
        ] {
            let directory = fresh.join(name);
            make(&directory, before);
            if let Some((folder, mode)) = folder {
                make(&directory.join(folder), mode);
            }
            if name == "nested" {
                fs::write(directory.join("archive").join(LOCK_FILE_NAME), "").unwrap();
            }
            let closed = close_directory(&directory, &["images"]);
            let mode = fs::metadata(&directory).unwrap().mode() & 0o7777;
            assert_eq!((mode, closed.is_ok()), (after, after != before), "{name}");
        }
    }

    #[test]
    fn a_written_file_loses_its_former_content() {
        let fresh = FreshDir::in_shm("writing");
        let path = fresh.join("file");
        for text in ["a long text", "short"] {
            write_file(&path, text).unwrap();
            assert_eq!(fs::read_to_string(&path).unwrap(), text);
        }
        assert_eq!(fs::metadata(&path).unwrap().mode() & OTHERS, 0);
    }
}
