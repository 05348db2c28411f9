//! Creates files that are closed to other users, but not to the user of their directory.
//!
//! What root adds to another user's directory belongs to that user, and what a member of the
//! directory's group adds has that group. A service could otherwise not start after somebody else has
//! run a tool, or the node itself, on its directories. Every file in a node's directories is created here.

use std::{
    ffi::{CString, OsStr},
    fs::{self, DirBuilder, OpenOptions},
    io, mem,
    os::{
        fd::AsRawFd as _,
        unix::{
            ffi::OsStrExt as _,
            fs::{
                DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _,
                fchown,
            },
        },
    },
    path::Path,
};

use super::file_refusals::{directory_of, explaining, explaining_entry};
use crate::{
    io::permissions::{DIRECTORY_MODE, FILE_MODE},
    mem::dir_lock::LOCK_FILE_NAME,
};

#[expect(
    clippy::disallowed_types,
    reason = "blocking operations and start-up code open real files"
)]
type File = fs::File;

/// Creates a file that does not exist yet.
///
/// # Errors
/// Returns the underlying I/O error.
pub fn create_new(options: &OpenOptions, path: &Path) -> io::Result<File> {
    let file = options.clone().mode(FILE_MODE).create_new(true).open(path);
    let file = file.map_err(explaining_entry(path))?;
    hand_over(&file, path);
    Ok(file)
}

/// Like [`create_new`], for a file that grants access, such as a key or a driver's shared memory. It stays
/// root's in a directory that anybody could have made.
pub(crate) fn create_guarded(options: &OpenOptions, mode: u32, path: &Path) -> io::Result<File> {
    let file = options.clone().mode(mode).create_new(true).open(path);
    let file = file.map_err(explaining_entry(path))?;
    if is_in_foreign_directory(path) && is_provided(directory_of(path)) {
        hand_over(&file, path);
    }
    Ok(file)
}

/// Opens a file, and creates it if it is missing.
///
/// # Errors
/// Returns the underlying I/O error.
pub fn open_or_create(options: &OpenOptions, path: &Path) -> io::Result<File> {
    // Only a file that is known to be new may be given away, because its name could be a link.
    if is_in_foreign_directory(path)
        && let Ok(file) = create_new(options, path)
    {
        return Ok(file);
    }
    let file = options.clone().mode(FILE_MODE).create(true).open(path);
    file.map_err(explaining(path))
}

/// Creates a directory and its missing parents.
///
/// # Errors
/// Returns the underlying I/O error.
pub fn create_directories(path: &Path) -> io::Result<()> {
    let mut builder = DirBuilder::new();
    builder.mode(DIRECTORY_MODE);
    let is_missing = |it: &&Path| !it.as_os_str().is_empty() && !it.exists();
    let missing: Vec<_> = path.ancestors().take_while(is_missing).collect();
    if missing.is_empty() {
        // This fails if the path is no directory.
        return builder.recursive(true).create(path);
    }
    for directory in missing.into_iter().rev() {
        match builder.create(directory) {
            // Another process was quicker, or the name is `..`.
            Err(_) if directory.is_dir() => continue,
            made => made.map_err(explaining_entry(directory))?,
        }
        if is_in_foreign_directory(directory)
            && let Ok(opened) = open_directory(directory, libc::O_NOFOLLOW)
        {
            hand_over(&opened, directory);
            if own_user() != 0 {
                pass_group_on(&opened);
            }
        }
    }
    Ok(())
}

fn open_directory(path: &Path, flags: i32) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.read(true).custom_flags(libc::O_DIRECTORY | flags);
    options.open(path)
}

pub(crate) fn own_user() -> u32 {
    // SAFETY: no memory is passed.
    unsafe { libc::geteuid() }
}

fn is_in_foreign_directory(path: &Path) -> bool {
    let directory = open_directory(directory_of(path), 0);
    directory.is_ok_and(|it| user_of(&it).is_some_and(|(user, _)| user != own_user()))
}

/// Returns the user and the group that a directory is for, unless that user is root. A volume often belongs
/// to root, and is open to the service's group. The service's lock file then shows the user.
fn user_of(directory: &File) -> Option<(u32, u32)> {
    let found = directory.metadata().ok()?;
    if found.uid() != 0 {
        return Some((found.uid(), found.gid()));
    }
    // A sticky directory, such as /tmp, is for all users.
    if found.mode() & libc::S_ISVTX != 0 {
        return None;
    }
    let lock = entry(directory, LOCK_FILE_NAME.as_ref())?;
    (lock.st_uid != 0).then_some((lock.st_uid, lock.st_gid))
}

