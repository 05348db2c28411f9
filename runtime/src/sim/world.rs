//! The central state of a simulation (`World`): its hosts, processes, virtual time and pending
//! events.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr},
    path::Path,
    sync::Arc,
};

use super::{
    HostId, ProcessId,
    agenda::{Agenda, Event},
    disk::{Device, Tree},
    network::{Arrival, Network, Packet, SocketId},
    numbered::Numbered,
    one_thread::OneThread,
    operation::Operation,
    random::Streams,
    settings::Settings,
    thread_io::ThreadIo,
    trace::{Line, Trace, digest},
    words::{Memory, WatchedWords, Words},
};
use crate::{
    clock::Now,
    halt::{Cause, Halt, halt_with_wakers, request_with_cause},
    io::{IoFailure, Outcome, Ticket, blocking::LOOK_AGAIN_NS, ticket_key},
    mem::Region,
    wakers::Wakers,
};

/// A shared handle to the simulation's state, which is dropped with the last handle.
#[derive(Clone)]
pub(super) struct World {
    inner: Arc<OneThread<WorldState>>,
}

impl World {
    pub(super) fn new(settings: Settings) -> Self {
        Self {
            inner: Arc::new(OneThread::new(WorldState::new(settings))),
        }
    }

    /// Calls `use_it` with the simulation's state. Calls must not nest, so a test's hooks for trace
    /// lines, datagrams and shared memory, which run in here, cannot use the simulation.
    #[track_caller]
    pub(super) fn with<R>(&self, use_it: impl FnOnce(&mut WorldState) -> R) -> R {
        self.inner.with(use_it)
    }
}

/// A hook that is called for each new shared-memory file and returns the words to watch in it.
pub type Watch = Box<dyn FnMut(HostId, &Path, &Region) -> Option<Words>>;

pub(super) struct WorldState {
    pub(super) settings: Settings,
    pub(super) random: Streams,
    pub(super) network: Network,
    pub(super) agenda: Agenda,
    pub(super) trace: Trace,
    pub(super) threads: Numbered<u32, ThreadIo>,
    /// The addresses that each host name resolves to.
    pub(super) names: BTreeMap<String, Vec<IpAddr>>,
    pub(super) watch: Option<Watch>,
    pub(super) memory: Option<Memory>,
    /// Whether new threads also run the agents that report no work.
    pub(super) audits: bool,
    /// Virtual nanoseconds since the start.
    pub(super) now_ns: u64,
    /// The faults that agents have reported and the test has not yet taken.
    pub(super) faults: Vec<(ProcessId, String)>,
    next_thread: u32,
    hosts: Vec<Host>,
    pub(super) processes: Vec<Process>,
    watched: BTreeMap<(HostId, String), WatchedWords>,
    /// The host that last ran a duty cycle, if its watched words have not been checked since.
    last_host: Option<HostId>,
}

/// A simulated machine, with its own clocks and file system.
pub(super) struct Host {
    pub(super) name: String,
    pub(super) tree: Tree,
    pub(super) device: Device,
    /// The number of datagrams and ICMP errors that have arrived.
    pub(super) arrivals: u64,
    /// The number of power failures so far, including file system failures.
    pub(super) boots: u64,
    /// How many of `boots` were file system failures, which do not change the boot id.
    pub(super) remounts: u64,
    /// The monotonic clock at the start of the simulation. It is unrelated between hosts.
    pub(super) mono_base_ns: i64,
    /// The epoch clock at the start of the simulation, plus all clock steps since.
    pub(super) epoch_base_ns: i64,
}

/// One run of a process. A restart creates a new `Process`.
pub(super) struct Process {
    pub(super) name: String,
    pub(super) host: HostId,
    pub(super) halt: Halt,
    pub(super) is_alive: bool,
    /// The number of steps until the process is killed, if a kill is scheduled. A step ends before
    /// or after a duty cycle, or between two operations that it submits.
    pub(super) steps_left: Option<u64>,
    /// The virtual time until which the process does not run.
    pub(super) stalled_until_ns: u64,
    /// The index of one thread, and the virtual time until which that does not run.
    pub(super) stalled_thread: (u32, u64),
    /// The process that an idling callback of this one may be waiting for.
    pub(super) depends_on: Option<ProcessId>,
    /// The number of threads that the process has started, used to number them in the trace.
    pub(super) threads: u32,
}

impl Process {
    /// Returns the virtual time until which the thread with this index does not run.
    pub(super) fn resumes_ns(&self, thread: u32) -> u64 {
        match self.stalled_thread {
            (stalled, until_ns) if stalled == thread => until_ns.max(self.stalled_until_ns),
            _ => self.stalled_until_ns,
        }
    }
}

