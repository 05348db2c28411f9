//! Signal handling for shutdown, and helpers that terminate child processes.
//!
//! SIGINT, SIGTERM and SIGHUP either become a stop request on the process's [`Halt`], or are
//! recorded for the program to poll.

use std::{
    io,
    os::unix::process::CommandExt as _,
    process::{Child, Command},
    sync::{
        Arc,
        atomic::{AtomicI64, AtomicUsize, Ordering},
    },
};

use signal_hook::{
    consts::{SIGHUP, SIGINT, SIGTERM},
    flag, low_level,
};

use crate::{
    agent::{Agent, AgentProfile, Fault, WorkStatus},
    clock::Now,
    cycle::Cycle,
    halt::Halt,
};

/// The signals that ask a process to end, and their names.
const SIGNALS: [(i32, &str); 3] = [(SIGINT, "SIGINT"), (SIGTERM, "SIGTERM"), (SIGHUP, "SIGHUP")];

/// A record of SIGINT, SIGTERM and SIGHUP, for a program that polls for them.
///
/// These signals no longer kill the process, however many arrive. This suits a program that has to
/// clean up and has its own deadlines for doing so. A SIGHUP that was ignored, as under `nohup`,
/// stays ignored.
#[derive(Clone, Debug, Default)]
pub struct Signals {
    raised: Arc<AtomicUsize>,
}

impl Signals {
    /// Installs the signal handlers for the rest of the process's life.
    ///
    /// # Errors
    /// Fails if a handler cannot be installed.
    pub fn take_over() -> io::Result<Self> {
        let signals = Self::default();
        for signal in taken_over() {
            signals.register(signal)?;
        }
        Ok(signals)
    }

    /// Returns the name of the most recent signal, if any has arrived.
    pub fn raised(&self) -> Option<&'static str> {
        // Relaxed: the number publishes no other data.
        let raised = i32::try_from(self.raised.load(Ordering::Relaxed)).ok()?;
        SIGNALS.iter().find(|it| it.0 == raised).map(|it| it.1)
    }

    fn register(&self, signal: i32) -> io::Result<()> {
        let number = signal.unsigned_abs() as usize;
        flag::register_usize(signal, Arc::clone(&self.raised), number).map(|_| ())
    }
}

/// An agent that checks for SIGINT, SIGTERM and SIGHUP in each duty cycle, and then requests a stop
/// under the name [`Self::NAME`]. Thread layouts refer to it as `signals`.
///
/// The check is a single load, so the agent can share any thread. Once the agent exists, the first
/// signal no longer kills the process. In case shutdown hangs, another signal that arrives at least
/// a second later exits with status 1. A SIGHUP that was ignored, as under `nohup`, stays ignored.
#[derive(Debug)]
pub struct SignalAgent {
    signals: Signals,
    halt: Halt,
}

impl SignalAgent {
    /// The agent's name, which also appears in the stop reason.
    pub const NAME: &'static str = "signals";

    /// Creates the agent and installs the signal handlers.
    ///
    /// # Errors
    /// Fails if a handler cannot be installed.
    pub fn new(halt: Halt) -> io::Result<Self> {
        let signals = Signals::default();
        let first_ns = Arc::new(AtomicI64::new(NEVER));
        for signal in taken_over() {
            let first_ns = Arc::clone(&first_ns);
            // SAFETY: the handler is async-signal-safe. It reads the clocks, accesses one atomic,
            // and may exit without running destructors or exit handlers.
            unsafe { low_level::register(signal, move || exit_on_repeated_signal(&first_ns)) }?;
            signals.register(signal)?;
        }
        Ok(Self { signals, halt })
    }

    /// Returns the signal record, so that other code can poll it even if this agent's thread is
    /// stalled.
    pub fn signals(&self) -> Signals {
        self.signals.clone()
    }
}

/// The interval between checks for a signal.
const POLL_INTERVAL_NS: i64 = 20_000_000;
/// The placeholder for the time of the first signal while no signal has arrived.
const NEVER: i64 = i64::MIN;
/// Signals within this time count as one request, because GNU `timeout` signals both the child and
/// the child's process group.
const ONE_REQUEST_NS: i64 = 1_000_000_000;

fn exit_on_repeated_signal(first_ns: &AtomicI64) {
    let now_ns = Now::read().mono_ns;
    // Relaxed: the time publishes no other data.
    let first = first_ns.compare_exchange(NEVER, now_ns, Ordering::Relaxed, Ordering::Relaxed);
    if first.is_err_and(|first_ns| now_ns - first_ns >= ONE_REQUEST_NS) {
        low_level::exit(1);
    }
}

/// Returns the number of a signal that is named in a stop reason. `aeronmd` uses this number as its
/// exit status (spec 04 §3.3).
pub fn signal_number(name: &str) -> Option<u8> {
    let (number, _) = SIGNALS.iter().find(|it| it.1 == name)?;
    u8::try_from(*number).ok()
}

/// Returns the signals to handle. SIGINT is included even if it was ignored, because shells ignore
/// it by default in a script's background jobs, and an explicit SIGINT should still stop such a
/// job.
fn taken_over() -> impl Iterator<Item = i32> {
    let signals = SIGNALS.into_iter().map(|(number, _)| number);
    signals.filter(|signal| *signal != SIGHUP || !is_ignored(SIGHUP))
}

/// Returns whether a signal is ignored, which is a disposition inherited from the parent process.
fn is_ignored(signal: i32) -> bool {
    let mut action = std::mem::MaybeUninit::<libc::sigaction>::zeroed();
    // SAFETY: no new action is passed, so nothing changes. The current action is written to our
    // buffer, which is read only if the call succeeded.
    unsafe {
        libc::sigaction(signal, std::ptr::null(), action.as_mut_ptr()) == 0
            && action.assume_init().sa_sigaction == libc::SIG_IGN
    }
}

