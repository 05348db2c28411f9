//! Cross-process wake-ups (`Gate`, `RemoteWaker`), with which clients wake a parked driver.
//!
//! A shared page next to the driver's `CnC` file records which threads are parked and identifies a
//! pipe. Writing a byte to the pipe wakes them. After a client has produced work, it checks the
//! page and writes to the pipe only if a thread is parked, so an append usually costs one load.
//! Aeron's clients do not know this protocol. While any of them is connected, the driver's threads
//! poll for work and park for shorter periods.
//!
//! By default the pipe has no name, because a program that copies the directory would block on it.
//! Clients open the driver's descriptor under `/proc`. The driver polls for a client that cannot do
//! that, as it does for Aeron's clients.
//!
//! | offset | word | written by | read by |
//! |---|---|---|---|
//! | 0 | parked threads, one bit each | each thread sets and clears its bit; a waking client clears all | clients, relaxed |
//! | 8 | parked threads that read what clients publish | as above | as above |
//! | 16, 24, 32, 40 | the pipe's process, descriptor, device and inode | the driver, once | clients; with a wrong value they find no pipe |
//! | 48 | whether a client waits for data ([`WakeDescriptor`](super::descriptor::WakeDescriptor)) | such clients; the receiver, when it wakes them | the receiver, relaxed |
//! | 64 + 8 n | the id of a client that sends wake-ups, or 0 if the slot is free | the client; the conductor frees it if the client has died | the driver's conductor, relaxed |
#![expect(
    clippy::disallowed_types,
    reason = "this `File` is a wake-up pipe, not a durable file"
)]

use std::{
    fs::{File, OpenOptions},
    io::{self, ErrorKind, Read, Write},
    os::{
        fd::{AsRawFd, RawFd},
        unix::{
            ffi::OsStrExt,
            fs::{FileTypeExt, MetadataExt, OpenOptionsExt},
        },
    },
    path::Path,
    sync::atomic::{AtomicBool, Ordering, fence},
};

use crate::{
    io::permissions::FILE_MODE,
    mem::{FileRegions, Pages, Region, RegionMapper, RegionSource, Word64},
};

/// The files in a driver's directory through which clients wake the driver. Code that removes the
/// driver's files must remove these too.
pub const GATE_FILES: [&str; 2] = [WAITING, PIPE];

const WAITING: &str = "taranis-waiting.dat";
const PIPE: &str = "taranis-bell";
const PAGE: usize = 4_096;
const READERS_AT: usize = 8;
const PIPE_AT: [usize; 4] = [16, 24, 32, 40];
const LISTENERS_AT: usize = 48;
/// The values of the word at `LISTENERS_AT`. It is 0 if no driver will signal, as in an older release.
const NO_LISTENERS: i64 = 1;
const LISTENERS_AWAKE: i64 = 2;
const LISTENERS_WAITING: i64 = 3;
const CLIENT_SLOTS_AT: usize = 64;
/// The number of clients that can register as sending wake-ups. The driver polls for any others.
const CLIENT_SLOTS_MAX: usize = 128;

/// The gate, which is the driver's side of cross-process wake-ups: the shared page and the pipe.
#[derive(Debug)]
pub(super) struct Gate {
    waiting: Word64,
    readers: Word64,
    listeners: Word64,
    client_slots: Vec<Word64>,
    pipe: Pipe,
}

/// A client's handle for waking the driver's threads when it has produced work for them.
#[derive(Debug)]
pub struct RemoteWaker {
    waiting: Word64,
    readers: Word64,
    pipe: Pipe,
    /// The shared page, in which this client registers as sending wake-ups.
    page: Region,
    client_id: i64,
    /// Whether the client runs on the driver's own threads, which already wake each other.
    is_in_process: AtomicBool,
}

