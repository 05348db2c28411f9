//! Wakers ("bells"), with which the threads of a node wake each other.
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
//! Clients in other processes wake a driver through a `RemoteWaker`.
//!
//! Each node has one [`Wakers`], which its threads receive with their [`Halt`](crate::halt::Halt).
//! An [`Invoker`](crate::invoker::Invoker) registers its thread's [`Waker`] and runs this protocol,
//! whether the thread belongs to a runner or to the caller.

mod door;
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

pub(crate) use self::wake_target::WakeTarget;
use self::{door::Doors, gate::Gate, registry::Clients};
pub use self::{
    gate::{GATE_FILES, RemoteWaker},
    registry::WakerRegistry,
    waiting::Waiting,
};

/// The bells of a node's threads; clones are the same bells.
///
/// ```
/// use taranis_runtime::{wakers::{Wakers, Listener}, halt::Halt};
///
/// let wakers = Wakers::new();
/// let halt = Halt::with_wakers(&wakers);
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
    /// `None`: nobody wakes anybody.
    house: Option<Arc<House>>,
}

/// What a thread is woken for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listener {
    /// For whatever others do.
    Worker,
    /// For that, and for what is asked of the agents that do what blocks.
    WorkerAndHelper,
    /// For what is asked alone.
    Helper,
}

/// A thread's bell: says that the thread waits, and rings others.
///
/// # Threading
/// Belongs to one thread, like the [`Invoker`](crate::invoker::Invoker) that hung it.
#[derive(Debug)]
pub struct Waker {
    house: Arc<House>,
    slot: usize,
    /// Whether clients of other processes wake it.
    is_at_gate: bool,
    rung: Cell<u64>,
}

/// Threads that one node may wake; others look for work by themselves.
const THREADS_MAX: usize = 64;

/// What all threads of a node share. Sets of threads are words with a bit for each.
#[derive(Debug, Default)]
struct House {
    waiting: Waiting,
    /// Rung for requests.
    helping: AtomicU64,
    /// Not rung for anything else.
    only_helping: AtomicU64,
    taken: AtomicU64,
    doors: Doors<THREADS_MAX>,
    clients: Clients,
    gate: OnceLock<Gate>,
}

impl Wakers {
    /// For a node whose threads wake each other.
    pub fn new() -> Self {
        Self {
            house: Some(Arc::default()),
        }
    }

    /// For threads that look for work by themselves.
    pub const fn none() -> Self {
        Self { house: None }
    }

    /// A bell for one more thread; `None` without bells, and for a node's 65th thread.
    pub fn register(&self, listener: Listener) -> Option<Waker> {
        let house = self.house.as_ref()?;
        let free = |taken: u64| (taken != u64::MAX).then(|| taken | (taken + 1));
        // SYNC bell-slot: what its last owner left is gone; pairs with the bell's end.
        let taken = house
            .taken
            .fetch_update(Ordering::Acquire, Ordering::Relaxed, free);
        let mut waker = Waker::of(house, taken.ok()?.trailing_ones() as usize);
        waker.is_at_gate = listener != Listener::Helper && house.gate.get().is_some();
        // Relaxed: nothing is passed along with a bit. Until it is seen, a thread is woken once too often.
        if listener != Listener::Worker {
            house.helping.fetch_or(waker.bit(), Ordering::Relaxed);
        }
        if listener == Listener::Helper {
            house.only_helping.fetch_or(waker.bit(), Ordering::Relaxed);
        }
        Some(waker)
    }

    /// After a thread without a bell did something: wakes those who wait for that. Clients of a driver [knock](Knocker) by themselves.
    pub fn wake(&self) {
        if let Some(house) = &self.house {
            // Relaxed: a thread says what it listens for before it waits for the first time.
            house.ring(!house.only_helping.load(Ordering::Relaxed));
        }
    }

    /// Lets clients in other processes wake the threads that get a bell from now on: for a node with a driver, whose directory this is.
    /// The files in it are the driver's ([`GATE_FILES`]).
    ///
    /// # Errors
    /// As the system reports it. Without a gate threads look for such clients' work by themselves.
    pub fn open_gate(&self, directory: &Path) -> io::Result<()> {
        self.open_gate_with(directory, false)
    }

    /// With `named_pipe`, clients of other users and in other containers can wake the threads too,
    /// but a program that reads every file of the directory blocks on that pipe.
    ///
    /// # Errors
    /// As [`Self::open_gate`].
    pub fn open_gate_with(&self, directory: &Path, named_pipe: bool) -> io::Result<()> {
        if let Some(house) = &self.house {
            // A second one would be nobody's: a node has one driver.
            let _ = house.gate.set(Gate::make(directory, named_pipe)?);
        }
        Ok(())
    }

