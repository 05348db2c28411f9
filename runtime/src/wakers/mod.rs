//! Wakers, with which the threads of a node wake each other.
//!
//! A write to shared memory does not interrupt a system call, so an idle thread would have to
//! either spin on a core that others need, or sleep through new messages. Instead, it announces
//! that it is about to park, checks for work once more, and then blocks on its sockets and its
//! waker. A thread that has done work wakes the parked threads.
//!
//! ```text
//!   idle thread: announce ── fence ── one more duty cycle ── no work and no wake-up ── park
//!   busy thread: duty cycle's stores ── fence ── check for parked threads ── wake (system call)
//! ```
//!
//! In any interleaving, at least one of the two threads sees the other's stores. While no thread is
//! parked, a duty cycle that did work costs one extra fence and one load.
//!
//! Clients in other processes wake a driver through a `RemoteWaker`. An append has no time for a
//! fence, so while there are such clients, the idle thread checks for work a second time after
//! their stores have had time to arrive.
//!
//! Each node has one [`Wakers`], which its threads receive with their [`Halt`](crate::halt::Halt).
//! An [`Invoker`](crate::invoker::Invoker) registers its thread's [`Waker`] and runs this protocol,
//! whether the thread belongs to a runner or to the caller.

pub mod descriptor;
mod eventfd;
mod gate;
mod registry;
mod waiting;
mod wake_target;

use std::{
    cell::Cell,
    io,
    os::fd::RawFd,
    path::Path,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
};

use self::{eventfd::EventFds, gate::Gate, registry::Clients};
pub(crate) use self::{eventfd::open as open_eventfd, wake_target::WakeTarget};
pub use self::{
    gate::{GATE_FILES, RemoteWaker},
    registry::WakerRegistry,
    waiting::Waiting,
};

/// The set of wakers of a node's threads. Clones share the same set.
///
/// ```
/// use taranis_runtime::{wakers::{Wakers, Listener}, halt::halt_with_wakers};
///
/// let wakers = Wakers::new();
/// let halt = halt_with_wakers(&wakers);
/// let (mine, yours) = (wakers.register(Listener::Worker).unwrap(), wakers.register(Listener::Worker).unwrap());
/// yours.announce();
/// mine.wake_others();
/// assert!(yours.is_woken(), "so it does not wait");
/// assert_eq!(mine.wakes_sent(), 1);
/// yours.withdraw();
/// # drop(halt);
/// ```
#[derive(Clone, Debug, Default)]
pub struct Wakers {
    /// The shared state, or `None` if wake-ups are disabled.
    shared: Option<Arc<SharedState>>,
}

/// The kinds of work for which a parked thread is woken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listener {
    /// Any work that other threads do.
    Worker,
    /// Any work that other threads do, and requests for blocking operations or fsyncs.
    WorkerAndHelper,
    /// Only requests for blocking operations or fsyncs.
    Helper,
}

/// A thread's waker, with which it announces that it is parking and wakes other threads.
///
/// # Threading
/// A waker belongs to one thread, like the [`Invoker`](crate::invoker::Invoker) that registered it.
#[derive(Debug)]
pub struct Waker {
    shared: Arc<SharedState>,
    slot: usize,
    /// Whether clients in other processes can wake this thread.
    is_at_gate: bool,
    rung: Cell<u64>,
}

/// The maximum number of wakers per node. Further threads poll for work.
const THREADS_MAX: usize = 64;

/// The state that all wakers of a node share. A set of threads is a word with one bit per thread.
#[derive(Debug, Default)]
struct SharedState {
    waiting: Waiting,
    /// The threads that are woken for requests for blocking operations or fsyncs.
    helping: AtomicU64,
    /// The threads that are woken only for such requests.
    only_helping: AtomicU64,
    taken: AtomicU64,
    eventfds: EventFds<THREADS_MAX>,
    clients: Clients,
    gate: OnceLock<Gate>,
}

impl Wakers {
    /// Creates the set for a node whose threads wake each other.
    pub fn new() -> Self {
        Self {
            shared: Some(Arc::default()),
        }
    }

    /// Creates a disabled set, for threads that poll for work.
    pub const fn none() -> Self {
        Self { shared: None }
    }

    /// Registers a waker for one more thread. Returns `None` if wake-ups are disabled or the node
    /// already has 64 wakers.
    pub fn register(&self, listener: Listener) -> Option<Waker> {
        let shared = self.shared.as_ref()?;
        let free = |taken: u64| (taken != u64::MAX).then(|| taken | (taken + 1));
        // SYNC waker-slot: sees the cleanup by the slot's previous owner; pairs with `Waker::drop`.
        let taken = shared
            .taken
            .fetch_update(Ordering::Acquire, Ordering::Relaxed, free);
        let mut waker = Waker::of(shared, taken.ok()?.trailing_ones() as usize);
        waker.is_at_gate = listener != Listener::Helper && shared.gate.get().is_some();
        // Relaxed: the bits publish no other data. A late update only causes a spurious wake-up.
        if listener != Listener::Worker {
            shared.helping.fetch_or(waker.bit(), Ordering::Relaxed);
        }
        if listener == Listener::Helper {
            shared.only_helping.fetch_or(waker.bit(), Ordering::Relaxed);
        }
        Some(waker)
    }

    /// Wakes the parked threads after a thread without a waker has produced work. A driver's
    /// clients do this themselves, with a `RemoteWaker`.
    pub fn wake(&self) {
        if let Some(shared) = &self.shared {
            // Relaxed: a thread registers its `Listener` before it parks for the first time.
            shared.notify(!shared.only_helping.load(Ordering::Relaxed));
        }
    }

