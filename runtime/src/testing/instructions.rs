//! Counts the CPU instructions that a data path executes, a measure of cost that does not depend on
//! the machine's speed or load.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    ptr,
};

/// Counts the CPU instructions that `work` executes, by single-stepping it in a forked child. The
/// caller therefore sees only its changes to shared memory.
///
/// Returns `None` if `ptrace` is not allowed, if `work` panics, or after 100,000 instructions. The
/// limit exists because single-stepping is slow: a panic's backtrace would take minutes.
pub fn instructions(work: impl FnOnce()) -> Option<u64> {
    // Measure the fixed overhead, to subtract it.
    let around = steps(|| ())?;
    Some(steps(work)?.saturating_sub(around))
}

const STEPS_MAX: u64 = 100_000;

fn steps(work: impl FnOnce()) -> Option<u64> {
    // SAFETY: the child has only this thread. It runs `work` and exits without returning.
    match unsafe { libc::fork() } {
        -1 => None,
        0 => run_traced(work),
        child => watch(child),
    }
}

fn run_traced(work: impl FnOnce()) -> ! {
    // SAFETY: these system calls access no memory.
    unsafe {
        let nothing = ptr::null_mut::<libc::c_void>();
        if libc::ptrace(libc::PTRACE_TRACEME, 0, nothing, nothing) != 0 {
            libc::_exit(1);
        }
        libc::raise(libc::SIGSTOP);
    }
    let done = catch_unwind(AssertUnwindSafe(work)).is_ok();
    // SAFETY: ends the process; nothing runs afterwards.
    unsafe { libc::_exit(i32::from(!done)) }
}

/// Single-steps the child until it exits, and returns the number of steps.
fn watch(child: libc::pid_t) -> Option<u64> {
    let mut steps = 0;
    loop {
        let mut status = 0;
        // SAFETY: `status` is written to; the child is this thread's.
        if unsafe { libc::waitpid(child, &raw mut status, 0) } != child {
            return None;
        }
        if !libc::WIFSTOPPED(status) {
            return (libc::WIFEXITED(status) && libc::WEXITSTATUS(status) == 0).then_some(steps);
        }
        steps += 1;
        if steps > STEPS_MAX || !single_step(child, libc::WSTOPSIG(status)) {
            // SAFETY: the child has not been reaped, so the pid still refers to it.
            unsafe {
                libc::kill(child, libc::SIGKILL);
                libc::waitpid(child, ptr::null_mut(), 0);
            }
            return None;
        }
    }
}

/// Runs one more instruction, if the child stopped after a step or at its initial SIGSTOP. Returns
/// whether it did.
fn single_step(child: libc::pid_t, signal: i32) -> bool {
    let nothing = ptr::null_mut::<libc::c_void>();
    [libc::SIGTRAP, libc::SIGSTOP].contains(&signal)
        // SAFETY: the child is this thread's stopped tracee. No signal is delivered, which ends the
        // initial stop.
        && unsafe { libc::ptrace(libc::PTRACE_SINGLESTEP, child, nothing, nothing) } == 0
}

#[cfg(all(test, not(miri)))]
mod tests {
    use std::hint::black_box;

    use super::*;

    #[test]
    fn more_work_takes_more_instructions() {
        let sum = |count: u64| {
            instructions(move || {
                black_box((0..count).fold(0, |sum: u64, it| black_box(sum ^ it)));
            })
        };
        let (Some(few), Some(many)) = (sum(100), sum(1_100)) else {
            return super::super::skip::left_out("no process may be stepped through");
        };
        assert!(many - few >= 1_000, "{few} and {many}");
        assert_eq!(sum(100), Some(few));
        assert_eq!(sum(STEPS_MAX), None);
        // `resume_unwind` panics without printing a message.
        let half = || std::panic::resume_unwind(Box::new("no count of half the work"));
        assert_eq!(instructions(half), None);
    }
}
