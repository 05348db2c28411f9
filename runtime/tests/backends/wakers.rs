//! Tests of threads that wake each other.

use std::net::{Ipv4Addr, SocketAddr};

use crossbeam_channel::{Receiver, Sender, unbounded};
use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    clock::Now,
    cycle::{Cycle, Rng},
    halt::{Halt, halt_with_wakers},
    idle::IdleStrategy,
    invoker::{CycleStatus, Invoker},
    io::{BlockingOp, BlockingOps, Interest, IoWork, Outcome, Socket, SocketOptions, completions},
    mem::{RegionMapper, Word32},
    runner::{Runners, ThreadPlan},
    testing::FreshDir,
    wakers::{RemoteWaker, WakerRegistry, Wakers},
};

use crate::conformance::Make;

/// The number of times that the two `Player` agents hand over their shared counter.
const CROSSINGS: i32 = 2_000;
/// The longest park of a thread that has nothing to poll.
const LONG_NS: u64 = 100_000_000;

/// A ping-pong agent that increments a shared counter whenever the counter's parity matches its
/// side.
struct Player {
    side: i32,
    ball: Word32,
}

impl Agent for Player {
    fn name(&self) -> &str {
        "player"
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        // The agent has no timers.
        cycle.wake.at(i64::MAX);
        let crossed = self.ball.load_acquire();
        if crossed >= CROSSINGS {
            return Ok(WorkStatus::Finished);
        }
        if crossed % 2 != self.side {
            return Ok(WorkStatus::Worked(0));
        }
        self.ball.store_release(crossed + 1);
        Ok(WorkStatus::Worked(1))
    }
}

fn invoker(make: Make, agent: Box<dyn Agent>, halt: &Halt) -> Invoker {
    let on_fault = Box::new(|agent: &str, fault: &_| panic!("{agent}: {fault}"));
    let (agents, rng) = (vec![agent], Rng::with_seed(1));
    Invoker::new(agents, make(None), rng, halt.clone(), on_fault)
}

/// The I/O counters of a player's thread, and the number of its parks that timed out.
#[derive(Debug)]
struct PlayerStats {
    work: IoWork,
    timeouts: usize,
}

/// Runs an invoker in a caller-owned loop until its agent has finished.
fn play(mut invoker: Invoker) -> PlayerStats {
    let mut played = PlayerStats {
        work: IoWork::default(),
        timeouts: 0,
    };
    while let CycleStatus::Worked(work) = invoker.cycle().unwrap() {
        if work == 0 {
            let before_ns = Now::read().mono_ns;
            invoker.park(LONG_NS).unwrap();
            let waited_ns = Now::read().mono_ns - before_ns;
            played.timeouts += usize::from(waited_ns.unsigned_abs() >= LONG_NS);
        }
        played.work = invoker.io_work().map_or(played.work, |(_, work)| work);
    }
    played
}

/// Two threads take turns waiting for each other. No wake-up may be lost or cost more system calls
/// than necessary.
pub(crate) fn a_thread_that_worked_wakes_a_parked_thread(make: Make) {
    let (ball, halt) = (Word32::alone(0), halt_with_wakers(&Wakers::new()));
    let players = [0, 1].map(|side| {
        let player = Box::new(Player {
            side,
            ball: ball.clone(),
        });
        let invoker = invoker(make, player, &halt);
        let thread = std::thread::Builder::new();
        thread.spawn(move || play(invoker)).unwrap()
    });
    for played in players.map(|player| player.join().unwrap()) {
        // On an overloaded machine, a park that was woken can look as if it had timed out.
        assert!(played.timeouts <= 20, "{played:?}");
        // Each round trip costs a park, a wake-up, and the calls that detect the wake-up.
        let most = 4 * CROSSINGS.unsigned_abs() / 2;
        assert!(played.work.system_calls <= most.into(), "{played:?}");
    }
}

/// A client in another process wakes the node's parked threads, although it does not run on one of
/// them.
pub(crate) fn a_client_in_another_process_wakes_a_parked_thread(make: Make) {
    let (ball, wakers, directory) = (Word32::alone(0), Wakers::new(), FreshDir::in_shm("gate"));
    wakers.open_gate(directory.path(), false).unwrap();
    let player = Box::new(Player {
        side: 0,
        ball: ball.clone(),
    });
    let invoker = invoker(make, player, &halt_with_wakers(&wakers));
    let node = std::thread::Builder::new();
    let node = node.spawn(move || play(invoker)).unwrap();
    let client = RemoteWaker::find(&RegionMapper::of_files(), directory.path(), 7).unwrap();
    loop {
        let crossed = ball.load_acquire();
        if crossed % 2 == 1 {
            ball.store_release(crossed + 1);
            client.wake();
        }
        if crossed >= CROSSINGS {
            break;
        }
        std::thread::yield_now();
    }
    let played = node.join().unwrap();
    assert!(played.timeouts <= 20, "{played:?}");
}

/// An agent whose work appears only after it has been polled `polls` more times.
struct LateWork {
    polls: Word32,
}

impl Agent for LateWork {
    fn name(&self) -> &str {
        "late work"
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        cycle.wake.at(i64::MAX);
        let polls = self.polls.load_acquire();
        self.polls.store_release(polls - 1);
        Ok(WorkStatus::Worked((polls == 0).into()))
    }
}

