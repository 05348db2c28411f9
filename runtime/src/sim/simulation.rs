//! The `Simulation` type, with which a test adds hosts and processes, injects faults and advances
//! virtual time.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    path::Path,
    sync::Arc,
};

use super::{
    HostId, ProcessId,
    act::Act,
    agenda::Event,
    disk::DiskFaults,
    host_disk::HostDisk,
    invariants::Counted,
    network::{CutBug, Wire},
    one_thread::OneThread,
    place::Place,
    schedule::{self, Schedule},
    settings::{Link, Settings},
    trace::Sink,
    words::Memory,
    world::{Watch, World},
};
use crate::{
    clock::Now,
    invoker::Invoker,
    io::{Entry, Opening},
    mem::RegionMapper,
};

/// A deterministic simulation of hosts and processes, driven by its owner.
///
/// Virtual time does not pass between calls. [`Self::run_until`] runs the threads of all processes
/// in rounds, with at most one duty cycle per thread in each round. A callback "idles" when it
/// waits in a loop inside its agent's duty cycle, and the other threads keep running meanwhile.
///
/// # Threading
/// A simulation and everything that it hands out (each `Place`, backend and region mapper) may be
/// used only on the thread that created it. Separate simulations share no state.
pub struct Simulation {
    pub(super) world: World,
    schedule: Arc<OneThread<Schedule>>,
    seed: u64,
    _counted: Counted,
}

/// An error for a condition that did not become true within its time limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "not reached within {within_ns} ns of virtual time (seed {seed}, now at {now_ns} ns, {lines} events, hash {hash:016x})"
)]
pub struct NotReached {
    /// The seed of the run.
    pub seed: u64,
    /// The time limit, in virtual nanoseconds.
    pub within_ns: u64,
    /// The virtual time at which the run stopped.
    pub now_ns: u64,
    /// The number of events so far.
    pub lines: u64,
    /// The hash of all events so far.
    pub hash: u64,
}

impl Simulation {
    /// Creates a simulation with no hosts.
    pub fn new(settings: Settings) -> Self {
        let seed = settings.seed;
        Self {
            world: World::new(settings),
            schedule: Arc::new(OneThread::new(Schedule::default())),
            seed,
            _counted: Counted::new(),
        }
    }

    /// Adds a host with the given addresses and loopback. `name` resolves to those addresses.
    ///
    /// # Panics
    /// If an address already belongs to a host.
    pub fn add_host(&mut self, name: &str, ips: &[IpAddr]) -> HostId {
        self.world.with(|world| world.add_host(name, ips))
    }

    /// Starts a process whose threads `make` builds. Reusing a name restarts that process, with
    /// different random numbers.
    pub fn start(
        &mut self,
        name: &str,
        host: HostId,
        make: impl FnOnce(&mut Place) -> Vec<Invoker>,
    ) -> ProcessId {
        let mut place = self.place(name, host);
        let invokers = make(&mut place);
        let process = place.process();
        self.schedule
            .with(|schedule| schedule.add(process, invokers));
        process
    }

    /// Runs the simulation until `done` returns `true`, checking after each round. It runs for at
    /// most `within_ns` of virtual time, plus the time for an idling callback to return.
    ///
    /// # Errors
    /// [`NotReached`] if the time limit passes first.
    ///
    /// # Panics
    /// If a callback idles for a virtual minute past the limit (by default), or if an agent panics.
    pub fn run_until(
        &mut self,
        within_ns: u64,
        mut done: impl FnMut(&mut Self) -> bool,
    ) -> Result<(), NotReached> {
        let deadline = self.now_ns().saturating_add(within_ns);
        while !done(self) {
            if self.now_ns() >= deadline {
                return Err(self.not_reached(within_ns));
            }
            self.round(deadline);
        }
        Ok(())
    }

    /// Returns whether a process has neither been killed nor exited.
    pub fn is_alive(&self, process: ProcessId) -> bool {
        self.world.with(|world| world.process(process).is_alive)
    }

    /// Returns the hash of all events so far and their times: delivered bytes, completions, stores
    /// to watched words, and process starts and exits.
    pub fn hash(&self) -> u64 {
        self.world.with(|world| world.trace.hash())
    }

    /// Removes and returns the faults that agents have reported. Each has its process and a text
    /// that names the agent and the error.
    pub fn take_faults(&mut self) -> Vec<(ProcessId, String)> {
        self.world.with(|world| std::mem::take(&mut world.faults))
    }
}

