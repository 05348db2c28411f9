//! CPU affinity: lists the available cores and pins a thread to one.

use std::{cell::Cell, fs, io, mem, sync::OnceLock, thread};

/// A CPU core, identified by the operating system's number for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Core(pub usize);

/// The error for a core that this process cannot use.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("core {core} is not available; this process may run on cores {allowed:?}")]
pub struct CoreRefused {
    /// The requested core.
    pub core: usize,
    /// The cores that the kernel allows this process.
    pub allowed: Vec<usize>,
}

/// Returns the cores that the kernel allows this process to use: those that are online and in its
/// cpuset. This can be more than its affinity mask, which includes isolated cores (`isolcpus`) only
/// on request.
pub fn allowed_cores() -> &'static [Core] {
    static CORES: OnceLock<Vec<Core>> = OnceLock::new();
    CORES.get_or_init(ask_kernel)
}

/// Returns whether the process's cpuset has several cores. Unlike [`allowed_cores`], this needs no
/// `sched_setaffinity`. If the cpuset cannot be read, the machine's cores count.
pub(crate) fn has_several_cores() -> bool {
    let cpuset = fs::read_to_string("/proc/self/cpuset").unwrap_or_default();
    let cpuset = cpuset.trim_end();
    let lists = [
        &format!("/sys/fs/cgroup{cpuset}/cpuset.cpus.effective"),
        &format!("/sys/fs/cgroup/cpuset{cpuset}/cpuset.effective_cpus"),
        // With version 1 of cgroups, a container has its own cpuset mounted here.
        "/sys/fs/cgroup/cpuset/cpuset.effective_cpus",
        "/sys/devices/system/cpu/online",
    ];
    let list = lists.iter().find_map(|it| fs::read_to_string(it).ok());
    list.is_some_and(|it| it.contains([',', '-']))
}

/// Returns the cores in the calling thread's current affinity mask.
pub fn present_cores() -> Vec<Core> {
    whole_mask().map_or_else(|_| Vec::new(), |mask| cores_of(&mask))
}

/// Returns the cores in the affinity mask that the calling thread passes to unpinned threads.
pub fn inherited_cores() -> Vec<Core> {
    unpinned_mask().map_or_else(present_cores, |mask| cores_of(&mask))
}

/// Returns how many threads can run at once, if some of them are pinned to the `pinned` cores.
///
/// It counts those cores and the ones in the affinity mask that new threads inherit. A cgroup's CPU
/// quota limits the result.
pub fn usable_core_count(pinned: &[Core]) -> usize {
    let mut cores = inherited_cores();
    cores.extend(pinned.iter().filter(|core| core.0 < MASK_CORES));
    // `available_parallelism` applies the cgroup quota to the calling thread's affinity mask, so
    // call it on a temporary thread if `cores` differs from that.
    let count = || thread::available_parallelism().map_or(1, usize::from);
    if cores == present_cores() {
        return count();
    }
    let count_with_mask = || {
        // If the kernel refuses this mask, the cores of the inherited mask are counted instead.
        let _ = set_mask(&mask_of(cores));
        count()
    };
    thread::scope(|scope| scope.spawn(count_with_mask).join()).unwrap_or(1)
}

thread_local! {
    /// The thread's affinity mask before it was pinned.
    static UNPINNED: Cell<Option<Mask>> = const { Cell::new(None) };
}

/// The cores to which threads of this process have been pinned.
#[expect(
    clippy::disallowed_types,
    reason = "it is locked only while a thread starts"
)]
static PINNED: std::sync::Mutex<Vec<Core>> = std::sync::Mutex::new(Vec::new());

/// Returns the cores to which threads of this process have been pinned.
pub(crate) fn pinned_cores() -> Vec<Core> {
    PINNED.lock().map(|it| it.clone()).unwrap_or_default()
}

