//! The placement and the measurement of a node's threads.

use std::{io, thread};

use crate::{
    group::TurnTimes,
    invoker::Invoker,
    pin::{self, Core},
    runner::Runners,
};

/// Makes the unpinned threads that `runners` starts avoid these cores, if they have others.
pub fn reserve_cores(runners: &mut Runners, cores: &[Core]) {
    runners.reserved = cores.to_vec();
}

/// Returns the first state of type `S` that an agent of this invoker shows, if the caller is its thread.
pub fn invoked_state<S: 'static>(invoker: &Invoker) -> Option<&S> {
    let mut agents = invoker.group()?.agents();
    agents.find_map(|agent| agent.__state()?.downcast_ref())
}

/// Makes the calling thread avoid these cores, if it has others.
pub fn keep_off_cores(cores: &[Core]) {
    pin::keep_off(cores);
}

/// Makes the calling thread avoid these cores, if it has others, until `wait` returns.
pub fn keep_off_cores_during<T>(cores: &[Core], wait: impl FnOnce() -> T) -> T {
    pin::keep_off_during(cores, wait)
}

/// Returns the cores of the unpinned threads that the calling thread starts.
pub fn inherited_cores() -> Vec<Core> {
    pin::inherited_cores()
}

/// Returns the core to which [`pin::pin_current_thread`] has pinned the calling thread.
pub fn pinned_core() -> Option<Core> {
    pin::unpinned_mask().and_then(|_| pin::present_cores().pop())
}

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
        pin::keep_off(callers.as_slice());
        pin::keep_off(&pin::pinned_cores());
        let _ = set_policy(libc::SCHED_BATCH, 0);
        run();
    });
    thread.map(drop)
}

/// Has an invoker write its agents' times to `times`, which has the same order as the agents. Call it
/// before the first cycle.
pub fn share_turn_times(invoker: &mut Invoker, times: Vec<TurnTimes>) {
    invoker.share_times(times);
}

/// Turns the timing of an invoker's agents off or on again, so that a benchmark can measure its cost.
pub fn set_timing(invoker: &mut Invoker, is_on: bool) {
    invoker.set_timing(is_on);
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