// What only the simulations of Taranis's own crates need.
impl Simulation {
    /// Replaces all of a host's addresses, and makes its name resolve to the new ones.
    ///
    /// # Panics
    /// If an address belongs to another host.
    pub fn move_host(&mut self, host: HostId, ips: &[IpAddr]) {
        self.world.with(|world| world.move_host(host, ips));
    }

    /// Makes a host name resolve to `ips`. An empty list makes the name unknown.
    pub fn set_name(&mut self, name: &str, ips: &[IpAddr]) {
        self.world.with(|world| {
            if ips.is_empty() {
                world.names.remove(name);
            } else {
                world.names.insert(name.to_owned(), ips.to_vec());
            }
        });
    }

    /// Adds a process whose invokers the caller runs itself. The rest of the simulation runs
    /// whenever one of those invokers parks.
    pub fn place(&mut self, name: &str, host: HostId) -> Place {
        let process = self.world.with(|world| world.add_process(name, host));
        Place::new(&self.world, &self.schedule, process)
    }

    /// Runs the simulation for `ns` virtual nanoseconds.
    pub fn run_for(&mut self, ns: u64) {
        let deadline = self.now_ns().saturating_add(ns);
        while self.now_ns() < deadline {
            self.round(deadline);
        }
    }

    /// Applies an external action immediately.
    pub fn act(&mut self, act: Act) {
        self.world.with(|world| act.apply(world));
        schedule::sweep(&self.world, &self.schedule);
    }

    /// Schedules an external action `after_ns` from now. It is applied even while a callback idles.
    pub fn plan(&mut self, after_ns: u64, act: Act) {
        self.world.with(|world| {
            let at = world.now_ns.saturating_add(after_ns);
            world.agenda.plan(at, Event::Act(act));
        });
    }

    /// Sets the behaviour of the link from `from` to `to`, which may be the same host.
    pub fn set_link(&mut self, from: HostId, to: HostId, link: Link) {
        self.world
            .with(|world| world.network.set_link(from, to, link));
    }

    /// Sets the fault model of a host's disk.
    pub fn set_disk_faults(&mut self, host: HostId, faults: DiskFaults) {
        self.world
            .with(|world| world.host_mut(host).tree.faults = faults);
    }

    /// Stalls a host's disk for `ns` nanoseconds. Operations submitted meanwhile complete
    /// afterwards. To model a thread blocked by a store to a mapped file, use [`Act::Stall`].
    pub fn stall_disk(&mut self, host: HostId, ns: u64) {
        let until_ns = self.now_ns().saturating_add(ns);
        self.world
            .with(|world| world.host_mut(host).device.stalled_until_ns = until_ns);
    }

    /// Sets whether a host's disk is full. While it is, files cannot be allocated or grow, even if
    /// others are deleted.
    pub fn set_disk_full(&mut self, host: HostId, is_full: bool) {
        self.world
            .with(|world| world.host_mut(host).device.is_full = is_full);
    }

    /// Injects a bug for a checker to find: the host's disk acknowledges agents' fsyncs without
    /// performing them.
    pub fn let_disk_lie(&mut self, host: HostId) {
        self.world
            .with(|world| world.host_mut(host).device.skips_syncs = true);
    }

    /// Injects a bug for a checker to find: cutting or restoring a link has no effect.
    pub fn let_cuts_fail(&mut self, bug: CutBug) {
        self.world.with(|world| world.network.cut_bug = Some(bug));
    }

    /// Injects a bug for a checker to find: `memory` may alter values stored to the shared-memory
    /// words that are traced (see `watch_created`). It must not use the simulation.
    pub fn let_memory_fail(&mut self, memory: Memory) {
        self.world.with(|world| world.memory = Some(memory));
    }

    /// Sets a hook that sees every datagram as it leaves its host. The hook must not use the
    /// simulation.
    pub fn set_wire(&mut self, wire: Option<Wire>) {
        self.world.with(|world| world.network.set_wire(wire));
    }

    /// Makes a datagram arrive at `to` after `after_ns`, as if `from` had sent it. With the
    /// datagrams that [`Self::set_wire`] shows, a test can replay, reflect and alter traffic.
    pub fn inject(&mut self, after_ns: u64, from: SocketAddr, to: SocketAddr, bytes: &[u8]) {
        self.world.with(|world| {
            let at = world.now_ns.saturating_add(after_ns);
            for packet in world.network.injected(from, to, bytes) {
                world.agenda.plan(at, Event::Arrive(packet));
            }
        });
    }

