//! The source of a process's secrets: random bytes from the kernel, and files that hold keys.

use std::{
    fs::{self, OpenOptions},
    io::{self, Read as _, Write as _},
    os::unix::fs::{MetadataExt as _, OpenOptionsExt as _},
    path::Path,
};

use crate::io::permissions::{
    file_owner::create_guarded,
    file_refusals::{change_of_owner, explain_private, explaining},
};

/// The length of the longest file that [`OsSecrets`] reads.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// The source of entropy and of key files. It is implemented by the operating system
/// ([`OsSecrets`]) and by the simulator.
///
/// Every method may block, so call them only at start-up or on a thread for blocking work.
pub trait SecretSource: Send + Sync {
    /// Fills `into` with random bytes that are fit for keys.
    ///
    /// # Errors
    /// Returns the system's error. There is no weaker source to fall back on.
    fn fill_random(&self, into: &mut [u8]) -> io::Result<()>;

    /// Reads a whole file that grants access, and that not every user may therefore change.
    ///
    /// # Errors
    /// [`io::ErrorKind::PermissionDenied`] if any user may, or else the underlying I/O error.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>>;

    /// Reads a whole file that other users must not have access to.
    ///
    /// # Errors
    /// [`io::ErrorKind::PermissionDenied`] if they have, or else the underlying I/O error.
    fn read_private(&self, path: &Path) -> io::Result<Vec<u8>>;
}

/// The `SecretSource` of the operating system: `getrandom` and the file system.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct OsSecrets;

impl OsSecrets {
    /// Returns the source.
    pub fn new() -> Self {
        Self
    }

    /// Creates a file that only its owner may read, and syncs it. A failure leaves no partial file
    /// behind.
    ///
    /// # Errors
    /// [`io::ErrorKind::AlreadyExists`] if the file exists, or else the underlying I/O error.
    pub fn create_private(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let mut options = OpenOptions::new();
        let mut file = create_guarded(options.write(true), 0o600, path)?;
        let written = file.write_all(bytes).and_then(|()| file.sync_all());
        written.inspect_err(|_| {
            // A failure to remove the file must not hide the original error.
            let _ = fs::remove_file(path);
        })
    }
}

impl SecretSource for OsSecrets {
    fn fill_random(&self, mut into: &mut [u8]) -> io::Result<()> {
        while !into.is_empty() {
            // SAFETY: the kernel writes at most `into.len()` bytes, and `into` is borrowed
            // exclusively.
            let filled =
                unsafe { libc::syscall(libc::SYS_getrandom, into.as_mut_ptr(), into.len(), 0) };
            match usize::try_from(filled).map_err(|_| io::Error::last_os_error()) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(filled) => into = &mut into[filled..],
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        read_file(path, |_, _| true)
    }

    fn read_private(&self, path: &Path) -> io::Result<Vec<u8>> {
        read_file(path, is_private)
    }
}

/// Returns whether only a file's owner has access to it. The group may also read a file of root,
/// because that is how Kubernetes mounts a secret for a process of another user.
fn is_private(mode: u32, owner: u32) -> bool {
    mode & if owner == 0 { 0o037 } else { 0o077 } == 0
}

fn read_file(path: &Path, is_allowed: fn(u32, u32) -> bool) -> io::Result<Vec<u8>> {
    let irregular = || {
        let text = "it is not a regular file of at most 16 MiB";
        io::Error::new(io::ErrorKind::InvalidInput, text)
    };
    // Opening and closing a named pipe would disturb its writer.
    if !fs::metadata(path).map_err(explaining(path))?.is_file() {
        return Err(irregular());
    }
    // Without this flag, a pipe that has replaced the file meanwhile would block.
    let mut options = OpenOptions::new();
    let file = options
        .read(true)
        .custom_flags(libc::O_NONBLOCK)
        .open(path)
        .map_err(|error| explain_private(path, error))?;
    let metadata = file.metadata()?;
    if !metadata.is_file() || metadata.len() > FILE_BYTES_MAX {
        return Err(irregular());
    }
    let mode = metadata.mode() & 0o777;
    if !is_allowed(mode, metadata.uid()) {
        // The mode alone would lock out a user who does not own the file.
        let owner = change_of_owner(path, &metadata).map(|it| format!(". {it}"));
        let text = format!(
            "its mode {mode:04o} gives other users access; run chmod 600 on it{}",
            owner.unwrap_or_default()
        );
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, text));
    }
    if mode & 0o002 != 0 {
        let text = format!("its mode {mode:04o} lets any user change it; run chmod o-w on it");
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, text));
    }
    // A buffer that never grows leaves no copies of a key in freed memory.
    let mut bytes = Vec::with_capacity(metadata.len() as usize + 1);
    file.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;
    use crate::testing::{FreshDir, refuse::refusing};

    #[test]
    #[cfg_attr(miri, ignore = "filters system calls")]
    fn random_bytes_come_from_getrandom_and_its_failure_is_an_error() {
        let draw = || {
            let mut bytes = [0; 32];
            OsSecrets.fill_random(&mut bytes).map(|()| bytes)
        };
        assert_ne!(draw().unwrap(), draw().unwrap());
        let refused = refusing(libc::SYS_getrandom, libc::ENOSYS, draw);
        assert_eq!(refused.unwrap_err().raw_os_error(), Some(libc::ENOSYS));
    }

    #[test]
    #[cfg_attr(miri, ignore = "creates files")]
    fn a_private_file_that_others_may_read_is_refused() {
        let directory = FreshDir::on_disk("secrets");
        let path = directory.join("key");
        fs::write(&path, "secret").unwrap();
        let read_with = |mode| {
            fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap();
            OsSecrets.read_private(&path)
        };
        assert_eq!(read_with(0o600).unwrap(), b"secret");
        let refusal = read_with(0o644).unwrap_err().to_string();
        assert!(refusal.contains("0644") && refusal.contains("chmod 600"));
        assert_eq!(OsSecrets.read(&path).unwrap(), b"secret");
        assert!(OsSecrets.read(directory.path()).is_err());
        assert!(is_private(0o440, 0) && !is_private(0o440, 1000) && !is_private(0o660, 0));
    }
}