impl Gate {
    /// Creates the shared page and the pipe, replacing any that a dead driver left behind.
    pub(super) fn make(directory: &Path, is_named: bool) -> io::Result<Self> {
        let huge_page = FileRegions.huge_page_size(directory);
        let len = huge_page.map_or(PAGE, |size| size as usize);
        let page = FileRegions.create(&directory.join(WAITING), len, Pages::Populated)?;
        let name = directory.join(PIPE);
        match std::fs::remove_file(&name) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let pipe = if is_named {
            Pipe::named(&name)?
        } else {
            Pipe::anonymous()?
        };
        let word = |at| page.word64(at).map_err(io::Error::other);
        for (at, value) in PIPE_AT.into_iter().zip(pipe.address()) {
            word(at)?.fetch_set(value.cast_signed());
        }
        word(LISTENERS_AT)?.fetch_set(NO_LISTENERS);
        let client_slots = (0..CLIENT_SLOTS_MAX).map(|at| word(CLIENT_SLOTS_AT + 8 * at));
        Ok(Self {
            waiting: word(0)?,
            readers: word(READERS_AT)?,
            listeners: word(LISTENERS_AT)?,
            client_slots: client_slots.collect::<io::Result<_>>()?,
            pipe,
        })
    }

    /// Returns the descriptor of the pipe that clients write to. Woken threads do not read the
    /// pipe, so they must wait on it edge-triggered.
    pub(super) fn descriptor(&self) -> RawFd {
        self.pipe.file.as_raw_fd()
    }

    /// Marks the thread with bit `who` as about to park. `reads` says whether the thread runs
    /// clients that read what other clients publish. The caller issues a memory fence afterwards.
    pub(super) fn announce(&self, who: u64, reads: bool) {
        self.waiting.fetch_or(who.cast_signed());
        if reads {
            self.readers.fetch_or(who.cast_signed());
        }
    }

    pub(super) fn is_announced(&self, who: u64) -> bool {
        self.waiting.load_relaxed().cast_unsigned() & who != 0
    }

    pub(super) fn withdraw(&self, who: u64) {
        self.readers.fetch_and(!who.cast_signed());
        self.waiting.fetch_and(!who.cast_signed());
    }

    /// Wakes the clients that wait for data. Call this after writing data into an image.
    #[inline]
    pub(super) fn wake_listeners(&self) {
        if self.listeners.load_relaxed() == NO_LISTENERS {
            return;
        }
        // SYNC listeners: follows the stores of the data; pairs with `RemoteWaker::listen`.
        fence(Ordering::SeqCst);
        if self.listeners.load_relaxed() == LISTENERS_WAITING
            && self.listeners.fetch_set(LISTENERS_AWAKE) == LISTENERS_WAITING
        {
            self.pipe.signal();
        }
    }

    /// Returns whether a client has registered as sending wake-ups.
    pub(super) fn knows(&self, client_id: i64) -> bool {
        let mut client_slots = self.client_slots.iter();
        client_slots.any(|slot| slot.load_relaxed() == client_id)
    }

    /// Returns whether any client outside the node's threads has registered.
    pub(super) fn has_clients(&self) -> bool {
        let mut client_slots = self.client_slots.iter();
        client_slots.any(|slot| slot.load_relaxed() != 0)
    }

    /// Frees the slot of each client for which `keeps` returns false.
    pub(super) fn retain(&self, mut keeps: impl FnMut(i64) -> bool) {
        for slot in &self.client_slots {
            let client_id = slot.load_relaxed();
            if client_id != 0 && !keeps(client_id) {
                slot.compare_and_set(client_id, 0);
            }
        }
    }

    /// Returns whether `remote_waker` writes to this gate's pipe.
    pub(super) fn is_target_of(&self, remote_waker: &RemoteWaker) -> bool {
        self.pipe.id == remote_waker.pipe.id
    }
}

impl Drop for Gate {
    fn drop(&mut self) {
        self.listeners.fetch_set(0);
    }
}

impl RemoteWaker {
    /// Connects a client to the driver in `directory`. Returns `None` if that driver cannot be
    /// woken, because it is Aeron's driver, has wakers disabled, or is simulated.
    pub fn find(names: &RegionMapper, directory: &Path, client_id: i64) -> Option<Self> {
        let page = names.open(&directory.join(WAITING)).ok()?;
        let named = Pipe::open(&directory.join(PIPE)).ok();
        let pipe = named.or_else(|| Pipe::find(&page))?;
        let remote_waker = Self {
            waiting: page.word64(0).ok()?,
            readers: page.word64(READERS_AT).ok()?,
            pipe,
            page,
            client_id,
            is_in_process: AtomicBool::new(false),
        };
        remote_waker.claim_slot();
        Some(remote_waker)
    }