/// Configures `command` so that the child is killed when the spawning thread ends for any reason.
/// This prevents orphaned children.
pub fn end_with_this_thread(command: &mut Command) {
    let parent = std::process::id();
    let bind = move || {
        // SAFETY: two system calls that touch no memory, and may be made between fork and exec.
        let (bound, parent_now) = unsafe {
            let bound = libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL);
            (bound, libc::getppid())
        };
        if bound != 0 {
            return Err(io::Error::last_os_error());
        }
        // The parent may have exited before the `prctl` call.
        if parent_now.unsigned_abs() != parent {
            return Err(io::Error::from_raw_os_error(libc::ESRCH));
        }
        Ok(())
    };
    // SAFETY: the closure allocates nothing, takes no lock and makes only the calls above.
    unsafe {
        command.pre_exec(bind);
    }
}

/// Sends SIGTERM to a child. It does nothing if the child has exited, because its process id may
/// have been reused.
///
/// # Errors
/// Returns the operating system's error.
pub fn terminate(child: &mut Child) -> io::Result<()> {
    if child.try_wait()?.is_some() {
        return Ok(());
    }
    let pid = libc::pid_t::try_from(child.id()).map_err(io::Error::other)?;
    // SAFETY: no memory is passed. The child was not waited for, so the id is still its own.
    if unsafe { libc::kill(pid, SIGTERM) } == 0 {
        return Ok(());
    }
    Err(io::Error::last_os_error())
}

impl Agent for SignalAgent {
    fn name(&self) -> &str {
        Self::NAME
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        if let Some(signal) = self.signals.raised() {
            self.halt.request(Self::NAME, signal);
        }
        cycle.wake.at(cycle.now.mono_ns + POLL_INTERVAL_NS);
        Ok(WorkStatus::Worked(0))
    }

    /// Activity on other threads creates no work for this agent.
    fn profile(&self) -> AgentProfile {
        AgentProfile::ONLY_SERVES
    }
}

#[cfg(test)]
mod tests {
    use signal_hook::low_level::{exit, raise};

    use super::*;
    use crate::{
        cycle::Rng, invoker::Invoker, io::plain::PlainBackend, mem::RegionMapper, testing::wait_for,
    };

    /// The exit status of a child that survived the signals.
    const ALIVE: i32 = 42;

    fn child(test: &str) -> Option<i32> {
        run(Command::new(std::env::current_exe().unwrap()), test)
    }

    fn run(mut command: Command, test: &str) -> Option<i32> {
        let output = command
            .args(["--exact", &format!("signals::tests::{test}")])
            .args(["--ignored", "--nocapture"])
            .output();
        output.unwrap().status.code()
    }

    #[test]
    #[ignore = "run by the test below, in a process of its own"]
    fn child_that_is_asked_by_two_signals() {
        let halt = Halt::new();
        let agent = Box::new(SignalAgent::new(halt.clone()).unwrap());
        raise(SIGTERM).unwrap();
        raise(SIGTERM).unwrap();
        let backend = Box::new(|| Box::new(PlainBackend::new(RegionMapper::of_files(), None)) as _);
        let on_fault = Box::new(|_: &str, _: &_| {});
        let mut invoker = Invoker::new(vec![agent], backend, Rng::new(), halt.clone(), on_fault);
        invoker.cycle().unwrap();
        invoker.cycle().unwrap();
        assert_eq!(halt.reason().unwrap().why, "SIGTERM");
        exit(ALIVE);
    }

    /// GNU `timeout` sends its signal to the child, and then to the child's group.
    #[test]
    #[cfg_attr(miri, ignore = "starts a process")]
    fn two_signals_in_quick_succession_count_as_one_request() {
        assert_eq!(child("child_that_is_asked_by_two_signals"), Some(ALIVE));
    }

    #[test]
    #[ignore = "run by the test below, in a process of its own"]
    fn child_that_is_asked_until_it_ends() {
        let _agent = SignalAgent::new(Halt::new()).unwrap();
        wait_for("the process ends", || {
            raise(SIGTERM).unwrap();
            false
        });
    }

    #[test]
    #[cfg_attr(miri, ignore = "starts a process")]
    fn a_second_request_ends_a_process_that_does_not_close() {
        assert_eq!(child("child_that_is_asked_until_it_ends"), Some(1));
    }

    #[test]
    #[ignore = "run by the test below, in a process of its own"]
    fn child_that_was_started_with_signals_ignored() {
        let signals = Signals::take_over().unwrap();
        raise(SIGHUP).unwrap();
        assert_eq!(signals.raised(), None);
        raise(SIGINT).unwrap();
        assert_eq!(signals.raised(), Some("SIGINT"));
        exit(ALIVE);
    }

    /// `nohup` starts a process with SIGHUP ignored, and a script starts its background jobs with
    /// SIGINT ignored. SIGINT must still be handled, and SIGHUP must stay ignored.
    #[test]
    #[cfg_attr(miri, ignore = "starts a process")]
    fn a_script_can_end_its_background_job() {
        let mut shell = Command::new("sh");
        shell.args(["-c", "trap '' HUP INT; exec \"$0\" \"$@\""]);
        shell.arg(std::env::current_exe().unwrap());
        let test = "child_that_was_started_with_signals_ignored";
        assert_eq!(run(shell, test), Some(ALIVE));
    }
}
