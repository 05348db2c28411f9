//! The scheduling policies of threads.

use std::{io, thread};

use crate::pin::{self, pinned_core};

/// Starts a thread for long computations. It avoids all pinned cores if it has others, or else at least
/// the caller's, and does not inherit a real-time priority.
///
/// # Errors
/// Fails if the thread cannot be spawned.
pub fn spawn_batch_thread(name: &str, run: impl FnOnce() + Send + 'static) -> io::Result<()> {
    let (unpinned, callers) = (pin::unpinned_mask(), pinned_core());
    let thread = thread::Builder::new().name(name.to_owned()).spawn(move || {
        // If a call fails, the thread keeps what it has inherited.
        let _ = unpinned.map(|mask| pin::set_mask(&mask));
        pin::keep_off_cores(callers.as_slice());
        pin::keep_off_cores(&pin::pinned_cores());
        let _ = set_policy(libc::SCHED_BATCH, 0);
        run();
    });
    thread.map(drop)
}

/// Lets the calling thread preempt all threads that have an ordinary priority.
///
/// # Errors
/// Fails without `CAP_SYS_NICE` or a limit for real-time priorities.
pub fn use_real_time_priority() -> io::Result<()> {
    set_policy(libc::SCHED_FIFO, 1)
}

fn set_policy(policy: i32, level: i32) -> io::Result<()> {
    // SAFETY: all zeros are a valid value of this structure of integers.
    let mut priority: libc::sched_param = unsafe { std::mem::zeroed() };
    priority.sched_priority = level;
    // SAFETY: the thread exists, and the call only reads the structure.
    match unsafe { libc::pthread_setschedparam(libc::pthread_self(), policy, &raw const priority) }
    {
        0 => Ok(()),
        errno => Err(io::Error::from_raw_os_error(errno)),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    #[cfg_attr(miri, ignore = "asks the kernel")]
    fn a_batch_thread_avoids_the_core_of_its_parent_even_if_all_cores_are_pinned() {
        let (sender, cores) = mpsc::channel();
        let all = pin::present_cores();
        let (core, count) = (all[0], all.len());
        let parent = thread::Builder::new().spawn(move || {
            for each in all.into_iter().rev() {
                pin::pin_current_thread(each).unwrap();
            }
            spawn_batch_thread("batch", move || sender.send(pin::present_cores()).unwrap())
        });
        parent.unwrap().join().unwrap().unwrap();
        let cores = cores.recv().unwrap();
        assert_eq!(cores.contains(&core), count == 1, "{cores:?}");
    }
}