/// The range of a host's initial uptime: from 1 second to 30 days.
const UPTIME_NS: std::ops::Range<i64> = 1_000_000_000..30 * 86_400 * 1_000_000_000;

impl WorldState {
    fn new(settings: Settings) -> Self {
        let localhost = vec![IpAddr::from(Ipv4Addr::LOCALHOST)];
        Self {
            random: Streams::of(settings.seed),
            network: Network::new(&settings),
            settings,
            agenda: Agenda::default(),
            trace: Trace::new(),
            threads: Numbered::new(),
            names: BTreeMap::from([("localhost".to_owned(), localhost)]),
            watch: None,
            memory: None,
            audits: true,
            now_ns: 0,
            faults: Vec::new(),
            next_thread: 0,
            hosts: Vec::new(),
            processes: Vec::new(),
            watched: BTreeMap::new(),
            last_host: None,
        }
    }

    pub(super) fn add_host(&mut self, name: &str, ips: &[IpAddr]) -> HostId {
        let id = HostId(u16::try_from(self.hosts.len()).expect("fewer than 65,536 hosts"));
        let mut rng = self.random.named(name);
        self.hosts.push(Host {
            name: name.to_owned(),
            tree: Tree::default(),
            device: Device::default(),
            arrivals: 0,
            boots: 0,
            remounts: 0,
            mono_base_ns: rng.i64(UPTIME_NS),
            epoch_base_ns: self.settings.epoch_ns,
        });
        self.move_host(id, ips);
        id
    }

    pub(super) fn move_host(&mut self, id: HostId, ips: &[IpAddr]) {
        self.network.remove_addresses_of(id);
        for ip in ips {
            self.network.add_address(*ip, id);
        }
        let name = self.host(id).name.clone();
        self.names.insert(name, ips.to_vec());
    }

    pub(super) fn add_process(&mut self, name: &str, host: HostId) -> ProcessId {
        let id = ProcessId(u32::try_from(self.processes.len()).expect("fewer than 2³² processes"));
        let wakers = if self.settings.wakers {
            Wakers::new()
        } else {
            Wakers::none()
        };
        self.processes.push(Process {
            name: name.to_owned(),
            host,
            halt: halt_with_wakers(&wakers),
            is_alive: true,
            steps_left: None,
            stalled_until_ns: 0,
            stalled_thread: (0, 0),
            depends_on: None,
            threads: 0,
        });
        self.note(id, "start", u64::from(host.0));
        id
    }

    /// Allocates a unique thread number, and the thread's index within its process.
    pub(super) fn new_thread(&mut self, process: ProcessId) -> (u32, u32) {
        let ids = (self.next_thread, self.process(process).threads);
        self.next_thread += 1;
        self.process_mut(process).threads += 1;
        ids
    }

    /// Returns how many times a process with this name has been started.
    pub(super) fn start_count(&self, name: &str) -> usize {
        let all = self.processes.iter();
        all.filter(|process| process.name == name).count()
    }

    pub(super) fn host(&self, id: HostId) -> &Host {
        &self.hosts[usize::from(id.0)]
    }

    pub(super) fn host_mut(&mut self, id: HostId) -> &mut Host {
        &mut self.hosts[usize::from(id.0)]
    }

    pub(super) fn process(&self, id: ProcessId) -> &Process {
        &self.processes[id.0 as usize]
    }

    pub(super) fn process_mut(&mut self, id: ProcessId) -> &mut Process {
        &mut self.processes[id.0 as usize]
    }

    pub(super) fn processes_of(&self, host: HostId) -> Vec<ProcessId> {
        let all = (0u32..).zip(&self.processes);
        let here = all.filter(|(_, process)| process.host == host);
        here.map(|(id, _)| ProcessId(id)).collect()
    }

    /// The clocks of a host.
    pub(super) fn now_of(&self, host: HostId) -> Now {
        let host = self.host(host);
        let since = i64::try_from(self.now_ns).expect("a run is shorter than 292 years");
        Now {
            mono_ns: host.mono_base_ns + since,
            epoch_ns: host.epoch_base_ns + since,
        }
    }

    /// Converts a host's monotonic time to virtual time. Times before the start become 0.
    pub(super) fn virtual_ns(&self, host: HostId, mono_ns: i64) -> u64 {
        let since = mono_ns.saturating_sub(self.host(host).mono_base_ns);
        u64::try_from(since).unwrap_or(0)
    }

    /// Advances time by the duration of one duty cycle.
    pub(super) fn tick(&mut self) {
        let took = self.settings.turn.draw(&mut self.random.schedule);
        self.advance_to(self.now_ns + took);
    }

