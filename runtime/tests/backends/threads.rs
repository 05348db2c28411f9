//! Tests of agents on pinned threads, and of how an `Invoker`, which runs one thread's agents,
//! handles their order, faults, panics and shutdown.

use std::{
    fs,
    net::{Ipv4Addr, SocketAddr},
    panic::{AssertUnwindSafe, catch_unwind},
    path::{Path, PathBuf},
    thread,
};

use crossbeam_channel::{Receiver, Sender, bounded, unbounded};
use taranis_runtime::{
    agent::{Agent, AgentProfile, Fault, WorkStatus},
    clock::Now,
    cycle::{Cycle, Queues, Rng},
    halt::{Halt, HaltReason},
    idle::IdleStrategy,
    invoker::{BackendMaker, Invoker},
    io::{
        BlockingOp, BlockingOps, BlockingWorker, FileAccess, Interest, Opening, Outcome, Socket,
        SocketOptions, completions, plain::PlainBackend,
    },
    mem::RegionMapper,
    pin::{Core, allowed_cores, pin_current_thread, present_cores},
    runner::{Runners, ThreadPlan},
};

use crate::{
    agents::{AgentEvent, Datagrams, Writer},
    conformance::{Make, directory},
    seat::ScriptedAgents,
};

fn invoker(agents: Vec<Box<dyn Agent>>, halt: &Halt) -> Invoker {
    let plain = Box::new(|| Box::new(PlainBackend::new(RegionMapper::of_files(), None)) as _);
    invoker_on(plain, agents, halt)
}

fn invoker_on(backend: BackendMaker, agents: Vec<Box<dyn Agent>>, halt: &Halt) -> Invoker {
    Invoker::new(
        agents,
        backend,
        Rng::with_seed(1),
        halt.clone(),
        Box::new(|_, _| {}),
    )
}

fn plan(name: &str) -> ThreadPlan {
    ThreadPlan {
        name: name.to_owned(),
        core: allowed_cores().first().copied(),
        idle: IdleStrategy::BACKOFF,
    }
}

/// An agent that reports which cores its thread may run on.
struct AffinityReporter {
    report: Sender<Vec<Core>>,
}

impl Agent for AffinityReporter {
    fn name(&self) -> &str {
        "whereabouts"
    }

    fn do_work(&mut self, _cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        self.report.send(present_cores()).unwrap();
        Ok(WorkStatus::Finished)
    }
}

/// Returns the affinity of a thread that is started without a core.
fn cores_of_a_thread_without_one(reserved: &[Core]) -> Vec<Core> {
    let (report, cores) = bounded(1);
    let halt = Halt::new();
    let mut runners = Runners::new(halt.clone());
    runners.reserve_cores(reserved);
    let plan = ThreadPlan {
        core: None,
        ..plan("anywhere")
    };
    let agent = Box::new(AffinityReporter { report });
    runners.start(plan, invoker(vec![agent], &halt)).unwrap();
    runners.join();
    cores.recv().unwrap()
}

/// A caller that pins its own thread, for example to busy-spin, must not pass that pinning on to
/// the threads that it starts.
#[test]
fn a_thread_without_a_core_is_not_bound_to_that_of_its_starter() {
    // Use a temporary thread, so that the test thread's affinity does not change.
    let starter = thread::Builder::new().spawn(|| {
        let before = present_cores();
        for core in allowed_cores().iter().take(2) {
            pin_current_thread(*core).unwrap();
            assert_eq!(cores_of_a_thread_without_one(&[]), before);
            assert_eq!(present_cores(), [*core]);
        }
    });
    starter.unwrap().join().unwrap();
}

#[test]
fn a_thread_without_a_core_keeps_off_reserved_ones_if_it_has_others() {
    let all = present_cores();
    assert_eq!(cores_of_a_thread_without_one(&all[1..]), all[..1]);
    assert_eq!(cores_of_a_thread_without_one(&all), all);
}

