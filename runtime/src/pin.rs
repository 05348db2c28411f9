//! CPU affinity: lists the available cores and pins a thread to one.

use std::{cell::Cell, io, mem, sync::OnceLock, thread};

/// A processor core, by the system's number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Core(pub usize);

/// The core can't be had.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("core {core} can't be had; this process may run on cores {allowed:?}")]
pub struct CoreRefused {
    /// The core asked for.
    pub core: usize,
    /// The cores that the kernel allows this process.
    pub allowed: Vec<usize>,
}

/// The cores that the kernel allows this process: those that are online and in its cpuset. These can be more than it runs on
/// by itself: isolated cores (`isolcpus`) are in no mask until somebody asks for them.
pub fn allowed_cores() -> &'static [Core] {
    static CORES: OnceLock<Vec<Core>> = OnceLock::new();
    CORES.get_or_init(ask_kernel)
}

/// The cores that the calling thread may run on at present.
pub fn present_cores() -> Vec<Core> {
    whole_mask().map_or_else(|_| Vec::new(), |mask| cores_of(&mask))
}

/// Returns how many threads can run at once, if some of them are pinned to the `pinned` cores.
///
/// It counts those cores and the ones in the affinity mask that new threads inherit. A cgroup's CPU
/// quota limits the result.
#[doc(hidden)]
pub fn usable_core_count(pinned: &[Core]) -> usize {
    let mut cores = unpinned_mask().map_or_else(present_cores, |mask| cores_of(&mask));
    cores.extend(pinned.iter().filter(|core| core.0 < MASK_CORES));
    // The standard library reads the quota, and counts the mask of the thread that asks.
    let count = || {
        // If the kernel refuses this mask, the inherited one counts.
        let _ = set_mask(&mask_of(cores));
        thread::available_parallelism().map_or(1, usize::from)
    };
    thread::scope(|scope| scope.spawn(count).join()).unwrap_or(1)
}

thread_local! {
    /// The mask that the thread had before it was pinned.
    static UNPINNED: Cell<Option<Mask>> = const { Cell::new(None) };
}

/// Binds the calling thread to one core. Those that [`Runners`](crate::runner::Runners) start from it are not bound with it.
///
/// # Errors
/// [`CoreRefused`] when the process may not run there.
pub fn pin_current_thread(core: Core) -> Result<(), CoreRefused> {
    let before = unpinned_mask().or_else(|| whole_mask().ok());
    if bind(core) {
        UNPINNED.set(before);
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
        // `core_affinity` knows one set, and panics beyond it.
        SET_CORES..MASK_CORES => set_mask(&mask_of([core])).is_ok(),
        _ => false,
    }
}

/// What the calling thread's mask would be, had it not been pinned; `None` when it was not, or not by [`pin_current_thread`].
pub(crate) fn unpinned_mask() -> Option<Mask> {
    UNPINNED.get()
}

/// The first set of the calling thread's mask, for calls that take no more.
pub(crate) fn present_mask() -> io::Result<libc::cpu_set_t> {
    whole_mask().map(|[first, ..]| first)
}

/// The calling thread's mask, as the kernel has it.
fn whole_mask() -> io::Result<Mask> {
    let mut mask = mask_of([]);
    // SAFETY: the kernel fills the mask, whose size it is told; 0 is the calling thread.
    match unsafe { libc::sched_getaffinity(0, size_of::<Mask>(), mask.as_mut_ptr()) } {
        0 => Ok(mask),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Asks for all cores there can be, and looks which of them were given.
fn ask_kernel() -> Vec<Core> {
    let ask = || {
        // Where even the question is refused, the present mask is all there is.
        let _ = set_mask(&mask_of((0..MASK_CORES).map(Core)));
        present_cores()
    };
    // On a thread of its own, whose mask goes with it: a caller's that was pinned stays so.
    thread::scope(|scope| scope.spawn(ask).join()).unwrap_or_default()
}

/// Has the calling thread run on the cores of a mask.
pub(crate) fn set_mask(mask: &Mask) -> io::Result<()> {
    // SAFETY: the kernel reads the mask, whose size it is told; 0 is the calling thread.
    match unsafe { libc::sched_setaffinity(0, size_of::<Mask>(), mask.as_ptr()) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

fn mask_of(cores: impl IntoIterator<Item = Core>) -> Mask {
    // SAFETY: all zeros are an empty set of cores.
    let mut mask: Mask = unsafe { mem::zeroed() };
    for core in cores {
        // SAFETY: no pointers; a core beyond the mask would be a panic.
        unsafe { libc::CPU_SET(core.0 % SET_CORES, &mut mask[core.0 / SET_CORES]) };
    }
    mask
}

fn cores_of(mask: &Mask) -> Vec<Core> {
    // SAFETY: no pointers; the mask has that many.
    let is_set =
        |core: &Core| unsafe { libc::CPU_ISSET(core.0 % SET_CORES, &mask[core.0 / SET_CORES]) };
    (0..MASK_CORES).map(Core).filter(is_set).collect()
}

/// Sets of cores in a row: the kernel fills no mask that is shorter than its machine.
pub(crate) type Mask = [libc::cpu_set_t; MASK_CORES / SET_CORES];
/// The most cores that Linux can be built for.
const MASK_CORES: usize = 8_192;
/// By its size, which `CPU_SETSIZE` is not with every C library.
const SET_CORES: usize = 8 * size_of::<libc::cpu_set_t>();

#[cfg(test)]
mod tests {
    use super::*;

    /// As a process starts on a machine with isolated cores: its mask lacks them, and yet they are its to take.
    #[test]
    #[cfg_attr(miri, ignore = "asks the kernel")]
    fn a_core_outside_the_present_mask_can_be_had() {
        // On a thread of its own, whose mask goes with it.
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
    fn a_core_that_is_not_there_is_refused_with_those_that_are() {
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

            // Threads do not inherit the core to which their starter has pinned itself.
            set_mask(&mask_of(all.clone())).unwrap();
            pin_current_thread(all[0]).unwrap();
            assert_eq!(usable_core_count(&[]), most);
        });
        narrowed.unwrap().join().unwrap();
    }

    #[test]
    fn a_mask_holds_more_than_1024_cores() {
        let cores = [0, 1_023, 1_024, 4_100, 8_191].map(Core);
        assert_eq!(cores_of(&mask_of(cores)), cores);
    }
}
