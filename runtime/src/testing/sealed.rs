//! Restricts a thread to memory-related system calls, to prove that the code on it uses no socket,
//! file or clock.
//!
//! The kernel enforces this. A seccomp filter allows the calls that the allocator and process exit
//! need, and kills the process on any other. The CPU's time stamp counter is disabled too, because
//! it allows reading a clock without a system call.

use super::refuse::{EQUAL, LOAD_CALL, install, instruction};

/// What the allocator, a lock in the standard library and the end of a process need.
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

/// Loads the call's number, compares it with each allowed one, and kills the process when none fits.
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

/// From now on this thread has neither system calls, but for memory, nor a time stamp counter. There is no way back: for a process of its own.
///
/// # Panics
/// Where the system refuses the seal.
pub fn seal() {
    // SAFETY: a system call with numbers only.
    let without_counter = unsafe { libc::prctl(libc::PR_SET_TSC, libc::PR_TSC_SIGSEGV) };
    assert_eq!(without_counter, 0);
    install(&mut filter());
}

/// Ends a sealed process, without the clean-up that would need more calls.
pub fn leave(status: i32) -> ! {
    // SAFETY: ends the process; nothing runs afterwards.
    unsafe { libc::_exit(status) }
}
