//! Running a node's agents on threads until the process is asked to stop, and then stopping them in
//! dependency order.

pub(super) mod data_watch;
pub(super) mod directory_watch;

use std::{
    path::PathBuf,
    sync::{Arc, OnceLock},
    thread,
    time::Duration,
};

use taranis_runtime::{
    agent::{Agent, AgentProfile, Fault, FaultClass},
    clock::Now,
    cycle::Rng,
    halt::{Cause, Halt, HaltReason, cause_of, halt_with_wakers, has_cause, with_heartbeats},
    heartbeat::Heartbeats,
    invoker::{BackendMaker, FaultHandler, Invoker},
    io::{Backends, BlockingOpCounter},
    log_limiter::LogLimiter,
    mem::{RegionMapper, dir_lock::DirectoryLock},
    pin::{self, Core, inherited_cores, keep_off_cores_during, pinned_core},
    runner::{BlockedThread, Runners, ThreadPlan},
    scheduler::Scheduler,
    signals::{SignalAgent, Signals},
    wakers::Wakers,
};
use taranis_transport::{cnc::DriverHeartbeat, driver::directory};

use self::directory_watch::{DriverFiles, NEEDS_DIRECTORY};
use super::{
    agents::{ARCHIVE_WORKERS, Agents},
    application::Placements,
    builder::{BY_PROGRAM, NodeBuilder},
    error::NodeError,
    event_log, invoked, low_latency,
    metrics::{self, agents::AgentTable, slow_notice::SlowNotice},
    resolvers,
    settings::{
        cores::{Threading, follows_data_path_core},
        process::AgentGroup,
        threading_mode::HELPERS,
    },
    wakers,
};
use crate::{
    client::Drain,
    module::{Departure, NEEDS_CHECK, NEEDS_RESTART, SingleRead},
};

/// The role prefixes of the layers above the driver, in dependency order. A layer is a group of
/// threads that are stopped together, before the layers that they depend on. All other roles belong
/// to the driver's layer, except that an application's agents stop with the services.
const ABOVE_DRIVER: [&str; 3] = ["archive", "consensus", "service"];
/// The interval between checks for a shutdown request or a failure.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A running node. Dropping it stops the node, so the compiler warns if it is discarded:
///
/// ```compile_fail
/// # use taranis_cluster::node::{NodeError, NodeBuilder, Process};
/// #[deny(unused_must_use)]
/// fn start(builder: NodeBuilder, process: &Process) -> Result<(), NodeError> {
///     builder.run(process)?;
///     Ok(())
/// }
/// ```
#[must_use = "the node stops as soon as this is dropped: call `wait`"]
pub struct Running {
    /// The threads, grouped by the layer of their lowest agent. The highest layer is first, so that
    /// it stops first, even on drop.
    layers: Vec<Layer>,
    shutdown_request: Halt,
    supervisor: Halt,
    drains: [Drain; 2],
    departure: Departure,
    single_read: SingleRead,
    /// The cause of the shutdown, once the shutdown has begun.
    ending: Option<ShutdownCause>,
    /// The first failure that occurred during the shutdown.
    unclean: Arc<OnceLock<HaltReason>>,
    backends: Backends,
    reserves_heap: bool,
    /// The core of `process.data_path_core`.
    data_path: Option<Core>,
    /// The cores that unpinned threads avoid.
    reserved: Vec<Core>,
    make_scheduler: Option<SchedulerFactory>,
    blocking_ops: BlockingOpCounter,
    driver_directory: Option<(PathBuf, bool)>,
    driver_files: Option<DriverFiles>,
    /// The directory locks. Every thread holds a reference to them, because a stalled thread that
    /// was abandoned at shutdown may still write to the directories.
    locks: Arc<Vec<DirectoryLock>>,
    _claims: super::checks::shared_driver::DriverClaims,
    clean_stop: Option<crate::storage::node_state::CleanStop>,
    loss_note: Option<data_watch::LossNote>,
    /// The driver's heartbeat handle, which is passed to the driver conductor's thread.
    driver_heartbeat: Option<DriverHeartbeat>,
    signals: Option<Signals>,
    placements: Placements,
    times: AgentTable,
    /// The Prometheus server's thread. Nothing depends on it, and the node keeps running if it
    /// stops.
    _metrics: Option<Runners>,
}