    /// Writes the client's id into a free slot of the shared page, unless it already has one. The
    /// slot tells the driver that it need not poll for this client.
    ///
    /// A client calls this with each heartbeat, because all slots may have been taken when it
    /// connected, and because the driver frees the slot of a client that has sent no command yet.
    pub fn claim_slot(&self) {
        let has_none = || self.slots().all(|it| it.load_relaxed() != self.client_id);
        if !self.is_in_process.load(Ordering::Relaxed) && has_none() {
            self.slots()
                .any(|slot| slot.compare_and_set(0, self.client_id));
        }
    }

    fn free_slot(&self) {
        self.slots()
            .any(|slot| slot.compare_and_set(self.client_id, 0));
    }

    fn slots(&self) -> impl Iterator<Item = Word64> {
        (0..CLIENT_SLOTS_MAX).filter_map(|at| self.page.word64(CLIENT_SLOTS_AT + 8 * at).ok())
    }

    /// Wakes the driver's parked threads. Call this after producing work for the driver.
    #[inline]
    pub fn wake(&self) {
        // SYNC waker: follows the stores that produced the work; pairs with `Waiting::announce`.
        fence(Ordering::SeqCst);
        if self.waiting.load_relaxed() != 0 {
            self.wake_sleepers();
        }
    }

    /// Like `wake`, but only if a thread that runs clients is parked. Use this for an IPC message,
    /// which creates no work for the driver itself but may have subscribers on the driver's
    /// threads.
    #[inline]
    pub fn wake_readers(&self) {
        // SYNC waker: as in `Self::wake`.
        fence(Ordering::SeqCst);
        if self.readers.load_relaxed() != 0 {
            self.wake_sleepers();
        }
    }

    /// Returns the shared word that is zero while [`Self::wake`] has no thread to wake. With
    /// `only_readers`, it returns the word for [`Self::wake_readers`].
    ///
    /// A client that reads it without a fence can miss a thread that is just announcing its park.
    /// That thread therefore checks for work again a few microseconds later.
    pub fn sleepers(&self, only_readers: bool) -> Word64 {
        if only_readers {
            self.readers.clone()
        } else {
            self.waiting.clone()
        }
    }

    /// Returns the pipe that the driver writes to after [`Self::listen`].
    pub(super) fn descriptor(&self) -> RawFd {
        self.pipe.file.as_raw_fd()
    }

    /// Asks the driver to write to the pipe when it next receives data, and returns whether it is
    /// certain to. The caller must then check for data once more.
    pub(super) fn listen(&self) -> bool {
        let listeners = self.page.word64(LISTENERS_AT).ok();
        let Some(listeners) = listeners.filter(|it| it.load_relaxed() != 0) else {
            return false;
        };
        let before = listeners.fetch_set(LISTENERS_WAITING);
        // SYNC listeners: precedes the final check for data; pairs with `Gate::wake_listeners`.
        fence(Ordering::SeqCst);
        // Until now, the driver has omitted its fence.
        before != NO_LISTENERS
    }

    #[cold]
    fn wake_sleepers(&self) {
        // Relaxed: `is_in_process` publishes no other data.
        if self.is_in_process.load(Ordering::Relaxed) {
            return;
        }
        self.readers.fetch_set(0);
        if self.waiting.fetch_set(0) != 0 {
            self.pipe.signal();
        }
    }

    /// Disables this waker, because the client runs on the driver's threads, which wake each other.
    pub(super) fn mark_in_process(&self) {
        self.is_in_process.store(true, Ordering::Relaxed);
        self.free_slot();
    }
}

impl Drop for RemoteWaker {
    fn drop(&mut self) {
        self.free_slot();
    }
}

/// A pipe that is not read until it is full, so that each write notifies all threads that poll it.
#[derive(Debug)]
struct Pipe {
    file: File,
    /// The pipe's device and inode numbers.
    id: (u64, u64),
}

impl Pipe {
    /// Creates a pipe without `mknodat`, which a hardened unit may forbid. Opening it as the clients do
    /// gives one descriptor for both ends.
    fn anonymous() -> io::Result<Self> {
        let (reader, _writer) = io::pipe()?;
        Self::open(Path::new(&format!("/proc/self/fd/{}", reader.as_raw_fd())))
    }

