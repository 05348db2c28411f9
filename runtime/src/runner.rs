//! Runners, which start, stop and join the threads that run an `Invoker` in a loop. An `Invoker`
//! holds one thread's agents and runs their duty cycles.

use std::{
    hint, io, mem,
    sync::Once,
    thread::{self, JoinHandle},
    time::Duration,
};

use crate::{
    clock::Now,
    halt::{Halt, HaltReason},
    heartbeat::CycleClock,
    idle::{IdleStrategy, Pause},
    invoker::{CycleStatus, Invoker},
    pin::{self, Core},
    wakers::Listener,
};

/// The name, core and idle strategy of a thread to start.
#[derive(Clone, Debug)]
pub struct ThreadPlan {
    /// The thread's name. Linux shows only the first 15 bytes.
    pub name: String,
    /// The core to pin the thread to. With `None`, the thread inherits the affinity of the thread
    /// that starts it, ignoring any pinning by [`pin::pin_current_thread`]. Pinning by other means
    /// is inherited, so start the threads before you pin your own.
    pub core: Option<Core>,
    /// The thread's idle strategy.
    pub idle: IdleStrategy,
}

/// The running threads of one node. Dropping this value stops the node and joins the threads.
#[derive(Debug)]
pub struct Runners {
    halt: Halt,
    threads: Vec<RunnerThread>,
    /// The cores that unpinned threads leave to others.
    reserved: Vec<Core>,
}

#[derive(Debug)]
struct RunnerThread {
    thread: JoinHandle<()>,
    clock: CycleClock,
    /// Whether shutdown waits only briefly for this thread.
    may_be_left: bool,
}

/// A thread that shutdown stopped waiting for, because its duty cycle was blocked. The thread ends
/// when the blocking call returns, or with the process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlockedThread {
    /// The thread's name.
    pub thread: String,
    /// How long the duty cycle had been blocked, in nanoseconds.
    pub held_ns: i64,
}

/// The timer slack in nanoseconds: how much later than requested a park may end.
const TIMER_SLACK_NS: libc::c_ulong = 1_000;

/// How long shutdown waits for a thread whose agents are not needed for an orderly shutdown, such
/// as a DNS resolver.
const ABANDON_AFTER_NS: i64 = 200_000_000;
/// How long shutdown waits for a duty cycle that a callback or a disk blocks. `STALL_TIMEOUT_NS` is
/// for a cycle that began before the stop request. `CLOSE_TIMEOUT_NS` is for a cycle that began
/// after it, in which an application may be saving its state.
const STALL_TIMEOUT_NS: i64 = 5_000_000_000;
const CLOSE_TIMEOUT_NS: i64 = 60_000_000_000;
const POLL_INTERVAL: Duration = Duration::from_millis(1);

impl Runners {
    /// Creates an empty set of threads, which will share the stop signal `halt`.
    pub fn new(halt: Halt) -> Self {
        Self {
            halt,
            threads: Vec::new(),
            reserved: Vec::new(),
        }
    }

    /// Makes the unpinned threads that start from now on avoid these cores, if they have others.
    pub fn reserve_cores(&mut self, cores: &[Core]) {
        self.reserved = cores.to_vec();
    }

    /// Starts a thread that runs the invoker until all of its agents have finished.
    ///
    /// # Errors
    /// Fails if the thread cannot be spawned.
    pub fn start(&mut self, plan: ThreadPlan, invoker: Invoker) -> io::Result<()> {
        let name = plan.name.clone();
        let (clock, may_be_left) = (invoker.clock().clone(), invoker.may_be_left());
        let (unpinned, reserved) = (pin::unpinned_mask(), self.reserved.clone());
        let thread = thread::Builder::new().name(name).spawn(move || {
            place(&plan, unpinned, &reserved);
            if plan.core.is_none() {
                pin::keep_off_cores(&reserved);
            }
            run(&plan, invoker);
        })?;
        self.threads.push(RunnerThread {
            thread,
            clock,
            may_be_left,
        });
        Ok(())
    }

    /// Waits until all threads have ended, and returns the reason why the node stopped.
    pub fn join(mut self) -> Option<HaltReason> {
        self.join_all();
        self.halt.reason().cloned()
    }