#[derive(Clone, Debug)]
struct ShutdownCause {
    reason: HaltReason,
    kind: Ending,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ending {
    Failure,
    /// A signal, the application or the consensus module has asked for the shutdown.
    Planned,
    /// A client has asked for it. The driver then stops first, so the others cannot stop cleanly.
    ByClient,
}

struct Layer {
    halt: Halt,
    runners: Runners,
}

/// Creates the scheduler of one thread.
pub(crate) type SchedulerFactory = Box<dyn Fn() -> Box<dyn Scheduler> + Send + Sync>;

impl Running {
    /// Starts threads for the agents that remain in the builder. `invoke` removes its agents first.
    pub(super) fn start(
        mut builder: NodeBuilder,
        threading: &Threading,
        may_be_held_up: bool,
        drains: [Drain; 2],
    ) -> Result<Self, NodeError> {
        let process = &threading.process;
        builder.add_file_agents();
        // An archive that finds this link open takes itself for a member's, so it must be closed before any thread runs.
        drop(builder.repair.take());
        let directory = builder.driver_directory.as_ref().map(|it| it.0.clone());
        let times = AgentTable::create(directory.as_deref(), builder.environment.timings.clone());
        let mut heartbeats = Heartbeats::default();
        if may_be_held_up {
            let keeper;
            (heartbeats, keeper) = Heartbeats::new();
            builder.add("pulse", Box::new(keeper));
            builder.add("pulse", Box::new(SlowNotice::new(times.clone())));
        }
        let driver_files = directory.as_deref().map(DriverFiles::of);
        builder.locks.iter().for_each(DirectoryLock::settle);
        if builder.is_low_latency {
            low_latency::lock();
        }
        let place = |agents| threading.place(agents, &threading.cores());
        let mut groups = builder.placements.place(builder.agents, place)?;
        threading.check_groups(&groups)?;
        if directory.is_some() {
            resolvers::add_spares(&mut groups, &builder.blocking_ops);
        }
        let reserved = reserved_cores(&groups, threading.data_path);
        let early = builder.wakers.and_then(|it| it.into_wakers(process));
        let wakers = early.unwrap_or_else(|| wakers::create(process, directory.as_deref()));
        let metrics = match &directory {
            Some(it) => metrics::serve(process, it, &builder.components, &times, &reserved)?,
            None => None,
        };
        let mut running = Self {
            layers: (0..=ABOVE_DRIVER.len())
                .map(|_| Layer::new(&wakers, &heartbeats, &reserved))
                .collect(),
            shutdown_request: builder.halt,
            supervisor: builder.supervisor,
            drains,
            departure: builder.departure,
            single_read: builder.single_read,
            ending: None,
            unclean: Arc::default(),
            backends: Backends::choose(process.io.0)?.busy_polling(builder.busy_poll),
            reserves_heap: builder.is_low_latency,
            data_path: threading.data_path,
            reserved,
            make_scheduler: builder.make_scheduler,
            blocking_ops: builder.blocking_ops,
            driver_directory: builder.driver_directory,
            driver_files,
            locks: Arc::new(builder.locks),
            _claims: builder.claims,
            clean_stop: builder.clean_stop,
            loss_note: builder.loss_note,
            driver_heartbeat: builder.driver_heartbeat,
            signals: builder.signals,
            placements: builder.placements,
            times,
            _metrics: metrics,
        };
        for AgentGroup { thread, agents } in groups {
            let (layer, invoker) = running.invoker(&thread.name, agents)?;
            let plan = ThreadPlan {
                name: thread.name.clone(),
                core: thread.core,
                idle: thread.idle,
            };
            let started = running.layers[layer].runners.start(plan, invoker);
            started.map_err(|cause| NodeError::system(format!("thread {}", thread.name), cause))?;
        }
        Ok(running)
    }
}

/// Returns the cores of all pinned threads. If that leaves none for the other threads, it returns only
/// those of the data path.
fn reserved_cores(groups: &[AgentGroup], data_path: Option<Core>) -> Vec<Core> {
    let cores_with = |is_wanted: fn(&str) -> bool| {
        let has_role = |it: &&AgentGroup| it.agents.iter().any(|(role, _)| is_wanted(role));
        let cores = groups.iter().filter(has_role).map(|it| it.thread.core);
        Vec::from_iter(cores.chain([pinned_core(), data_path]).flatten())
    };
    let all = cores_with(|_| true);
    if inherited_cores().iter().any(|core| !all.contains(core)) {
        return all;
    }
    data_path.map_or_else(|| cores_with(follows_data_path_core), |core| vec![core])
}

/// Calls `watch` off the cores of the node's pinned threads, where [`Running::wait`] waits too.
pub fn off_pinned_cores(running: &Running, watch: impl FnOnce()) {
    keep_off_cores_during(&running.reserved, watch);
}

impl Layer {
    fn new(wakers: &Wakers, heartbeats: &Heartbeats, reserved: &[Core]) -> Self {
        let halt = with_heartbeats(halt_with_wakers(wakers), heartbeats);
        let mut runners = Runners::new(halt.clone());
        runners.reserve_cores(reserved);
        Self { halt, runners }
    }

