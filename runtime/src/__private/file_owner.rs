//! Creates files so that what root adds to another user's directory belongs to that user.
//!
//! A service could otherwise not start after root has run a tool, or the node itself, on its
//! directories.

use std::{
    ffi::CString,
    fs::{self, OpenOptions},
    io, mem,
    os::{
        fd::AsRawFd as _,
        unix::{
            ffi::OsStrExt as _,
            fs::{MetadataExt as _, OpenOptionsExt as _, fchown},
        },
    },
    path::Path,
};

use super::file_refusals::{directory_of, explaining, explaining_entry};

#[expect(
    clippy::disallowed_types,
    reason = "blocking operations and start-up code open real files"
)]
type File = fs::File;

/// Creates a file that does not exist yet.
pub(crate) fn create_new(options: &OpenOptions, path: &Path) -> io::Result<File> {
    let file = options.clone().create_new(true).open(path);
    let file = file.map_err(explaining_entry(path))?;
    hand_over(&file, path);
    Ok(file)
}

/// Opens a file, and creates it if it is missing.
pub(crate) fn open_or_create(options: &OpenOptions, path: &Path) -> io::Result<File> {
    // Only a file that is known to be new may be given away, because its name could be a link.
    if is_root_in_foreign_directory(path)
        && let Ok(file) = create_new(options, path)
    {
        return Ok(file);
    }
    let file = options.clone().create(true).truncate(false).open(path);
    file.map_err(explaining(path))
}

/// Creates a directory and its missing parents.
pub(crate) fn create_directories(path: &Path) -> io::Result<()> {
    let is_missing = |it: &&Path| !it.as_os_str().is_empty() && !it.exists();
    let missing: Vec<_> = path.ancestors().take_while(is_missing).collect();
    if missing.is_empty() {
        // This fails if the path is no directory.
        return fs::create_dir_all(path);
    }
    for directory in missing.into_iter().rev() {
        match fs::create_dir(directory) {
            // Another process was quicker, or the name is `..`.
            Err(_) if directory.is_dir() => continue,
            made => made.map_err(explaining_entry(directory))?,
        }
        if is_root_in_foreign_directory(directory)
            && let Ok(opened) = open_directory(directory, libc::O_NOFOLLOW)
        {
            hand_over(&opened, directory);
        }
    }
    Ok(())
}

fn open_directory(path: &Path, flags: i32) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.read(true).custom_flags(libc::O_DIRECTORY | flags);
    options.open(path)
}

fn is_root_in_foreign_directory(path: &Path) -> bool {
    // SAFETY: no memory is passed.
    let is_root = unsafe { libc::geteuid() } == 0;
    is_root && fs::metadata(directory_of(path)).is_ok_and(|it| it.uid() != 0)
}

/// Gives a new file to the owner of its directory, if root has created it in a directory that was
/// provided for another user. After a failure the file stays root's, which a later refusal explains.
fn hand_over(file: &File, path: &Path) {
    if !is_root_in_foreign_directory(path) || !is_provided(directory_of(path)) {
        return;
    }
    // The path may have led elsewhere when the file was created.
    if let Ok(directory) = open_directory(directory_of(path), 0)
        && holds(&directory, path, file)
        && let Ok(owner) = directory.metadata()
    {
        let _ = fchown(file, Some(owner.uid()), Some(owner.gid()));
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
    let name = CString::new(path.file_name().unwrap_or_default().as_bytes());
    let (Ok(name), Ok(file)) = (name, file.metadata()) else {
        return false;
    };
    // SAFETY: `stat` consists of integers, for which zero is valid.
    let mut entry: libc::stat = unsafe { mem::zeroed() };
    let (fd, flags) = (directory.as_raw_fd(), libc::AT_SYMLINK_NOFOLLOW);
    // SAFETY: the descriptor is open, the name ends with a zero byte, and the pointer is valid for
    // one `stat`.
    let result = unsafe { libc::fstatat(fd, name.as_ptr(), &raw mut entry, flags) };
    result == 0 && (entry.st_dev, entry.st_ino) == (file.dev(), file.ino())
}

#[cfg(all(test, not(miri)))]
mod tests {
    use std::os::unix::fs::{PermissionsExt as _, chown, symlink};

    use super::*;
    use crate::testing::{FreshDir, skip::left_out};

    #[test]
    fn root_gives_away_only_new_files_in_a_directory_that_it_has_provided() {
        let fresh = FreshDir::in_shm("owners");
        let [service, public, planted] = ["service", "public", "public/planted"].map(|name| {
            fs::create_dir(fresh.join(name)).unwrap();
            fresh.join(name)
        });
        if chown(&service, Some(4321), Some(4322)).is_err() {
            return left_out("only root can give files away");
        }
        chown(&planted, Some(4321), Some(4322)).unwrap();
        fs::set_permissions(&public, fs::Permissions::from_mode(0o1777)).unwrap();
        let mut options = OpenOptions::new();
        options.write(true);
        let owner = |path: &Path| fs::metadata(path).map(|it| (it.uid(), it.gid())).unwrap();
        for (directory, uid) in [(&service, 4321), (&public, 0), (&planted, 0)] {
            let paths = ["a", "a/b", "a/b/new", "lock"].map(|name| directory.join(name));
            create_directories(&paths[1]).unwrap();
            create_new(&options, &paths[2]).unwrap();
            open_or_create(&options, &paths[3]).unwrap();
            assert_eq!(paths.map(|it| owner(&it).0), [uid; 4], "{directory:?}");
        }
        assert_eq!(owner(&service.join("a/b/new")), (4321, 4322));

        let (link, roots) = (service.join("link"), fresh.join("of-root"));
        fs::write(&roots, "").unwrap();
        symlink(&roots, &link).unwrap();
        open_or_create(&options, &link).unwrap();
        assert_eq!(owner(&roots).0, 0);
    }
}
