//! Running a node's agents on threads until the process is asked to stop, and then stopping them in
//! dependency order.

use std::{
    path::PathBuf,
    sync::{Arc, OnceLock},
    thread,
    time::Duration,
};

use taranis_runtime::{
    agent::{Fault, FaultClass},
    clock::Now,
    cycle::Rng,
    halt::{Halt, HaltReason},
    heartbeat::Heartbeats,
    invoker::{FaultHandler, Invoker},
    io::{Asking, Backends, BlockingOpCounter},
    log_limiter::LogLimiter,
    mem::{RegionMapper, dir_lock::DirectoryLock},
    pin,
    runner::{Left, Runners, ThreadPlan},
    signals::{SignalAgent, Signals},
    wakers::Wakers,
};
use taranis_transport::{cnc::DriverHeartbeat, driver::directory};

use super::{
    agents::{ARCHIVE_WORKERS, Agents},
    builder::{BY_CLIENT, BY_PROGRAM, NodeBuilder},
    error::NodeError,
    metrics,
    process::{AgentGroup, Process},
    resolvers,
};
use crate::module::{Departure, NEEDS_RESTART, is_loss_of_service};

/// Roles by what stands on what: a thread stops before those that its agents need. Whatever has another role is below.
const ABOVE_DRIVER: [&str; 3] = ["archive", "consensus", "service"];
/// Between two looks whether the process is to end.
const LOOK_AGAIN: Duration = Duration::from_millis(10);

/// A process that runs. Dropping it stops it, so the compiler warns of one that is not kept:
///
/// ```compile_fail
/// # use taranis_cluster::node::{NodeError, NodeBuilder, Process};
/// #[deny(unused_must_use)]
/// fn start(parts: NodeBuilder, process: &Process) -> Result<(), NodeError> {
///     parts.run(process)?;
///     Ok(())
/// }
/// ```
#[must_use = "it stops as soon as it is dropped: call `wait`"]
pub struct Running {
    /// Threads by their lowest agent, the highest first: so they are stopped, also when this is dropped.
    layers: Vec<Layer>,
    wish: Halt,
    departure: Departure,
    /// Why it ends, once it does.
    ending: Option<Ending>,
    /// What failed when it was asked to end.
    unclean: Arc<OnceLock<HaltReason>>,
    backends: Backends,
    wakers: Wakers,
    chores: BlockingOpCounter,
    driver_directory: Option<(PathBuf, bool)>,
    /// Of each thread, too: one that was left when the process ended may still write.
    locks: Arc<Vec<DirectoryLock>>,
    /// The driver's, for its thread.
    driver_heartbeat: Option<DriverHeartbeat>,
    signals: Option<Signals>,
    /// The thread that serves counters. Nothing stands on it, and its end ends nothing.
    _metrics: Option<Runners>,
}

#[derive(Clone, Debug)]
struct Ending {
    reason: HaltReason,
    /// Somebody wished it, and nothing failed.
    is_wished: bool,
}

struct Layer {
    halt: Halt,
    runners: Runners,
}

impl NodeBuilder {
    /// Starts the threads.
    ///
    /// # Errors
    /// [`NodeError`] when the layout does not fit the machine, or the system refuses threads or rings. Everything that had
    /// started is stopped again.
    pub fn run(self, process: &Process) -> Result<Running, NodeError> {
        let may_be_held_up = self.may_be_held_up();
        self.start(process, may_be_held_up)
    }