    fn named(path: &Path) -> io::Result<Self> {
        let name = std::ffi::CString::new(path.as_os_str().as_bytes())?;
        // SAFETY: the name is NUL-terminated and outlives the call.
        if unsafe { libc::mkfifo(name.as_ptr(), FILE_MODE) } != 0 {
            return Err(io::Error::last_os_error());
        }
        Self::open(path)
    }

    fn address(&self) -> [u64; 4] {
        let descriptor = self.file.as_raw_fd().cast_unsigned();
        [
            std::process::id().into(),
            descriptor.into(),
            self.id.0,
            self.id.1,
        ]
    }

    /// Opens the driver's pipe through `/proc`, with the process id and descriptor in the shared
    /// page.
    fn find(page: &Region) -> Option<Self> {
        let read = |at| Some(page.word64(at).ok()?.load_relaxed().cast_unsigned());
        let [process, descriptor, device, inode] = PIPE_AT.map(read);
        let path = format!("/proc/{}/fd/{}", process?, descriptor?);
        let id = (device?, inode?);
        // In another container, that process id belongs to an unrelated process, whose files must
        // not even be opened.
        let about = std::fs::metadata(&path).ok()?;
        if !about.file_type().is_fifo() || (about.dev(), about.ino()) != id {
            return None;
        }
        Self::open(Path::new(&path))
            .ok()
            .filter(|pipe| pipe.id == id)
    }

    /// Opens the pipe for both reading and writing, so that it always has a reader and a write
    /// cannot raise SIGPIPE.
    fn open(path: &Path) -> io::Result<Self> {
        let mut options = OpenOptions::new();
        options.read(true).write(true);
        let file = options.custom_flags(libc::O_NONBLOCK).open(path)?;
        let about = file.metadata()?;
        if !about.file_type().is_fifo() {
            return Err(io::Error::new(ErrorKind::InvalidData, "not a named pipe"));
        }
        Ok(Self {
            file,
            id: (about.dev(), about.ino()),
        })
    }

    fn signal(&self) {
        let is_full = |error: io::Error| error.kind() == ErrorKind::WouldBlock;
        let mut file = &self.file;
        if file.write(&[1]).is_err_and(is_full) {
            // The writer that finds the pipe full drains it.
            let mut bytes = [0; 4_096];
            while file.read(&mut bytes).is_ok_and(|count| count > 0) {}
            // This fails only if other writers have refilled the pipe, which has woken all threads.
            let _ = file.write(&[1]);
        }
    }
}

#[cfg(all(test, not(miri), not(loom)))]
mod tests {
    use super::*;
    use crate::{
        testing::FreshDir,
        wakers::{Listener, Wakers},
    };

    fn remote_waker(directory: &Path, client_id: i64) -> Option<RemoteWaker> {
        RemoteWaker::find(&RegionMapper::of_files(), directory, client_id)
    }

    #[test]
    fn a_client_wakes_only_waiting_workers() {
        let directory = FreshDir::in_shm("gate");
        let wakers = Wakers::new();
        wakers.open_gate(directory.path(), false).unwrap();
        let client = remote_waker(directory.path(), 7).unwrap();
        let (worker, helper) = (
            wakers.register(Listener::Worker).unwrap(),
            wakers.register(Listener::Helper).unwrap(),
        );
        client.wake();
        for waker in [&worker, &helper] {
            waker.announce();
            assert!(!waker.is_woken());
        }
        client.wake();
        assert!(worker.is_woken() && !helper.is_woken());
        worker.withdraw();
        worker.announce();
        assert!(!worker.is_woken());
    }

    #[test]
    fn an_ipc_message_wakes_only_threads_that_have_clients() {
        let directory = FreshDir::in_shm("gate-readers");
        let wakers = Wakers::new();
        wakers.open_gate(directory.path(), false).unwrap();
        let client = remote_waker(directory.path(), 7).unwrap();
        let waker = wakers.register(Listener::Worker).unwrap();
        waker.announce();
        client.wake_readers();
        assert!(!waker.is_woken());
        waker.withdraw();
        wakers.waker_registry_of(&waker).welcome(8);
        waker.announce();
        client.wake_readers();
        assert!(waker.is_woken());
    }