/// Runs the datagram and file agents on a runner thread that is pinned to one core, and then to
/// another.
pub(crate) fn datagrams_and_files_work_on_a_pinned_thread(make: Make) {
    let directory = directory("pinned");
    for core in allowed_cores().iter().take(2) {
        let (datagrams, arrived) = Datagrams::new(200);
        let path = directory.path.join(core.0.to_string());
        let (writer, written) = Writer::new(path, FileAccess::Direct, 4);
        let (report, cores) = bounded(1);
        let agents: Vec<Box<dyn Agent>> = vec![
            Box::new(datagrams),
            Box::new(writer),
            Box::new(AffinityReporter { report }),
        ];
        let halt = Halt::new();
        let mut runners = Runners::new(halt.clone());
        let plan = ThreadPlan {
            core: Some(*core),
            ..plan("pinned")
        };
        runners
            .start(plan, invoker_on(make(None), agents, &halt))
            .unwrap();
        assert_eq!(runners.join(), None);
        assert_eq!(cores.recv().unwrap(), [*core]);
        assert_eq!(
            arrived.iter().last(),
            Some(AgentEvent::Numbers((0..200).collect()))
        );
        let read_back = AgentEvent::Written {
            bytes: 4 * 4096,
            read_back: true,
        };
        assert_eq!(written.iter().last(), Some(read_back));
    }
}

#[test]
fn an_invoker_is_bound_to_the_thread_of_its_first_cycle() {
    let (agent, _seen) = Datagrams::new(1);
    let mut invoker = invoker(vec![Box::new(agent)], &Halt::new());
    invoker.cycle().unwrap();
    let builder = thread::Builder::new().name("elsewhere".to_owned());
    let refused = builder
        .spawn(move || invoker.cycle().unwrap_err())
        .unwrap()
        .join()
        .unwrap();
    assert_eq!(refused.caller, "`elsewhere`");
    assert_ne!(refused.owner, refused.caller);
}

/// An agent that requests an immediate duty cycle and then finishes.
struct ImmediateWakeAgent;

impl Agent for ImmediateWakeAgent {
    fn name(&self) -> &str {
        "hurried"
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        cycle.wake.at(cycle.now.mono_ns);
        Ok(WorkStatus::Finished)
    }
}

#[test]
fn a_finished_agent_keeps_no_thread_awake() {
    let (log, _lines) = unbounded();
    let agents = vec![probe("quiet", goes_on, &log), Box::new(ImmediateWakeAgent)];
    let mut invoker = invoker(agents, &Halt::new());
    for _ in 0..2 {
        invoker.cycle().unwrap();
    }
    assert_eq!(invoker.next_wake_ns(), None);
}

/// An agent that logs its shutdown, and can fail or panic in its third duty cycle.
struct Probe {
    name: &'static str,
    turns: usize,
    closing_turns: usize,
    third: fn() -> Result<WorkStatus, Fault>,
    log: Sender<String>,
}

impl Agent for Probe {
    fn name(&self) -> &str {
        self.name
    }

    fn do_work(&mut self, _cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        self.turns += 1;
        if self.turns == 3 {
            (self.third)()
        } else {
            Ok(WorkStatus::Worked(0))
        }
    }

    fn close_work(&mut self, _cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        self.log
            .send(format!("{} closing", self.name))
            .expect("the test listens");
        self.closing_turns -= 1;
        Ok(if self.closing_turns == 0 {
            WorkStatus::Finished
        } else {
            WorkStatus::Worked(1)
        })
    }

    fn on_close(&mut self, _cycle: &mut Cycle<'_>) {
        self.log
            .send(format!("{} closed", self.name))
            .expect("the test listens");
    }
}

fn probe(
    name: &'static str,
    third: fn() -> Result<WorkStatus, Fault>,
    log: &Sender<String>,
) -> Box<dyn Agent> {
    Box::new(Probe {
        name,
        turns: 0,
        closing_turns: 2,
        third,
        log: log.clone(),
    })
}