    /// Returns the failure that has stopped this layer, if any. Before the shutdown begins, only a
    /// failure can request a layer's `Halt`.
    fn fault(&self) -> Option<&HaltReason> {
        self.halt.reason()
    }
}

/// Returns the layer of an agent with this role, counted upwards from the driver's layer, 0.
fn height(role: &str) -> usize {
    let at = ABOVE_DRIVER
        .iter()
        .position(|above| role.starts_with(above));
    at.map_or(0, |at| at + 1)
}

impl Running {
    /// Returns the name of the I/O backend: `io_uring` or `plain`.
    pub fn backend(&self) -> &'static str {
        self.backends.kind()
    }

    /// Returns the error or request that stops the node, or `None` while the node runs normally.
    pub fn reason(&self) -> Option<HaltReason> {
        self.poll_signals();
        // Check whether all threads have finished before reading why the node stops, because a
        // thread sets that reason before it finishes.
        let is_over = self.layers.iter().all(|layer| layer.runners.is_finished());
        let by_itself = || HaltReason {
            by: "process".to_owned(),
            why: "all agents stopped without a shutdown request".to_owned(),
        };
        let cause = self.cause().map(|ending| ending.reason);
        cause.or_else(|| is_over.then(by_itself))
    }

    /// Shuts the node down in order, and cleans up.
    ///
    /// # Errors
    /// As [`Self::wait`].
    pub fn stop(self) -> Result<(), NodeError> {
        self.request_shutdown("requested the shutdown");
        self.wait().map(drop)
    }

    /// Waits until the node has stopped, and cleans up. Returns the reason for the shutdown, such
    /// as a signal, a client's request or a decision of the consensus module.
    ///
    /// # Errors
    /// [`NodeError::Fault`] if an error stopped the node or prevented an orderly shutdown.
    /// [`NodeError::Directory`] if the driver's directory cannot be removed.
    pub fn wait(mut self) -> Result<HaltReason, NodeError> {
        let reserved = self.reserved.clone();
        let reason = keep_off_cores_during(&reserved, || self.stop_on_request());
        let kind = self.ending.as_ref().map_or(Ending::Failure, |it| it.kind);
        let is_requested = kind != Ending::Failure;
        self.loss_note
            .iter()
            .for_each(data_watch::LossNote::write_if_due);
        if let (Some(stop), true, None) = (&self.clean_stop, is_requested, self.unclean.get()) {
            stop.record(&mut taranis_runtime::io::OsDisk);
        }
        match &self.driver_directory {
            // The lock has gone with the directory, so a new one may be another driver's.
            _ if (self.driver_files.as_ref()).is_some_and(|it| it.lost().is_some()) => {}
            Some((directory, true)) => directory::remove(directory)?,
            Some((directory, false)) => directory::remove_log_buffers(directory)?,
            None => {}
        }
        // Another process may take the directories only after the clean-up.
        drop(self.locks);
        let fault = match (kind, self.unclean.get()) {
            (Ending::Failure, _) if self.single_read.is_loading() => {
                tracing::warn!("{}: {}", reason.by, reason.why);
                return Ok(HaltReason {
                    why: NEEDS_CHECK.to_owned(),
                    ..reason
                });
            }
            (Ending::Failure, _) => reason,
            (Ending::Planned, Some(unclean)) => unclean.clone(),
            (Ending::Planned, None) | (Ending::ByClient, _) => return Ok(reason),
        };
        let HaltReason { by, why } = fault;
        Err(NodeError::Fault { by, why })
    }