/// Pins the calling thread to one core. Threads that [`Runners`](crate::runner::Runners) starts
/// from this thread do not inherit the pinning.
///
/// # Errors
/// [`CoreRefused`] if the process is not allowed to run on that core.
pub fn pin_current_thread(core: Core) -> Result<(), CoreRefused> {
    let before = unpinned_mask().or_else(|| whole_mask().ok());
    if bind(core) {
        UNPINNED.set(before);
        if let Ok(mut pinned) = PINNED.lock()
            && !pinned.contains(&core)
        {
            pinned.push(core);
        }
        return Ok(());
    }
    Err(CoreRefused {
        core: core.0,
        allowed: allowed_cores().iter().map(|core| core.0).collect(),
    })
}

fn bind(core: Core) -> bool {
    match core.0 {
        id @ ..SET_CORES => core_affinity::set_for_current(core_affinity::CoreId { id }),
        // `core_affinity` supports only one `cpu_set_t`, and panics for higher core numbers.
        SET_CORES..MASK_CORES => set_mask(&mask_of([core])).is_ok(),
        _ => false,
    }
}

/// Returns the calling thread's affinity mask from before [`pin_current_thread`] pinned it, or
/// `None` if that function has not pinned it.
pub(crate) fn unpinned_mask() -> Option<Mask> {
    UNPINNED.get()
}

/// Returns the core to which [`pin_current_thread`] has pinned the calling thread.
pub fn pinned_core() -> Option<Core> {
    unpinned_mask().and_then(|_| present_cores().pop())
}

/// Removes `reserved` from the calling thread's affinity mask, unless no core would remain.
pub fn keep_off_cores(reserved: &[Core]) {
    if !reserved.is_empty() {
        let others = present_cores().into_iter();
        // The kernel refuses an empty mask.
        let _ = set_mask(&mask_of(others.filter(|core| !reserved.contains(core))));
    }
}

/// Calls `wait` after [`keep_off_cores`], and then restores the calling thread's affinity mask.
pub fn keep_off_cores_during<T>(reserved: &[Core], wait: impl FnOnce() -> T) -> T {
    let before = whole_mask().ok().filter(|_| !reserved.is_empty());
    keep_off_cores(reserved);
    let result = wait();
    // If the kernel refuses the mask, the cpuset has changed, which has replaced it anyway.
    let _ = before.map(|mask| set_mask(&mask));
    result
}

/// Returns the first `cpu_set_t` of the calling thread's affinity mask, for calls that take only
/// one.
pub(crate) fn present_mask() -> io::Result<libc::cpu_set_t> {
    whole_mask().map(|[first, ..]| first)
}

