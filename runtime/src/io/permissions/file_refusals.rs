//! Adds the cause and a remedy to an error with which the system has refused access to a file.
//!
//! The kernel reports only `EACCES`, although the obstacle is often a directory above the file.

use std::{
    fs, io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use crate::{
    mem::dir_lock::LOCK_FILE_NAME,
    user::{groups, name_of_group, name_of_user},
};

const READ: u32 = 4;
const WRITE: u32 = 2;
const SEARCH: u32 = 1;

/// An error of the system, with an explanation.
#[derive(Debug, thiserror::Error)]
#[error("{}: {advice}", io::Error::from_raw_os_error(*errno))]
pub(crate) struct Explained {
    pub(crate) errno: i32,
    pub(crate) path: PathBuf,
    advice: String,
}

impl Explained {
    pub(crate) fn within(error: &io::Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref()
    }
}

/// Adds the cause and a remedy to an error of an operation on `path`, if a permission, a read-only
/// mount or the limit on open files has caused it. The error keeps its kind.
pub fn explain(path: &Path, error: io::Error) -> io::Error {
    explain_as(path, error, Sharing::Group)
}

/// Like [`explain`], for reading a file that is meant for one user, such as a key or a node's settings.
pub fn explain_private(path: &Path, error: io::Error) -> io::Error {
    explain_as(path, error, Sharing::None)
}

/// With whom the owner of a file is meant to share it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sharing {
    None,
    Group,
}

fn explain_as(path: &Path, error: io::Error, sharing: Sharing) -> io::Error {
    let Some(errno) = error.raw_os_error() else {
        return error;
    };
    let advice = match errno {
        libc::EACCES => denial(path, &Process::current(), sharing),
        libc::EROFS => "choose a directory on a writable file system. Under systemd, list it in \
                        ReadWritePaths="
            .to_owned(),
        libc::EMFILE => "raise the limit with ulimit -n, or with LimitNOFILE= under systemd".into(),
        _ => return error,
    };
    let path = path.to_owned();
    let explained = Explained {
        errno,
        path,
        advice,
    };
    io::Error::new(error.kind(), explained)
}

/// Returns [`explain`] for one path.
pub(crate) fn explaining(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| explain(path, error)
}

/// Like [`explaining`], for an operation that changes only the directory entry of `path`.
pub(crate) fn explaining_entry(path: &Path) -> impl Fn(io::Error) -> io::Error {
    explaining(directory_of(path))
}

pub(crate) fn directory_of(path: &Path) -> &Path {
    let parent = path.parent().filter(|it| !it.as_os_str().is_empty());
    parent.unwrap_or_else(|| Path::new("."))
}

/// The credentials by which the kernel checks a process's access.
struct Process {
    uid: u32,
    groups: Vec<u32>,
}

impl Process {
    fn current() -> Self {
        Self {
            // SAFETY: no memory is passed.
            uid: unsafe { libc::geteuid() },
            groups: groups(),
        }
    }

    fn to_own(&self, path: &Path) -> String {
        let (user, path) = (name_of_user(self.uid), path.display());
        format!("If the file is meant for user {user}, have root run: chown {user} {path}")
    }

    /// Returns the first permission that a file's mode denies this process, with its verb.
    fn lacks(&self, file: &fs::Metadata, is_target: bool) -> Option<(u32, &'static str)> {
        let granted = if file.uid() == self.uid {
            file.mode() >> 6
        } else if self.groups.contains(&file.gid()) {
            file.mode() >> 3
        } else {
            file.mode()
        };
        let needs = [
            (SEARCH, "enter", file.is_dir()),
            (READ, "read", is_target),
            (WRITE, "write to", true),
        ];
        let lacking = needs.iter().find(|it| it.2 && granted & it.0 == 0);
        lacking.map(|it| (it.0, it.1))
    }
}

/// Returns how the current user becomes the owner of a file, unless that user is its owner or root.
pub(crate) fn change_of_owner(path: &Path, file: &fs::Metadata) -> Option<String> {
    let process = Process::current();
    (process.uid != 0 && process.uid != file.uid()).then(|| process.to_own(path))
}

fn is_of_node(directory: &Path) -> bool {
    directory.join(LOCK_FILE_NAME).exists()
}

