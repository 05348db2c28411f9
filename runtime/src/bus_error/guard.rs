//! Guards, which let the process survive a SIGBUS in a range of a file mapping.
//!
//! The signal handler looks up the faulting address in a list of guarded ranges. If it finds the
//! address, it marks its guards as faulted and replaces the rest of the range with anonymous zero
//! pages. The access then succeeds, and each guard's owner reports an error afterwards.

use std::{
    io, iter, ptr,
    sync::atomic::{AtomicBool, AtomicPtr, AtomicUsize, Ordering::SeqCst, compiler_fence},
};

/// The first entry of the list. Entries are reused but never freed, so that the handler can walk
/// the list without a lock.
static FIRST: AtomicPtr<Entry> = AtomicPtr::new(ptr::null_mut());
/// The system's page size. It is stored here because the handler must not call `sysconf`.
static PAGE_SIZE: AtomicUsize = AtomicUsize::new(0);

#[derive(Debug, Default)]
struct Entry {
    /// A count that is odd while `start` and `end` describe a guarded range.
    version: AtomicUsize,
    start: AtomicUsize,
    end: AtomicUsize,
    is_taken: AtomicBool,
    has_faulted: AtomicBool,
    next: AtomicPtr<Self>,
}

/// The registration of one range. Dropping it ends the protection.
#[derive(Debug)]
pub(super) struct Guard(&'static Entry);

impl Guard {
    /// Guards `len` bytes at `start`, and installs the signal handler if necessary.
    ///
    /// # Safety
    /// The range must stay mapped until the guard is dropped. All code that uses the pages of the
    /// range must tolerate that their content becomes zero at any time.
    pub(super) unsafe fn new(start: *const u8, len: usize) -> io::Result<Self> {
        // SAFETY: a library call without pointers.
        let page_size = unsafe { libc::sysconf(libc::_SC_PAGESIZE) };
        PAGE_SIZE.store(page_size.try_into().map_err(io::Error::other)?, SeqCst);
        super::install()?;
        let free = entries().find(|entry| !entry.is_taken.swap(true, SeqCst));
        let entry = free.unwrap_or_else(add_entry);
        entry.has_faulted.store(false, SeqCst);
        entry.start.store(start.addr(), SeqCst);
        entry.end.store(start.addr() + len, SeqCst);
        entry.version.fetch_add(1, SeqCst);
        Ok(Self(entry))
    }

    /// Returns whether an access to the range has raised SIGBUS, including any access that this
    /// thread made before the call.
    #[inline]
    pub(super) fn has_faulted(&self) -> bool {
        compiler_fence(SeqCst);
        self.0.has_faulted.load(SeqCst)
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        self.0.version.fetch_add(1, SeqCst);
        self.0.is_taken.store(false, SeqCst);
    }
}

fn entries() -> impl Iterator<Item = &'static Entry> {
    // SAFETY: each pointer in the list is null or comes from a leaked box.
    let follow = |link: &AtomicPtr<Entry>| unsafe { link.load(SeqCst).as_ref() };
    iter::successors(follow(&FIRST), move |entry| follow(&entry.next))
}

fn add_entry() -> &'static Entry {
    let entry: &'static Entry = Box::leak(Box::default());
    entry.is_taken.store(true, SeqCst);
    let own = ptr::from_ref(entry).cast_mut();
    loop {
        let first = FIRST.load(SeqCst);
        entry.next.store(first, SeqCst);
        if FIRST.compare_exchange(first, own, SeqCst, SeqCst).is_ok() {
            return entry;
        }
    }
}

/// Returns the entries whose ranges contain `address`, each with the end of its range.
fn covering(address: usize) -> impl Iterator<Item = (&'static Entry, usize)> {
    entries().filter_map(move |entry| {
        let version = entry.version.load(SeqCst);
        let range = entry.start.load(SeqCst)..entry.end.load(SeqCst);
        let is_valid = version % 2 == 1 && entry.version.load(SeqCst) == version;
        (is_valid && range.contains(&address)).then_some((entry, range.end))
    })
}

pub(super) fn is_guarded(address: usize) -> bool {
    covering(address).next().is_some()
}

/// Makes a faulting address accessible if it is guarded, and returns whether it did. The signal
/// handler calls this.
pub(super) fn recover(address: usize) -> bool {
    // Set the flags first, so that a thread which reaches the new pages also sees its flag.
    let ends = covering(address).map(|(entry, end)| {
        entry.has_faulted.store(true, SeqCst);
        end
    });
    let Some(end) = ends.max() else {
        return false;
    };
    let page = address & !(PAGE_SIZE.load(SeqCst) - 1);
    let rights = libc::PROT_READ | libc::PROT_WRITE;
    let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_FIXED | libc::MAP_NORESERVE;
    let at = ptr::without_provenance_mut(page);
    // SAFETY: the pages belong to a guarded range, whose users tolerate zeros (see `Guard::new`).
    unsafe { libc::mmap(at, end - page, rights, flags, -1, 0) != libc::MAP_FAILED }
}