/// Returns the calling thread's whole affinity mask.
fn whole_mask() -> io::Result<Mask> {
    let mut mask = mask_of([]);
    // SAFETY: the kernel fills at most the given size of the mask. Pid 0 is the calling thread.
    match unsafe { libc::sched_getaffinity(0, size_of::<Mask>(), mask.as_mut_ptr()) } {
        0 => Ok(mask),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Finds the allowed cores by requesting all possible cores and reading back the resulting mask.
fn ask_kernel() -> Vec<Core> {
    let ask = || {
        // If the kernel rejects the request, the inherited mask is the result.
        let _ = set_mask(&mask_of((0..MASK_CORES).map(Core)));
        present_cores()
    };
    // Use a temporary thread, so that the caller's affinity does not change.
    thread::scope(|scope| scope.spawn(ask).join()).unwrap_or_default()
}

/// Sets the calling thread's affinity mask.
pub(crate) fn set_mask(mask: &Mask) -> io::Result<()> {
    // SAFETY: the kernel reads at most the given size of the mask. Pid 0 is the calling thread.
    match unsafe { libc::sched_setaffinity(0, size_of::<Mask>(), mask.as_ptr()) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

fn mask_of(cores: impl IntoIterator<Item = Core>) -> Mask {
    // SAFETY: all zeros are an empty set of cores.
    let mut mask: Mask = unsafe { mem::zeroed() };
    for core in cores {
        // SAFETY: no pointers are involved, and a core beyond the mask causes a panic.
        unsafe { libc::CPU_SET(core.0 % SET_CORES, &mut mask[core.0 / SET_CORES]) };
    }
    mask
}

fn cores_of(mask: &Mask) -> Vec<Core> {
    // SAFETY: no pointers are involved, and each tested core lies within the mask.
    let is_set =
        |core: &Core| unsafe { libc::CPU_ISSET(core.0 % SET_CORES, &mask[core.0 / SET_CORES]) };
    (0..MASK_CORES).map(Core).filter(is_set).collect()
}

/// An affinity mask made of several `cpu_set_t`s, because the kernel rejects a mask that has fewer
/// bits than the machine has cores.
pub(crate) type Mask = [libc::cpu_set_t; MASK_CORES / SET_CORES];
/// The most cores that Linux can be built for.
const MASK_CORES: usize = 8_192;
/// The number of cores in a `cpu_set_t`. `CPU_SETSIZE` does not match this in every C library.
const SET_CORES: usize = 8 * size_of::<libc::cpu_set_t>();

#[cfg(test)]
mod tests {
    use super::*;

    /// On a machine with isolated cores, a process starts with a mask that lacks them, but can
    /// still use them.
    #[test]
    #[cfg_attr(miri, ignore = "asks the kernel")]
    fn a_thread_can_be_pinned_to_a_core_outside_its_current_mask() {
        // Use a temporary thread, so that the test thread's affinity does not change.
        let narrowed = thread::Builder::new().spawn(|| {
            let all = ask_kernel();
            let (first, last) = (all[0], all[all.len() - 1]);
            set_mask(&mask_of([first])).unwrap();
            assert_eq!(ask_kernel(), all);
            assert_eq!(present_cores(), [first], "asking changes nothing");
            pin_current_thread(last).unwrap();
            assert_eq!(present_cores(), [last]);
        });
        narrowed.unwrap().join().unwrap();
    }

    #[test]
    #[cfg_attr(miri, ignore = "asks the kernel")]
    fn an_unavailable_core_is_refused_with_the_list_of_allowed_cores() {
        for core in [
            SET_CORES - 1,
            SET_CORES,
            MASK_CORES - 1,
            MASK_CORES,
            usize::MAX,
        ] {
            if allowed_cores().contains(&Core(core)) {
                continue;
            }
            let refused = pin_current_thread(Core(core)).unwrap_err();
            assert_eq!(refused.core, core);
            assert!(!refused.allowed.is_empty());
        }
    }

    #[test]
    #[cfg_attr(miri, ignore = "asks the kernel")]
    fn usable_cores_are_those_of_the_inherited_mask_and_the_pinned_ones() {
        let narrowed = thread::Builder::new().spawn(|| {
            let all = ask_kernel();
            set_mask(&mask_of(all.clone())).unwrap();
            let most = thread::available_parallelism().unwrap().get();
            set_mask(&mask_of([all[0]])).unwrap();
            assert_eq!(usable_core_count(&[]), 1);
            assert_eq!(usable_core_count(&[all[0], Core(usize::MAX)]), 1);
            assert_eq!(usable_core_count(&all), most);

            // New threads do not inherit their parent thread's pinning, so pinning must not lower
            // the count.
            set_mask(&mask_of(all.clone())).unwrap();
            pin_current_thread(all[0]).unwrap();
            assert_eq!(usable_core_count(&[]), most);
        });
        narrowed.unwrap().join().unwrap();
    }

    #[test]
    #[cfg_attr(miri, ignore = "asks the kernel")]
    fn a_waiting_thread_avoids_reserved_cores_only_while_it_waits() {
        let waiter = thread::Builder::new().spawn(|| {
            let all = present_cores();
            let others = if all.len() > 1 { &all[1..] } else { &all[..] };
            assert_eq!(keep_off_cores_during(&all[..1], present_cores), others);
            assert_eq!(present_cores(), all);
            assert_eq!(keep_off_cores_during(&all, present_cores), all);
        });
        waiter.unwrap().join().unwrap();
    }

    #[test]
    #[cfg_attr(miri, ignore = "asks the kernel")]
    fn the_files_of_the_cpuset_agree_with_the_kernels_answer() {
        assert_eq!(has_several_cores(), ask_kernel().len() > 1);
    }

    #[test]
    fn a_mask_holds_more_than_1024_cores() {
        let cores = [0, 1_023, 1_024, 4_100, 8_191].map(Core);
        assert_eq!(cores_of(&mask_of(cores)), cores);
    }
}
