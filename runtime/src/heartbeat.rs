//! The heartbeat thread, which keeps heartbeats going for agents whose own thread is stalled.
//!
//! Agents show that they are alive by updating heartbeats during their duty cycles. An application
//! callback or a disk can block a thread indefinitely, however. No agent on that thread runs in the
//! meantime, and observers would conclude that all of them have died.
//!
//! ```text
//!   duty cycle that may block ── CycleClock ───────► HeartbeatAgent (own thread) sees a stall,
//!   that thread's heartbeats ─── Heartbeats::keep ─► updates them, logs the agent and duration
//! ```
//!
//! Only duty cycles that an application or a disk can block are watched. If one of Taranis's own
//! agents hangs, its heartbeat must stop so that others notice.

use std::thread::{self, ThreadId};

use crossbeam_channel::{Receiver, Sender, unbounded};

use crate::{
    agent::{Agent, AgentProfile, Fault, WorkStatus},
    clock::Now,
    cycle::Cycle,
    mem::Word64,
};

/// The duration after which a duty cycle counts as stalled. Heartbeat timeouts are several seconds
/// long.
const STALL_NS: i64 = 1_000_000_000;
/// The interval between stall checks, and between the heartbeats written for a stalled thread.
const CHECK_INTERVAL_NS: i64 = 250_000_000;
/// The duration after which a stall is logged. It is logged again whenever its duration has
/// doubled.
const LOG_AFTER_NS: i64 = 2_000_000_000;

/// Updates an agent's heartbeat in shared memory, which shows others that the agent is alive.
pub trait HeartbeatWriter: Send {
    /// Writes the heartbeat on the agent's behalf. Returns whether this writer is still needed.
    fn beat(&mut self, now: Now) -> bool;
}

/// A handle to a node's [`HeartbeatAgent`]. The default value has no agent, so heartbeats stop
/// while their thread is stalled.
#[derive(Clone, Debug, Default)]
pub struct Heartbeats(Option<Sender<Registration>>);

/// The agent that watches a node's threads for stalls. Its name in the thread settings is `pulse`,
/// and it needs a thread that never blocks.
pub struct HeartbeatAgent {
    registration: Receiver<Registration>,
    threads: Vec<WatchedThread>,
}

enum Registration {
    Thread(WatchedThread),
    Writer(ThreadId, Box<dyn HeartbeatWriter>),
}

/// A thread that is watched for stalls.
struct WatchedThread {
    id: ThreadId,
    name: String,
    agents: Vec<String>,
    clock: CycleClock,
    writers: Vec<Box<dyn HeartbeatWriter>>,
    /// The duration of the current stall when it was last logged, or 0.
    logged_ns: i64,
}

/// The start time and the agent of a thread's current duty cycle, if that cycle can block.
///
/// | word | writer | ordering | readers |
/// |---|---|---|---|
/// | `agent` | the thread | relaxed, before `since` | any reader of `since`: relaxed |
/// | `since` | the thread | release | the heartbeat agent, and a thread that joins this one: acquire |
#[derive(Clone, Debug)]
pub(crate) struct CycleClock {
    since: Word64,
    agent: Word64,
}

/// The value of `since` while no duty cycle that can block is running.
const NONE: i64 = i64::MIN;

impl Heartbeats {
    /// Creates the handle and the heartbeat agent of a node.
    pub fn new() -> (Self, HeartbeatAgent) {
        // The queue is bounded in practice, because each thread sends only a few messages.
        let (sender, registration) = unbounded();
        let threads = Vec::new();
        (
            Self(Some(sender)),
            HeartbeatAgent {
                registration,
                threads,
            },
        )
    }

    /// Registers a heartbeat to be written whenever the calling thread is stalled. Call this on the
    /// thread of the agent that owns the heartbeat.
    pub fn keep(&self, writer: Box<dyn HeartbeatWriter>) {
        self.register(|| Registration::Writer(thread::current().id(), writer));
    }

    /// Registers the calling thread to be watched for stalls.
    pub(crate) fn watch(&self, agents: Vec<String>, clock: CycleClock) {
        self.register(|| {
            let this = thread::current();
            Registration::Thread(WatchedThread {
                id: this.id(),
                name: this.name().unwrap_or("unnamed").to_owned(),
                agents,
                clock,
                writers: Vec::new(),
                logged_ns: 0,
            })
        });
    }

    fn register(&self, registration: impl FnOnce() -> Registration) {
        if let Some(sender) = &self.0 {
            // The send fails only if the heartbeat agent has stopped. That agent stops last, so no
            // heartbeat is needed any more.
            let _ = sender.send(registration());
        }
    }
}

impl HeartbeatAgent {
    fn check(&mut self, now: Now) -> usize {
        self.take_registrations();
        let threads = self.threads.iter_mut();
        threads.filter_map(|thread| thread.check(now)).count()
    }