    /// Lets clients in other processes wake the threads that register a waker after this call.
    /// `directory` is the Aeron directory of the node's driver, which owns the files that are
    /// created there ([`GATE_FILES`]).
    ///
    /// With `named_pipe`, the wake-up pipe gets a name in the directory. Clients of other users and
    /// in other containers can then wake the threads too, but a program that reads every file of
    /// the directory blocks on that pipe.
    ///
    /// # Errors
    /// Returns the operating system's error. The threads then poll for those clients' work.
    pub fn open_gate(&self, directory: &Path, named_pipe: bool) -> io::Result<()> {
        if let Some(shared) = &self.shared {
            // A node has only one driver, so only the first call's page and pipe are kept.
            let _ = shared.gate.set(Gate::make(directory, named_pipe)?);
        }
        Ok(())
    }

    /// Returns the registry of the driver's clients that send wake-ups.
    pub fn waker_registry(&self) -> WakerRegistry {
        WakerRegistry {
            shared: self.shared.clone(),
            thread: 0,
        }
    }

    /// Returns the client registry for the agents on the thread that owns `waker`.
    pub(crate) fn waker_registry_of(&self, waker: &Waker) -> WakerRegistry {
        WakerRegistry {
            thread: waker.bit(),
            ..self.waker_registry()
        }
    }

    pub(crate) fn has_polled_clients(&self) -> bool {
        let shared = self.shared.as_ref();
        shared.is_none_or(|shared| shared.clients.may_need_polling())
    }

    /// Wakes all parked threads, for example because the node is stopping.
    pub(crate) fn wake_all(&self) {
        if let Some(shared) = &self.shared {
            shared.notify(u64::MAX);
        }
    }
}

impl Waker {
    fn of(shared: &Arc<SharedState>, slot: usize) -> Self {
        Self {
            shared: Arc::clone(shared),
            slot,
            is_at_gate: false,
            rung: Cell::new(0),
        }
    }

    /// Announces that the thread is about to park. The thread must then check for work once more.
    pub fn announce(&self) {
        if let Some(gate) = self.gate() {
            // Relaxed: the thread has set its own bit.
            let readers = self.shared.clients.threads.load(Ordering::Relaxed);
            gate.announce(self.bit(), readers & self.bit() != 0);
        }
        self.shared.waiting.announce(self.bit());
    }

    /// Returns whether a client outside the node's threads may append without a fence, and so miss
    /// this thread's announcement.
    pub(crate) fn has_remote_clients(&self) -> bool {
        self.gate().is_some_and(Gate::has_clients)
    }

    /// Returns whether the thread has been woken since its announcement. If so, it must not park,
    /// because each announcement is woken only once.
    pub fn is_woken(&self) -> bool {
        let bit = self.bit();
        let gate = self.gate();
        !self.shared.waiting.is_announced(bit) || gate.is_some_and(|gate| !gate.is_announced(bit))
    }

    /// Withdraws the announcement, because the thread has found work or has finished parking.
    pub fn withdraw(&self) {
        if let Some(gate) = self.gate() {
            gate.withdraw(self.bit());
        }
        self.shared.waiting.withdraw(self.bit());
    }

    /// Wakes the other parked threads after this thread has produced work. Threads that only
    /// perform blocking operations or fsyncs are not woken.
    pub fn wake_others(&self) {
        // Relaxed: a thread registers its `Listener` before it parks for the first time.
        let helpers = self.shared.only_helping.load(Ordering::Relaxed);
        self.notify(!helpers);
    }

    /// Wakes the threads that perform blocking operations and fsyncs, after this thread has
    /// requested one.
    pub(crate) fn wake_helpers(&self) {
        // Relaxed: a thread registers its `Listener` before it parks for the first time.
        let helping = self.shared.helping.load(Ordering::Relaxed);
        self.notify(helping);
    }

    /// Returns the number of wake-ups that this waker has sent. Each costs one system call.
    pub fn wakes_sent(&self) -> u64 {
        self.rung.get()
    }

    /// Returns the eventfd that a wake-up signals, for `io_uring` or epoll to wait on. It is never
    /// read, so the wait must be edge-triggered. Returns `None` if it could not be created.
    pub(crate) fn descriptor(&self) -> Option<RawFd> {
        self.shared.eventfds.descriptor(self.slot)
    }

    /// Returns the pipe that clients in other processes write to in order to wake this thread.
    pub(crate) fn gate_descriptor(&self) -> Option<RawFd> {
        self.gate().map(Gate::descriptor)
    }

    fn gate(&self) -> Option<&Gate> {
        self.shared.gate.get().filter(|_| self.is_at_gate)
    }

    fn notify(&self, whom: u64) {
        let rung = self.shared.notify(whom & !self.bit());
        self.rung.set(self.rung.get() + rung);
    }

    fn bit(&self) -> u64 {
        1 << self.slot
    }
}

impl Drop for Waker {
    fn drop(&mut self) {
        let bit = self.bit();
        self.withdraw();
        self.shared.helping.fetch_and(!bit, Ordering::Relaxed);
        self.shared.only_helping.fetch_and(!bit, Ordering::Relaxed);
        let readers = &self.shared.clients.threads;
        readers.fetch_and(!bit, Ordering::Relaxed);
        // SYNC waker-slot: pairs with `Wakers::register`.
        self.shared.taken.fetch_and(!bit, Ordering::Release);
    }
}

impl SharedState {
    fn notify(&self, whom: u64) -> u64 {
        let mut rung = self.waiting.take(whom);
        let count = rung.count_ones().into();
        while rung != 0 {
            self.eventfds.wake(rung.trailing_zeros() as usize);
            rung &= rung - 1;
        }
        count
    }
}
