//! Agents that a test scripts one duty cycle at a time, so that the test reads from top to bottom.

use std::net::{Ipv4Addr, SocketAddr};

use crossbeam_channel::{Receiver, Sender, unbounded};
use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    cycle::{Cycle, Rng},
    halt::Halt,
    invoker::{BackendMaker, CycleStatus, Invoker},
    io::{
        BlockingOp, BlockingOps, File, FileAccess, FileOps, FileToken, Interest, IoFailure, IoWork,
        Opening, Outcome, Socket, SocketOptions, Ticket, completions,
    },
};

/// The number of cycles after which an awaited event counts as lost. Each idle one parks for up to
/// a millisecond.
const CYCLES: usize = 5_000;

/// Scripted agents that share one backend on the test's thread.
pub(crate) struct ScriptedAgents {
    invoker: Invoker,
    seats: Vec<AgentHandle>,
}

struct AgentHandle {
    jobs: Sender<Job>,
    seen: Receiver<AgentEvent>,
    completions: Vec<(Ticket, Outcome)>,
    datagrams: Vec<ReceivedDatagram>,
    refusals: Vec<Socket>,
}

/// A received datagram, copied out of the completion queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReceivedDatagram {
    pub(crate) socket: Socket,
    pub(crate) from: SocketAddr,
    pub(crate) bytes: Vec<u8>,
}

