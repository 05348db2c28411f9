//! The names of users and groups, and the default Aeron directory of this process's user.

use std::{
    ffi::CStr,
    mem,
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
    let mut entry = mem::MaybeUninit::<libc::group>::uninit();
    let (mut texts, mut found) = (vec![0; ENTRY_BYTES], ptr::null_mut());
    let (buffer, length) = (texts.as_mut_ptr(), texts.len());
    // SAFETY: the entry, the buffer and the result pointer outlive the call, and the buffer's
    // length is passed.
    let refused =
        unsafe { libc::getgrgid_r(gid, entry.as_mut_ptr(), buffer, length, &raw mut found) };
    if refused != 0 || found.is_null() {
        return gid.to_string();
    }
    // SAFETY: the call filled the entry that `found` points to. Its name is a C string in `texts`,
    // which is still alive.
    let name = unsafe { CStr::from_ptr((*found).gr_name) };
    name.to_string_lossy().into_owned()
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
    let mut entry = mem::MaybeUninit::<libc::passwd>::uninit();
    let mut texts = vec![0; ENTRY_BYTES];
    let mut found = ptr::null_mut();
    // SAFETY: the entry, the buffer and the result pointer outlive the call, and the buffer's
    // length is passed.
    let refused = unsafe {
        libc::getpwuid_r(
            uid,
            entry.as_mut_ptr(),
            texts.as_mut_ptr(),
            texts.len(),
            &raw mut found,
        )
    };
    if refused != 0 || found.is_null() {
        return None;
    }
    // SAFETY: the call filled the entry that `found` points to. Its name is a C string in `texts`,
    // which is still alive.
    let name = unsafe { CStr::from_ptr((*found).pw_name) };
    name.to_str().ok().map(str::to_owned)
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