    /// Gives the socket with this address a refusal that no datagram has caused.
    pub fn forge_refusal(&mut self, socket: SocketAddr) {
        self.world.with(|world| {
            for id in world.network.bound_to(socket) {
                world.refuse(id);
            }
        });
    }

    /// The clocks of a host.
    pub fn now_of(&self, host: HostId) -> Now {
        self.world.with(|world| world.now_of(host))
    }

    /// Virtual nanoseconds since the start.
    pub fn now_ns(&self) -> u64 {
        self.world.with(|world| world.now_ns)
    }

    /// Returns the number of events so far.
    pub fn events(&self) -> u64 {
        self.world.with(|world| world.trace.lines())
    }

    /// Passes each later trace event to `sink`. The sink must not use the simulation.
    pub fn trace_to(&mut self, sink: Sink) {
        self.world.with(|world| world.trace.send_to(sink));
    }

    /// Calls `watch` for each shared-memory file created from now on, to select the words whose
    /// stores are traced as events. It must not use the simulation.
    pub fn watch_created(&mut self, watch: Watch) {
        self.world.with(|world| world.watch = Some(watch));
    }

    /// Shared memory of a host, for start-up code and checkers.
    pub fn names(&self, host: HostId) -> RegionMapper {
        RegionMapper::new(Arc::new(self.disk(host)))
    }

    /// Makes the threads behave like ones that never spin, and so have no brief cycles.
    pub fn omit_brief_cycles(&mut self) {
        self.schedule.with(|it| it.omits_brief_cycles = true);
    }

    /// Simulates a failure and remount of a host's file system. As in a power cut, the host's
    /// processes die and unsynced writes may be lost, but the boot id does not change.
    pub fn fail_file_system(&mut self, host: HostId) {
        self.act(Act::CutPower(host));
        self.world.with(|world| world.host_mut(host).remounts += 1);
    }

    /// Creates a directory of a host, and its parents.
    ///
    /// # Errors
    /// The error that Linux would return.
    pub fn create_directory(&mut self, host: HostId, path: &Path) -> io::Result<()> {
        self.disk(host).with(|tree| tree.create_directory(path))
    }

    /// The bytes of a durable file as processes see them now, for start-up code and checkers.
    ///
    /// # Errors
    /// The error that Linux would return.
    pub fn read_file(&self, host: HostId, path: &Path) -> io::Result<Vec<u8>> {
        Ok(self.disk(host).file(path)?.with(|inode| inode.bytes()))
    }

    /// Replaces a durable file with `bytes`. Both the directory entry and the content are synced,
    /// so they survive a power failure.
    ///
    /// # Errors
    /// The error that Linux would return.
    pub fn write_file(&mut self, host: HostId, path: &Path, bytes: &[u8]) -> io::Result<()> {
        self.disk(host).with(|tree| {
            tree.remove(path)?;
            let file = tree.open_file(path, Opening::New { len: 0 }, 0)?;
            file.with(|inode| inode.write_through(0, bytes));
            Ok(())
        })
    }

    /// Removes a file from a host.
    ///
    /// # Errors
    /// The error that Linux would return.
    pub fn remove_file(&mut self, host: HostId, path: &Path) -> io::Result<()> {
        self.disk(host).with(|tree| tree.unlink(path))
    }

    /// Lists a directory of a host, sorted by name.
    ///
    /// # Errors
    /// The error that Linux would return.
    pub fn list(&self, host: HostId, path: &Path) -> io::Result<Vec<Entry>> {
        self.disk(host).with(|tree| tree.list(path))
    }

    pub(super) fn disk(&self, host: HostId) -> HostDisk {
        HostDisk::new(self.world.clone(), host)
    }

    fn round(&mut self, until_ns: u64) {
        let limit = self
            .world
            .with(|world| until_ns.saturating_add(world.settings.stall_timeout_ns));
        self.schedule.with(|schedule| schedule.set_limit(limit));
        schedule::step(&self.world, &self.schedule, until_ns);
    }

    fn not_reached(&self, within_ns: u64) -> NotReached {
        NotReached {
            seed: self.seed,
            within_ns,
            now_ns: self.now_ns(),
            lines: self.events(),
            hash: self.hash(),
        }
    }
}
