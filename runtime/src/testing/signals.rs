//! The signals of the processes that tests start.

use std::{io, os::unix::process::CommandExt as _, process::Command};

/// Makes a child begin with no signal ignored or blocked, whatever the test has inherited from
/// `nohup` or a shell.
pub fn reset_signals(command: &mut Command) {
    let reset = || {
        // SAFETY: these calls are async-signal-safe, and the set is initialised before it is used.
        let failed = unsafe {
            // The call fails for the two signals that cannot be ignored.
            (1..32).for_each(|signal| _ = libc::signal(signal, libc::SIG_DFL));
            let mut none = std::mem::MaybeUninit::uninit();
            libc::sigemptyset(none.as_mut_ptr());
            libc::sigprocmask(libc::SIG_SETMASK, none.as_ptr(), std::ptr::null_mut()) != 0
        };
        if failed {
            return Err(io::Error::last_os_error());
        }
        Ok(())
    };
    // SAFETY: the closure allocates nothing, takes no lock and makes only the calls above.
    unsafe {
        command.pre_exec(reset);
    }
}
