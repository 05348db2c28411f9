//! The simulator's scheduler. It runs the threads of all processes in rounds, each in a new random
//! order, and skips ahead in time when they are idle.

use std::sync::Arc;

use super::{
    ProcessId,
    one_thread::OneThread,
    world::{World, WorldState},
};
use crate::invoker::{CycleStatus, Invoker, WrongThread};

/// The threads of all processes.
#[derive(Default)]
pub(super) struct Schedule {
    /// The threads in the order of their keys.
    threads: Vec<Thread>,
    started: u64,
    /// The number of threads currently in a duty cycle. It exceeds 1 when a callback idles (waits
    /// in a loop inside its agent's duty cycle) and other threads run nested inside it.
    running: usize,
    /// The process of the latest duty cycle that was not nested, and the virtual time at which it began.
    outermost: Option<(ProcessId, u64)>,
    /// The virtual time at which an idling callback is considered stuck.
    limit_ns: Option<u64>,
    /// Whether threads have only full cycles, as a real one has that parks whenever it is idle.
    pub(super) omits_brief_cycles: bool,
}

struct Thread {
    key: u64,
    process: ProcessId,
    /// The thread's index within its process.
    number: u32,
    /// `None` while the thread is running. This bounds nesting and prevents re-entering an agent.
    invoker: Option<Box<Invoker>>,
    /// The latest virtual time at which the thread wants its next duty cycle.
    wake_ns: Option<u64>,
    /// The time until which the thread is parked unless woken. If threads do not wake each other
    /// (`Settings::wakers` is off), no thread parks and each runs in every round.
    waits_until_ns: Option<u64>,
    /// The number of consecutive duty cycles that did no work but requested an immediate wake-up.
    idle_cycles: u32,
}

/// The limit on `idle_cycles`. A real thread that behaved like this would spin on a core.
const IDLE_CYCLES_MAX: u32 = 1_000;
/// A callback that has idled for this long is waiting for a timeout, or for a fault to end.
const LONG_WAIT_NS: u64 = 100_000_000;

impl Thread {
    /// Returns whether the thread is parked but has been woken.
    fn is_awake(&self) -> bool {
        let invoker = self.invoker.as_ref();
        invoker.is_some_and(|invoker| self.waits_until_ns.is_some() && invoker.is_woken())
    }

    fn is_parked(&self, now_ns: u64) -> bool {
        self.waits_until_ns > Some(now_ns) && !self.is_awake()
    }

    fn is_stalled(&self, world: &World) -> bool {
        world.with(|world| world.process(self.process).resumes_ns(self.number) > world.now_ns)
    }
}

impl Schedule {
    pub(super) fn add(&mut self, process: ProcessId, invokers: Vec<Invoker>) {
        for (number, invoker) in (0..).zip(invokers) {
            self.threads.push(Thread {
                key: self.started,
                process,
                number,
                invoker: Some(Box::new(invoker)),
                wake_ns: None,
                waits_until_ns: None,
                idle_cycles: 0,
            });
            self.started += 1;
        }
    }

    pub(super) fn set_limit(&mut self, at_ns: u64) {
        self.limit_ns = Some(at_ns);
    }

    fn index_of(&self, key: u64) -> Option<usize> {
        self.threads.binary_search_by_key(&key, |it| it.key).ok()
    }

    /// Skips the parked threads among these keys and indices, and returns the next key. A thread whose
    /// index has changed is not skipped.
    fn next_ready(
        &self,
        left: &mut impl Iterator<Item = (u64, usize)>,
        world: &World,
    ) -> Option<u64> {
        let now_ns = world.with(|world| world.now_ns);
        left.find_map(|(key, index)| {
            let thread = self.threads.get(index).filter(|it| it.key == key);
            thread.is_none_or(|it| !it.is_parked(now_ns)).then_some(key)
        })
    }

    /// Returns the process whose callback has been idling for [`LONG_WAIT_NS`].
    fn long_waiter(&self, now_ns: u64) -> Option<ProcessId> {
        let (process, since_ns) = self.outermost.filter(|_| self.running > 0)?;
        (now_ns - since_ns >= LONG_WAIT_NS).then_some(process)
    }

    /// Returns the earliest wake-up time of the threads that are not running.
    ///
    /// During a long wait, a time that has passed does not count. It is that of an agent which cannot run
    /// until the callback returns, and would make the wait take millions of rounds per second.
    fn next_wake_ns(&self, world: &WorldState) -> Option<u64> {
        let waiting = self.threads.iter().filter(|it| it.invoker.is_some());
        let wakes = waiting.filter_map(|thread| {
            let stalled = world.process(thread.process).resumes_ns(thread.number);
            Some(thread.wake_ns?.max(stalled))
        });
        let is_waiting = self.long_waiter(world.now_ns).is_some();
        wakes.filter(|ns| !is_waiting || *ns > world.now_ns).min()
    }

    /// Returns whether time may skip ahead after a round without work. It does not while a thread
    /// has been woken or completions are pending, except inside an idling callback. There they may
    /// be for an agent that cannot run until the callback returns, and time skips only in short
    /// steps anyway.
    fn may_skip(&self, world: &World) -> bool {
        let is_woken = |thread: &Thread| thread.is_awake() && !thread.is_stalled(world);
        self.running > 0
            || !(self.threads.iter().any(is_woken) || world.with(|it| it.has_undelivered()))
    }

    fn has_threads_of(&self, process: ProcessId) -> bool {
        self.threads.iter().any(|thread| thread.process == process)
    }
}