    /// Advances time to `until_ns`, processing each due event at its scheduled time.
    pub(super) fn advance_to(&mut self, until_ns: u64) {
        while let Some((at, event)) = self.agenda.pop_due(until_ns) {
            self.now_ns = self.now_ns.max(at);
            match event {
                Event::Arrive(packet) => self.arrive(packet),
                Event::Refuse(socket) => self.refuse(socket),
                Event::Finish(operation) => self.finish(operation),
                Event::Act(act) => act.apply(self),
            }
        }
        self.now_ns = self.now_ns.max(until_ns);
    }

    /// Skips idle time up to the next wake-up or event, but not beyond `until_ns`.
    pub(super) fn jump(&mut self, until_ns: u64, wake_ns: Option<u64>) {
        let longest = self.now_ns + self.settings.longest_idle_ns;
        let next = [wake_ns, self.agenda.next_ns()].into_iter().flatten();
        let next = next.fold(until_ns.min(longest), u64::min);
        self.advance_to(next.max(self.now_ns + 1));
    }

    /// Counts one step towards a scheduled kill, and returns whether the process is still alive.
    pub(super) fn step(&mut self, id: ProcessId) -> bool {
        let process = self.process_mut(id);
        match &mut process.steps_left {
            Some(0) => self.kill(id),
            Some(left) => *left -= 1,
            None => {}
        }
        self.process(id).is_alive
    }

    /// Kills a process. Its operations never complete and its sockets are closed. Its shared memory
    /// and files remain.
    pub(super) fn kill(&mut self, id: ProcessId) {
        if !std::mem::take(&mut self.process_mut(id).is_alive) {
            return;
        }
        self.note(id, "kill", 0);
        for operation in self.agenda.take_operations_of(id) {
            self.abandon(operation);
        }
        self.network.close_all_of(id);
        self.threads.remove_if(|thread| thread.process == id);
    }

    /// Kills a process whose callback may be waiting for something that only the simulation's owner can do.
    pub(super) fn kill_if_abandoned(&mut self, id: ProcessId) {
        let Some(needed) = self.process(id).depends_on.map(|it| self.process(it)) else {
            return;
        };
        let disk = &self.host(needed.host).device;
        let resumes_ns = needed.stalled_until_ns.max(disk.stalled_until_ns);
        if !needed.is_alive
            || resumes_ns.saturating_sub(self.now_ns) > self.settings.stall_timeout_ns
        {
            let why = format!("a callback waits while {} cannot answer", needed.name);
            request_with_cause(&self.process(id).halt, Cause::Abandoned, "simulator", &why);
            self.kill(id);
        }
    }

    /// Applies a power failure to a host whose processes have already been killed.
    pub(super) fn lose_power(&mut self, id: HostId) {
        let host = &mut self.hosts[usize::from(id.0)];
        host.tree.lose_power(&mut self.random.disk, self.now_ns);
        host.boots += 1;
        self.watched.retain(|(owner, _), _| *owner != id);
        let line = Line {
            at_ns: self.now_ns,
            process: &host.name,
            agent: None,
            event: "powercut",
            detail: format_args!(""),
        };
        self.trace.note(&line, &[], &[]);
    }

    /// Records that a process's last thread has ended, and closes its sockets.
    pub(super) fn exit(&mut self, id: ProcessId) {
        if std::mem::take(&mut self.process_mut(id).is_alive) {
            self.note(id, "exit", 0);
            self.network.close_all_of(id);
        }
    }

    /// Creates a shared-memory file and lets the `watch` hook select words in it.
    pub(super) fn create_shared(
        &mut self,
        host: HostId,
        path: &Path,
        len: usize,
    ) -> Result<Region, IoFailure> {
        let region = self.host_mut(host).tree.create_shared(path, len)?;
        let wanted = self
            .watch
            .as_mut()
            .and_then(|watch| watch(host, path, &region));
        if let Some(words) = wanted {
            let (label, watched) = (
                path.display().to_string(),
                WatchedWords::new(&region, words),
            );
            let watched = watched.unwrap_or_else(|error| panic!("watching {label}: {error}"));
            // This replaces the watch of an earlier file with that path.
            self.watched.insert((host, label), watched);
        }
        Ok(region)
    }

    /// Called before each duty cycle on `host`. If the host has changed, this traces the previous
    /// host's stores.
    pub(super) fn before_duty_cycle(&mut self, host: HostId) {
        if self.last_host != Some(host) {
            self.trace_pending_stores();
            self.last_host = Some(host);
        }
    }

    /// Traces the stores to watched words on the host that ran last.
    pub(super) fn trace_pending_stores(&mut self) {
        if let Some(host) = self.last_host.take() {
            self.trace_stores_of(host);
        }
    }

