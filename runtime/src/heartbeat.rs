//! The heartbeat thread, which keeps heartbeats going for agents whose own thread is stalled.
//!
//! Agents show that they are alive by updating heartbeats during their duty cycles. An application
//! callback or a disk can block a thread indefinitely, however. No agent on that thread runs in the
//! meantime, and observers would conclude that all of them have died.
//!
//! ```text
//!   duty cycle that may block ── TurnClock ───► PulseAgent, on its own thread, detects a stall,
//!   that thread's heartbeats ─── Pulse::keep ─► updates them, and logs the agent and the duration
//! ```
//!
//! Only duty cycles that an application or a disk can block are watched. If one of Taranis's own
//! agents hangs, its heartbeat must stop so that others notice.

use std::thread::{self, ThreadId};

use crossbeam_channel::{Receiver, Sender, unbounded};

use crate::{
    agent::{Agent, Fault, WorkStatus},
    clock::Now,
    cycle::Cycle,
    mem::Word64,
};

/// From when on a turn counts as held up. Whoever looks for signs of life waits for several seconds.
const HELD_UP_NS: i64 = 1_000_000_000;
/// Between two looks, and two signs of life.
const LOOK_NS: i64 = 250_000_000;
/// From when on it is said; and again whenever it has lasted twice as long.
const TOLD_NS: i64 = 2_000_000_000;

/// Something by which others see that an agent lives: a heartbeat in shared memory.
pub trait HeartbeatWriter: Send {
    /// Gives it in the agent's place. Returns whether it will be needed again.
    fn beat(&mut self, now: Now) -> bool;
}

/// The way to a node's [`HeartbeatAgent`]; without one, signs of life end with their thread's turns.
#[derive(Clone, Debug, Default)]
pub struct Heartbeats(Option<Sender<News>>);

/// Looks after the threads of a node. Role `pulse`: it needs a thread that nothing holds up.
pub struct HeartbeatAgent {
    news: Receiver<News>,
    threads: Vec<Watched>,
}

enum News {
    Thread(Watched),
    Sign(ThreadId, Box<dyn HeartbeatWriter>),
}

/// One thread.
struct Watched {
    id: ThreadId,
    name: String,
    agents: Vec<String>,
    clock: TurnClock,
    signs: Vec<Box<dyn HeartbeatWriter>>,
    /// How long the turn had lasted when it was last told.
    told_ns: i64,
}

/// Since when a thread has been in a turn that others may hold up, and whose turn it is.
///
/// | word | writer | ordering | readers |
/// |---|---|---|---|
/// | agent | the thread | relaxed, before since | whoever saw since: relaxed |
/// | since | the thread | release | pulse agent, who waits for the thread's end: acquire |
#[derive(Clone, Debug)]
pub(crate) struct TurnClock {
    since: Word64,
    agent: Word64,
}

/// No such turn.
const NONE: i64 = i64::MIN;

impl Heartbeats {
    /// A node's.
    pub fn new() -> (Self, HeartbeatAgent) {
        // Bounded by what the node has: a few messages for each of its threads.
        let (sender, news) = unbounded();
        let threads = Vec::new();
        (Self(Some(sender)), HeartbeatAgent { news, threads })
    }

    /// Has a sign of life given whenever the calling thread is held up. To be called on the thread of the agent whose it is.
    pub fn keep(&self, sign: Box<dyn HeartbeatWriter>) {
        self.tell(|| News::Sign(thread::current().id(), sign));
    }

    /// Has the calling thread looked after.
    pub(crate) fn watch(&self, agents: Vec<String>, clock: TurnClock) {
        self.tell(|| {
            let this = thread::current();
            News::Thread(Watched {
                id: this.id(),
                name: this.name().unwrap_or("without a name").to_owned(),
                agents,
                clock,
                signs: Vec::new(),
                told_ns: 0,
            })
        });
    }

    fn tell(&self, news: impl FnOnce() -> News) {
        if let Some(sender) = &self.0 {
            // It ends last of all: who ends after it needs no sign of life.
            let _ = sender.send(news());
        }
    }
}

impl HeartbeatAgent {
    fn look(&mut self, now: Now) -> usize {
        for news in self.news.try_iter() {
            match news {
                News::Thread(thread) => self.threads.push(thread),
                News::Sign(id, sign) => {
                    let mut threads = self.threads.iter_mut();
                    if let Some(thread) = threads.find(|thread| thread.id == id) {
                        thread.signs.push(sign);
                    }
                }
            }
        }
        let threads = self.threads.iter_mut();
        threads.filter_map(|thread| thread.look(now)).count()
    }
}

impl Watched {
    /// Gives its signs of life if it is held up.
    fn look(&mut self, now: Now) -> Option<()> {
        let held = self.clock.held_up(now.mono_ns);
        let Some((agent, held_ns)) = held.filter(|(_, held_ns)| *held_ns >= HELD_UP_NS) else {
            if self.told_ns > 0 {
                tracing::info!("thread {} goes on", self.name);
                self.told_ns = 0;
            }
            return None;
        };
        self.signs.retain_mut(|sign| sign.beat(now));
        if held_ns >= TOLD_NS.max(self.told_ns.saturating_mul(2)) {
            self.told_ns = held_ns;
            let agent = self.agents.get(agent).map_or("nobody", String::as_str);
            let seconds = held_ns / 1_000_000_000;
            tracing::warn!(
                "{agent} has held up thread {} for {seconds} s: a callback that has not returned, or a disk that does not answer",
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
        self.look(cycle.now);
        cycle.wake.at(cycle.now.mono_ns.saturating_add(LOOK_NS));
        Ok(WorkStatus::Worked(0))
    }

    /// Nobody's work holds a thread up.
    fn only_serves(&self) -> bool {
        true
    }
}

impl TurnClock {
    pub(crate) fn new() -> Self {
        Self {
            since: Word64::alone(NONE),
            agent: Word64::alone(0),
        }
    }

    /// The turn of a thread's agent begins, or goes on after others had theirs.
    #[inline]
    pub(crate) fn begin(&self, agent: u16, now_ns: i64) {
        self.agent.store_relaxed(agent.into());
        // SYNC turn-clock: pairs with `held_up`.
        self.since.store_release(now_ns);
    }

    #[inline]
    pub(crate) fn end(&self) {
        self.since.store_release(NONE);
    }

    /// Whose turn it is, and for how long it has been.
    pub(crate) fn held_up(&self, now_ns: i64) -> Option<(usize, i64)> {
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
    fn signs_of_life_are_given_while_their_thread_is_held_up_and_only_then() {
        let (heartbeats, mut agent) = Heartbeats::new();
        let (clock, beat) = (TurnClock::new(), Word64::alone(-1));
        heartbeats.watch(
            vec!["archive".to_owned(), "service".to_owned()],
            clock.clone(),
        );
        heartbeats.keep(Box::new(Counted(beat.clone(), 20 * SECOND)));
        assert_eq!(agent.look(at(0)), 0, "nobody has a turn");
        clock.begin(1, 0);
        assert_eq!(
            agent.look(Now {
                mono_ns: HELD_UP_NS - 1,
                epoch_ns: 0
            }),
            0
        );
        assert_eq!(beat.load_acquire(), -1, "its own turns give them");
        for seconds in [1, 12, 20, 21] {
            assert_eq!(agent.look(at(seconds)), 1);
        }
        assert_eq!(
            beat.load_acquire(),
            20 * SECOND,
            "then nobody needed it any more"
        );
        assert_eq!(agent.threads[0].told_ns, 12 * SECOND, "not in every look");
        clock.end();
        assert_eq!(agent.look(at(22)), 0);
    }
}
