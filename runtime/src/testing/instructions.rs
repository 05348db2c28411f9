//! Counts the CPU instructions that a data path executes, a measure of cost that does not depend on
//! the machine's speed or load.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    ptr,
};

/// Processor instructions that `work` takes. A copy of this process does it, step by step, so what it changes in memory of its own is
/// not changed here; what it changes in shared memory is.
///
/// `None` where the system lets nobody look at a process that closely, `work` panics, or it takes more than 100,000: a count is for
/// what is short, and a panic that tells of its whole stack would take minutes at this pace.
pub fn instructions(work: impl FnOnce()) -> Option<u64> {
    // Getting there and back takes some, too.
    let around = steps(|| ())?;
    Some(steps(work)?.saturating_sub(around))
}

const STEPS_MAX: u64 = 100_000;

fn steps(work: impl FnOnce()) -> Option<u64> {
    // SAFETY: the copy has this thread alone; it does the work and ends, without ever returning to the caller.
    match unsafe { libc::fork() } {
        -1 => None,
        0 => be_watched(work),
        child => watch(child),
    }
}

fn be_watched(work: impl FnOnce()) -> ! {
    // SAFETY: system calls with numbers only.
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

/// Lets the child go on by one instruction at a time, to its end.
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
        if steps > STEPS_MAX || !goes_on(child, libc::WSTOPSIG(status)) {
            // SAFETY: the child has not been waited for to its end, so the number is still its own.
            unsafe {
                libc::kill(child, libc::SIGKILL);
                libc::waitpid(child, ptr::null_mut(), 0);
            }
            return None;
        }
    }
}

/// One more instruction, unless the child stopped for another reason than that, or being there.
fn goes_on(child: libc::pid_t, signal: i32) -> bool {
    let nothing = ptr::null_mut::<libc::c_void>();
    [libc::SIGTRAP, libc::SIGSTOP].contains(&signal)
        // SAFETY: a stopped child of this thread's; no signal is passed on, so that the stop at its beginning ends here.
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
        // Without a word: nobody is to read it.
        let half = || std::panic::resume_unwind(Box::new("no count of half the work"));
        assert_eq!(instructions(half), None);
    }
}