    /// The same where some agents are somebody else's already.
    pub(super) fn start(
        mut self,
        process: &Process,
        may_be_held_up: bool,
    ) -> Result<Running, NodeError> {
        self.add_marks();
        let heartbeats = if may_be_held_up {
            self.add_heartbeats()
        } else {
            Heartbeats::default()
        };
        self.locks.iter().for_each(DirectoryLock::settle);
        let mut groups = process.place(self.agents, pin::allowed_cores())?;
        if self.driver_directory.is_some() {
            resolvers::add_spares(&mut groups, &self.chores, process.spare_resolvers);
        }
        let wakers = if process.bells {
            Wakers::new()
        } else {
            Wakers::none()
        };
        if let Some((directory, _)) = &self.driver_directory
            && let Err(error) = wakers.open_gate_with(directory, process.named_bell)
        {
            tracing::warn!(
                "{}: {error}; clients in other processes are noticed a little later",
                directory.display()
            );
        }
        let metrics = match &self.driver_directory {
            Some((directory, _)) => metrics::serve(process, directory)?,
            None => None,
        };
        let mut running = Running {
            layers: (0..=ABOVE_DRIVER.len())
                .map(|_| Layer::new(&wakers, &heartbeats))
                .collect(),
            wish: self.halt,
            departure: self.departure,
            ending: None,
            unclean: Arc::default(),
            backends: Backends::choose(process.io.0)?.asking(if process.ask_first {
                Asking::First
            } else {
                Asking::Never
            }),
            wakers,
            chores: self.chores,
            driver_directory: self.driver_directory,
            locks: Arc::new(self.locks),
            driver_heartbeat: self.driver_heartbeat,
            signals: self.signals,
            _metrics: metrics,
        };
        for AgentGroup { thread, agents } in groups {
            let (layer, invoker) = running.invoker(agents)?;
            let plan = ThreadPlan {
                name: thread.name.clone(),
                core: thread.core,
                idle: thread.idle,
            };
            let started = running.layers[layer].runners.start(plan, invoker);
            started.map_err(|cause| NodeError::System {
                what: format!("thread {}", thread.name),
                cause,
            })?;
        }
        Ok(running)
    }

    /// Whether an application or a disk may hold up a thread.
    pub(super) fn may_be_held_up(&self) -> bool {
        let mut agents = self.agents.iter();
        agents.any(|(_, agent)| agent.may_be_held_up())
    }

    /// Somebody to look after such threads.
    fn add_heartbeats(&mut self) -> Heartbeats {
        let (heartbeats, keeper) = Heartbeats::new();
        self.add("pulse", Box::new(keeper));
        heartbeats
    }
}

impl Layer {
    fn new(wakers: &Wakers, heartbeats: &Heartbeats) -> Self {
        let halt = Halt::with_wakers(wakers).with_heartbeats(heartbeats);
        Self {
            runners: Runners::new(halt.clone()),
            halt,
        }
    }

    /// What failed in it. Until it is stopped, nobody else asks its halt.
    fn fault(&self) -> Option<&HaltReason> {
        self.halt.reason()
    }
}

/// How far above the driver an agent of that role stands.
fn height(role: &str) -> usize {
    let at = ABOVE_DRIVER
        .iter()
        .position(|above| role.starts_with(above));
    at.map_or(0, |at| at + 1)
}

impl Running {
    /// `io_uring` or `plain`.
    pub fn backend(&self) -> &'static str {
        self.backends.kind()
    }

    /// What its threads wake each other by, for threads of the program around it that offer messages to its driver.
    pub fn wakers(&self) -> &Wakers {
        &self.wakers
    }

    /// Why it ends, or should: a fault, or whoever asked for it. `None` as long as all is well.
    pub fn reason(&self) -> Option<HaltReason> {
        self.look_for_signals();
        // Looked at before the reasons, which are there when threads are at their end.
        let is_over = self.layers.iter().all(|layer| layer.runners.is_finished());
        let by_itself = || HaltReason {
            by: "process".to_owned(),
            why: "all agents ended without being asked".to_owned(),
        };
        let cause = self.cause().map(|ending| ending.reason);
        cause.or_else(|| is_over.then(by_itself))
    }

    /// Ends it in order, and cleans up.
    ///
    /// # Errors
    /// As [`Self::wait`].
    pub fn stop(self) -> Result<(), NodeError> {
        self.ask_to_end("has stopped it");
        self.wait().map(drop)
    }

    /// Waits for the end, and cleans up. Returns who asked for it: a signal, a client, or the
    /// consensus module.
    ///
    /// # Errors
    /// [`NodeError::Fault`] when a fault ended it, or kept it from ending in order; [`NodeError::Directory`] when its directory
    /// can't be removed.
    pub fn wait(mut self) -> Result<HaltReason, NodeError> {
        let reason = self.stop_when_asked();
        match &self.driver_directory {
            Some((directory, true)) => directory::remove(directory)?,
            Some((directory, false)) => directory::remove_log_buffers(directory)?,
            None => {}
        }
        // Only now may another process have the directories.
        drop(self.locks);
        let is_wished = self.ending.is_some_and(|ending| ending.is_wished);
        let fault = match self.unclean.get() {
            _ if !is_wished => reason,
            // Without their driver, which goes first there, the others can't end in order.
            Some(unclean) if reason.by != BY_CLIENT => unclean.clone(),
            _ => return Ok(reason),
        };
        let HaltReason { by, why } = fault;
        Err(NodeError::Fault { by, why })
    }
}