fn goes_on() -> Result<WorkStatus, Fault> {
    Ok(WorkStatus::Worked(1))
}

#[test]
fn the_last_agent_closes_first_and_may_take_several_duty_cycles() {
    let (log, lines) = unbounded();
    let halt = Halt::new();
    let mut runners = Runners::new(halt.clone());
    let agents = vec![probe("base", goes_on, &log), probe("top", goes_on, &log)];
    runners
        .start(plan("order"), invoker(agents, &halt))
        .unwrap();
    assert_eq!(runners.stop("test", "enough").unwrap().by, "test");
    drop(log);
    let lines: Vec<_> = lines
        .iter()
        .filter(|line| line.ends_with("closed"))
        .collect();
    assert_eq!(lines, ["top closed", "base closed"]);
}

#[test]
fn a_fault_that_stops_the_node_names_its_agent_and_closes_the_others() {
    let (log, lines) = unbounded();
    let halt = Halt::new();
    let mut runners = Runners::new(halt.clone());
    let agents = vec![
        probe("sound", goes_on, &log),
        probe("broken", || Err(Fault::stop("the disk is gone")), &log),
    ];
    runners
        .start(plan("fault"), invoker(agents, &halt))
        .unwrap();
    let reason = runners.join().unwrap();
    assert_eq!(
        (reason.by.as_str(), reason.why.as_str()),
        ("broken", "the disk is gone")
    );
    drop(log);
    assert!(lines.iter().any(|line| line == "sound closed"));
}

#[test]
fn a_counted_fault_stops_nothing() {
    let (log, lines) = unbounded();
    let halt = Halt::new();
    let mut invoker = invoker(
        vec![probe("noisy", || Err(Fault::count("once")), &log)],
        &halt,
    );
    for _ in 0..6 {
        invoker.cycle().unwrap();
    }
    assert!(!halt.is_requested());
    assert!(lines.is_empty());
}

/// An agent that blocks in its duty cycle until the test answers.
struct BlockedAgent {
    report: Sender<()>,
    answer: Receiver<()>,
}

impl Agent for BlockedAgent {
    fn name(&self) -> &str {
        "asks"
    }

    fn do_work(&mut self, _cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        self.report.send(()).unwrap();
        // The test drops the sender when it is over.
        let _ = self.answer.recv();
        Ok(WorkStatus::Worked(0))
    }

    fn profile(&self) -> AgentProfile {
        AgentProfile::MAY_BE_LEFT
    }
}

/// The node must stop even though one thread is blocked, as in a lookup at an unresponsive DNS
/// server.
#[test]
fn a_node_stops_while_an_abandonable_thread_is_blocked_in_a_call() {
    let (report, reports) = bounded(1);
    let (_silent, answer) = bounded(0);
    let halt = Halt::new();
    let mut runners = Runners::new(halt.clone());
    let agent = Box::new(BlockedAgent { report, answer });
    runners
        .start(plan("asks"), invoker(vec![agent], &halt))
        .unwrap();
    reports.recv().unwrap();
    assert_eq!(runners.stop("test", "enough").unwrap().by, "test");
}

/// Runs agents on a thread until one of them panics.
fn run_to_panic(agents: Vec<Box<dyn Agent>>) -> HaltReason {
    run_to_panic_on(
        Box::new(|| Box::new(PlainBackend::new(RegionMapper::of_files(), None)) as _),
        agents,
    )
}

fn run_to_panic_on(backend: BackendMaker, agents: Vec<Box<dyn Agent>>) -> HaltReason {
    let halt = Halt::new();
    let mut runners = Runners::new(halt.clone());
    runners
        .start(plan("panics"), invoker_on(backend, agents, &halt))
        .unwrap();
    runners.join().unwrap()
}

#[test]
fn a_panic_stops_the_node_and_closes_nothing_on_its_thread() {
    let (log, lines) = unbounded();
    let reason = run_to_panic(vec![
        probe("good", goes_on, &log),
        probe("bad", || panic!("planned"), &log),
    ]);
    assert_eq!(
        (reason.by.as_str(), reason.why.as_str()),
        ("panics", "panicked: planned")
    );
    assert!(lines.is_empty());
}