    #[test]
    fn a_client_with_a_remote_waker_is_known_until_it_drops_it() {
        let directory = FreshDir::in_shm("gate-guests");
        let wakers = Wakers::new();
        wakers.open_gate(directory.path(), false).unwrap();
        let waker_registry = wakers.waker_registry();
        let client = remote_waker(directory.path(), 7).unwrap();
        assert!(waker_registry.knows(7) && !waker_registry.knows(8));
        drop(client);
        assert!(!waker_registry.knows(7));
    }

    #[test]
    fn a_freed_slot_goes_to_a_client_that_had_none() {
        let directory = FreshDir::in_shm("gate-slots");
        let wakers = Wakers::new();
        wakers.open_gate(directory.path(), false).unwrap();
        let waker_registry = wakers.waker_registry();
        let connect = |id| remote_waker(directory.path(), id).unwrap();
        let first: Vec<_> = (1..=CLIENT_SLOTS_MAX as i64).map(connect).collect();
        let late = connect(1_000);
        assert!(!waker_registry.knows(1_000));
        waker_registry.retain_remote_wakers(|id| id != 5);
        // A client that has a slot does not take a second one.
        first[0].claim_slot();
        late.claim_slot();
        assert_eq!(
            [1, 5, 1_000].map(|id| waker_registry.knows(id)),
            [true, false, true]
        );
    }

    #[test]
    fn a_client_on_a_thread_of_the_driver_leaves_the_wake_up_to_that_thread() {
        let directory = FreshDir::in_shm("gate-home");
        let (wakers, others) = (Wakers::new(), Wakers::new());
        wakers.open_gate(directory.path(), false).unwrap();
        let client = remote_waker(directory.path(), 7).unwrap();
        let waker = wakers.register(Listener::Worker).unwrap();
        others.waker_registry().take_in(&client);
        waker.announce();
        client.wake();
        assert!(waker.is_woken(), "it lives elsewhere");
        wakers.waker_registry().take_in(&client);
        waker.announce();
        client.wake();
        assert!(!waker.is_woken());
    }

    #[test]
    fn a_full_pipe_is_drained_before_it_is_signalled() {
        let pipe = Pipe::anonymous().unwrap();
        let mut file = &pipe.file;
        while file.write(&[0; 4_096]).is_ok() {}
        pipe.signal();
        assert_eq!(file.read(&mut [0; 8]).unwrap(), 1);
    }

    #[test]
    fn there_is_no_remote_waker_without_a_taranis_driver() {
        let directory = FreshDir::in_shm("gate-none");
        assert!(remote_waker(directory.path(), 7).is_none());
        std::fs::write(directory.join(WAITING), [0; PAGE]).unwrap();
        std::fs::write(directory.join(PIPE), "a file").unwrap();
        assert!(remote_waker(directory.path(), 7).is_none());
    }

    #[test]
    fn a_directory_with_a_gate_holds_only_regular_files() {
        let directory = FreshDir::in_shm("gate-copy");
        let wakers = Wakers::new();
        wakers.open_gate(directory.path(), false).unwrap();
        for entry in std::fs::read_dir(directory.path()).unwrap() {
            assert!(entry.unwrap().file_type().unwrap().is_file());
        }
        let waker = wakers.register(Listener::Worker).unwrap();
        waker.announce();
        remote_waker(directory.path(), 7).unwrap().wake();
        assert!(waker.is_woken());
    }

    #[test]
    fn if_the_descriptor_refers_to_another_pipe_only_a_named_pipe_is_found() {
        for is_named in [false, true] {
            let directory = FreshDir::in_shm("gate-elsewhere");
            let gate = Gate::make(directory.path(), is_named).unwrap();
            let other = Pipe::anonymous().unwrap();
            let page = FileRegions.open(&directory.join(WAITING)).unwrap();
            let descriptor = page.word64(PIPE_AT[1]).unwrap();
            descriptor.fetch_set(other.file.as_raw_fd().into());
            let found = remote_waker(directory.path(), 7).map(|it| gate.is_target_of(&it));
            assert_eq!(found, is_named.then_some(true));
        }
    }
}
