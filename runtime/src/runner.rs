//! Runners, which start, stop and join the threads that run an `Invoker` in a loop.

use std::{
    any::Any,
    hint, io, mem,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Once,
    thread::{self, JoinHandle},
    time::Duration,
};

use crate::{
    clock::Now,
    halt::{Halt, HaltReason},
    heartbeat::TurnClock,
    idle::{IdleStrategy, Pause},
    invoker::{CycleStatus, Invoker},
    pin::{self, Core},
    wakers::Listener,
};

/// A thread to start: its name, its core, and how it idles.
#[derive(Clone, Debug)]
pub struct ThreadPlan {
    /// Visible up to 15 bytes.
    pub name: String,
    /// The one core it may run on; `None` leaves it to the system. Then it has the cores of the thread that starts it, and where
    /// that was bound to one by [`pin::pin_current_thread`], those from before. A thread that was bound by other means binds what it
    /// starts, too: start before you pin.
    pub core: Option<Core>,
    /// What it does when there is no work.
    pub idle: IdleStrategy,
}

/// Running threads of one node. Dropping it halts the node and joins them.
#[derive(Debug)]
pub struct Runners {
    halt: Halt,
    threads: Vec<Started>,
}

#[derive(Debug)]
struct Started {
    thread: JoinHandle<()>,
    clock: TurnClock,
    /// It is not waited for when any call holds it up.
    may_be_left: bool,
}

/// A thread that an end did not wait for any longer: it was in a turn that others held up. It ends by itself if that returns, or with the process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Left {
    /// Its name.
    pub thread: String,
    /// For how long its agent had been in that turn.
    pub held_ns: i64,
}

/// How much later than asked for a wait of a thread may end.
const TIMER_SLACK_NS: libc::c_ulong = 1_000;

/// For how long an ending node waits for a thread that may be left, and how often it looks.
const LEFT_AFTER_NS: i64 = 200_000_000;
/// The same for a turn that a callback or a disk holds up: one that had begun before, and one of the end itself, in which an application may save what it has.
const HELD_UP_MAX_NS: i64 = 5_000_000_000;
const ENDING_MAX_NS: i64 = 60_000_000_000;
const LOOK_AGAIN: Duration = Duration::from_millis(1);

impl Runners {
    /// No thread yet; all that are started share the halt.
    pub fn new(halt: Halt) -> Self {
        Self {
            halt,
            threads: Vec::new(),
        }
    }

    /// Starts a thread that owns the invoker's loop until its agents are at their end.
    ///
    /// # Errors
    /// When the system refuses the thread.
    pub fn start(&mut self, plan: ThreadPlan, invoker: Invoker) -> io::Result<()> {
        let halt = self.halt.clone();
        let name = plan.name.clone();
        let (clock, may_be_left) = (invoker.clock().clone(), invoker.may_be_left());
        let unpinned = pin::unpinned_mask();
        let thread = thread::Builder::new().name(name).spawn(move || {
            place(&plan, unpinned);
            run(plan, invoker, &halt);
        })?;
        self.threads.push(Started {
            thread,
            clock,
            may_be_left,
        });
        Ok(())
    }

    /// Waits until all threads are at their end, and says why the node stopped.
    pub fn join(mut self) -> Option<HaltReason> {
        self.join_all();
        self.halt.reason().cloned()
    }

    /// Asks all threads to close their agents and waits for them; not for ever for one that a callback or a disk holds up.
    pub fn stop(self, by: &str, why: &str) -> Option<HaltReason> {
        self.halt.request(by, why);
        self.join()
    }

    /// The same; gives those that it did not wait for until their end.
    pub fn end(mut self, by: &str, why: &str) -> Vec<Left> {
        self.halt.request(by, why);
        self.join_all()
    }

    /// Whether every thread is at its end.
    pub fn is_finished(&self) -> bool {
        let mut threads = self.threads.iter();
        threads.all(|started| started.thread.is_finished())
    }

    fn join_all(&mut self) -> Vec<Left> {
        let caller = thread::current().id();
        // One of them may be the caller: a callback that drops what it was called by. It ends by itself, unwaited for.
        let (helpers, others): (Vec<_>, Vec<_>) = mem::take(&mut self.threads)
            .into_iter()
            .filter(|started| started.thread.thread().id() != caller)
            .partition(|started| started.may_be_left);
        let mut left = Vec::new();
        for started in others {
            left.extend(self.join_or_leave(started));
        }
        for helper in helpers {
            self.join_or_leave(helper);
        }
        left
    }