/// Gives a new file to the group of its directory, and root's file to the directory's user too. After a
/// failure the file stays as it is, which a later refusal explains.
fn hand_over(file: &File, path: &Path) {
    // The path may have led elsewhere when the file was created.
    if is_in_foreign_directory(path)
        && let Ok(directory) = open_directory(directory_of(path), 0)
        && holds(&directory, path, file)
        && let Some((user, group)) = user_of(&directory)
    {
        let _ = fchown(file, (own_user() == 0).then_some(user), Some(group));
    }
}

/// Lets new entries inherit the group of a directory that stays its creator's. It may fail like [`hand_over`].
fn pass_group_on(directory: &File) {
    if let Ok(found) = directory.metadata() {
        let _ = directory.set_permissions(fs::Permissions::from_mode(found.mode() | libc::S_ISGID));
    }
}

/// Returns whether root has provided a directory for its owner. Anybody could have made one that
/// begins in a place such as `/dev/shm`, to get access to the files of root's driver.
fn is_provided(directory: &Path) -> bool {
    let Ok(directory) = std::path::absolute(directory) else {
        return false;
    };
    let mut is_entry_foreign = true;
    directory.ancestors().all(|ancestor| {
        let (Ok(entry), Ok(target)) = (fs::symlink_metadata(ancestor), fs::metadata(ancestor))
        else {
            return false;
        };
        let holds_foreign = mem::replace(&mut is_entry_foreign, entry.uid() != 0);
        !(holds_foreign && target.mode() & 0o002 != 0)
    })
}

/// Returns whether `directory` has `file` under the last name of `path`.
fn holds(directory: &File, path: &Path, file: &File) -> bool {
    let found = entry(directory, path.file_name().unwrap_or_default());
    let both = found.zip(file.metadata().ok());
    both.is_some_and(|(it, file)| (it.st_dev, it.st_ino) == (file.dev(), file.ino()))
}

/// Returns the status of a directory's entry, without following a link.
fn entry(directory: &File, name: &OsStr) -> Option<libc::stat> {
    let name = CString::new(name.as_bytes()).ok()?;
    // SAFETY: `stat` consists of integers, for which zero is valid.
    let mut entry: libc::stat = unsafe { mem::zeroed() };
    let (fd, flags) = (directory.as_raw_fd(), libc::AT_SYMLINK_NOFOLLOW);
    // SAFETY: the descriptor is open, the name ends with a zero byte, and the pointer is valid for
    // one `stat`.
    let result = unsafe { libc::fstatat(fd, name.as_ptr(), &raw mut entry, flags) };
    (result == 0).then_some(entry)
}

#[cfg(all(test, not(miri)))]
mod tests {
    use std::os::unix::fs::{chown, symlink};

    use super::*;
    use crate::testing::{FreshDir, skip::left_out};

    #[test]
    fn root_gives_away_new_files_and_guards_some_in_public_places() {
        let fresh = FreshDir::in_shm("owners");
        let names = ["service", "volume", "public", "public/planted"];
        let [service, volume, public, planted] = names.map(|name| {
            fs::create_dir(fresh.join(name)).unwrap();
            fresh.join(name)
        });
        if chown(&service, Some(4321), Some(4322)).is_err() {
            return left_out("only root can give files away");
        }
        chown(&planted, Some(4321), Some(4322)).unwrap();
        for lock in [&volume, &public].map(|it| it.join(LOCK_FILE_NAME)) {
            fs::write(&lock, "").unwrap();
            chown(&lock, Some(4321), Some(4322)).unwrap();
        }
        fs::set_permissions(&public, fs::Permissions::from_mode(0o1777)).unwrap();
        let mut options = OpenOptions::new();
        options.write(true);
        let owner = |path: &Path| fs::metadata(path).map(|it| (it.uid(), it.gid())).unwrap();
        for (directory, uid, of_guarded) in [
            (&service, 4321, 4321),
            (&volume, 4321, 4321),
            (&public, 0, 0),
            (&planted, 4321, 0),
        ] {
            let paths = ["a", "a/b", "a/b/new", "lock"].map(|name| directory.join(name));
            create_directories(&paths[1]).unwrap();
            create_new(&options, &paths[2]).unwrap();
            open_or_create(&options, &paths[3]).unwrap();
            assert_eq!(paths.map(|it| owner(&it).0), [uid; 4], "{directory:?}");
            for guarded in ["cnc.dat", "a/b/log"].map(|name| directory.join(name)) {
                create_guarded(&options, FILE_MODE, &guarded).unwrap();
                assert_eq!(owner(&guarded).0, of_guarded, "{guarded:?}");
            }
        }
        assert_eq!(owner(&service.join("a/b/new")), (4321, 4322));

        let (link, roots) = (service.join("link"), fresh.join("of-root"));
        fs::write(&roots, "").unwrap();
        symlink(&roots, &link).unwrap();
        open_or_create(&options, &link).unwrap();
        assert_eq!(owner(&roots).0, 0);
    }
}
