//! The names of users and groups, who may write a directory, and the default Aeron directory of this process's user.

use std::{
    ffi::CStr,
    io, mem,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    ptr,
};

/// The buffer size for an entry of the user or group database, as most systems recommend it.
const ENTRY_BYTES: usize = 16_384;
const AERON_DIR_PREFIX: &str = "/dev/shm/aeron-";
/// What Aeron calls a user without a name.
const NO_NAME: &str = "default";

/// Returns the default Aeron directory of the current user (spec 04 §4.2). Outside tests, `lookup`
/// is [`system_environment`](crate::config::system_environment).
pub fn default_aeron_dir(lookup: impl Fn(&str) -> Option<String>) -> PathBuf {
    let user = lookup("USER").filter(|user| !user.is_empty());
    let user = user
        .or_else(user_name)
        .unwrap_or_else(|| NO_NAME.to_owned());
    PathBuf::from(format!("{AERON_DIR_PREFIX}{user}"))
}

/// Returns whether a path is the default Aeron directory of this process's user, whatever `USER` says.
pub fn is_own_default_aeron_dir(path: &Path) -> bool {
    let name = path
        .to_str()
        .and_then(|it| it.strip_prefix(AERON_DIR_PREFIX));
    name.is_some_and(|it| it == user_name().as_deref().unwrap_or(NO_NAME))
}

/// Returns the name of the process's real user from the password database, or `None` if there is no
/// entry, as in containers that run under a bare user id.
pub fn user_name() -> Option<String> {
    // SAFETY: no memory is passed.
    find_user(unsafe { libc::getuid() })
}

/// Returns a user's name, or the id if it has none.
pub(crate) fn name_of_user(uid: u32) -> String {
    find_user(uid).unwrap_or_else(|| uid.to_string())
}

/// Returns a group's name, or the id if it has none.
pub(crate) fn name_of_group(gid: u32) -> String {
    let name = |entry: &libc::group| {
        // SAFETY: the name in an entry is a C string.
        let name = unsafe { CStr::from_ptr(entry.gr_name) };
        name.to_string_lossy().into_owned()
    };
    with_group(gid, name).unwrap_or_else(|| gid.to_string())
}

/// Returns root, this process's user, and the users who may write a directory: its owner and, if its
/// group may write it, the members that the group's entry lists.
///
/// # Errors
/// Fails if the directory cannot be found.
pub fn writers_of(directory: &Path) -> io::Result<Vec<u32>> {
    let metadata = directory.metadata()?;
    // SAFETY: no memory is passed.
    let mut users = vec![0, unsafe { libc::geteuid() }, metadata.uid()];
    if metadata.mode() & libc::S_IWGRP != 0 {
        users.extend(with_group(metadata.gid(), members).into_iter().flatten());
    }
    Ok(users)
}

fn members(entry: &libc::group) -> Vec<u32> {
    // SAFETY: the list ends with a null pointer, and nothing behind that is read.
    let names = (0..).map(|index| unsafe { entry.gr_mem.add(index).read_unaligned() });
    let id_of = |name: *mut libc::c_char| {
        // SAFETY: the name is a C string, and `with_entry` passes valid pointers.
        let find = |entry, buffer, length, found| unsafe {
            libc::getpwnam_r(name, entry, buffer, length, found)
        };
        with_entry(find, |user: &libc::passwd| user.pw_uid)
    };
    names
        .take_while(|it| !it.is_null())
        .filter_map(id_of)
        .collect()
}

fn with_group<R>(gid: u32, read: impl FnOnce(&libc::group) -> R) -> Option<R> {
    // SAFETY: `with_entry` passes valid pointers.
    let find = |entry, buffer, length, found| unsafe {
        libc::getgrgid_r(gid, entry, buffer, length, found)
    };
    with_entry(find, read)
}

/// Calls a function like `getpwuid_r` with its last four arguments, and reads the entry that it finds.
fn with_entry<E, R>(
    find: impl FnOnce(*mut E, *mut libc::c_char, usize, *mut *mut E) -> libc::c_int,
    read: impl FnOnce(&E) -> R,
) -> Option<R> {
    let mut entry = mem::MaybeUninit::<E>::uninit();
    let (mut texts, mut found) = (vec![0; ENTRY_BYTES], ptr::null_mut());
    if find(
        entry.as_mut_ptr(),
        texts.as_mut_ptr(),
        ENTRY_BYTES,
        &raw mut found,
    ) != 0
    {
        return None;
    }
    // SAFETY: `found` is null, or the call has filled `entry`, whose strings lie in `texts`.
    unsafe { found.as_ref() }.map(read)
}

/// Returns the effective and the supplementary groups of this process.
pub(crate) fn groups() -> Vec<u32> {
    // SAFETY: with a size of 0, the call only counts.
    let count = unsafe { libc::getgroups(0, ptr::null_mut()) }.max(0);
    let mut groups = vec![0; count as usize];
    // SAFETY: the buffer has room for `count` ids.
    let filled = unsafe { libc::getgroups(count, groups.as_mut_ptr()) };
    groups.truncate(filled.max(0) as usize);
    // SAFETY: no memory is passed.
    groups.push(unsafe { libc::getegid() });
    groups
}

fn find_user(uid: u32) -> Option<String> {
    // SAFETY: `with_entry` passes valid pointers.
    let find = |entry, buffer, length, found| unsafe {
        libc::getpwuid_r(uid, entry, buffer, length, found)
    };
    let name = |entry: &libc::passwd| {
        // SAFETY: the name in an entry is a C string.
        let name = unsafe { CStr::from_ptr(entry.pw_name) };
        name.to_str().ok().map(str::to_owned)
    };
    with_entry(find, name)?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg_attr(miri, ignore = "asks the system")]
    fn the_user_name_matches_the_passwd_entry_of_the_uid() {
        // SAFETY: no memory is passed.
        let uid = unsafe { libc::getuid() }.to_string();
        let Ok(list) = crate::io::whole_file::read_text("/etc/passwd") else {
            return;
        };
        let mut entries = list.lines().map(|line| line.split(':').collect::<Vec<_>>());
        let mine = entries.find(|entry| entry.get(2) == Some(&uid.as_str()));
        if let Some(mine) = mine {
            assert_eq!(user_name().as_deref(), mine.first().copied());
        }
    }
}
