//! Keeps a process's memory resident, so that a thread does not wait for a page or for its heap.

use std::{hint, io, ptr, sync::OnceLock};

/// The number of bytes by which [`reserve_heap`] grows a thread's heap.
const HEAP_RESERVE: usize = 16 << 20;
/// The length of one allocation of the reserve. The allocator would map a much longer one by itself.
const HEAP_PIECE: usize = 64 << 10;

/// Returns the number of bytes that this process may lock, or `None` if it has no limit or may
/// exceed it.
pub fn locked_memory_limit() -> Option<u64> {
    let mut limits = libc::rlimit {
        rlim_cur: 0,
        rlim_max: 0,
    };
    // SAFETY: the structure outlives the call. After a failure, it still holds a limit of 0.
    unsafe { libc::getrlimit(libc::RLIMIT_MEMLOCK, &raw mut limits) };
    let limit = limits.rlim_cur;
    let beyond = usize::try_from(limit.saturating_add(1 << 20)).unwrap_or(usize::MAX);
    (limit != libc::RLIM_INFINITY && !may_lock(beyond)).then_some(limit)
}

/// Tries to lock address space that has no pages. The process's capabilities would not tell, because
/// `CAP_IPC_LOCK` has no effect in a user namespace.
fn may_lock(length: usize) -> bool {
    let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_NORESERVE;
    // SAFETY: the mapping is new, is never accessed, and is removed here.
    unsafe {
        let start = libc::mmap(ptr::null_mut(), length, libc::PROT_READ, flags, -1, 0);
        if start == libc::MAP_FAILED {
            return false;
        }
        let is_locked = libc::syscall(libc::SYS_mlock2, start, length, libc::MLOCK_ONFAULT) == 0;
        libc::munmap(start, length);
        is_locked
    }
}

/// Faults in and locks the process's present mappings, and locks the pages of later ones as they are
/// first used. Only the first call has an effect.
///
/// # Errors
/// Fails if the kernel refuses, or if the process has a limit. Under a limit, a later mapping of a
/// log buffer could fail.
pub fn lock_memory() -> Result<(), &'static io::Error> {
    static RESULT: OnceLock<io::Result<()>> = OnceLock::new();
    let lock = |flags| {
        // SAFETY: a system call without pointers.
        match unsafe { libc::mlockall(flags) } {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        }
    };
    let result = RESULT.get_or_init(|| match locked_memory_limit() {
        Some(limit) => Err(io::Error::other(format!(
            "the limit for locked memory is {limit} bytes; expected none (ulimit -l unlimited)"
        ))),
        None => lock(libc::MCL_CURRENT).and_then(|()| lock(libc::MCL_FUTURE | libc::MCL_ONFAULT)),
    });
    result.as_ref().copied()
}

/// Grows the calling thread's heap, so that later allocations need no system call. Such a call waits
/// for any other thread that is mapping or faulting in memory.
pub fn reserve_heap() {
    let piece = |_| hint::black_box(vec![1_u8; HEAP_PIECE]);
    let mut pieces: Vec<_> = (0..HEAP_RESERVE / HEAP_PIECE).map(piece).collect();
    // The allocator returns only the top of a heap to the kernel, so the highest piece is kept.
    pieces.sort_unstable_by_key(|it| it.as_ptr());
    pieces.pop().map(Vec::leak);
}