    /// Builds the invoker for one thread's agents. Also returns the index of the thread's layer,
    /// which is the layer of its lowest agent.
    pub(super) fn invoker(
        &self,
        thread: &str,
        agents: Agents,
    ) -> Result<(usize, Invoker), NodeError> {
        // An archive's recorder or replayer on its own thread goes into the driver's layer, which
        // stops last, because the archive's conductor may share the driver's thread.
        let roles = agents.iter().map(|(role, _)| *role);
        let lowest = roles
            .filter(|role| !ARCHIVE_WORKERS.contains(role))
            .map(|role| match self.placements.has(role) {
                true => ABOVE_DRIVER.len(),
                false => height(role),
            })
            .min();
        let layer = ABOVE_DRIVER.len() - lowest.unwrap_or(0);
        let blocking_ops = Some(self.blocking_ops.clone());
        let mut backend = self
            .backends
            .maker(RegionMapper::of_files(), blocking_ops)?;
        if self.reserves_heap
            && agents
                .iter()
                .any(|(role, _)| invoked::is_on_data_path(role))
        {
            backend = low_latency::with_reserved_heap(backend);
        }
        let has_data_path = agents.iter().any(|(role, _)| follows_data_path_core(role));
        let own_core = self.data_path.filter(|_| has_data_path);
        if let Some(core) = own_core {
            backend = pinning(core, backend);
        }
        let has_driver = agents.iter().any(|(role, _)| *role == "conductor");
        let may_block = |(role, agent): &(&'static str, Box<dyn Agent>)| {
            agent.profile().has(AgentProfile::ONLY_SERVES)
                || HELPERS.contains(role)
                || *role == event_log::ROLE
        };
        let times = agents
            .iter()
            .map(|it| self.times.add(it.0, thread, may_block(it)))
            .collect();
        let names = Vec::from_iter([thread].into_iter().chain(agents.iter().map(|it| it.0)));
        let slow = (!agents.iter().all(may_block)).then(|| self.times.timings.add_log(&names));
        let agents = agents.into_iter().map(|(_, agent)| agent).collect();
        let halt = self.layers[layer].halt.clone();
        let locks = Arc::clone(&self.locks);
        let on_fault = fault_handler(halt.clone(), self.unclean.clone(), locks);
        let mut invoker = Invoker::new(agents, backend, Rng::new(), halt, on_fault);
        invoker.share_turn_times(times, slow.flatten());
        if own_core.is_some() {
            invoker.allow_brief_cycles();
        }
        if let Some(make) = &self.make_scheduler {
            invoker = invoker.with_scheduler(make());
        }
        if let Some(driver_heartbeat) = self.driver_heartbeat.clone().filter(|_| has_driver) {
            invoker.keep(Box::new(driver_heartbeat));
        }
        Ok((layer, invoker))
    }

    fn stop_on_request(&mut self) -> HaltReason {
        loop {
            if let Some(reason) = self.reason()
                && !self.awaits_departure()
            {
                self.begin_shutdown();
                self.stop_in_order(&reason);
                return reason;
            }
            thread::park_timeout(POLL_INTERVAL);
        }
    }

    /// Returns whether a planned shutdown is still waiting for the member's own clients, and then for a leadership
    /// transfer. All agents keep running meanwhile.
    fn awaits_departure(&self) -> bool {
        self.awaits_clients() || self.is_planned() && !self.departure.request(Now::read().mono_ns)
    }

    pub(super) fn awaits_clients(&self) -> bool {
        let is_awaited = |drain: &Drain| drain.is_awaited(Now::read().mono_ns);
        self.is_planned() && self.drains.each_ref().map(is_awaited).contains(&true)
    }

    /// Returns whether a planned shutdown has yet to begin.
    fn is_planned(&self) -> bool {
        self.ending.is_none() && self.cause().is_some_and(|it| it.kind == Ending::Planned)
    }

    /// Records and returns the cause of the shutdown, if there is one. After a failure, it also
    /// tells all threads to stop.
    fn begin_shutdown(&mut self) -> Option<&HaltReason> {
        if self.ending.is_none() {
            self.ending = self.cause();
            let is_fault = self.layers.iter().any(|layer| layer.fault().is_some());
            if let (Some(ShutdownCause { reason, .. }), true) = (&self.ending, is_fault) {
                // After a failure no layer can rely on another, so all of them stop at once.
                for layer in &self.layers {
                    layer.halt.request(&reason.by, &reason.why);
                }
            }
        }
        self.ending.as_ref().map(|ending| &ending.reason)
    }

    fn cause(&self) -> Option<ShutdownCause> {
        if self.ending.is_some() {
            return self.ending.clone();
        }
        // Search from the lowest layer, because its failure causes the failures above it. The
        // exception is a consensus module that stops because a service has failed.
        let failed = self.layers.iter().rev().filter(|it| it.fault().is_some());
        let first = failed.min_by_key(|it| has_cause(&it.halt, Cause::Consequence));
        let request = self
            .shutdown_request
            .reason()
            .or_else(|| self.supervisor.reason());
        let is_by_client = |halt| has_cause(halt, Cause::ClientRequest);
        let is_by_client = is_by_client(&self.shutdown_request)
            || self.layers.iter().any(|it| is_by_client(&it.halt));
        let (reason, kind) = match first.and_then(Layer::fault) {
            // On a client's termination request, the driver conductor records the request and then
            // stops as if it had failed. The request therefore takes precedence.
            _ if is_by_client => (self.shutdown_request.reason()?, Ending::ByClient),
            Some(fault) => (fault, Ending::Failure),
            None => (request?, Ending::Planned),
        };
        let reason = reason.clone();
        Some(ShutdownCause { reason, kind })
    }