    /// Asks all threads to close their agents, and waits for them. The wait is limited for a thread
    /// that a callback or a disk blocks.
    pub fn stop(self, by: &str, why: &str) -> Option<HaltReason> {
        self.halt.request(by, why);
        self.join()
    }

    /// Like `stop`, but returns the blocked threads that it stopped waiting for.
    pub fn end(mut self, by: &str, why: &str) -> Vec<BlockedThread> {
        self.halt.request(by, why);
        self.join_all()
    }

    /// Returns whether all threads have ended.
    pub fn is_finished(&self) -> bool {
        let mut threads = self.threads.iter();
        threads.all(|started| started.thread.is_finished())
    }

    fn join_all(&mut self) -> Vec<BlockedThread> {
        let caller = thread::current().id();
        // The caller may be one of the threads, if a callback drops the node that called it. That
        // thread cannot be joined, and ends by itself.
        let (helpers, others): (Vec<_>, Vec<_>) = mem::take(&mut self.threads)
            .into_iter()
            .filter(|started| started.thread.thread().id() != caller)
            .partition(|started| started.may_be_left);
        let mut left = Vec::new();
        for started in others {
            left.extend(self.join_or_abandon(started));
        }
        for helper in helpers {
            self.join_or_abandon(helper);
        }
        left
    }

    /// Joins a thread. After a stop request, it abandons a thread that stays blocked for too long.
    fn join_or_abandon(&self, started: RunnerThread) -> Option<BlockedThread> {
        let mut since_ns = None;
        while !started.thread.is_finished() {
            if self.halt.is_requested() {
                let now_ns = Now::read().mono_ns;
                let waited_ns = now_ns - *since_ns.get_or_insert(now_ns);
                if let Some(left) = started.should_abandon(waited_ns, now_ns) {
                    return Some(left);
                }
            }
            thread::park_timeout(POLL_INTERVAL);
        }
        // A panic has already been caught in the thread and recorded as the stop reason.
        let _ = started.thread.join();
        None
    }
}

impl RunnerThread {
    fn should_abandon(&self, waited_ns: i64, now_ns: i64) -> Option<BlockedThread> {
        let held_ns = self.clock.current_cycle(now_ns).map_or(0, |(_, ns)| ns);
        let is_helper = self.may_be_left && waited_ns >= ABANDON_AFTER_NS;
        if !is_given_up(held_ns, waited_ns) && !is_helper {
            return None;
        }
        let thread = self.thread.thread().name().unwrap_or_default().to_owned();
        tracing::info!("thread {thread} is blocked in a call; shutdown continues without it");
        Some(BlockedThread { thread, held_ns })
    }
}

/// Returns whether to stop waiting for a duty cycle that has lasted `held_ns`, when `waited_ns`
/// have passed since the stop request.
const fn is_given_up(held_ns: i64, waited_ns: i64) -> bool {
    let had_begun_before = held_ns >= waited_ns;
    if had_begun_before {
        waited_ns >= STALL_TIMEOUT_NS
    } else {
        held_ns >= CLOSE_TIMEOUT_NS
    }
}

impl Drop for Runners {
    fn drop(&mut self) {
        if !self.threads.is_empty() {
            self.halt.request("runners", "dropped");
            self.join_all();
        }
    }
}

/// Sets the calling thread's timer slack to 1 µs. By default, Linux lets timed waits end up to 50
/// µs late.
pub fn end_waits_on_time() {
    // SAFETY: only integers are passed. If the call fails, nothing changes.
    unsafe { libc::prctl(libc::PR_SET_TIMERSLACK, TIMER_SLACK_NS) };
}

