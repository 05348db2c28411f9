//! Runs a test on a thread where a seccomp filter makes one system call fail, as it would in a
//! container or on an old kernel.

use std::{io, thread};

/// Runs `test` on a new thread, on which the system call `call` fails with `errno`.
///
/// # Panics
/// If the seccomp filter cannot be installed, or if `test` panics.
pub fn refusing<T: Send>(
    call: libc::c_long,
    errno: libc::c_int,
    test: impl FnOnce() -> T + Send,
) -> T {
    let run = || {
        filter(call, errno);
        test()
    };
    thread::scope(|scope| scope.spawn(run).join()).expect("the test panicked")
}

fn filter(call: libc::c_long, errno: libc::c_int) {
    let answer = libc::BPF_RET | libc::BPF_K;
    install(&mut [
        LOAD_CALL,
        instruction(EQUAL, 0, 1, call as u32),
        instruction(answer, 0, 0, libc::SECCOMP_RET_ERRNO | errno as u32),
        instruction(answer, 0, 0, libc::SECCOMP_RET_ALLOW),
    ]);
}

/// Loads the number of the system call: the first word that a filter sees.
pub(super) const LOAD_CALL: libc::sock_filter =
    instruction(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0, 0);
/// The BPF opcode that jumps if the loaded value equals a constant.
pub(super) const EQUAL: u32 = libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K;

pub(super) const fn instruction(
    code: u32,
    jump_if: u8,
    jump_else: u8,
    operand: u32,
) -> libc::sock_filter {
    libc::sock_filter {
        code: code as u16,
        jt: jump_if,
        jf: jump_else,
        k: operand,
    }
}

/// Installs a seccomp filter on the calling thread, as a container runtime does for a process. It
/// cannot be removed.
pub(super) fn install(program: &mut [libc::sock_filter]) {
    let program = libc::sock_fprog {
        len: program.len() as u16,
        filter: program.as_mut_ptr(),
    };
    let mode = libc::SECCOMP_MODE_FILTER;
    // SAFETY: the kernel copies the program, which outlives the calls. Both calls affect only the
    // calling thread.
    let installed = unsafe {
        libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0
            && libc::prctl(libc::PR_SET_SECCOMP, mode, &raw const program) == 0
    };
    assert!(installed, "{}", io::Error::last_os_error());
}