    /// Returns whether a request or a failure stops the node. It takes a few loads.
    #[inline]
    pub(super) fn is_ending(&self) -> bool {
        let layers = self.layers.iter().map(|layer| &layer.halt);
        layers
            .chain([&self.shutdown_request, &self.supervisor])
            .any(Halt::is_requested)
    }

    /// Advances a shutdown, if one is due, without blocking. It stops the layers from the highest
    /// down to `layer`, each after those above it have finished.
    pub(super) fn end_down_to(&mut self, layer: usize) {
        if self.cause().is_none() || self.awaits_departure() {
            return;
        }
        let Some(HaltReason { by, why }) = self.begin_shutdown().cloned() else {
            return;
        };
        for Layer { halt, runners } in &self.layers[..=layer] {
            halt.request(&by, &why);
            if !runners.is_finished() {
                return;
            }
        }
    }

    /// Checks for signals directly, because the signal agent's thread may be stalled.
    fn poll_signals(&self) {
        if let Some(signal) = self.signals.as_ref().and_then(Signals::raised) {
            self.shutdown_request.request(SignalAgent::NAME, signal);
        }
    }

    /// Requests a shutdown on behalf of the embedding application.
    pub(super) fn request_shutdown(&self, why: &str) {
        self.shutdown_request.request(BY_PROGRAM, why);
    }

    /// Stops one layer at a time, so that each component can close while its dependencies still
    /// run.
    fn stop_in_order(&mut self, reason: &HaltReason) {
        for Layer { runners, .. } in self.layers.drain(..) {
            for BlockedThread { thread, held_ns } in runners.end(&reason.by, &reason.why) {
                let seconds = held_ns / 1_000_000_000;
                self.unclean.get_or_init(|| HaltReason {
                    by: format!("thread {thread}"),
                    why: format!("had been stalled for {seconds} s at shutdown, and was abandoned"),
                });
            }
        }
    }
}

/// Makes the thread that creates this backend pin itself first. Only then is it known which of the
/// application's threads invokes the agents.
fn pinning(core: Core, backend: BackendMaker) -> BackendMaker {
    Box::new(move || {
        if let Err(refusal) = pin::pin_current_thread(core) {
            tracing::warn!("process.data_path_core: {refusal}; the data path runs unpinned");
        }
        backend()
    })
}

/// Returns the handler for one thread's faults. It logs non-fatal faults, with a rate limit.
///
/// It ignores a fatal fault before the shutdown, because that fault is recorded elsewhere as the
/// reason for stopping. The first fatal fault during the shutdown is stored in `unclean`. Each is logged,
/// unless it only follows from another agent's.
fn fault_handler(
    halt: Halt,
    unclean: Arc<OnceLock<HaltReason>>,
    locks: Arc<Vec<DirectoryLock>>,
) -> FaultHandler {
    let mut limiter = LogLimiter::default();
    Box::new(move |agent: &str, fault: &Fault| {
        // Capture the locks, so that they are held for as long as the thread's agents exist.
        let _locks = &locks;
        match fault.class() {
            FaultClass::Count => {
                let text = format!("{agent}: {fault}");
                if let Some(again) = limiter.admit(&text, Now::read().mono_ns) {
                    tracing::warn!("{text}{again}");
                }
            }
            // The shutdown can begin between a client's request and the conductor's stop.
            FaultClass::Stop if halt.is_requested() && cause_of(fault) != Cause::ClientRequest => {
                if cause_of(fault) != Cause::Consequence {
                    tracing::error!("{agent} failed during shutdown: {fault}");
                }
                unclean.get_or_init(|| HaltReason {
                    by: agent.to_owned(),
                    why: fault.to_string(),
                });
            }
            FaultClass::Stop => {}
        }
    })
}

/// Returns whether the node stopped in order to be restarted on the same directories.
///
/// This happens after a snapshot install: the cluster had purged log entries that the node lacked,
/// so the node fetched the leader's snapshot instead. [`run_member`](super::run_member) and
/// [`Supervisor`](super::Supervisor) then start it again. An application that uses neither must
/// create a new [`NodeBuilder`] with a new service instance. Under a supervisor, it also happens once
/// if a service fails to load its snapshot. Any node with a driver stops in the same way if the
/// driver's directory has been removed.
pub(crate) fn needs_restart(reason: &HaltReason) -> bool {
    [NEEDS_RESTART, NEEDS_CHECK, NEEDS_DIRECTORY].contains(&&*reason.why)
}
