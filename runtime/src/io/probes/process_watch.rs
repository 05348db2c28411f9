//! Learns from the kernel that another process on this machine has ended.

use std::{
    fs,
    os::{
        fd::{AsRawFd, FromRawFd, OwnedFd, RawFd},
        unix::fs::MetadataExt,
    },
    path::Path,
};

/// A handle on one process, which stays valid if its id is used again.
#[derive(Debug)]
pub struct ProcessWatch(OwnedFd);

impl ProcessWatch {
    /// Watches the process that has written its id `pid` into `file`, and still has that file mapped
    /// for writing. The mapping proves that the id means the same in this PID namespace.
    ///
    /// Returns `None` for this process, and if the kernel gives no such proof.
    pub fn of_writer(pid: i64, file: &Path) -> Option<Self> {
        let pid = libc::pid_t::try_from(pid).ok()?;
        if pid <= 0 || pid.cast_unsigned() == std::process::id() {
            return None;
        }
        // SAFETY: the call takes two integers, and touches no memory of this process.
        let fd = unsafe { libc::syscall(libc::SYS_pidfd_open, pid, 0) };
        let fd = RawFd::try_from(fd).ok().filter(|fd| *fd >= 0)?;
        // SAFETY: the kernel has just opened the descriptor, and nothing else owns it.
        let watch = Self(unsafe { OwnedFd::from_raw_fd(fd) });
        let inode = fs::metadata(file).ok()?.ino().to_string();
        let name = file.file_name()?.to_str()?;
        let maps = fs::read(format!("/proc/{pid}/maps")).ok()?;
        // The device is not compared, because an overlay file system shows another one here.
        let is_its = |line: &str| {
            let mut fields = line.split_ascii_whitespace();
            fields.nth(1) == Some("rw-s") && fields.nth(2) == Some(&inode) && line.ends_with(name)
        };
        let is_mapped = String::from_utf8_lossy(&maps).lines().any(is_its);
        is_mapped.then_some(watch)
    }

    /// Returns whether the process has ended. This makes a system call that does not block.
    pub fn has_ended(&self) -> bool {
        let mut request = libc::pollfd {
            fd: self.0.as_raw_fd(),
            events: libc::POLLIN,
            revents: 0,
        };
        // SAFETY: the pointer is valid for one `pollfd`.
        let ready = unsafe { libc::poll(&raw mut request, 1, 0) };
        ready == 1 && request.revents & libc::POLLIN != 0
    }
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};

    use super::*;
    use crate::testing::dir::FreshDir;

    #[test]
    #[cfg_attr(miri, ignore = "starts a process")]
    fn a_process_that_has_not_mapped_the_file_is_not_taken_for_its_writer() {
        let directory = FreshDir::on_disk("process-watch");
        let path = directory.join("mark");
        fs::write(&path, [0; 64]).unwrap();
        let mut other = Command::new("cat").stdin(Stdio::piped()).spawn().unwrap();
        for pid in [
            other.id().into(),
            std::process::id().into(),
            0,
            -1,
            i64::MAX,
        ] {
            assert!(ProcessWatch::of_writer(pid, &path).is_none(), "{pid}");
        }
        other.wait().unwrap();
    }
}