/// A publisher can miss the announcement of a park while its append is still in its store buffer.
/// It then sends no wake-up, and the first check for work finds nothing.
pub(crate) fn an_append_that_appears_late_is_found_before_the_park(make: Make) {
    let (polls, wakers, directory) = (Word32::alone(-1), Wakers::new(), FreshDir::in_shm("late"));
    wakers.open_gate(directory.path(), false).unwrap();
    let agent = Box::new(LateWork {
        polls: polls.clone(),
    });
    let mut invoker = invoker(make, agent, &halt_with_wakers(&wakers));
    invoker.cycle().unwrap();
    let mut is_found = || {
        polls.store_release(1);
        invoker.park(1).unwrap();
        polls.load_acquire() < 0
    };
    let client = RemoteWaker::find(&RegionMapper::of_files(), directory.path(), 7).unwrap();
    assert!(is_found());
    // A client on the node's own threads has a fence after each duty cycle, so one check suffices.
    wakers.waker_registry().take_in(&client);
    client.claim_slot();
    assert!(!is_found());
}

/// An agent that answers each datagram until it has received `DATAGRAMS` of them.
struct Echo {
    socket: Option<Socket>,
    /// The destination of the first datagram, if this side starts the exchange.
    serves: Option<SocketAddr>,
    came: usize,
    report: Sender<SocketAddr>,
}

/// The number of datagrams that each side receives.
const DATAGRAMS: usize = 1_000;

impl Agent for Echo {
    fn name(&self) -> &str {
        "echo"
    }

    fn on_start(&mut self, cycle: &mut Cycle<'_>) -> Result<(), Fault> {
        let (local, options) = ((Ipv4Addr::LOCALHOST, 0).into(), SocketOptions::UNICAST);
        BlockingOps::of(cycle)
            .ask(BlockingOp::Bind { local, options })
            .unwrap();
        Ok(())
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        for done in completions::drain(cycle.mail) {
            if let Outcome::Socket(token) = done.outcome {
                self.report.send(token.local_address()).unwrap();
                self.socket = Some(Socket::adopt(cycle.net, token, Interest::Receive).unwrap());
            }
        }
        let Some(socket) = self.socket else {
            return Ok(WorkStatus::Worked(0));
        };
        let back = completions::datagrams(cycle.mail)
            .map(|datagram| datagram.from)
            .last();
        self.came += usize::from(back.is_some());
        let Some(to) = back.or_else(|| self.serves.take()) else {
            return Ok(WorkStatus::Worked(0));
        };
        socket.send_copy(cycle.net, b"ball", Some(to)).unwrap();
        Ok(match self.came {
            DATAGRAMS => WorkStatus::Finished,
            _ => WorkStatus::Worked(1),
        })
    }
}

/// A datagram that arrives on its own needs a park, a receive, the send of the answer and a check
/// for more datagrams. The test allows six system calls per datagram.
pub(crate) fn a_lonely_datagram_costs_few_calls(make: Make) {
    let (report, bound) = unbounded();
    let player = |serves| {
        // Use two separate nodes, so that neither thread wakes the other.
        let halt = halt_with_wakers(&Wakers::new());
        let echo = Box::new(Echo {
            socket: None,
            serves,
            came: 0,
            report: report.clone(),
        });
        let invoker = invoker(make, echo, &halt);
        let thread = std::thread::Builder::new();
        thread.spawn(move || play(invoker)).unwrap()
    };
    let receiver = player(None);
    let server = player(Some(bound.recv().unwrap()));
    for player in [receiver, server] {
        let played = player.join().unwrap();
        let calls = played.work.system_calls;
        assert!(calls <= 6 * DATAGRAMS as u64, "{played:?}");
    }
}

/// An idle agent in a node whose clients all send wake-ups. It reports its number of duty cycles
/// when its time is up.
struct Idler {
    for_ns: i64,
    until_ns: Option<i64>,
    turns: usize,
    report: Sender<usize>,
}

impl Agent for Idler {
    fn name(&self) -> &str {
        "idler"
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        WakerRegistry::of(cycle).expect_strangers(false);
        let now_ns = cycle.now.mono_ns;
        let until_ns = *self.until_ns.get_or_insert(now_ns + self.for_ns);
        self.turns += 1;
        cycle.wake.at(until_ns);
        if now_ns < until_ns {
            return Ok(WorkStatus::Worked(0));
        }
        self.report.send(self.turns).unwrap();
        Ok(WorkStatus::Finished)
    }
}

fn start_idlers(make: Make, for_ns: i64) -> (Runners, Receiver<usize>) {
    let halt = halt_with_wakers(&Wakers::new());
    let mut runners = Runners::new(halt.clone());
    let (report, turns) = unbounded();
    for name in ["one", "two"] {
        let plan = ThreadPlan {
            name: name.to_owned(),
            core: None,
            idle: IdleStrategy::BACKOFF,
        };
        let idler = Box::new(Idler {
            for_ns,
            until_ns: None,
            turns: 0,
            report: report.clone(),
        });
        runners.start(plan, invoker(make, idler, &halt)).unwrap();
    }
    (runners, turns)
}

/// An idle thread runs at most about a hundred duty cycles per second. A slow machine only lowers
/// that number.
pub(crate) fn an_idle_thread_hardly_wakes(make: Make) {
    let (runners, turns) = start_idlers(make, 500_000_000);
    assert_eq!(runners.join(), None);
    for turns in turns.iter() {
        assert!(turns <= 70, "{turns} turns in half a second");
    }
}

/// A stop request wakes threads whose next deadline is an hour away.
pub(crate) fn a_halt_wakes_everybody(make: Make) {
    let (runners, _turns) = start_idlers(make, 3_600_000_000_000);
    assert_eq!(runners.stop("test", "enough").unwrap().by, "test");
}
