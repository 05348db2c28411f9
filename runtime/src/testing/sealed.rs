//! Restricts a thread to memory-related system calls, to prove that the code on it uses no socket,
//! file or clock.
//!
//! The kernel enforces this. A seccomp filter allows the calls that the allocator and process exit
//! need, and kills the process on any other. The CPU's time stamp counter is disabled too, because
//! it allows reading a clock without a system call.

use super::refuse::{EQUAL, LOAD_CALL, install, instruction};

/// The system calls needed by the allocator, the standard library's locks and process exit.
const ALLOWED: [i64; 9] = [
    libc::SYS_mmap,
    libc::SYS_munmap,
    libc::SYS_mremap,
    libc::SYS_mprotect,
    libc::SYS_brk,
    libc::SYS_madvise,
    libc::SYS_futex,
    libc::SYS_exit_group,
    libc::SYS_rt_sigreturn,
];

/// Builds a seccomp filter that kills the process on any system call that is not in `ALLOWED`.
fn filter() -> Vec<libc::sock_filter> {
    let answer = libc::BPF_RET | libc::BPF_K;
    let mut program = vec![LOAD_CALL];
    for (at, call) in ALLOWED.iter().enumerate() {
        let to_the_end = (ALLOWED.len() - at) as u8;
        program.push(instruction(EQUAL, to_the_end, 0, *call as u32));
    }
    program.push(instruction(answer, 0, 0, libc::SECCOMP_RET_KILL_PROCESS));
    program.push(instruction(answer, 0, 0, libc::SECCOMP_RET_ALLOW));
    program
}

/// Restricts this thread to memory-related system calls and disables its time stamp counter. This
/// cannot be undone, so use it in a dedicated process.
///
/// # Panics
/// If the kernel rejects either restriction.
pub fn seal() {
    // Stop glibc from shrinking heaps. The first time that it shrinks a thread's heap, it reads a
    // file in `/proc`, which the seccomp filter would not allow.
    #[cfg(target_env = "gnu")]
    // SAFETY: the call only sets a parameter of the allocator.
    unsafe {
        libc::mallopt(libc::M_TRIM_THRESHOLD, libc::c_int::MAX);
    }
    // SAFETY: this system call accesses no memory.
    let without_counter = unsafe { libc::prctl(libc::PR_SET_TSC, libc::PR_TSC_SIGSEGV) };
    assert_eq!(without_counter, 0);
    install(&mut filter());
}

/// Exits a process that has called `seal`, skipping the clean-up that would make forbidden system
/// calls.
pub fn leave(status: i32) -> ! {
    // SAFETY: ends the process; nothing runs afterwards.
    unsafe { libc::_exit(status) }
}