    /// Writes the heartbeats of all threads, whether or not they are inside a duty cycle.
    pub(crate) fn beat_all(&mut self, now: Now) {
        self.take_registrations();
        for thread in &mut self.threads {
            thread.writers.retain_mut(|writer| writer.beat(now));
        }
    }

    fn take_registrations(&mut self) {
        for registration in self.registration.try_iter() {
            match registration {
                Registration::Thread(thread) => self.threads.push(thread),
                Registration::Writer(id, writer) => {
                    let mut threads = self.threads.iter_mut();
                    if let Some(thread) = threads.find(|thread| thread.id == id) {
                        thread.writers.push(writer);
                    }
                }
            }
        }
    }
}

impl WatchedThread {
    /// Writes the thread's heartbeats and returns `Some` if the thread is stalled.
    fn check(&mut self, now: Now) -> Option<()> {
        let held = self.clock.current_cycle(now.mono_ns);
        let Some((agent, held_ns)) = held.filter(|(_, held_ns)| *held_ns >= STALL_NS) else {
            if self.logged_ns > 0 {
                tracing::info!("thread {} has resumed", self.name);
                self.logged_ns = 0;
            }
            return None;
        };
        self.writers.retain_mut(|writer| writer.beat(now));
        if held_ns >= LOG_AFTER_NS.max(self.logged_ns.saturating_mul(2)) {
            self.logged_ns = held_ns;
            let agent = self.agents.get(agent).map_or("an agent", String::as_str);
            let seconds = held_ns / 1_000_000_000;
            tracing::warn!(
                "{agent} has blocked thread {} for {seconds} s: a callback has not returned, or a disk is not responding",
                self.name
            );
        }
        Some(())
    }
}

impl Agent for HeartbeatAgent {
    fn name(&self) -> &str {
        "pulse"
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        self.check(cycle.now);
        cycle
            .wake
            .at(cycle.now.mono_ns.saturating_add(CHECK_INTERVAL_NS));
        Ok(WorkStatus::Worked(0))
    }

    /// Activity on other threads creates no work for this agent.
    fn profile(&self) -> AgentProfile {
        AgentProfile::ONLY_SERVES
    }
}

impl CycleClock {
    pub(crate) fn new() -> Self {
        Self {
            since: Word64::alone(NONE),
            agent: Word64::alone(0),
        }
    }

    /// Records that an agent's duty cycle begins, or resumes after running the other agents.
    #[inline]
    pub(crate) fn begin(&self, agent: u16, now_ns: i64) {
        self.agent.store_relaxed(agent.into());
        // SYNC turn-clock: pairs with `current_cycle`.
        self.since.store_release(now_ns);
    }

    #[inline]
    pub(crate) fn end(&self) {
        self.since.store_release(NONE);
    }

    /// Returns the index of the running agent and the duration of its duty cycle so far.
    pub(crate) fn current_cycle(&self, now_ns: i64) -> Option<(usize, i64)> {
        // SYNC turn-clock: pairs with `begin`.
        let since_ns = self.since.load_acquire();
        let agent = usize::try_from(self.agent.load_relaxed()).unwrap_or(usize::MAX);
        (since_ns != NONE).then(|| (agent, now_ns.saturating_sub(since_ns)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: i64 = 1_000_000_000;

    struct Counted(Word64, i64);

    impl HeartbeatWriter for Counted {
        fn beat(&mut self, now: Now) -> bool {
            self.0.store_release(now.mono_ns);
            now.mono_ns < self.1
        }
    }

    fn at(seconds: i64) -> Now {
        Now {
            mono_ns: seconds * SECOND,
            epoch_ns: 0,
        }
    }

    #[test]
    fn heartbeats_are_written_for_a_thread_only_while_it_is_stalled() {
        let (heartbeats, mut agent) = Heartbeats::new();
        let (clock, beat) = (CycleClock::new(), Word64::alone(-1));
        heartbeats.watch(
            vec!["archive".to_owned(), "service".to_owned()],
            clock.clone(),
        );
        heartbeats.keep(Box::new(Counted(beat.clone(), 20 * SECOND)));
        assert_eq!(agent.check(at(0)), 0, "no agent is running");
        clock.begin(1, 0);
        assert_eq!(
            agent.check(Now {
                mono_ns: STALL_NS - 1,
                epoch_ns: 0
            }),
            0
        );
        assert_eq!(beat.load_acquire(), -1, "not stalled yet");
        for seconds in [1, 12, 20, 21] {
            assert_eq!(agent.check(at(seconds)), 1);
        }
        assert_eq!(
            beat.load_acquire(),
            20 * SECOND,
            "the writer was removed after it returned false"
        );
        assert_eq!(agent.threads[0].logged_ns, 12 * SECOND, "logged rarely");
        clock.end();
        assert_eq!(agent.check(at(22)), 0);
    }
}