/// Blocking operations must still be performed after a panic on the thread of the worker agent that
/// performs them, because other threads may need them for an orderly shutdown.
#[test]
fn blocking_ops_are_still_performed_after_a_panic_on_their_thread() {
    let (queues, counter) = BlockingWorker::new();
    let backend =
        Box::new(|| Box::new(PlainBackend::new(RegionMapper::of_files(), Some(counter))) as _);
    let mut seats = ScriptedAgents::new(1, backend);
    let (log, _lines) = unbounded();
    run_to_panic(vec![
        Box::new(queues),
        probe("bad", || panic!("planned"), &log),
    ]);
    let host = "localhost".to_owned();
    let outcome = seats.ask(0, BlockingOp::Resolve { host });
    assert!(matches!(outcome, Outcome::Addresses(_)), "{outcome:?}");
}

/// An agent that opens a socket and a file, reports the socket's address, and then panics.
struct PanickingAgent {
    report: Sender<SocketAddr>,
    file: PathBuf,
    holds: usize,
}

impl Agent for PanickingAgent {
    fn name(&self) -> &str {
        "clumsy"
    }

    fn on_start(&mut self, cycle: &mut Cycle<'_>) -> Result<(), Fault> {
        let (local, options) = ((Ipv4Addr::LOCALHOST, 0).into(), SocketOptions::UNICAST);
        BlockingOps::of(cycle)
            .ask(BlockingOp::Bind { local, options })
            .unwrap();
        let file = BlockingOp::OpenFile {
            path: self.file.clone(),
            access: FileAccess::Buffered,
            opening: Opening::OrEmpty,
        };
        BlockingOps::of(cycle).ask(file).unwrap();
        Ok(())
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        assert!(self.holds < 2, "planned");
        let Queues {
            mail, net, files, ..
        } = Queues::of(cycle);
        for done in completions::drain(mail) {
            match done.outcome {
                Outcome::Socket(token) => {
                    self.report.send(token.local_address()).unwrap();
                    Socket::adopt(net, token, Interest::Receive).unwrap();
                }
                Outcome::File(token) => {
                    files.adopt(token).unwrap();
                }
                other => panic!("{other:?}"),
            }
            self.holds += 1;
        }
        Ok(WorkStatus::Worked(0))
    }
}

/// A thread without sockets must park for the full requested time, not just a millisecond, so that
/// an idle client polls at its configured interval instead of a thousand times per second.
pub(crate) fn a_thread_without_sockets_parks_as_long_as_it_likes(make: Make) {
    const PARK_NS: i64 = 20_000_000;
    const HELPER_PARK_NS: i64 = 1_000_000_000;
    let (log, _lines) = unbounded();
    let mut invoker = invoker_on(make(None), vec![probe("idle", goes_on, &log)], &Halt::new());
    invoker.cycle().unwrap();
    let before = Now::read().mono_ns;
    invoker.park(PARK_NS.unsigned_abs()).unwrap();
    assert!(Now::read().mono_ns - before >= PARK_NS);

    // A helper thread parks for longer than an invoker lets its caller.
    let (mut backend, before) = (make(None)(), Now::read().mono_ns);
    backend.park(HELPER_PARK_NS.unsigned_abs());
    assert!(Now::read().mono_ns - before >= HELPER_PARK_NS);
}