    /// Traces an agent's fault and keeps it for `Simulation::take_faults`.
    pub(super) fn note_fault(&mut self, id: ProcessId, text: String) {
        let line = Line {
            at_ns: self.now_ns,
            process: &self.processes[id.0 as usize].name,
            agent: None,
            event: "fault",
            detail: format_args!("{text}"),
        };
        self.trace.note(&line, &[], text.as_bytes());
        self.faults.push((id, text));
    }

    /// Traces an event of a process.
    pub(super) fn note(&mut self, id: ProcessId, event: &'static str, number: u64) {
        let line = Line {
            at_ns: self.now_ns,
            process: &self.processes[id.0 as usize].name,
            agent: None,
            event,
            detail: format_args!("{number}"),
        };
        self.trace.note(&line, &[number], &[]);
    }

    /// Schedules the arrival of sent datagrams.
    pub(super) fn plan_arrivals(&mut self, due: &mut Vec<(u64, Packet)>) {
        for (at, packet) in due.drain(..) {
            self.agenda.plan(at, Event::Arrive(packet));
        }
    }

    fn trace_stores_of(&mut self, host: HostId) {
        let (hosts, trace, at_ns) = (&self.hosts, &mut self.trace, self.now_ns);
        let from = (host, String::new());
        for ((_, label), watched) in self
            .watched
            .range_mut(from..)
            .take_while(|((owner, _), _)| *owner == host)
        {
            watched.look(&mut self.memory, |index, value| {
                let line = Line {
                    at_ns,
                    process: &hosts[usize::from(host.0)].name,
                    agent: None,
                    event: "store",
                    detail: format_args!("{label}[{index}] = {value}"),
                };
                trace.note(&line, &[index, value as u64], label.as_bytes());
            });
        }
    }

    /// Delivers an ICMP error, which wakes the socket's thread as a datagram does.
    pub(super) fn refuse(&mut self, socket: SocketId) {
        if let Some(host) = self.network.refuse(socket) {
            self.host_mut(host).arrivals += 1;
        }
    }

    fn arrive(&mut self, packet: Packet) {
        let (to, len) = (packet.to, packet.bytes.len());
        let host = packet.to_host;
        self.host_mut(host).arrivals += 1;
        let (event, number) = match self.network.arrive(packet, self.now_ns) {
            Arrival::Queued(sockets) => ("arrive", sockets as u64),
            Arrival::Overflowed => ("overflow", 0),
            Arrival::NoSocket(back) => {
                if let Some((sender, delay)) = back {
                    self.agenda.plan(self.now_ns + delay, Event::Refuse(sender));
                }
                ("nosocket", 0)
            }
        };
        let line = Line {
            at_ns: self.now_ns,
            process: &self.hosts[usize::from(host.0)].name,
            agent: None,
            event,
            detail: format_args!("{len} bytes to {to}"),
        };
        self.trace.note(&line, &[number, len as u64], &[]);
    }

    fn finish(&mut self, operation: Operation) {
        if self.waits_for_address(&operation) {
            let again = self.now_ns + LOOK_AGAIN_NS.unsigned_abs();
            self.agenda.plan(again, Event::Finish(operation));
            return;
        }
        let is_blocking_op = operation.work.is_blocking_op();
        let is_lookup = operation.work.is_lookup();
        let (outcome, bytes) = self.perform(operation.process, operation.work);
        let (thread, ticket) = (operation.thread, operation.ticket);
        match self.threads.get_mut(thread) {
            Some(io) if is_lookup => {
                io.lookups.finish(ticket, &outcome);
                self.advance_lookups(thread);
            }
            _ => self.complete(thread, ticket, outcome, &bytes, is_blocking_op),
        }
    }

    /// Delivers an outcome to its agent, and traces it with the bytes that the operation has read.
    pub(super) fn complete(
        &mut self,
        thread: u32,
        ticket: Ticket,
        outcome: Outcome,
        bytes: &[u8],
        is_blocking_op: bool,
    ) {
        if self.threads.get(thread).is_some_and(|it| it.knows(ticket)) {
            self.note_completion(thread, ticket, &digest(&outcome), bytes);
        }
        if let Some(thread) = self.threads.get_mut(thread) {
            thread.post(ticket, outcome, is_blocking_op);
        }
    }

    fn note_completion(&mut self, thread: u32, ticket: Ticket, numbers: &[u64], bytes: &[u8]) {
        let (io, key) = (&self.threads[thread], ticket_key(ticket).cast_unsigned());
        let line = Line {
            at_ns: self.now_ns,
            process: &self.processes[io.process.0 as usize].name,
            agent: Some((io.number, ticket.agent().slot)),
            event: "complete",
            detail: format_args!("{:08x} {numbers:?}", key & 0xffff_ffff),
        };
        let numbers: Vec<_> = [key].iter().chain(numbers).copied().collect();
        self.trace.note(&line, &numbers, bytes);
    }
}