/// Describes why `process` was denied access to `path`, and what would allow it.
fn denial(path: &Path, process: &Process, sharing: Sharing) -> String {
    let user = name_of_user(process.uid);
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    // Nothing can be examined below a directory that may not be entered.
    let deepest = (path.ancestors()).find_map(|it| Some((it, fs::metadata(it).ok()?)));
    let obstacle = deepest.and_then(|(at, file)| {
        let lacking = process.lacks(&file, at == path)?;
        Some((at, file, lacking))
    });
    let Some((at, file, (bit, verb))) = obstacle else {
        return format!(
            "the file modes do not explain this for user {user}; check access control lists, \
             SELinux or AppArmor, and the targets of symbolic links"
        );
    };
    let (owner, group) = (name_of_user(file.uid()), name_of_group(file.gid()));
    let is_in_own_directory = (at.parent().and_then(|it| fs::metadata(it).ok()))
        .is_some_and(|it| it.uid() == process.uid);
    let letters = if file.is_dir() { "rwx" } else { "rw" };
    let remedy = if file.uid() == process.uid {
        format!("run chmod u+{letters} on it")
    } else if is_in_own_directory {
        format!("have root give it to user {user} with chown -R")
    } else if sharing == Sharing::None && file.is_file() {
        format!("run as user {owner}. {}", process.to_own(at))
    } else if file.uid() == 0 && at.ancestors().take(2).any(is_of_node) {
        format!(
            "run as user root. If root has run the node of user {user} here, have root give the \
             directory back with chown -R"
        )
    } else if file.gid() == 0 {
        format!("run as user {owner}, or choose a path that user {user} may use")
    } else if file.mode() >> 3 & bit != 0 {
        format!("run as user {owner}, or add user {user} to the group {group}")
    } else {
        format!(
            "run as user {owner}, or let the group in with chmod g+{letters}. A driver or a node \
             does that for its files if its umask is 0007"
        )
    };
    format!(
        "user {user} may not {verb} {}, which belongs to {owner}:{group} and has the mode {:04o}; \
         {remedy}",
        at.display(),
        file.mode() & 0o7777
    )
}

#[cfg(all(test, not(miri)))]
mod tests {
    use std::os::unix::fs::{PermissionsExt as _, chown};

    use super::*;
    use crate::{
        io::IoFailure,
        testing::{FreshDir, skip::left_out},
    };

    #[test]
    fn a_denial_names_the_obstacle_and_a_remedy_that_fits_it() {
        let fresh = FreshDir::in_shm("denials");
        let (dir, file) = (fresh.join("dir"), fresh.join("dir/file"));
        fs::create_dir(&dir).unwrap();
        fs::write(&file, "").unwrap();
        if chown(&dir, Some(4321), Some(4321)).is_err() {
            return left_out("only root can give files away");
        }
        let check = |(at, owner, mode): (&Path, u32, u32), path: &Path, uid, parts: [&str; 2]| {
            chown(at, Some(owner), Some(owner)).unwrap();
            fs::set_permissions(at, fs::Permissions::from_mode(mode)).unwrap();
            let groups = if uid == 4323 { vec![4321] } else { vec![uid] };
            let text = denial(path, &Process { uid, groups }, Sharing::Group);
            assert!(parts.iter().all(|it| text.contains(it)), "{text}");
        };
        let (new, enter) = (dir.join("a/b"), format!("enter {}, ", dir.display()));
        let join = "add user 4322 to the group 4321";
        check((&dir, 4321, 0o770), &new, 4322, [&enter, join]);
        check((&dir, 4321, 0o750), &new, 4323, ["write to", "g+rwx"]);
        check((&dir, 4321, 0o711), &dir, 4322, ["not read", "0711"]);
        check((&file, 4321, 0o660), &file, 4322, ["not read", join]);
        check((&file, 4321, 0o644), &file, 4323, ["write to", "0007"]);
        check((&file, 4321, 0o444), &file, 4321, ["write to", "u+rw "]);
        check((&file, 0, 0o644), &file, 4321, ["root:root", "chown"]);
        check((&file, 0, 0o600), &file, 4322, ["not read", "choose a"]);
        check((&file, 4321, 0o660), &file, 4323, ["not explain", "links"]);
        fs::write(dir.join(LOCK_FILE_NAME), "").unwrap();
        check((&dir, 0, 0o755), &new, 4321, ["root has run", "chown -R"]);
    }

    #[test]
    fn an_explained_error_keeps_its_kind_and_its_number_and_is_explained_once() {
        let explained = |errno| explain(Path::new("/"), io::Error::from_raw_os_error(errno));
        for errno in [libc::EACCES, libc::EROFS, libc::EMFILE] {
            let (plain, error) = (io::Error::from_raw_os_error(errno), explained(errno));
            let text = error.to_string();
            assert!(text.starts_with(&format!("{plain}: ")), "{text}");
            let again = explain(Path::new("/"), error);
            assert_eq!((again.kind(), again.to_string()), (plain.kind(), text));
            assert_eq!(IoFailure::from(again).errno, errno);
        }
        assert_eq!(explained(libc::EIO).raw_os_error(), Some(libc::EIO));
    }
}