type Job = Box<dyn FnOnce(&mut Cycle<'_>) -> WorkStatus + Send>;

enum AgentEvent {
    Completion(Ticket, Outcome),
    Datagram(ReceivedDatagram),
    Refusal(Socket),
}

impl ScriptedAgents {
    pub(crate) fn new(count: usize, backend: BackendMaker) -> Self {
        let mut agents: Vec<Box<dyn Agent>> = Vec::new();
        let mut seats = Vec::new();
        for _ in 0..count {
            let (jobs, work) = unbounded();
            let (report, seen) = unbounded();
            agents.push(Box::new(ScriptedAgent { work, report }));
            seats.push(AgentHandle {
                jobs,
                seen,
                completions: Vec::new(),
                datagrams: Vec::new(),
                refusals: Vec::new(),
            });
        }
        let on_fault = Box::new(|agent: &str, fault: &_| panic!("{agent}: {fault}"));
        let rng = Rng::with_seed(1);
        let mut invoker = Invoker::new(agents, backend, rng, Halt::new(), on_fault);
        invoker.cycle().unwrap();
        Self { invoker, seats }
    }

    /// Runs one cycle, in which the agent at index `seat` executes `job`.
    pub(crate) fn turn<T: Send + 'static>(
        &mut self,
        seat: usize,
        job: impl FnOnce(&mut Cycle<'_>) -> T + Send + 'static,
    ) -> T {
        let (report, result) = unbounded();
        let job = move |cycle: &mut Cycle<'_>| {
            report.send(job(cycle)).unwrap();
            WorkStatus::Worked(1)
        };
        self.seats[seat].jobs.send(Box::new(job)).unwrap();
        self.cycle();
        result.try_recv().unwrap()
    }

    /// Runs one cycle, in which the agent at index `seat` finishes.
    pub(crate) fn finish(&mut self, seat: usize) {
        let job: Job = Box::new(|_| WorkStatus::Finished);
        self.seats[seat].jobs.send(job).unwrap();
        self.cycle();
    }

    pub(crate) fn cycle(&mut self) -> CycleStatus {
        let cycled = self.invoker.cycle().unwrap();
        for seat in &mut self.seats {
            for seen in seat.seen.try_iter() {
                match seen {
                    AgentEvent::Completion(ticket, outcome) => {
                        seat.completions.push((ticket, outcome))
                    }
                    AgentEvent::Datagram(arrived) => seat.datagrams.push(arrived),
                    AgentEvent::Refusal(socket) => seat.refusals.push(socket),
                }
            }
        }
        cycled
    }

    pub(crate) fn park(&mut self) {
        self.invoker.park(1_000_000).unwrap();
    }

    /// Runs cycles until the operation completes, and returns its outcome.
    pub(crate) fn outcome(&mut self, seat: usize, ticket: Ticket) -> Outcome {
        for _ in 0..CYCLES {
            let completions = &mut self.seats[seat].completions;
            if let Some(at) = completions.iter().position(|(done, _)| *done == ticket) {
                return completions.remove(at).1;
            }
            if self.cycle() == CycleStatus::Worked(0) {
                self.park();
            }
        }
        panic!("{ticket:?} did not come back");
    }

    /// Runs cycles until a refusal is reported, and returns the sockets of those so far.
    pub(crate) fn refusals(&mut self, seat: usize) -> Vec<Socket> {
        for _ in 0..CYCLES {
            if !self.seats[seat].refusals.is_empty() {
                break;
            }
            self.park();
            self.cycle();
        }
        std::mem::take(&mut self.seats[seat].refusals)
    }

    /// Like [`Self::outcome`], for an operation that returns a byte count.
    pub(crate) fn moved(&mut self, seat: usize, ticket: Ticket) -> Result<usize, IoFailure> {
        match self.outcome(seat, ticket) {
            Outcome::Moved(bytes) => Ok(bytes),
            Outcome::Failed(failure) => Err(failure),
            other => panic!("{other:?} for a transfer"),
        }
    }

    /// Returns the tickets of the completions that have not been taken yet, in order.
    pub(crate) fn ended(&self, seat: usize) -> Vec<Ticket> {
        let completions = self.seats[seat].completions.iter();
        completions.map(|(ticket, _)| *ticket).collect()
    }

    /// Returns whether `first` has completed and did so before `second`. The completion of `second`
    /// may have been taken already.
    pub(crate) fn arrived_before(&self, seat: usize, first: Ticket, second: Ticket) -> bool {
        let completions = &self.seats[seat].completions;
        let place = |ticket| completions.iter().position(|(done, _)| *done == ticket);
        match (place(first), place(second)) {
            (Some(first), Some(second)) => first < second,
            (Some(_), None) => true,
            (None, _) => false,
        }
    }

    /// Runs cycles until at least `count` datagrams have arrived, and returns them.
    pub(crate) fn datagrams(&mut self, seat: usize, count: usize) -> Vec<ReceivedDatagram> {
        for _ in 0..CYCLES {
            if self.seats[seat].datagrams.len() >= count {
                return std::mem::take(&mut self.seats[seat].datagrams);
            }
            if self.cycle() == CycleStatus::Worked(0) {
                self.park();
            }
        }
        let came = &self.seats[seat].datagrams;
        panic!(
            "{} of {count} datagrams came, the last: {:?}",
            came.len(),
            came.last()
        );
    }

    pub(crate) fn work(&self) -> IoWork {
        self.invoker.io_work().unwrap().1
    }

    pub(crate) fn ask(&mut self, seat: usize, blocking_op: BlockingOp) -> Outcome {
        let ticket = self.turn(seat, |cycle| {
            BlockingOps::of(cycle).ask(blocking_op).unwrap()
        });
        self.outcome(seat, ticket)
    }

    /// Binds a loopback socket and registers it with the agent at index `seat`.
    pub(crate) fn bind(&mut self, seat: usize, interest: Interest) -> (Socket, SocketAddr) {
        self.bind_to(seat, SocketAddr::from((Ipv4Addr::LOCALHOST, 0)), interest)
            .unwrap()
    }

    pub(crate) fn bind_to(
        &mut self,
        seat: usize,
        local: SocketAddr,
        interest: Interest,
    ) -> Result<(Socket, SocketAddr), IoFailure> {
        self.bind_with(seat, local, SocketOptions::UNICAST, interest)
    }

    pub(crate) fn bind_with(
        &mut self,
        seat: usize,
        local: SocketAddr,
        options: SocketOptions,
        interest: Interest,
    ) -> Result<(Socket, SocketAddr), IoFailure> {
        match self.ask(seat, BlockingOp::Bind { local, options }) {
            Outcome::Socket(token) => {
                let address = token.local_address();
                let socket =
                    self.turn(seat, move |cycle| Socket::adopt(cycle.net, token, interest));
                Ok((socket.unwrap(), address))
            }
            Outcome::Failed(failure) => Err(failure),
            other => panic!("{other:?} for a bind"),
        }
    }

    /// Opens a file and registers it with the agent at index `seat`.
    pub(crate) fn open(
        &mut self,
        seat: usize,
        path: impl Into<std::path::PathBuf>,
        access: FileAccess,
        opening: Opening,
    ) -> File {
        let token = self.token(seat, path, access, opening);
        self.turn(seat, |cycle| FileOps::of(cycle).adopt(token).unwrap())
    }

    /// Opens a file, but does not register it with the agent for I/O.
    pub(crate) fn token(
        &mut self,
        seat: usize,
        path: impl Into<std::path::PathBuf>,
        access: FileAccess,
        opening: Opening,
    ) -> FileToken {
        let path = path.into();
        let blocking_op = BlockingOp::OpenFile {
            path,
            access,
            opening,
        };
        match self.ask(seat, blocking_op) {
            Outcome::File(token) => token,
            other => panic!("{other:?} for an open"),
        }
    }
}

struct ScriptedAgent {
    work: Receiver<Job>,
    report: Sender<AgentEvent>,
}

impl Agent for ScriptedAgent {
    fn name(&self) -> &str {
        "sitter"
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        for datagram in completions::datagrams(cycle.mail) {
            let arrived = ReceivedDatagram {
                socket: datagram.socket,
                from: datagram.from,
                bytes: datagram.bytes.to_vec(),
            };
            self.report.send(AgentEvent::Datagram(arrived)).unwrap();
        }
        for socket in completions::refused_sockets(cycle.mail) {
            self.report.send(AgentEvent::Refusal(*socket)).unwrap();
        }
        for done in completions::drain(cycle.mail) {
            let seen = AgentEvent::Completion(done.ticket, done.outcome);
            self.report.send(seen).unwrap();
        }
        Ok(self
            .work
            .try_recv()
            .map_or(WorkStatus::Worked(0), |job| job(cycle)))
    }
}