impl Running {
    /// A thread's turns, and the layer they belong to: that of the lowest agent.
    pub(super) fn invoker(&self, agents: Agents) -> Result<(usize, Invoker), NodeError> {
        // On threads of their own these end last: their conductor may share the driver's.
        let roles = agents.iter().map(|(role, _)| *role);
        let lowest = roles
            .filter(|role| !ARCHIVE_WORKERS.contains(role))
            .map(height)
            .min();
        let layer = ABOVE_DRIVER.len() - lowest.unwrap_or(0);
        let chores = Some(self.chores.clone());
        let backend = self.backends.maker(RegionMapper::of_files(), chores)?;
        let has_driver = agents.iter().any(|(role, _)| *role == "conductor");
        let agents = agents.into_iter().map(|(_, agent)| agent).collect();
        let halt = self.layers[layer].halt.clone();
        let locks = Arc::clone(&self.locks);
        let on_fault = fault_handler(halt.clone(), self.unclean.clone(), locks);
        let mut invoker = Invoker::new(agents, backend, Rng::new(), halt, on_fault);
        if let Some(driver_heartbeat) = self.driver_heartbeat.clone().filter(|_| has_driver) {
            invoker.keep(Box::new(driver_heartbeat));
        }
        Ok((layer, invoker))
    }

    fn stop_when_asked(&mut self) -> HaltReason {
        loop {
            if let Some(reason) = self.reason()
                && !self.awaits_departure()
            {
                self.begin_to_end();
                self.stop_in_order(&reason);
                return reason;
            }
            thread::park_timeout(LOOK_AGAIN);
        }
    }

    /// Whether a planned stop still waits for a leader to hand over, with all agents running.
    fn awaits_departure(&self) -> bool {
        let is_planned = |ending: Ending| ending.is_wished && ending.reason.by != BY_CLIENT;
        self.ending.is_none()
            && self.cause().is_some_and(is_planned)
            && !self.departure.request(Now::read().mono_ns)
    }

    /// Keeps why it is to end, once it is. After a fault all threads are ending by then.
    fn begin_to_end(&mut self) -> Option<&HaltReason> {
        if self.ending.is_none() {
            self.ending = self.cause();
            let is_fault = self.layers.iter().any(|layer| layer.fault().is_some());
            if let (Some(Ending { reason, .. }), true) = (&self.ending, is_fault) {
                // Nobody can count on anybody any more.
                for layer in &self.layers {
                    layer.halt.request(&reason.by, &reason.why);
                }
            }
        }
        self.ending.as_ref().map(|ending| &ending.reason)
    }

    fn cause(&self) -> Option<Ending> {
        if self.ending.is_some() {
            return self.ending.clone();
        }
        // The lowest first: what fails below is the cause of what fails above. The exception is a
        // consensus module that stops because a service has failed.
        let faults = self.layers.iter().rev().filter_map(Layer::fault);
        let fault = faults.min_by_key(|fault| is_loss_of_service(&fault.why));
        let wish = self.wish.reason();
        // A conductor that a client may end does so as by a fault, after it has said who asked.
        let asked = wish.filter(|wish| wish.by == BY_CLIENT);
        let reason = asked.or(fault).or(wish)?.clone();
        Some(Ending {
            is_wished: asked.is_some() || fault.is_none(),
            reason,
        })
    }

    /// Once the process is to end: has a layer end when all above it have, the highest first.
    pub(super) fn end_down_to(&mut self, layer: usize) {
        if self.cause().is_none() || self.awaits_departure() {
            return;
        }
        let Some(HaltReason { by, why }) = self.begin_to_end().cloned() else {
            return;
        };
        for Layer { halt, runners } in &self.layers[..=layer] {
            halt.request(&by, &why);
            if !runners.is_finished() {
                return;
            }
        }
    }

    /// The agent that looks for signals may be on a thread that is held up.
    fn look_for_signals(&self) {
        if let Some(signal) = self.signals.as_ref().and_then(Signals::raised) {
            self.wish.request(SignalAgent::NAME, signal);
        }
    }

    /// Has the process end, as the program around it wishes.
    pub(super) fn ask_to_end(&self, why: &str) {
        self.wish.request(BY_PROGRAM, why);
    }