    /// Who of a driver's clients rings.
    pub fn waker_registry(&self) -> WakerRegistry {
        WakerRegistry {
            house: self.house.clone(),
            thread: 0,
        }
    }

    /// The same for agents on the thread of that bell.
    pub(crate) fn waker_registry_of(&self, waker: &Waker) -> WakerRegistry {
        WakerRegistry {
            thread: waker.bit(),
            ..self.waker_registry()
        }
    }

    pub(crate) fn has_strangers(&self) -> bool {
        let house = self.house.as_ref();
        house.is_none_or(|house| house.clients.may_have_strangers())
    }

    /// Wakes everybody who waits: the node is to end.
    pub fn wake_all(&self) {
        if let Some(house) = &self.house {
            house.ring(u64::MAX);
        }
    }
}

impl Waker {
    /// A bell that nobody rings, where threads don't wake each other: its waits end by themselves.
    pub fn detached() -> Self {
        let house = Arc::<House>::default();
        house.taken.store(1, Ordering::Relaxed);
        Self::of(&house, 0)
    }

    fn of(house: &Arc<House>, slot: usize) -> Self {
        Self {
            house: Arc::clone(house),
            slot,
            is_at_gate: false,
            rung: Cell::new(0),
        }
    }

    /// The thread is about to wait, and looks once more now.
    pub fn announce(&self) {
        if let Some(gate) = self.gate() {
            // Relaxed: the thread has set its own bit.
            let readers = self.house.clients.threads.load(Ordering::Relaxed);
            gate.announce(self.bit(), readers & self.bit() != 0);
        }
        self.house.waiting.announce(self.bit());
    }

    /// Whether somebody rang since it announced: then it must not wait, because nobody rings twice.
    pub fn is_woken(&self) -> bool {
        let bit = self.bit();
        let gate = self.gate();
        !self.house.waiting.is_announced(bit) || gate.is_some_and(|gate| !gate.is_announced(bit))
    }

    /// Waits until somebody rings, for at most `max_ns`: on a thread without a backend, between the look that found nothing and
    /// [`Self::withdraw`], unless [`Self::is_woken`].
    pub fn wait(&self, max_ns: u64) {
        self.house.doors.wait(self.slot, max_ns);
    }

    /// The thread has work, or has waited.
    pub fn withdraw(&self) {
        if let Some(gate) = self.gate() {
            gate.withdraw(self.bit());
        }
        self.house.waiting.withdraw(self.bit());
    }

    /// After this thread did something: wakes the others who wait for that.
    pub fn wake_others(&self) {
        // Relaxed: a thread says what it listens for before it waits for the first time.
        let helpers = self.house.only_helping.load(Ordering::Relaxed);
        self.ring(!helpers);
    }

    /// After this thread asked for something that may block: wakes those who do such things.
    pub fn wake_helpers(&self) {
        // Relaxed: as above.
        let helping = self.house.helping.load(Ordering::Relaxed);
        self.ring(helping);
    }

    /// How many threads it has woken, each with a system call.
    pub fn wakes_sent(&self) -> u64 {
        self.rung.get()
    }

    /// What a ring makes readable, for ring or epoll to wait on: an eventfd that nobody reads, so wait for edges. `None` when the
    /// system gives none.
    pub(crate) fn descriptor(&self) -> Option<RawFd> {
        self.house.doors.descriptor(self.slot)
    }

    /// The same for what clients of other processes write to.
    pub(crate) fn gate_descriptor(&self) -> Option<RawFd> {
        self.gate().map(Gate::descriptor)
    }

    fn gate(&self) -> Option<&Gate> {
        self.house.gate.get().filter(|_| self.is_at_gate)
    }

    fn ring(&self, whom: u64) {
        let rung = self.house.ring(whom & !self.bit());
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
        self.house.helping.fetch_and(!bit, Ordering::Relaxed);
        self.house.only_helping.fetch_and(!bit, Ordering::Relaxed);
        let readers = &self.house.clients.threads;
        readers.fetch_and(!bit, Ordering::Relaxed);
        // SYNC bell-slot: pairs with `Wakers::hang`.
        self.house.taken.fetch_and(!bit, Ordering::Release);
    }
}

impl House {
    fn ring(&self, whom: u64) -> u64 {
        let mut rung = self.waiting.take(whom);
        let count = rung.count_ones().into();
        while rung != 0 {
            self.doors.wake(rung.trailing_zeros() as usize);
            rung &= rung - 1;
        }
        count
    }
}