/// Sets the calling thread's affinity according to `plan`, and reduces its timer slack. `unpinned`
/// is the mask that the parent thread had before it was pinned.
fn place(plan: &ThreadPlan, unpinned: Option<pin::Mask>, reserved: &[Core]) {
    end_waits_on_time();
    if let Some(mask) = unpinned {
        // If this fails, the thread stays on its parent's core, which is logged below.
        let _ = pin::set_mask(&mask);
    }
    if let Some(core) = plan.core {
        if let Err(refusal) = pin::pin_current_thread(core) {
            tracing::warn!("thread {}: {refusal}; the thread runs unpinned", plan.name);
        }
    } else if let [only] = pin::present_cores()[..]
        // One core for all the others is intended if the pinned threads have theirs elsewhere.
        && (reserved.is_empty() || reserved.contains(&only))
        && pin::has_several_cores()
    {
        static WARNED: Once = Once::new();
        WARNED.call_once(|| {
            tracing::warn!(
                "thread {} and other unpinned threads all run on core {}, because they inherited the affinity of the thread that started them",
                plan.name,
                only.0
            );
        });
    }
}

/// The body of a runner thread.
fn run(plan: &ThreadPlan, mut invoker: Invoker) {
    invoker.guarded(&plan.name, |it| run_loop(it, plan.idle));
}

fn run_loop(invoker: &mut Invoker, mut idle: IdleStrategy) {
    invoker.set_callback_idle(idle);
    // This thread owns the invoker, so `WrongThread` cannot occur.
    let Ok(CycleStatus::Worked(_)) = invoker.cycle_in_loop() else {
        return;
    };
    if matches!(
        (invoker.listens(), idle),
        (Some(Listener::Helper), _) | (Some(_), IdleStrategy::Backoff(_))
    ) {
        while let Ok(CycleStatus::Worked(_)) = invoker.cycle_or_park() {}
        return;
    }
    while let Ok(CycleStatus::Worked(work)) = invoker.cycle_in_loop() {
        match idle.idle(work) {
            Pause::None => {}
            Pause::Spin => hint::spin_loop(),
            Pause::Yield => thread::yield_now(),
            Pause::Park(ns) => invoker.sleep(ns),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Sender, channel};

    use super::*;
    use crate::{
        agent::{Agent, AgentProfile, Fault, WorkStatus},
        cycle::{Cycle, Rng},
        io::plain::PlainBackend,
        mem::RegionMapper,
    };

    const WAIT_NS: i64 = 50_000_000;

    /// Waits inside its duty cycle, and sends how often it has idled.
    struct Waiter(Sender<u32>);

    impl Agent for Waiter {
        fn name(&self) -> &str {
            "waiter"
        }

        fn profile(&self) -> AgentProfile {
            AgentProfile::MAY_IDLE
        }

        fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
            let (until_ns, mut count) = (cycle.now.mono_ns + WAIT_NS, 0);
            while cycle.now.mono_ns < until_ns && cycle.run_peers().is_ok() {
                count += 1;
            }
            self.0.send(count).unwrap();
            Ok(WorkStatus::Finished)
        }
    }

    /// A slower machine only lowers the counts. Without a pause, they are above 10,000.
    #[test]
    #[cfg_attr(miri, ignore = "parks in the kernel")]
    fn a_callback_that_waits_follows_the_idle_strategy() {
        for alias in ["backoff", "sleep-ms"] {
            let (halt, (sender, counts)) = (Halt::new(), channel());
            let invoker = Invoker::new(
                vec![Box::new(Waiter(sender))],
                Box::new(|| Box::new(PlainBackend::new(RegionMapper::of_files(), None))),
                Rng::with_seed(1),
                halt.clone(),
                Box::new(|agent, fault| panic!("{agent}: {fault}")),
            );
            let plan = ThreadPlan {
                name: "waiter".to_owned(),
                core: None,
                idle: IdleStrategy::from_alias(alias).unwrap(),
            };
            let mut runners = Runners::new(halt);
            runners.start(plan, invoker).unwrap();
            let count = counts.recv().unwrap();
            assert!(count < 3_000, "{alias}: {count}");
        }
    }

    #[test]
    fn a_shutdown_waits_longer_for_a_callback_that_began_because_of_it() {
        let second = 1_000_000_000;
        for (held, waited, expected) in [
            (0, 100, false),
            (3_600, 4, false),
            (3_600, 5, true),
            (20, 30, false),
            (60, 90, true),
        ] {
            assert_eq!(
                is_given_up(held * second, waited * second),
                expected,
                "{held} {waited}"
            );
        }
    }
}