    /// One layer after the other, so that what ends can say good-bye to what it stands on.
    fn stop_in_order(&mut self, reason: &HaltReason) {
        for Layer { runners, .. } in self.layers.drain(..) {
            for Left { thread, held_ns } in runners.end(&reason.by, &reason.why) {
                let seconds = held_ns / 1_000_000_000;
                self.unclean.get_or_init(|| HaltReason {
                    by: format!("thread {thread}"),
                    why: format!(
                        "had been held up for {seconds} s when the process ended, and was left"
                    ),
                });
            }
        }
    }
}

/// The first fault that stops agents is their halt's reason; the first of those that are ending already is kept for the end.
/// The others go to the log.
fn fault_handler(
    halt: Halt,
    unclean: Arc<OnceLock<HaltReason>>,
    locks: Arc<Vec<DirectoryLock>>,
) -> FaultHandler {
    let mut said = LogLimiter::default();
    Box::new(move |agent: &str, fault: &Fault| {
        // With the thread's agents, which have the handler as long as they live.
        let _locks = &locks;
        match fault.class() {
            FaultClass::Count => {
                let text = format!("{agent}: {fault}");
                if let Some(again) = said.admit(&text, Now::read().mono_ns) {
                    tracing::warn!("{text}{again}");
                }
            }
            FaultClass::Stop if halt.is_requested() => {
                tracing::error!("{agent}, while it ended: {fault}");
                unclean.get_or_init(|| HaltReason {
                    by: agent.to_owned(),
                    why: fault.to_string(),
                });
            }
            FaultClass::Stop => {}
        }
    })
}

/// Whether a process has ended only to be started again on its directories: its cluster has purged the log that it lacked, and it has taken its leader's snapshot
/// instead. `taranis node` does so by itself; who runs [`NodeBuilder`] makes them anew, with a new service.
pub fn needs_restart(reason: &HaltReason) -> bool {
    reason.why == NEEDS_RESTART
}

#[cfg(test)]
mod tests {
    use taranis_runtime::{
        agent::{Agent, WorkStatus},
        cycle::Cycle,
    };

    use super::*;

    /// Takes the conductor's place, and fails in its first turn.
    struct Failing(fn() -> Result<WorkStatus, Fault>);

    impl Agent for Failing {
        fn name(&self) -> &str {
            "conductor"
        }

        fn do_work(&mut self, _cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
            (self.0)()
        }
    }

    /// Whoever runs parts in a program of its own does not wait for their end, but must learn of it.
    #[test]
    fn a_fault_and_a_panic_are_told_while_nobody_waits_for_the_end() {
        let fault: fn() -> Result<WorkStatus, Fault> = || Err(Fault::stop("out of counters"));
        let panic: fn() -> Result<WorkStatus, Fault> = || panic!("a bug");
        for (failure, why) in [(fault, "out of counters"), (panic, "panicked: a bug")] {
            let mut parts = NodeBuilder::without_signals();
            parts.agents.push(("conductor", Box::new(Failing(failure))));
            let running = parts.run(&Process::default()).unwrap();
            let mut looks = 0;
            let reason = loop {
                if let Some(reason) = running.reason() {
                    break reason;
                }
                looks += 1;
                assert!(looks < 10_000, "nobody says that it failed");
                thread::park_timeout(Duration::from_millis(1));
            };
            assert_eq!(
                (reason.by.as_str(), reason.why.as_str()),
                ("conductor", why)
            );
            let ended = running.wait().unwrap_err().to_string();
            assert!(ended.contains(why), "{ended}");
        }
    }

    /// Wishes the end, and can't save what it has when it comes.
    struct FailingAtTheEnd(Halt);

    impl Agent for FailingAtTheEnd {
        fn name(&self) -> &str {
            "archive"
        }

        fn do_work(&mut self, _cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
            self.0.request(BY_PROGRAM, "enough");
            Ok(WorkStatus::Worked(0))
        }

        fn close_work(&mut self, _cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
            Err(Fault::stop("the disk is gone"))
        }
    }

    #[test]
    fn an_end_that_was_wished_and_went_wrong_is_told_as_a_fault() {
        let mut parts = NodeBuilder::without_signals();
        let agent = Box::new(FailingAtTheEnd(parts.halt()));
        parts.agents.push(("archive-conductor", agent));
        let running = parts.run(&Process::default()).unwrap();
        let ended = running.wait().unwrap_err().to_string();
        assert!(ended.contains("the disk is gone"), "{ended}");
    }
}
