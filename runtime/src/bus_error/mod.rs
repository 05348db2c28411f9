//! The process's SIGBUS handler.
//!
//! An access to a mapped file raises SIGBUS if the file was truncated, if a page cannot be read, or
//! if a page needs space on a full file system. In a [`ReadMapping`] or a [`WriteMapping`], the
//! handler turns the signal into an error. Anywhere else it passes the signal to the previous
//! handler, or [explains](explain) the likely cause before the process dies.

mod guard;
mod mappings;
#[cfg(all(target_arch = "x86_64", not(miri)))]
pub(crate) mod probe;

use std::{io, mem, sync::OnceLock};

pub(crate) use mappings::if_guarded;
pub use mappings::{ReadMapping, WriteMapping};

const MESSAGE: &[u8] = b"cannot access a page of a mapped file (SIGBUS): most likely there is no space left on the file system of the Aeron directory or of an archive directory\n";

/// The action that the handler has replaced, or the `errno` of the failure to install it.
static PREVIOUS: OnceLock<Result<libc::sigaction, i32>> = OnceLock::new();
/// Set once the handler should print `MESSAGE`.
static EXPLAINS: OnceLock<()> = OnceLock::new();

type SimpleHandler = extern "C" fn(libc::c_int);
type InfoHandler = extern "C" fn(libc::c_int, *mut libc::siginfo_t, *mut libc::c_void);

/// Installs a handler that prints the likely cause of a SIGBUS to standard error. The signal still
/// terminates the process.
///
/// # Errors
/// Fails if the handler cannot be installed.
pub fn explain() -> io::Result<()> {
    EXPLAINS.get_or_init(|| ());
    install()
}

/// Installs the handler, once per process.
fn install() -> io::Result<()> {
    let installed = PREVIOUS.get_or_init(|| {
        // SAFETY: all zeros are a valid action: no flags, and an empty mask.
        let [mut action, mut previous]: [libc::sigaction; 2] = unsafe { mem::zeroed() };
        action.sa_sigaction = on_bus_error as *const () as libc::sighandler_t;
        action.sa_flags = libc::SA_SIGINFO | libc::SA_ONSTACK;
        // SAFETY: the handler uses only atomics, static memory and system calls.
        match unsafe { libc::sigaction(libc::SIGBUS, &raw const action, &raw mut previous) } {
            0 => Ok(previous),
            _ => Err(io::Error::last_os_error().raw_os_error().unwrap_or(0)),
        }
    });
    installed.map(drop).map_err(io::Error::from_raw_os_error)
}

extern "C" fn on_bus_error(
    signal: libc::c_int,
    info: *mut libc::siginfo_t,
    context: *mut libc::c_void,
) {
    // SAFETY: the kernel passes a valid structure. The address is used only if the code is
    // positive, which means that an access has raised the signal.
    let (code, address) = unsafe { ((*info).si_code, (*info).si_addr().addr()) };
    if code > 0 && guard::recover(address) {
        return;
    }
    #[cfg(all(target_arch = "x86_64", not(miri)))]
    // SAFETY: the context comes from the kernel.
    if code > 0 && unsafe { probe::recover(context.cast()) } {
        return;
    }
    if EXPLAINS.get().is_some() {
        // SAFETY: `write` is async-signal-safe, and `MESSAGE` is static. A failure cannot be
        // reported.
        unsafe { libc::write(libc::STDERR_FILENO, MESSAGE.as_ptr().cast(), MESSAGE.len()) };
    } else if let Some(Ok(previous)) = PREVIOUS.get()
        && ![libc::SIG_DFL, libc::SIG_IGN].contains(&previous.sa_sigaction)
    {
        let handler = previous.sa_sigaction as *const ();
        // SAFETY: the action holds a function, and its flags say which signature that has.
        return unsafe {
            if previous.sa_flags & libc::SA_SIGINFO == 0 {
                mem::transmute::<*const (), SimpleHandler>(handler)(signal);
            } else {
                mem::transmute::<*const (), InfoHandler>(handler)(signal, info, context);
            }
        };
    }
    // SAFETY: both calls are async-signal-safe. The signal terminates the process as soon as this
    // handler returns.
    unsafe {
        libc::signal(signal, libc::SIG_DFL);
        libc::raise(signal);
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::process::ExitStatusExt as _, process::Command};

    use super::*;
    use crate::{
        mem::{FileRegions, Pages, RegionSource as _},
        testing::FreshDir,
    };

    /// The environment variable that keeps the child process from calling `explain`.
    const SILENT: &str = "TARANIS_TEST_SILENT";

    #[test]
    #[ignore = "run by the tests below, in a process of its own"]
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
        // A guarded mapping must not hide a fault in another one.
        let _guarded = ReadMapping::open(&std::env::current_exe().unwrap()).unwrap();
        fs::remove_dir_all(directory.path()).unwrap();
        if std::env::var_os(SILENT).is_none() {
            explain().unwrap();
        }
        region.zero(0, 8).unwrap();
    }

    #[test]
    #[cfg_attr(miri, ignore = "starts a process")]
    fn a_process_that_dies_of_sigbus_prints_the_cause() {
        let output = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "bus_error::tests::child_without_room"])
            .args(["--ignored", "--nocapture"])
            .output()
            .unwrap();
        assert_eq!(output.status.signal(), Some(libc::SIGBUS), "{output:?}");
        let stderr = String::from_utf8(output.stderr).unwrap();
        assert!(stderr.contains("no space left"), "{stderr}");
    }

    #[test]
    #[cfg_attr(miri, ignore = "starts a process")]
    fn a_fault_outside_the_guarded_mappings_still_ends_the_process() {
        let output = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "bus_error::tests::child_without_room"])
            .args(["--ignored", "--nocapture"])
            .env(SILENT, "1")
            .output()
            .unwrap();
        assert_eq!(output.status.signal(), Some(libc::SIGBUS), "{output:?}");
        assert!(output.stderr.is_empty(), "{output:?}");
    }
}