    /// Once the node ends, a thread in a call that does not return is left to end by itself.
    fn join_or_leave(&self, started: Started) -> Option<Left> {
        let mut since_ns = None;
        while !started.thread.is_finished() {
            if self.halt.is_requested() {
                let now_ns = Now::read().mono_ns;
                let waited_ns = now_ns - *since_ns.get_or_insert(now_ns);
                if let Some(left) = started.is_to_be_left(waited_ns, now_ns) {
                    return Some(left);
                }
            }
            thread::park_timeout(LOOK_AGAIN);
        }
        // A panic was caught at the thread's top and is in the halt's reason.
        let _ = started.thread.join();
        None
    }
}

impl Started {
    fn is_to_be_left(&self, waited_ns: i64, now_ns: i64) -> Option<Left> {
        let held_ns = self.clock.held_up(now_ns).map_or(0, |(_, ns)| ns);
        let is_helper = self.may_be_left && waited_ns >= LEFT_AFTER_NS;
        if !is_given_up(held_ns, waited_ns) && !is_helper {
            return None;
        }
        let thread = self.thread.thread().name().unwrap_or_default().to_owned();
        tracing::info!("thread {thread} is in a call that does not return, and is left");
        Some(Left { thread, held_ns })
    }
}

/// Whether a turn that has lasted so long is waited for no longer, so long after the end was asked for.
const fn is_given_up(held_ns: i64, waited_ns: i64) -> bool {
    let had_begun_before = held_ns >= waited_ns;
    if had_begun_before {
        waited_ns >= HELD_UP_MAX_NS
    } else {
        held_ns >= ENDING_MAX_NS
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

/// Has the waits of the calling thread end within a microsecond of when they should. Without that, Linux lets them last up to 50 µs longer.
pub fn end_waits_on_time() {
    // SAFETY: numbers alone are passed. Where it is refused, nothing changes.
    unsafe { libc::prctl(libc::PR_SET_TIMERSLACK, TIMER_SLACK_NS) };
}

/// Has the calling thread run where its plan says, and its waits end on time; `unpinned` is what its starter's mask was before that was
/// pinned.
fn place(plan: &ThreadPlan, unpinned: Option<pin::Mask>) {
    end_waits_on_time();
    if let Some(mask) = unpinned {
        // Where that is refused, it stays with its starter, and it is said below.
        let _ = pin::set_mask(&mask);
    }
    if let Some(core) = plan.core {
        if let Err(refusal) = pin::pin_current_thread(core) {
            tracing::warn!("thread {}: {refusal}; it runs unpinned", plan.name);
        }
    } else if let [only] = pin::present_cores()[..]
        && pin::allowed_cores().len() > 1
    {
        static SAID: Once = Once::new();
        SAID.call_once(|| {
            tracing::warn!(
                "thread {} and others without a core of their own all run on core {}, to which whoever started them is bound",
                plan.name,
                only.0
            );
        });
    }
}

/// A thread's life. A panic stops the node as a kill would: nothing of this thread is closed.
fn run(plan: ThreadPlan, mut invoker: Invoker, halt: &Halt) {
    let looped = catch_unwind(AssertUnwindSafe(|| run_loop(&mut invoker, plan.idle)));
    if let Err(panic) = looped {
        halt.request(
            &plan.name,
            &format!("panicked: {}", text_of(panic.as_ref())),
        );
        invoker.abandon();
    }
}

fn run_loop(invoker: &mut Invoker, mut idle: IdleStrategy) {
    // The thread owns the invoker, so it can't be refused.
    let Ok(CycleStatus::Worked(_)) = invoker.go_round() else {
        return;
    };
    if matches!(
        (invoker.listens(), idle),
        (Some(Listener::Helper), _) | (Some(_), IdleStrategy::Backoff(_))
    ) {
        while let Ok(CycleStatus::Worked(_)) = invoker.go_on() {}
        return;
    }
    while let Ok(CycleStatus::Worked(work)) = invoker.go_round() {
        match idle.idle(work) {
            Pause::None => {}
            Pause::Spin => hint::spin_loop(),
            Pause::Yield => thread::yield_now(),
            Pause::Park(ns) => invoker.sleep(ns),
        }
    }
}

fn text_of(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<&str>().copied();
    text.or_else(|| panic.downcast_ref::<String>().map(String::as_str))
        .unwrap_or("without a text")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_end_waits_longer_for_what_an_application_does_because_of_it() {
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
