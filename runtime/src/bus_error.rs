//! A SIGBUS handler that explains the likely cause, a full file system, before the process dies.
//!
//! Unless a mapping is populated in advance, the file system allocates each page on first access.
//! If it has no space left, the access raises SIGBUS, and the system reports only "Bus error".

use std::{io, mem, ptr};

const MESSAGE: &[u8] = b"cannot access a page of a mapped file (SIGBUS): most likely there is no space left on the file system of the Aeron directory or of an archive directory\n";

/// Installs a handler that prints the likely cause of a SIGBUS to standard error. The signal still
/// terminates the process.
///
/// # Errors
/// Fails if the handler cannot be installed.
pub fn explain() -> io::Result<()> {
    // SAFETY: all zeros are a valid action: no flags, and an empty mask.
    let mut action: libc::sigaction = unsafe { mem::zeroed() };
    action.sa_sigaction = on_bus_error as *const () as libc::sighandler_t;
    // The handler runs once. The faulting access is then repeated and terminates the process.
    action.sa_flags = libc::SA_RESETHAND;
    // SAFETY: the handler only makes one system call, on static memory.
    if unsafe { libc::sigaction(libc::SIGBUS, &raw const action, ptr::null_mut()) } == 0 {
        return Ok(());
    }
    Err(io::Error::last_os_error())
}

extern "C" fn on_bus_error(_signal: libc::c_int) {
    // SAFETY: `write` is async-signal-safe, and `MESSAGE` is static. A failure cannot be reported.
    unsafe { libc::write(libc::STDERR_FILENO, MESSAGE.as_ptr().cast(), MESSAGE.len()) };
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::process::ExitStatusExt as _, process::Command};

    use super::*;
    use crate::{
        mem::{FileRegions, Pages, RegionSource as _},
        testing::FreshDir,
    };

    #[test]
    #[ignore = "run by the test below, in a process of its own"]
    fn child_without_room() {
        let directory = FreshDir::on_disk("bus-error");
        let path = directory.join("file");
        let region = FileRegions.create(&path, 4096, Pages::Sparse).unwrap();
        fs::OpenOptions::new()
            .write(true)
            .open(&path)
            .unwrap()
            .set_len(0)
            .unwrap();
        fs::remove_dir_all(directory.path()).unwrap();
        explain().unwrap();
        region.zero(0, 8).unwrap();
    }

    #[test]
    #[cfg_attr(miri, ignore = "starts a process")]
    fn who_dies_of_it_says_why() {
        let output = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "bus_error::tests::child_without_room"])
            .args(["--ignored", "--nocapture"])
            .output()
            .unwrap();
        assert_eq!(output.status.signal(), Some(libc::SIGBUS), "{output:?}");
        let told = String::from_utf8(output.stderr).unwrap();
        assert!(told.contains("no space left"), "{told}");
    }
}
