//! Tries to create an `io_uring` instance, and reports the reason if the kernel refuses.

use std::{fs, io};

use io_uring::IoUring;

/// The capacities of a ring. Operations that do not fit wait in the backend and are not lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RingSizes {
    /// The size of the submission queue, which is rounded up to a power of two.
    pub entries: u32,
    /// The size of the completion queue. A value below `entries` is raised to `entries`.
    pub completions: u32,
    /// The maximum number of file reads and writes in flight. Further ones are queued.
    pub transfers: usize,
    /// The maximum number of sockets that can wake a parked thread. Further ones are checked when
    /// the park ends, at most a millisecond later.
    pub polls: usize,
    /// The maximum number of registered files and sockets. Further ones use plain descriptors.
    pub files: u32,
}

impl Default for RingSizes {
    /// Returns 256 entries, 4,096 completions, 256 transfers, 32,768 polls and 1,024 files.
    fn default() -> Self {
        Self {
            entries: 256,
            completions: 4096,
            transfers: 256,
            polls: 32_768,
            files: 1024,
        }
    }
}

/// A ring that has been created but not bound to a thread yet, so it can be moved to the thread
/// that will own it.
pub struct DormantRing {
    pub(super) uring: IoUring,
    pub(super) sizes: RingSizes,
    /// The number of registered file slots that the kernel granted.
    pub(super) files: u32,
}

impl DormantRing {
    /// Creates a ring.
    ///
    /// # Errors
    /// [`RingRefused`], with the likely cause and remedy.
    pub fn create(sizes: RingSizes) -> Result<Self, RingRefused> {
        let entries = sizes.entries.max(1).next_power_of_two();
        let sizes = RingSizes { entries, ..sizes };
        let uring = IoUring::builder()
            .dontfork()
            .setup_r_disabled()
            .setup_single_issuer()
            .setup_defer_taskrun()
            .setup_taskrun_flag()
            .setup_submit_all()
            .setup_cqsize(sizes.completions.max(entries))
            .build(entries)
            .map_err(|error| RingRefused::by("io_uring_setup", &error))?;
        check_enter(&uring)?;
        let files = register_files(&uring, sizes.files)?;
        Ok(Self {
            uring,
            sizes,
            files,
        })
    }
}

/// The error for a kernel that refuses to create an `io_uring` instance.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{call}: {error}; {why}")]
pub struct RingRefused {
    call: &'static str,
    errno: i32,
    error: String,
    why: String,
}

impl RingRefused {
    fn by(call: &'static str, error: &io::Error) -> Self {
        let errno = error.raw_os_error().unwrap_or(libc::EIO);
        Self {
            call,
            errno,
            error: name_of(errno).map_or_else(|| error.to_string(), str::to_owned),
            why: why(errno, disabled()),
        }
    }

    /// Returns the operating system's error number.
    pub fn errno(&self) -> i32 {
        self.errno
    }
}

/// Checks that `io_uring_enter` is allowed, because a seccomp filter may block it but not
/// `io_uring_setup`. If it is allowed, a ring that is not enabled yet returns `EBADFD`.
fn check_enter(uring: &IoUring) -> Result<(), RingRefused> {
    // SAFETY: nothing is queued and there is no argument, so the kernel reads none of our memory.
    let entered = unsafe { uring.submitter().enter::<()>(0, 0, 0, None) };
    match entered {
        Err(error) if error.raw_os_error() != Some(libc::EBADFD) => {
            Err(RingRefused::by("io_uring_enter", &error))
        }
        _ => Ok(()),
    }
}

/// Registers a table of `wanted` file slots with the ring, or a smaller one if the limit of open
/// files or memory requires that. Returns the number of slots.
fn register_files(uring: &IoUring, wanted: u32) -> Result<u32, RingRefused> {
    let mut count = wanted;
    while count > 0 {
        match uring.submitter().register_files_sparse(count) {
            Ok(()) => return Ok(count),
            Err(error) if matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENOMEM)) => {
                count /= 4;
            }
            Err(error) => return Err(RingRefused::by("io_uring_register", &error)),
        }
    }
    Ok(0)
}

fn name_of(errno: i32) -> Option<&'static str> {
    Some(match errno {
        libc::EPERM => "EPERM",
        libc::EACCES => "EACCES",
        libc::ENOSYS => "ENOSYS",
        libc::EINVAL => "EINVAL",
        libc::ENOMEM => "ENOMEM",
        libc::EMFILE => "EMFILE",
        libc::ENFILE => "ENFILE",
        _ => return None,
    })
}

/// Returns the value of `kernel.io_uring_disabled`, or `None` before Linux 6.6.
fn disabled() -> Option<u8> {
    let text = fs::read_to_string("/proc/sys/kernel/io_uring_disabled").ok()?;
    text.trim().parse().ok()
}

/// Describes the likely cause of a refusal and its remedy.
fn why(errno: i32, disabled: Option<u8>) -> String {
    match (errno, disabled) {
        (libc::EPERM | libc::EACCES, Some(value @ 1..)) => format!(
            "kernel.io_uring_disabled is {value}; try: sysctl -w kernel.io_uring_disabled=0"
        ),
        (libc::EPERM | libc::EACCES, Some(0)) => "likely seccomp, as container runtimes set it by default; try: a seccomp \
             profile that allows io_uring_setup, io_uring_enter and io_uring_register"
            .into(),
        (libc::EPERM | libc::EACCES, None) => {
            "likely seccomp or kernel.io_uring_disabled; try: allow the io_uring system calls".into()
        }
        (libc::ENOSYS, _) => {
            "the kernel is built without io_uring, or seccomp hides it; try: allow the io_uring system calls".into()
        }
        (libc::EINVAL, _) => "the kernel lacks required io_uring features; try: Linux 6.1 or later".into(),
        (libc::ENOMEM, _) => "no memory for a ring; try: more memory for the process, or for its container (memory.max)".into(),
        (libc::EMFILE | libc::ENFILE, _) => {
            "too many open files; try: raise the limit of open files (ulimit -n)".into()
        }
        _ => "no known remedy".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::skip;

    #[test]
    fn a_refusal_names_the_cause_and_the_remedy() {
        assert!(why(libc::EPERM, Some(2)).contains("io_uring_disabled is 2; try: sysctl"));
        assert!(why(libc::EPERM, Some(0)).contains("seccomp"));
        assert!(why(libc::EINVAL, Some(0)).contains("Linux 6.1"));
        let refused = RingRefused::by(
            "io_uring_setup",
            &io::Error::from_raw_os_error(libc::ENOSYS),
        );
        assert!(
            refused.to_string().starts_with("io_uring_setup: ENOSYS; "),
            "{refused}"
        );
    }

    #[test]
    fn a_file_count_above_the_limit_is_reduced_instead_of_refused() {
        let sizes = RingSizes {
            files: 1 << 30,
            ..RingSizes::default()
        };
        if let Some(dormant) = skip::ring(sizes) {
            assert!(dormant.files < 1 << 30);
        }
    }
}