/// An application that embeds a driver survives the driver's panic, and may start another on the
/// same port.
pub(crate) fn a_panic_frees_ports_and_files(make: Make) {
    let directory = directory("panic");
    let clumsy = |name: &str| {
        let (report, address) = bounded(1);
        let file = directory.path.join(name);
        let agent = PanickingAgent {
            report,
            file: file.clone(),
            holds: 0,
        };
        (vec![Box::new(agent) as Box<dyn Agent>], address, file)
    };
    let on_a_thread = clumsy("thread");
    let reason = run_to_panic_on(make(None), on_a_thread.0);
    assert_eq!(reason.why, "panicked: planned");

    let by_the_caller = clumsy("caller");
    let mut invoker = invoker_on(make(None), by_the_caller.0, &Halt::new());
    let unwound = catch_unwind(AssertUnwindSafe(move || {
        loop {
            invoker.cycle().unwrap();
        }
    }));
    unwound.unwrap_err();

    let mut seats = ScriptedAgents::new(1, make(None));
    for (address, file) in [
        (on_a_thread.1, on_a_thread.2),
        (by_the_caller.1, by_the_caller.2),
    ] {
        let address = address.recv().unwrap();
        seats.bind_to(0, address, Interest::Receive).unwrap();
        assert!(!is_open(&file), "{file:?}");
    }
}

fn is_open(file: &Path) -> bool {
    let mut open = fs::read_dir("/proc/self/fd").unwrap();
    // A descriptor may be closed meanwhile.
    open.any(|entry| fs::read_link(entry.unwrap().path()).is_ok_and(|path| path == file))
}

/// An agent that reports its name in each duty cycle.
struct NamedAgent(&'static str, Sender<&'static str>);

impl Agent for NamedAgent {
    fn name(&self) -> &str {
        self.0
    }

    fn do_work(&mut self, _cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        self.1.send(self.0).unwrap();
        Ok(WorkStatus::Worked(0))
    }

    fn profile(&self) -> AgentProfile {
        match self.0 {
            "service" => AgentProfile::MAY_IDLE,
            "sender" => AgentProfile::SENDS_FOR_OTHERS,
            "client" => AgentProfile::KEEPS_HOUSE,
            _ => AgentProfile::default(),
        }
    }
}

#[test]
fn the_sender_and_then_conductors_run_last_only_on_a_thread_with_a_service() {
    for (third, expected) in [
        ("service", ["receiver", "service", "sender", "client"]),
        ("archive", ["client", "sender", "receiver", "archive"]),
    ] {
        let (report, turns) = unbounded();
        let agents = ["client", "sender", "receiver", third]
            .map(|name| Box::new(NamedAgent(name, report.clone())) as _);
        let mut invoker = invoker(agents.into(), &Halt::new());
        // The first cycle only starts the agents.
        for _ in 0..2 {
            invoker.cycle().unwrap();
        }
        assert_eq!(turns.try_iter().collect::<Vec<_>>(), expected);
    }
}

/// An agent that requests an immediately completing operation in each duty cycle, and reports how
/// many completions it received.
struct RequestingAgent {
    is_whole_node: bool,
    report: Sender<usize>,
}

impl Agent for RequestingAgent {
    fn name(&self) -> &str {
        "eager"
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        self.report
            .send(completions::drain(cycle.mail).count())
            .unwrap();
        let path = PathBuf::from("/nowhere/to/be/found");
        BlockingOps::of(cycle)
            .ask(BlockingOp::OpenShared { path })
            .unwrap();
        Ok(WorkStatus::Worked(1))
    }

    fn profile(&self) -> AgentProfile {
        if self.is_whole_node {
            AgentProfile::SENDS_FOR_OTHERS.and(AgentProfile::MAY_IDLE)
        } else {
            AgentProfile::SENDS_FOR_OTHERS
        }
    }
}

#[test]
fn on_a_whole_node_thread_an_immediate_completion_is_delivered_in_the_same_cycle() {
    for (is_whole_node, expected) in [(true, &[0, 1][..]), (false, &[0])] {
        let (report, reports) = unbounded();
        let mut invoker = invoker(
            vec![Box::new(RequestingAgent {
                is_whole_node,
                report,
            })],
            &Halt::new(),
        );
        // The first cycle only starts the agent.
        invoker.cycle().unwrap();
        invoker.cycle().unwrap();
        assert_eq!(reports.try_iter().collect::<Vec<_>>(), expected);
    }
}
