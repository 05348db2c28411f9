//! The placement and the measurement of a node's threads.

use std::io;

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

/// Makes the calling thread avoid these cores, if it has others.
pub fn keep_off_cores(cores: &[Core]) {
    pin::keep_off(cores);
}

/// Returns the core to which [`pin::pin_current_thread`] has pinned the calling thread.
pub fn pinned_core() -> Option<Core> {
    pin::unpinned_mask().and_then(|_| pin::present_cores().pop())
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
    // SAFETY: all zeros are a valid value of this structure of integers.
    let mut priority: libc::sched_param = unsafe { std::mem::zeroed() };
    priority.sched_priority = 1;
    // SAFETY: the thread exists, and the call only reads the structure.
    match unsafe {
        libc::pthread_setschedparam(libc::pthread_self(), libc::SCHED_FIFO, &raw const priority)
    } {
        0 => Ok(()),
        errno => Err(io::Error::from_raw_os_error(errno)),
    }
}
