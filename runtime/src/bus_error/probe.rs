//! A write fault that can fail. The signal handler recognises the faulting instruction, and makes its
//! function return `false`. Unlike a guard, this leaves the mapping as it is.

use std::{arch::naked_asm, mem, ptr, thread};

use crate::{
    clock::Now,
    mem::{Region, region::REGION_ALIGNMENT},
};

/// The number of bytes after which pre-faulting yields its core, so that a data path on the same core can run.
const YIELD_LENGTH: usize = 32 << 10;
/// The time after which one call stops yielding, because other blocking operations wait for it.
const YIELDS_NS: i64 = 2_000_000;

/// Faults in a region's pages up to the first for which the file system has no room. Returns `false`, and does
/// nothing, if the region has a guard or the process lacks our signal handler.
pub(crate) fn touch_if_handled(region: &Region) -> bool {
    // SAFETY: all zeros are a valid action, and the call only writes to it.
    let handler = unsafe {
        let mut action: libc::sigaction = mem::zeroed();
        libc::sigaction(libc::SIGBUS, ptr::null(), &raw mut action);
        action.sa_sigaction
    };
    if handler != super::on_bus_error as *const () as libc::sighandler_t
        || super::guard::is_guarded(region.as_ptr().addr())
    {
        return false;
    }
    let mut offsets = (0..region.len() & !3).step_by(REGION_ALIGNMENT);
    let until_ns = Now::read().mono_ns + YIELDS_NS;
    offsets.all(|offset| {
        if offset % YIELD_LENGTH == YIELD_LENGTH - REGION_ALIGNMENT
            && Now::read().mono_ns < until_ns
        {
            thread::yield_now();
        }
        // SAFETY: each word is aligned and lies in the region, whose users must expect atomic accesses.
        unsafe { touch(region.as_ptr().add(offset)) }
    });
    true
}

/// Rewrites a word atomically with its own value. That must stay the first instruction.
#[unsafe(naked)]
unsafe extern "C" fn touch(word: *const u8) -> bool {
    naked_asm!("lock or dword ptr [rdi], 0", "mov eax, 1", "ret")
}

const extern "C" fn fail() -> bool {
    false
}

/// Lets a thread that has faulted in [`touch`] continue in [`fail`], and returns whether it did.
///
/// # Safety
/// `context` is what the kernel has passed to the signal handler.
pub(super) unsafe fn recover(context: *mut libc::ucontext_t) -> bool {
    // SAFETY: the context is valid until the handler returns, and only this thread uses it.
    let next = unsafe { &mut (*context).uc_mcontext.gregs[libc::REG_RIP as usize] };
    let is_ours = *next == touch as *const () as i64;
    if is_ours {
        // The function has not changed the stack or any register yet, so this is a tail call.
        *next = fail as *const () as i64;
    }
    is_ours
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::MetadataExt as _};

    use crate::{
        mem::{FileRegions, Pages, RegionSource as _},
        testing::{FreshDir, refuse::refusing},
    };

    const PART: usize = 64 << 10;

    #[test]
    fn pages_are_faulted_in_without_madvise_and_a_missing_one_leaves_the_mapping_shared() {
        let directory = FreshDir::in_shm("probe");
        let path = directory.join("file");
        let region = FileRegions.create(&path, 2 * PART, Pages::Sparse).unwrap();
        region.write(0, &[7; 4]).unwrap();
        let file = fs::OpenOptions::new().write(true).open(&path).unwrap();
        file.set_len(PART as u64).unwrap();
        crate::bus_error::install().unwrap();
        refusing(libc::SYS_madvise, libc::ENOMEM, || {
            region.prefault_for_others()
        });
        assert!(file.metadata().unwrap().blocks() * 512 >= PART as u64);
        file.set_len(2 * PART as u64).unwrap();
        region.write(PART, &[9; 4]).unwrap();
        let bytes = fs::read(&path).unwrap();
        assert_eq!([bytes[0], bytes[PART]], [7, 9]);
    }
}