/// Runs one duty cycle of every thread that is not already running, and returns the work count. If
/// there was no work, time jumps to the next event or wake-up, but not beyond `until_ns`.
pub(super) fn step(world: &World, schedule: &Arc<OneThread<Schedule>>, until_ns: u64) -> usize {
    let mut keys: Vec<_> =
        schedule.with(|it| it.threads.iter().map(|it| it.key).zip(0..).collect());
    world.with(|world| world.random.schedule.shuffle(&mut keys));
    let (mut work, mut left) = (0, keys.into_iter());
    while let Some(key) = schedule.with(|it| it.next_ready(&mut left, world)) {
        work += turn(world, schedule, key);
    }
    sweep(world, schedule);
    schedule.with(|schedule| {
        let skips = work == 0 && schedule.may_skip(world);
        world.with(|world| {
            world.trace_pending_stores();
            let now_ns = world.now_ns;
            assert!(
                schedule.limit_ns.is_none_or(|limit| now_ns < limit),
                "a callback has idled until {now_ns} ns of virtual time, {} ns beyond the run",
                world.settings.stall_timeout_ns
            );
            if let Some(process) = schedule.long_waiter(now_ns) {
                world.kill_if_abandoned(process);
            }
            if skips {
                world.jump(until_ns, schedule.next_wake_ns(world));
            }
        });
    });
    work
}

/// Runs one duty cycle of a thread, unless the thread is already running, is stalled or has ended.
fn turn(world: &World, schedule: &Arc<OneThread<Schedule>>, key: u64) -> usize {
    let Some((process, mut invoker, is_nested)) = take(world, schedule, key) else {
        return 0;
    };
    let looked = if is_nested {
        let cycled = invoker.cycle_nested();
        cycled.map(|cycled| (cycled, false))
    } else {
        look(&mut invoker, schedule.with(|it| it.omits_brief_cycles))
    };
    let (cycled, may_wait) = looked.expect("a world and all its invokers are on one thread");
    let is_alive = world.with(|world| world.process(process).is_alive);
    let wake_ns = invoker
        .next_wake_ns()
        .map(|mono_ns| world.with(|world| world.virtual_ns(world.process(process).host, mono_ns)));
    let ends = cycled == CycleStatus::Ended || !is_alive;
    let mut gone = Some(invoker);
    let was_last = schedule.with(|schedule| {
        schedule.running -= 1;
        if ends {
            schedule.threads.retain(|thread| thread.key != key);
        } else if let Some(at) = schedule.index_of(key) {
            let thread = &mut schedule.threads[at];
            thread.invoker = gone.take();
            thread.wake_ns = wake_ns;
            let longest_ns = world.with(|world| world.now_ns + world.settings.longest_idle_ns);
            let until_ns = wake_ns.map_or(longest_ns, |wake_ns| wake_ns.min(longest_ns));
            thread.waits_until_ns = may_wait.then_some(until_ns);
            let now_ns = world.with(|world| world.now_ns);
            // Inside an idling callback, other agents that may idle are not run, so their wake-up
            // requests do not count as spinning.
            let is_idle = !is_nested
                && cycled == CycleStatus::Worked(0)
                && wake_ns.is_some_and(|ns| ns <= now_ns);
            thread.idle_cycles = if is_idle { thread.idle_cycles + 1 } else { 0 };
            assert!(
                thread.idle_cycles < IDLE_CYCLES_MAX,
                "a thread of {} keeps requesting duty cycles without doing work",
                world.with(|world| world.process(process).name.clone())
            );
        }
        ends && !schedule.has_threads_of(process)
    });
    // Drop the agents while neither the world nor the schedule is borrowed.
    drop(gone);
    if was_last {
        world.with(|world| world.exit(process));
    }
    match cycled {
        CycleStatus::Worked(work) => work,
        CycleStatus::Ended => 1,
    }
}

/// Runs a duty cycle, and also returns whether the thread may park. A thread may park if it has a
/// waker and the cycle had no work, I/O or wake-up.
fn look(invoker: &mut Invoker, omits_brief: bool) -> Result<(CycleStatus, bool), WrongThread> {
    if !omits_brief {
        let brief = invoker.cycle_briefly()?;
        if brief != CycleStatus::Worked(0) {
            return Ok((brief, false));
        }
    }
    if invoker.listens().is_none() {
        return Ok((invoker.cycle_in_loop()?, false));
    }
    let looked = invoker.look()?;
    if !looked.may_wait {
        invoker.wake();
    }
    Ok((looked.cycled, looked.may_wait))
}

fn take(
    world: &World,
    schedule: &Arc<OneThread<Schedule>>,
    key: u64,
) -> Option<(ProcessId, Box<Invoker>, bool)> {
    schedule.with(|schedule| {
        let at = schedule.index_of(key)?;
        let (thread, now_ns) = (&mut schedule.threads[at], world.with(|world| world.now_ns));
        if thread.is_parked(now_ns) || thread.is_stalled(world) {
            return None;
        }
        let invoker = thread.invoker.take()?;
        let is_nested = schedule.running > 0;
        if !is_nested {
            schedule.outermost = Some((thread.process, now_ns));
        }
        schedule.running += 1;
        Some((thread.process, invoker, is_nested))
    })
}

/// Drops the threads of killed processes. A running thread is dropped when its duty cycle ends.
pub(super) fn sweep(world: &World, schedule: &Arc<OneThread<Schedule>>) {
    let dead: Vec<Thread> = schedule.with(|schedule| {
        world.with(|world| {
            let is_dead =
                |it: &mut Thread| it.invoker.is_some() && !world.process(it.process).is_alive;
            schedule.threads.extract_if(.., is_dead).collect()
        })
    });
    // Drop the agents while neither the world nor the schedule is borrowed.
    drop(dead);
}
